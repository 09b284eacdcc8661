//! Lives of a node: a member that has less than it once acknowledged is another member.
//!
//! A member is counted for what it acknowledged, by leaders that may be gone and for commits that it
//! never heard of. Whoever puts an older copy of its store back takes that away from under the
//! group. Nobody else can be relied on to notice: of three members, those two that had stored a
//! command may be the one whose copy is older and one that is down.
//!
//! So what a store holds counts only in the place where it was written ([`Restored::place`]).
//! Anywhere else the node begins a new life: it keeps the log, as a start, and is a stranger to
//! every membership, so that no vote and no acknowledgement of its own is counted before the
//! others have let it in and brought it up to date. A leader that notices the same of a member
//! that it counts ([`Body::Forgot`]) has it do so too.
//!
//! A copy may also run beside the original. To the others that looks like a restart, except that the
//! former life goes on: as long as it answers, it keeps its place, and the copy stays outside. Neither
//! of them stops here: which of the two is to go on is nothing that the core could know.
//!
//! Where every voter comes from a copy there is nobody to be let in by, and nobody who could have
//! more: the one with the latest log goes on from it in a new lineage, as after
//! [`Input::Recover`](super::Input::Recover). A command that was committed and is in any of the copies is
//! in that log: a leader of its term or a later one wrote the last entry there, and had it (Raft §5.4).
//! Where only a majority of them has begun new lives, the others may have more. The group waits for
//! somebody to decide, and says so.

use {
    super::{
        config::Config,
        core::{Core, Role},
        election::Following,
        ids::{Lineage, LogIndex, Member},
        input::{Event, Output, Outputs},
        message::Body,
        mutants::mutant,
        progress::Progress,
        state::HardState,
    },
    mosaik_primitives::prng::Prng,
};

/// The life after `before`, of which others may have followed that nobody here knows of: the same copy
/// may be put back again and again. Lives are numbered by the time at which they begin, and a second
/// is drawn from. Where the clock shows an earlier time it tells none of them apart: then the draw
/// alone has to.
fn next_life(config: &Config, before: u64, rng: &mut Prng) -> u64 {
    if config.incarnation > before {
        config.incarnation.saturating_add(rng.next() >> 54)
    } else {
        before.saturating_add(1 + (rng.next() >> 32))
    }
}

/// Takes note of the place that a hard state is found in. Says who the node was, where that is
/// another place than it was written in.
pub(super) fn settle_in(
    hard: &mut HardState,
    (place, backup): (u64, u64),
    config: &Config,
    rng: &mut Prng,
) -> Option<Member> {
    let moved = ![0, hard.place].contains(&place) && hard.place != 0;
    if place != 0 {
        hard.place = place;
    }
    let is_restored = core::mem::replace(&mut hard.history.backup, backup) != backup;
    if !moved || mutant!("copy-counts-as-original") {
        return None;
    }
    let was = hard.member;
    hard.member.incarnation = next_life(config, was.incarnation, rng);
    hard.history.outvotes = None;
    if is_restored && !hard.lineage.is_none() {
        hard.history.restored_at = config.incarnation.max(1);
    }
    hard.vote = None;
    Some(was)
}

impl Core {
    /// At the start, from a copy.
    pub(super) fn start_as_another(&mut self, was: Member, out: &mut Outputs) {
        let now = self.me();
        out.push(Output::Event(Event::Reborn { was, now }));
        let empty = self.log.last_index().is_zero() || self.has_only_genesis();
        if !self.lineage().is_none() && empty {
            // Nothing to start from, and a genesis that names the former member.
            self.forget_lineage(out);
        }
    }

