//! A member whose store has dropped a damaged tail counts for nothing until that is safe again.
//!
//! The tail may have held entries and votes on which others rely. The member therefore neither votes
//! nor follows a leader, which could be one that it had voted out. There are two ways back:
//!
//! - Every other voter has answered. One of them holds each committed entry, and each candidate
//!   knows its own term. The member copies the best log, and gives up its vote in the highest term.
//! - A leader keeps its majority without this member, which then rejoins as a new incarnation.

use {
    crate::consensus::{
        core::{Core, Role},
        ids::{Lineage, Member, PeerKey, Position, Term},
        input::{Event, Output, Outputs},
        message::{Body, Message},
        mutants::mutant,
    },
    mosaik_primitives::time::Instant,
    std::collections::BTreeMap,
};

#[derive(Debug)]
pub(crate) struct Abstention {
    /// The identity whose writes may be lost.
    member: Member,
    lineage: Lineage,
    /// Where each peer's log ended when the peer was first heard. Later entries do not depend on
    /// this member.
    heard: BTreeMap<PeerKey, Position>,
    /// The highest term that a peer has reported.
    term: Term,
    /// The term of the latest leader, and when that leader was first and last heard.
    leader: Option<(Term, Instant, Instant)>,
}

impl Core {
    pub(crate) fn abstain(&mut self) {
        let abstention = Box::new(Abstention {
            member: self.me(),
            lineage: self.lineage(),
            heard: BTreeMap::new(),
            term: Term::ZERO,
            leader: None,
        });
        self.damage.abstention = (!mutant!("damage-ignored")).then_some(abstention);
    }

    /// Returns whether this member must ignore `message` because it abstains. Notes what a hello
    /// says about its sender.
    pub(crate) fn abstains_from(&mut self, message: &Message) -> bool {
        let Some(state) = &mut self.damage.abstention else {
            return false;
        };
        let Body::Hello(hello) = &message.body else {
            return match message.body {
                Body::Append { .. } | Body::Heartbeat { .. } => !mutant!("damage-follows"),
                Body::Snapshot(_)
                | Body::Forgot { .. }
                | Body::Genesis(_)
                | Body::PreVote { .. }
                | Body::Vote { .. } => true,
                _ => false,
            };
        };
        let peer = message.from.peer;
        // A peer in another lineage may hold commands that this lineage would continue without.
        let is_relevant = message.lineage == state.lineage || message.lineage.is_none();
        if !is_relevant || !self.links.contains(&peer) {
            return false;
        }
        let membership = self.log.membership();
        state.heard.retain(|peer, _| {
            self.links.contains(peer) || membership.counted().any(|voter| voter.peer == *peer)
        });
        if !hello.profile.trusted {
            state.heard.insert(peer, Position::ZERO);
            return false;
        }
        let first = state.heard.entry(peer).or_insert(hello.last);
        *first = hello.last.min(*first);
        state.term = state.term.max(message.term);
        if hello.leader == Some(message.from) && message.term == state.term {
            let known = state.leader.filter(|(term, ..)| *term == message.term);
            let since = known.map_or(self.now, |(_, since, _)| since);
            state.leader = Some((message.term, since, self.now));
        }
        false
    }

    /// While this member abstains after [`Core::after_damage`], returns the members that have yet to
    /// answer. The list is empty while the member copies their log.
    pub fn abstains_for(&self) -> Option<Vec<Member>> {
        let state = self.damage.abstention.as_ref()?;
        let membership = self.log.membership();
        // With at most two voters, this member and a learner may have committed the learner's
        // promotion without any other voter.
        let learners = membership.learners().iter();
        let learners = learners.filter(|_| membership.voters().len() <= 2);
        let unheard = membership.counted().chain(learners).filter(|member| {
            member.peer != self.me().peer
                && !state.heard.contains_key(&member.peer)
                && !self.has_ended(member)
        });
        Some(unheard.copied().collect())
    }

    /// Ends the abstention as soon as that is safe.
    pub(crate) fn review_abstention(&mut self, out: &mut Outputs) {
        if let Some(state) = &self.damage.abstention {
            let has_moved = (state.member, state.lineage) != (self.me(), self.lineage());
            // A leader without a majority steps down within two election timeouts.
            let is_spare = state.leader.is_some_and(|(_, since, heard)| {
                heard.since(since) > self.config.election_timeout * 3
            });
            if matches!(self.role, Role::Retired(_) | Role::Stopped) {
                return;
            }
            if has_moved || is_spare || self.log.last_index().is_zero() {
                // After a move, the incarnation is the next one, which the lost writes may have used.
                self.end_abstention();
                self.renew_incarnation(self.me().incarnation, out);
            } else if self.has_recovered(state) {
                self.give_up_vote(state.term, out);
                self.end_abstention();
            }
        }
        if self.damage.is_repairing && !self.storing.is_busy() {
            self.damage.is_repairing = false;
            out.push(Output::Event(Event::Repaired));
        }
    }

    fn has_recovered(&self, state: &Abstention) -> bool {
        let has_heard_all = self
            .abstains_for()
            .is_some_and(|unheard| unheard.is_empty())
            || mutant!("damage-hears-one") && !state.heard.is_empty();
        let has_best_log = state.heard.values().all(|last| *last <= self.log.last())
            || mutant!("damage-copies-nothing");
        // An only voter has nobody to wait for, but a reader may have its last entries.
        let has_looked = self.log.membership().voters().len() > 1
            || self.leaderless_for() >= self.config.bootstrap_delay;
        has_heard_all && has_best_log && has_looked && !self.storing.is_busy()
    }

    /// Makes sure that this member votes for nobody up to `term`, as it may have voted already.
    fn give_up_vote(&mut self, term: Term, out: &mut Outputs) {
        if mutant!("damage-votes-again") {
            return;
        }
        self.become_follower(term.max(self.storing.hard().term), None, out);
        let me = self.me();
        let hard = self.storing.change();
        hard.vote.get_or_insert(me);
        // The lost writes may also have ended this member's role as the tie-breaker.
        hard.history.outvotes = None;
    }

    pub(crate) fn end_abstention(&mut self) {
        self.damage.is_repairing |= self.damage.abstention.take().is_some();
        self.lineages.stop_copying();
    }
}
