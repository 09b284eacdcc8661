//! Votes and entries are durable before any message that depends on them is sent.

use {
    super::{Fact, Scene, Stateless, Subject},
    mosaik_protocol::consensus::{Body, Message},
};

fn vote_is_stored(message: &Message, scene: &Scene<'_>) -> bool {
    let candidate = match message.body {
        Body::Vote { .. } => message.from,
        _ => message.to,
    };
    let place = (message.from, message.lineage, message.term);
    scene.chronicle.votes.get(&place) == Some(&candidate)
}

pub(super) const INVARIANT: Stateless =
    Stateless("state is durable before messages depend on it", see);

fn see(subject: &Subject<'_>, fact: &Fact<'_>, scene: &Scene<'_>) -> Result<(), String> {
    let Fact::Sends(message) = fact else {
        return Ok(());
    };
    if message.from.peer != subject.member.peer {
        return Err(format!("sends with the wrong sender id {}", message.from));
    }
    match &message.body {
        Body::Vote { .. }
        | Body::VoteAnswer { granted: true }
        | Body::GenesisAnswer { granted: true }
            if !vote_is_stored(message, scene) =>
        {
            Err(format!(
                "sends {:?} of term {} without having stored the vote",
                message.body, message.term
            ))
        }
        Body::AppendAck { matched } => {
            let durable = subject.durable;
            let stored = durable.covers();
            if durable.hard.lineage == message.lineage && *matched > stored {
                return Err(format!(
                    "acknowledges {matched}, but has stored its log up to {stored} only"
                ));
            }
            let leader = scene.stored(&message.to).filter(|image| {
                image.hard.lineage == message.lineage && image.hard.term == message.term
            });
            // The leader may not have persisted the entry yet, in which case `theirs` is
            // `None`.
            let theirs = leader.and_then(|image| image.term(*matched));
            let ours = durable.term(*matched);
            let snapshot = durable.snapshot.as_ref();
            let compacted = durable.base.index > *matched
                || ours.is_none()
                || snapshot.is_some_and(|s| s.meta.last.index >= *matched);
            if durable.hard.lineage == message.lineage
                && !compacted
                && theirs.is_some()
                && ours != theirs
                && scene
                    .chronicle
                    .leaders
                    .get(&(message.lineage, message.term))
                    == Some(&message.to)
            {
                return Err(format!(
                    "acknowledges {matched} of term {theirs:?}, but has stored term {ours:?} there"
                ));
            }
            Ok(())
        }
        _ => Ok(()),
    }
}
