//! The rules for collections that share a name and kind, but not an id (K5).

use {
    crate::collections::{
        State,
        planted::planted,
        snapshot::Content,
        succession::{Phase, Succession},
    },
    mosaik_primitives::Digest,
};

type GroupId = Digest;

/// The part of a collection's state that the rules need.
#[derive(Clone, Debug)]
pub struct Summary {
    pub id: GroupId,
    pub has_content: bool,
    pub version: u64,
    pub succession: Succession,
}

/// How a collection that accepts writes conflicts with another of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conflict {
    /// The other collection is its successor, as after a restore.
    Stray,
    /// Both accept writes and have content.
    Split,
}

impl Summary {
    pub fn of<S: State>(id: GroupId, content: &Content<S>) -> Self {
        Self {
            id,
            has_content: content.state.len() > 0,
            version: content.version,
            succession: content.succession.clone(),
        }
    }

    /// Returns whether a client of `group` that migrates from `predecessors` would miss this
    /// collection's content. `theirs` is the state of `group`, if that is open.
    pub fn is_stranded_by(
        &self,
        group: &GroupId,
        theirs: Option<&Succession>,
        predecessors: &[GroupId],
    ) -> bool {
        let own = &self.succession;
        // Exempt the collections of a migration, which reports its own problems.
        let is_related = match theirs {
            Some(theirs) if theirs.migration().is_some() || own.is_migrating() => true,
            Some(theirs) if theirs.has_arrived() => theirs.ancestors().contains(&self.id),
            Some(_) if planted("checks-only-new") => true,
            _ => {
                predecessors.contains(&self.id)
                    || own.seal.is_some_and(|seal| {
                        seal.phase == Phase::Complete || planted("trusts-any-seal")
                    })
            }
        };
        self.has_content && !is_related && !own.ancestors().contains(group)
    }

    /// Counts earlier use as content. A lock is empty whenever it is free, but its users may
    /// return.
    pub fn of_lock(mut self) -> Self {
        self.has_content =
            self.version > self.succession.transitions || self.succession.has_arrived();
        self
    }

    pub fn conflict(&self, namesake: &Self) -> Option<Conflict> {
        if self.succession.is_closed() {
            None
        } else if namesake.succession.ancestors().contains(&self.id) && !planted("ignores-stray") {
            Some(Conflict::Stray)
        } else {
            let is_split =
                self.has_content && namesake.has_content && !namesake.succession.is_closed();
            (is_split && !planted("ignores-split")).then_some(Conflict::Split)
        }
    }

    /// Returns whether a search by name should pass over this collection. A drained queue still
    /// outranks one that was only opened.
    pub fn is_superseded_by(&self, namesake: &Self) -> bool {
        let rank = |summary: &Self| (summary.has_content, summary.version > 0);
        !namesake.succession.is_closed() && rank(self) < rank(namesake)
    }
}
