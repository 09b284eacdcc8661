//! An entry is committed only when a majority of the voters have it on disk.
//!
//! A leader is checked against its own membership as soon as its commit index advances, because
//! members that learn of the commit later may not know that membership yet.

use {
    super::{Fact, Invariant, Scene, Subject},
    crate::{
        chronicle::{memberships, written_membership},
        disk::Image,
    },
    mosaik_protocol::consensus::{Lineage, LogIndex, Membership, Position},
    std::collections::HashMap,
};

#[derive(Default)]
pub(super) struct CommitMajority {
    shown: HashMap<Lineage, LogIndex>,
}

fn holds(image: &Image, lineage: Lineage, position: Position) -> bool {
    let snapshot = image.valid_snapshot();
    let covered = image.base.index > position.index
        || snapshot.is_some_and(|snapshot| snapshot.meta.last.index >= position.index);
    let held = covered || image.term(position.index) == Some(position.term);
    image.hard.lineage == lineage && held
}

fn check_quorum<'m>(
    subject: &Subject<'_>,
    position: Position,
    memberships: impl Iterator<Item = &'m Membership>,
    scene: &Scene<'_>,
) -> Result<(), String> {
    let lineage = subject.lineage;
    let stored = |voter: &_| {
        let mut images = scene
            .stored(voter)
            .into_iter()
            .chain(scene.undamaged(*voter));
        images.any(|image| holds(image, lineage, position))
    };
    let mut voters = Vec::new();
    for membership in memberships {
        if membership.is_quorum(stored) {
            return Ok(());
        }
        voters.push(membership.voters());
    }
    let holders: Vec<_> = scene
        .images()
        .filter(|(_, image)| holds(image, lineage, position))
        .map(|(member, _)| member)
        .collect();
    Err(format!(
        "commits {position}, stored by {holders:?} of the voters {voters:?}"
    ))
}

impl Invariant for CommitMajority {
    fn name(&self) -> &'static str {
        "committed entries are durable on a majority"
    }

    fn see(
        &mut self,
        subject: &Subject<'_>,
        fact: &Fact<'_>,
        scene: &Scene<'_>,
    ) -> Result<(), String> {
        if subject.lineage.is_none() {
            return Ok(());
        }
        let shown = self.shown.entry(subject.lineage).or_default();
        if subject.leading && subject.commit > *shown {
            let Some(term) = subject.written.term(subject.commit) else {
                return Ok(());
            };
            *shown = subject.commit;
            let position = Position::new(term, subject.commit);
            // The leader may have changed the membership right after committing, in the same step.
            // So also accept a majority of the last membership that it wrote to disk.
            let known =
                core::iter::once(subject.membership).chain(written_membership(subject.written));
            return check_quorum(subject, position, known, scene);
        }
        let Fact::Applies(applied) = fact else {
            return Ok(());
        };
        let position = applied.entry.position();
        if position.index <= *shown {
            return Ok(());
        }
        *shown = position.index;
        // Skip entries inherited from the parent lineage, because the parent committed them.
        let parent = scene.chronicle.parents.get(&subject.lineage);
        let inherited =
            parent.and_then(|parent| scene.chronicle.line(*parent)?.entry(position.index));
        if inherited.is_some_and(|inherited| inherited.entry == applied.entry) {
            return Ok(());
        }
        let logged = memberships(subject.written, position.index);
        let known = core::iter::once(subject.membership).chain(logged);
        check_quorum(subject, position, known, scene)
    }
}
