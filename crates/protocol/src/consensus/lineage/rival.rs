//! Handles a group that has been restored from a backup while the original still runs (ADR 12).
//!
//! Each side, or generation, has a leader. Merging the sides would undo the restore, and preferring
//! the restored side would let a backup started by mistake roll back a working group. An operator
//! must therefore discard one side. Neither accepts commands while it hears from the other.

use {
    crate::consensus::{
        core::Core,
        ids::{Lineage, Member},
        input::{Event, Output, Outputs},
        lineage::leaderless::Stall,
        message::Hello,
        mutants::mutant,
    },
    mosaik_primitives::time::Instant,
};

/// The leaders of a restored group and of its original, which block each other's writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generations {
    /// The leader of the side that was most recently restored from a backup.
    pub restored: Member,
    /// The leader of the side that runs on the original data, or on an earlier restore.
    pub earlier: Member,
}

/// The leader of the other side, while a group that was restored from a backup and the
/// original group are both running.
#[derive(Debug)]
pub(crate) struct Rival {
    leader: Member,
    lineage: Lineage,
    is_newer: bool,
    heard: Instant,
    pub(crate) probe_at: Instant,
}

impl Core {
    /// Records `leader` as a rival if its side of the group and ours stem from different restores,
    /// or if only one of the two sides was restored from a backup.
    pub(crate) fn note_rival(&mut self, leader: Member, lineage: Lineage, hello: &Hello) {
        let generation = self.kinship(lineage, hello).generation;
        // Track one rival at a time: ignore others while the current rival still responds.
        let has_other = self.lineages.rival.as_ref().is_some_and(|known| {
            known.lineage != lineage && self.now.since(known.heard) < self.config.election_timeout
        });
        if generation.is_eq() || has_other || mutant!("generations-both-write") {
            return;
        }
        self.lineages.rival = Some(Box::new(Rival {
            leader,
            lineage,
            is_newer: generation.is_gt(),
            heard: self.now,
            probe_at: self.now + self.config.heartbeat_interval,
        }));
    }

    /// Polls the rival leader, because it may send nothing unless asked. Forgets the rival if
    /// it has not responded within a timeout.
    pub(crate) fn rival_tick(&mut self, out: &mut Outputs) {
        let now = self.now;
        // Give the other side enough time to elect a new leader before forgetting it.
        let timeout = self.config.election_timeout * 2;
        self.lineages
            .rival
            .take_if(|rival| now.since(rival.heard) > timeout);
        if let Some(rival) = self
            .lineages
            .rival
            .as_mut()
            .filter(|rival| now >= rival.probe_at)
        {
            rival.probe_at = now + self.config.heartbeat_interval;
            let leader = rival.leader;
            if self.links.contains(&leader.peer) {
                self.say_hello(leader, true, out);
            }
        }
    }

    /// Returns whether to refuse `joiner`: new members must wait while a rival leader exists.
    pub(crate) fn must_wait_for_rival(&self, joiner: &Member) -> bool {
        let report = self.lineages.survey.reports.get(&joiner.peer);
        self.lineages.rival.is_some() && report.is_none_or(|report| report.lineage.is_none())
    }

    /// If members of both a restored group and its original are reachable, returns their leaders.
    pub(crate) fn rivals_in_reach(&self) -> Option<Generations> {
        let sides = || {
            self.in_reach().filter_map(|report| {
                let ancestry = &report.trusted()?.ancestry;
                Some((
                    ancestry.generation,
                    ancestry.root_of(report.lineage),
                    report.hello.leader?,
                ))
            })
        };
        let (newest, root, restored) = sides().max()?;
        let (.., earlier) =
            sides().find(|(generation, other, _)| *generation < newest && *other == root)?;
        Some(Generations { restored, earlier })
    }

    /// If this leaderless member stems from a restore, and the data from before that restore has a
    /// leader in reach, returns this member and that leader.
    pub(crate) fn earlier_generation(&self) -> Option<Generations> {
        let earlier = self
            .in_reach()
            .filter(|report| {
                self.kinship(report.lineage, &report.hello)
                    .generation
                    .is_lt()
            })
            .filter(|report| report.lineage != self.lineage())
            .find_map(|report| report.hello.leader)?;
        let restored = self.me();
        Some(Generations { restored, earlier })
    }

    /// Reports a stall while the restored group and the original group both have a leader, and
    /// clears the stall otherwise. `own` is the leader that this member's side has.
    pub(crate) fn report_rival(&mut self, own: Member, out: &mut Outputs) {
        let Some(rival) = &self.lineages.rival else {
            return self.set_stall(None, out);
        };
        let (restored, earlier) = if rival.is_newer {
            (rival.leader, own)
        } else {
            (own, rival.leader)
        };
        let stall = Some(Stall {
            voters: self.log.membership().voters().len(),
            generations: Some(Generations { restored, earlier }),
            ..Stall::default()
        });
        if self.lineages.stall != stall {
            let apart = Event::Apart(rival.lineage);
            self.set_stall(stall, out);
            out.push(Output::Event(apart));
        }
    }
}