    /// Begins a new life, after one that may be later than the present one. The log stays.
    fn be_reborn(&mut self, before: u64, out: &mut Outputs) {
        if matches!(self.role, Role::Leader(_)) {
            let term = self.storing.hard().term;
            self.become_follower(term, None, out);
        }
        let was = self.me();
        let incarnation = next_life(&self.config, before, &mut self.rng);
        let hard = self.storing.change();
        hard.member.incarnation = incarnation;
        hard.history.outvotes = None;
        hard.vote = None;
        let now = hard.member;
        self.storing.drop_held();
        self.ask_at = self.now;
        self.reads.requeue();
        // They were numbered in the former life.
        self.proposals.change_lineage(out);
        out.push(Output::Event(Event::Reborn { was, now }));
        if let Role::Fresh(fresh) = &mut self.role {
            fresh.say_hello_at(self.now);
            return;
        }
        self.role = Role::Follower;
        self.following = Following {
            heard: self.now,
            ..Following::default()
        };
        self.reset_election_timer();
        let term = self.storing.hard().term;
        out.push(Output::Event(Event::Leader { leader: None, term }));
        self.seek(out);
    }

    /// The leader says that this member had more than it has.
    pub(super) fn on_forgot(&mut self, from: Member, had: LogIndex, out: &mut Outputs) {
        let follows = matches!(self.role, Role::Follower) && self.following.leader == Some(from);
        if follows && self.storing.durable() < had {
            self.be_reborn(self.me().incarnation, out);
        }
    }

    /// Somebody knows this node in a later life than the present one: it was given a number by a
    /// clock that was wrong, or another process runs as this node.
    pub(super) fn on_outlived(&mut self, incarnation: u64, surely: bool, out: &mut Outputs) {
        if incarnation < self.me().incarnation || incarnation > u64::MAX / 4 {
            return;
        }
        let is_member = self.log.membership().standing(&self.me()).is_some();
        if is_member && !surely && !mutant!("member-believes-those-behind") {
            // Others than the leader may know a life before this one, that had a higher number.
            return;
        }
        if !matches!(self.role, Role::Retired(_)) {
            self.be_reborn(incarnation, out);
        }
    }

    /// As leader: whether another process runs as the node of `member`, which asks to be let in: this
    /// one, or one that answers as a member.
    pub(super) fn is_taken(&self, member: &Member) -> bool {
        let Role::Leader(leader) = &self.role else {
            return false;
        };
        if member.peer == self.me().peer {
            return !mutant!("copy-ousts-leader");
        }
        let within = self.config.answers_within();
        let answers = |progress: &Progress| {
            progress.forgot.is_none() && self.now.since(progress.heard) < within
        };
        let mut others = leader.peers.iter();
        others.any(|(other, progress)| {
            other.peer == member.peer && other != member && answers(progress)
        }) && !mutant!("copy-ousts-original")
    }

    /// Compares the life in which a peer speaks with the one in which the log knows it.
    pub(super) fn compare_lives(&mut self, from: Member, lineage: Lineage, out: &mut Outputs) {
        let membership = self.log.membership();
        let known = membership
            .members()
            .find(|(member, _)| member.peer == from.peer)
            .map(|(member, _)| *member);
        let Some(known) = known.map(|member| member.incarnation) else {
            return;
        };
        let own = lineage == self.lineage();
        if from.incarnation == known {
            self.later.remove(&from.peer);
        } else if from.incarnation > known {
            self.later.insert(from.peer, from.incarnation);
        } else if (own || lineage.is_none()) && !mutant!("slow-clock-shuts-out") {
            let body = Body::Outlived {
                incarnation: known,
                surely: self.surely_no_member(&from),
            };
            self.send(from, body, out);
        }
    }

    /// Whether the log counts this node as it was in an earlier life.
    pub(super) fn is_outlived(&self) -> bool {
        let me = self.me();
        let mut voters = self.log.membership().voters().iter();
        voters.any(|voter| voter.peer == me.peer && voter.incarnation < me.incarnation)
    }

    /// Voters that have come back as other members, without what they had: as voters they are lost.
    pub fn lost_voters(&self) -> impl Iterator<Item = &Member> {
        self.log.membership().voters().iter().filter(|voter| {
            let later = self.later.get(&voter.peer);
            later.is_some_and(|later| *later > voter.incarnation)
        })
    }
}
