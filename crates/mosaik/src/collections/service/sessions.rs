//! The server's side of the sessions in which clients write (ADR 62).

use {
    super::{
        Served,
        wire::{Answer, Fault, Request, Sequence, Write, pack},
    },
    crate::{
        collections::{
            machine::Packed,
            replicated::Replicated,
            state::{
                Item,
                sessions::{END, Effect, Recall, SESSIONS_REVISION, Tag},
            },
        },
        groups::{Groups, sweep::Scope},
        util::PeerId,
    },
    bytes::Bytes,
    core::{sync::atomic::Ordering::Release, time::Duration},
    mosaik_primitives::Digest,
    mosaik_state::cluster::Level,
};

/// How long sessions stay off after they have ended. Otherwise, a server that does not see the
/// older replica would begin them again.
const PAUSE: Duration = Duration::from_mins(1);

/// Tags the writes, or the claim, of a call that has a sequence number.
pub(super) fn tagged(mut request: Request, client: &PeerId, sequence: Option<Sequence>) -> Request {
    let Some(Sequence { turn, is_repeat }) = sequence else {
        return request;
    };
    // Mix the client's id into the session's. Replicas can read the tags, and could otherwise
    // write in another client's session.
    let key = Digest::from_bytes(*client.as_bytes()).derive(turn.session.to_le_bytes());
    let first = Tag {
        session: *key.as_bytes().first_chunk().expect("a digest has 32 bytes"),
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
    /// Returns whether all replicas support sessions. The level shows that only for servers, not
    /// for clients' replicas, which may even vote until the group has been adopted.
    pub(super) fn can_use_sessions(&self, level: Level) -> bool {
        if self.store.read().has_write_ids() {
            return true;
        }
        level >= Level::SECOND
            && self
                .store
                .sessions_ended_at
                .lock()
                .is_none_or(|at| at.elapsed().is_ok_and(|since| since >= PAUSE))
            && self.group.bonds().all_have_revision(SESSIONS_REVISION)
            && (self.store.read().sessions.is_some()
                || self.group.shared().has_only_listed_voters())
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
                Recall::Known(version, effect) => Ok(Answer {
                    version,
                    applied: effect != Effect::Unchanged,
                    is_fenced_out: write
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

    /// Ends the sessions and compacts the log whenever a replica of 0.7.0 needs to catch up. That
    /// release can read neither sessions nor tagged commands.
    pub(super) async fn end_sessions_on_demand(self, groups: Groups) {
        loop {
            self.store.older_member.notified().await;
            let has_sessions = self.store.read().sessions.is_some();
            self.store.is_downgrading.store(has_sessions, Release);
            if has_sessions {
                if let Err(error) =
                    Box::pin(self.group.execute(Packed(Bytes::from_static(END)))).await
                {
                    // The leader's next attempt to replicate asks again.
                    tracing::debug!(%error, "cannot end a collection's sessions");
                } else {
                    tracing::warn!(collection = %self.group, "a replica runs mosaik 0.7.0 or earlier, so clients repeat no write, and can give none an id, while it runs");
                }
            }
            for group in groups.overview_of(&Scope::Only([*self.id()].into())) {
                Box::pin(group.compact()).await;
            }
            self.store.is_downgrading.store(false, Release);
        }
    }
}

// Guarantees: K3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_replica_ends_the_sessions_unless_a_write_has_had_an_id() {
    use crate::{
        collections::{Error, Map},
        network::{Network, Preset, keepers::Role},
    };

    let directory = tempfile::tempdir().unwrap();
    let id = Digest::random();
    let node = |role| {
        Network::builder(id)
            .with_preset(Preset::Local)
            .with_role(role)
    };
    let server = node(Role::Keeper { of: 1 })
        .with_data_dir(directory.path())
        .build()
        .await
        .unwrap();
    let other = node(Role::Client).build().await.unwrap();
    for (name, has_id) in [("plain", false), ("with an id", true)] {
        let kept = Map::<u8, u8>::writer(&server, name);
        let replica = Map::<u8, u8>::reader(&other, name);
        let client = Map::<u8, u8>::client(&other, name);
        let with_id = client.with_write_id("first");
        replica.when().online().await;
        let first = if has_id { &with_id } else { &client };
        let first = first.add(1, 1).await.unwrap();
        assert!(kept.shared.store.read().sessions.is_some());

        kept.shared
            .group
            .bonds()
            .pretend_revision(SESSIONS_REVISION - 1);
        let (repeat, plain) = tokio::join!(with_id.add(1, 1), client.add(1, 1));
        let plain = plain.unwrap();
        if has_id {
            assert_eq!(repeat.unwrap(), first);
            assert!(matches!(with_id.add(1, 2).await, Err(Error::Invalid(..))));
            while kept.status().outdated.is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        } else {
            assert!(matches!(repeat, Err(Error::Invalid(..))));
            replica.when().reaches(plain).await;
            assert_eq!(replica.get(&1), Some(2));
            assert!(kept.status().outdated.is_empty());
        }
        assert_eq!(kept.get(&1), Some(2));
        assert_eq!(kept.shared.store.read().sessions.is_some(), has_id);
    }
}
