//! Moves a member to a newer lineage (Raft history of the group): either one that continues the
//! member's current lineage, or one that was restored from a backup.
//!
//! If both lineages have committed commands of their own, the `merge` module handles them instead.

use {
    crate::consensus::{
        ancestry::{Ancestry, Branch, Prefix},
        core::{Core, Role},
        ids::{Index, Lineage, Member},
        input::{Event, Output, Outputs},
        lineage::{formation::Fresh, survey::Report},
        message::{Body, Hello},
        mutants::mutant,
    },
    core::cmp::Ordering,
};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Kinship {
    /// Compares how recently the two lineages were restored from a backup: `Greater` if the other
    /// one was restored later, and `Equal` if they are unrelated.
    pub(crate) generation: Ordering,
    /// Whether the other lineage continues this one.
    pub(crate) descends: bool,
    /// Whether the other lineage continues this one with all of its committed entries.
    complete: bool,
    /// Whether this member runs from a backup, and the other lineage continues from a log that is at least as
    /// up to date. That log has every entry that this one had committed (Raft, section 5.4).
    supersedes_backup: bool,
    /// The prefix that both logs are known to share.
    pub(crate) shared: Prefix,
    /// The number of commands from before the lineages diverged. Both sides compute the same value.
    pub(crate) inherited: Index,
}

impl Core {
    /// Describes how far this member's log reaches, and how much of it is committed.
    pub(crate) fn tip(&self) -> Branch {
        Branch {
            lineage: self.lineage(),
            last: self.log.last(),
            commands: self.log.end().commands,
            committed: Prefix {
                index: self.commit,
                commands: self.committed_commands(),
            },
            complete: false,
        }
    }

    pub(crate) fn kinship(&self, lineage: Lineage, hello: &Hello) -> Kinship {
        let mut kinship = Kinship {
            generation: Ordering::Equal,
            descends: false,
            complete: false,
            supersedes_backup: false,
            shared: Prefix::default(),
            inherited: Index::ZERO,
        };
        let profile = &hello.profile;
        if !profile.trusted {
            return kinship;
        }
        let (ours, theirs) = (&self.storing.hard().history.ancestry, &profile.ancestry);
        if ours.root_of(self.lineage()) == theirs.root_of(lineage) && !mutant!("generations-merge")
        {
            kinship.generation = theirs.generation.cmp(&ours.generation);
        }
        let tip = self.tip();
        if let Some(branch) = theirs.branch_of(tip.lineage) {
            let holds_it = self.log.term(branch.last.index) == Some(branch.last.term);
            kinship.shared = if holds_it {
                branch.whole()
            } else {
                tip.common(branch)
            };
            kinship.inherited = branch.committed.commands;
            kinship.descends = true;
            kinship.complete = branch.complete;
            // Each backup is taken in a term of its own, so the positions alone prove little in common.
            if self.storing.hard().history.restored_at != 0 && branch.last >= tip.last {
                kinship.supersedes_backup = true;
                kinship.shared = kinship.shared.max(tip.committed);
            }
        } else if let Some(branch) = ours.branch_of(lineage) {
            // Our lineage descends from the other one. The other lineage may still replace its
            // uncommitted entries, so compare only with its committed ones.
            let committed = Prefix {
                index: profile.commit,
                commands: hello.committed,
            };
            let other = Branch {
                lineage,
                last: hello.last,
                commands: profile.commands,
                committed,
                complete: false,
            };
            kinship.shared = branch.common(&other).min(committed);
            kinship.inherited = branch.committed.commands;
        } else if let Some((own, other)) = ours.meet(theirs) {
            kinship.shared = own.common(&other);
            kinship.inherited = own.committed.min(other.committed).commands;
        }
        kinship.shared = kinship.shared.min(tip.whole());
        kinship
    }

    /// Moves a leaderless member to a lineage that continues or supersedes its own. Returns `true`
    /// if such a lineage exists, in which case the member must not start another.
    pub(crate) fn follow_successor(&mut self, out: &mut Outputs) -> bool {
        // A voter stays while its own lineage can still elect a leader. That leader will then
        // decide how to merge with the other lineage.
        if self.is_voter() && !self.is_cut_off() {
            return false;
        }
        let others = self.in_reach().filter(|report| {
            report.lineage != self.lineage() && report.has_state() && !report.hello.sealed
        });
        let successors = others
            .map(|report| (report, self.kinship(report.lineage, &report.hello)))
            .filter(|(report, kinship)| {
                kinship.generation.is_gt() || self.can_follow(&report.hello, kinship)
            });
        let best = successors.max_by_key(|(report, kinship)| {
            (
                kinship.generation,
                report.hello.leader.is_some(),
                report.hello.last,
            )
        });
        let Some((report, kinship)) = best.map(|(report, kinship)| (report.clone(), kinship))
        else {
            return false;
        };
        if self.can_follow(&report.hello, &kinship) {
            self.follow_descendant(
                (report.lineage, report.hello.profile.ancestry),
                report.member,
                kinship.shared,
                out,
            );
        } else {
            self.yield_to_restore(&report, kinship.shared, out);
        }
        true
    }

