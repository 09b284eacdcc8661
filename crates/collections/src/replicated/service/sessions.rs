//! The server's side of the sessions in which clients write (ADR 62).

use {
    crate::{
        machine::Served,
        replicated::Replicated,
        state::{
            Item,
            sessions::{Effect, Recall, Tag},
        },
        wire::{Answer, Fault, Request, Sequence, Write, pack},
    },
    mosaik_peers::util::{PeerId, inspection::node, prefix},
};

/// Tags the writes, or the claim, of a call that has a sequence number.
pub(super) fn tagged(mut request: Request, client: &PeerId, sequence: Option<Sequence>) -> Request {
    let Some(Sequence { turn, is_repeat }) = sequence else {
        return request;
    };
    // Mix the client's id into the session's. Replicas can read the tags, and could otherwise
    // write in another client's session.
    let key = node(client).derive(turn.session.to_le_bytes());
    let first = Tag {
        session: prefix(&key),
        number: turn.number,
        after: turn.after,
        is_repeat,
        position: 0,
        id: None,
        wants_sum: false,
    };
    match &mut request {
        Request::Write(writes) => {
            for (write, position) in writes.iter_mut().zip(0..) {
                write.tag = Some(Tag {
                    position,
                    id: write.id,
                    wants_sum: write.wants_item,
                    ..first
                });
            }
        }
        // The id recognises a repeat, so an evicted session need not hold the claim back.
        Request::Take(take) => {
            take.tag = take.id.map(|id| Tag {
                id: Some(id),
                after: u64::MAX,
                ..first
            });
        }
        Request::Hello | Request::Read(_) | Request::Wait(_) => {}
    }
    request
}

impl<S: Served> Replicated<S> {
    /// Fails if the claim with this tag was skipped because the table of ids was full.
    pub(super) fn check_claim(&self, tag: Option<&Tag>) -> Result<(), Fault> {
        match tag.map(|tag| self.store.read().recall(tag)) {
            Some(Recall::Known(_, Effect::TooManyIds)) => Err(Fault::Full),
            _ => Ok(()),
        }
    }

    /// Replaces the answers to tagged writes with their recorded results, because a repeated write
    /// is skipped when it is applied.
    pub(super) fn recall(&self, writes: &[Write], answers: &mut [Result<Answer, Fault>]) {
        let content = self.store.read();
        for (write, answer) in writes.iter().zip(answers) {
            let Some(tag) = &write.tag else { return };
            *answer = match content.recall(tag) {
                Recall::Known(_, Effect::IdReused) => Err(Fault::Invalid(
                    "a different write has already had this id".to_owned(),
                )),
                Recall::Known(_, Effect::BeforeMigration) => Err(Fault::Invalid(
                    "a write with this id has already run, before the collection was migrated"
                        .to_owned(),
                )),
                Recall::Known(_, Effect::TooManyIds) => Err(Fault::Full),
                Recall::Known(version, effect) => Ok(Answer {
                    version,
                    applied: effect != Effect::Unchanged,
                    is_fenced_out: effect == Effect::Unchanged
                        && write
                            .author
                            .token
                            .is_some_and(|token| content.fences.is_stale(token.stored())),
                    item: match effect {
                        Effect::Sum(schema, sum) => Some(pack(&Item::new(schema, &[], &sum))),
                        _ => None,
                    },
                    ..Answer::default()
                }),
                Recall::Forgotten if answer.as_ref().is_ok_and(|answer| !answer.applied) => {
                    Err(if tag.is_repeat {
                        // The client stops repeating, and reports that the outcome is unknown.
                        Fault::Invalid("the first attempt is forgotten".to_owned())
                    } else {
                        // The client tries again with the current version.
                        Fault::Offline
                    })
                }
                Recall::New | Recall::Forgotten => continue,
            };
        }
    }
}
