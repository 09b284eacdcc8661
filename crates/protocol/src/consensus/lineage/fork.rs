//! Notices another lineage that keeps its own leader instead of merging, whatever the cause.

use {
    crate::consensus::{
        core::Core,
        ids::{Lineage, Member},
        message::Hello,
    },
    mosaik_primitives::time::Instant,
};

/// The leader of another lineage.
#[derive(Debug)]
pub(crate) struct Fork {
    leader: Member,
    lineage: Lineage,
    since: Instant,
    /// Whether the lineage has outlasted the time that a merge takes to begin.
    is_lasting: bool,
    pub(crate) forget_at: Instant,
}

impl Core {
    /// Notes the hello of another lineage's leader.
    pub(crate) fn note_fork(&mut self, leader: Member, lineage: Lineage, hello: &Hello) {
        let (now, timeout) = (self.now, self.config.election_timeout * 2);
        // A restored group and its original stall instead.
        if hello.sealed || self.lineages.rival.is_some() {
            self.lineages.fork.take_if(|fork| fork.lineage == lineage);
            return;
        }
        let since = match &self.lineages.fork {
            Some(fork) if fork.lineage != lineage => return,
            Some(fork) => fork.since,
            None => now,
        };
        self.lineages.fork = Some(Box::new(Fork {
            leader,
            lineage,
            since,
            is_lasting: now.since(since) >= timeout,
            forget_at: now + timeout * 2,
        }));
    }

    pub(crate) fn fork_tick(&mut self) {
        let (now, own) = (self.now, self.lineage());
        self.lineages
            .fork
            .take_if(|fork| now >= fork.forget_at || fork.lineage == own || own.is_none());
    }

    /// Returns the leader of another lineage that commits beside this member's and does not merge.
    pub fn forked_from(&self) -> Option<Member> {
        let fork = self.lineages.fork.as_ref()?;
        let commits = self.following.leader.is_some() && !self.is_giving_way();
        (fork.is_lasting && commits).then_some(fork.leader)
    }
}