    /// Returns whether this member can join a descendant lineage without losing committed commands.
    pub(crate) fn can_follow(&self, hello: &Hello, kinship: &Kinship) -> bool {
        let is_led = hello
            .leader
            .is_some_and(|leader| leader.peer != self.me().peer);
        // Joining discards this member's commands beyond the shared prefix. That is safe if there
        // are none, or if the other lineage inherited every committed command and has a leader
        // that can replicate them to this member again. A stranger may not resubmit them anyway.
        let has_no_more = self.log.end().commands <= kinship.shared.commands
            || (kinship.complete || kinship.supersedes_backup) && is_led
            || self.is_stranger()
            || mutant!("descendant-always-wins");
        // A member started from a backup joins the other lineage only if that lineage has a leader.
        let is_restored = self.storing.hard().history.restored_at != 0;
        kinship.descends
            && has_no_more
            && self.commit <= kinship.shared.index
            && self.installing.is_none()
            && (is_led || !is_restored)
    }

    fn follow_descendant(
        &mut self,
        (into, ancestry): (Lineage, Ancestry),
        contact: Member,
        shared: Prefix,
        out: &mut Outputs,
    ) {
        let from = self.lineage();
        let mut unbroken = ancestry
            .branches
            .iter()
            .take_while(|branch| branch.complete);
        let complete = unbroken.any(|branch| branch.lineage == from);
        // Rejoin as a new member, because the inherited log may list the old identity as a voter.
        let hard = self.storing.change();
        hard.member.incarnation += 1;
        hard.vote = None;
        hard.continued = None;
        hard.history.outvotes = None;
        hard.history.former.clear();
        self.storing.drop_held();
        if self.log.last_index() > shared.index {
            self.truncate(shared.index.next(), out);
            // Persist the truncation first, so a crash cannot leave old entries in the new lineage.
            self.storing.flush(out);
        }
        let term = self.log.last().term;
        let hard = self.storing.change();
        hard.lineage = into;
        hard.term = term;
        hard.history.ancestry = ancestry;
        self.lineages.foreign.clear();
        self.later.clear();
        self.fetches.give_up(|_| true);
        self.reads.change_lineage();
        self.proposals.change_lineage(out);
        out.push(Output::Event(Event::Followed {
            from,
            into,
            complete,
        }));
        self.enter_lineage(out);
        self.send_hello_to_all(out);
        let (member, preference) = (self.me(), self.config.preference);
        self.send(contact, Body::Join { member, preference }, out);
    }

    /// Drops the commands that a restore has rolled back, and joins the restored lineage.
    fn yield_to_restore(&mut self, report: &Report, shared: Prefix, out: &mut Outputs) {
        if !self.is_observer() {
            // Wait before discarding data. This lineage's other voters may just be restarting, and
            // the operator may have meant to restore one member rather than roll back the whole
            // group.
            if self.leaderless_for() < self.config.death_timeout() {
                return;
            }
            if let Some(state) = &mut self.lineages.leaderless
                && self.config.process.is_none()
                && state.set_aside != Some(true)
            {
                if state.set_aside.replace(false).is_none() {
                    out.push(Output::SetAside);
                }
                return;
            }
        }
        let dropped = self.log.end().commands.distance(shared.commands);
        self.start_over_in(report.lineage, Some(report.member), (0, dropped), out);
    }

    pub(crate) fn on_set_aside(&mut self) {
        if let Some(state) = &mut self.lineages.leaderless
            && let Some(done) = &mut state.set_aside
        {
            *done = true;
        }
    }

    /// Forgets this lineage and joins another as a new member.
    pub(crate) fn start_over_in(
        &mut self,
        into: Lineage,
        contact: Option<Member>,
        (resubmitted, dropped): (u64, u64),
        out: &mut Outputs,
    ) {
        let (from, commands) = (self.lineage(), self.committed_commands());
        self.join_afresh(into, contact, out);
        out.push(Output::Event(Event::Merged {
            from,
            into,
            commands,
            resubmitted,
            dropped,
        }));
    }

    /// Drops the log, and asks `contact` to admit this node to `into` as a new member.
    pub(crate) fn join_afresh(
        &mut self,
        into: Lineage,
        contact: Option<Member>,
        out: &mut Outputs,
    ) {
        if self.config.merge_fails_proposals {
            self.proposals
                .expire(mosaik_primitives::time::Instant::FAR_FUTURE, out);
        }
        self.leave_lineage(out);
        self.role = Role::Fresh(Box::new(match contact {
            Some(contact) => Fresh::joining(self.now, into, contact),
            None => Fresh::new(self.now),
        }));
    }
}
