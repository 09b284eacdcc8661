//! Graceful shutdown: decides whether a stopping member keeps its vote, and hands over leadership.

use {
    crate::consensus::{
        core::{Core, Role},
        ids::{Member, Position},
        input::{Event, Output, Outputs},
        message::Body,
        mutants::mutant,
    },
    mosaik_primitives::time::Instant,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    /// The member expects to restart, so it keeps its data and remains a voter.
    Pause,
    /// The member keeps its data, but gives up its vote unless it is the last voter.
    Resign,
    /// The member leaves the group for good, giving up its data and its vote.
    Leave,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopping {
    intent: Intent,
    since: Instant,
}

impl Core {
    /// Returns whether this member wants to be removed from the membership.
    pub(crate) fn is_leaving(&self) -> bool {
        self.stopping
            .is_some_and(|stopping| stopping.intent != Intent::Pause)
    }

    pub(crate) fn on_stop(&mut self) {
        self.storing.save_commit();
        let (me, voters) = (self.me(), self.log.membership().voters());
        let durable: Vec<_> = voters
            .iter()
            .filter(|voter| **voter != me && self.fate(voter).is_none())
            .collect();
        // If only one other voter has disk storage, give up our vote so that this voter can commit
        // alone. If several others have, keep our vote, so that any majority of the voters can
        // restart the group.
        let resigns = matches!(durable[..], [other] if self.links.contains(&other.peer))
            && self.is_voter()
            && self.keeping.is_none()
            && self.following.leader.is_some()
            && voters.len() > self.config.min_voters as usize
            && !mutant!("pair-keeps-its-votes");
        self.begin_to_stop(match self.config.process {
            Some(_) => Intent::Leave,
            // A guarded member cannot use its vote in another process.
            None if self.config.guarded && !mutant!("guarded-keeps-its-vote") => Intent::Resign,
            None if resigns => Intent::Resign,
            None => Intent::Pause,
        });
    }

    pub(crate) fn begin_to_stop(&mut self, intent: Intent) {
        self.stopping = Some(Stopping {
            intent,
            since: self.now,
        });
        self.ask_at = self.now;
        self.wake();
        // Hand over leadership, except when this member stays a voter in a group of at most two
        // voters. In that case, the other voter could not form a majority alone.
        if intent != Intent::Pause || self.log.membership().voters().len() > 2 {
            self.on_transfer(None);
        }
    }

    /// Advances the shutdown, repeating the leave request or leadership transfer until it is done.
    pub(crate) fn stopping_tick(&mut self, out: &mut Outputs) {
        let Some(Stopping { intent, since }) = self.stopping else {
            return;
        };
        let is_done = match &self.role {
            Role::Stopped => return,
            Role::Fresh(_) => true,
            Role::Leader(leader) => {
                let is_last = intent == Intent::Pause || self.log.membership().voters().len() <= 1;
                let is_late = self.now.since(since) >= self.config.death_timeout();
                is_last && leader.transfer.is_none() && (is_late || self.has_handed_over(intent))
            }
            _ => intent == Intent::Pause,
        };
        if is_done {
            return self.left(out);
        }
        if self.now < self.ask_at || intent == Intent::Pause {
            return;
        }
        self.ask_at = self.now + self.retry_interval();
        match (&self.role, self.following.leader) {
            (Role::Leader(leader), _) if leader.transfer.is_none() => self.on_transfer(None),
            (Role::Follower | Role::Candidate(_), Some(leader)) => {
                self.send(leader, Body::Leave { member: self.me() }, out);
            }
            _ => {}
        }
    }

    /// Returns whether a stopping leader may exit. Every connected member must have the whole
    /// log. A leader that leaves for good also waits for connected peers that are about to join
    /// the group or to be promoted to voters.
    fn has_handed_over(&self, intent: Intent) -> bool {
        let Role::Leader(leader) = &self.role else {
            return true;
        };
        if mutant!("last-voter-runs-off") {
            return true;
        }
        let (last, membership) = (self.log.last_index(), self.log.membership());
        let is_for_good = intent == Intent::Leave || self.config.guarded;
        let has_all = |peer| {
            let known = leader.peers.iter().find(|(member, _)| member.peer == peer);
            let Some((member, progress)) = known else {
                return !is_for_good;
            };
            let takes_over =
                is_for_good && self.config.max_voters > 1 && membership.learners().contains(member);
            progress.matched == last && progress.commit_sent == last && !takes_over
        };
        self.commit == last && self.links.iter().copied().all(has_all)
    }

    pub(crate) fn left(&mut self, out: &mut Outputs) {
        self.send_farewell(out);
        out.push(Output::Event(Event::Left));
        self.stop("left the group", out);
    }

    /// Tells the peers that this voter and its state are gone for good, so that they stop waiting.
    pub(crate) fn send_farewell(&mut self, out: &mut Outputs) {
        let is_last = self.is_leader() && self.log.membership().voters().len() == 1;
        let is_leaving = self
            .stopping
            .is_some_and(|stopping| stopping.intent == Intent::Leave);
        if !self.is_voter() || self.config.process.is_none() && !(is_last && is_leaving) {
            return;
        }
        let last = if is_last {
            self.log.last()
        } else {
            Position::ZERO
        };
        for peer in &self.links {
            self.storing
                .send_immediately(Member::new(*peer, 0), Body::Farewell { last }, out);
        }
        let mut members = self.log.membership().members();
        let survives = match &self.role {
            Role::Leader(leader) => leader.peers.iter().any(|(member, progress)| {
                let reached = self.log.mark(progress.matched).map(|mark| mark.commands);
                self.links.contains(&member.peer) && reached >= Some(self.committed_commands())
            }),
            _ => members.any(|(member, _)| self.links.contains(&member.peer)),
        };
        if !survives && self.config.process.is_some() && !self.committed_commands().is_zero() {
            out.push(Output::Event(Event::LastCopy));
        }
    }
}
