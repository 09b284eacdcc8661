//! Membership changes, which the leader makes through the log, one voter at a time.
//!
//! A change is proposed only after the previous one is committed and the leader has committed an
//! entry of its own term (Ongaro's correction to single-server changes). A voter is removed only
//! while majorities of both the current and the remaining voters respond.

use crate::consensus::{
    config::limits,
    core::{Core, Role},
    entry::EntryBody,
    ids::{LogIndex, Member},
    input::{Event, Output, Outputs},
    lineage::survey::fate_in,
    membership::{Membership, Preference, Standing},
    message::Body,
    mutants::mutant,
    profile::Fate,
    replication::{
        leader::{Cx, Leader, Transfer},
        progress::{Mode, Progress},
    },
};

/// Maximum lag, in entries, at which a learner counts as caught up.
const CAUGHT_UP_ENTRIES: u64 = 64;

impl Leader {
    /// Returns the next membership, if a change is both needed and allowed.
    fn next_membership(&self, cx: &Cx<'_>) -> Option<Membership> {
        let pending = cx.log.membership_index() > cx.commit;
        if pending && !mutant!("two-changes-at-once") {
            return None;
        }
        if !self.is_ready(cx.commit) && !mutant!("change-before-own-term") {
            return None;
        }
        if cx.seal().is_some() {
            return None;
        }
        let now = cx.log.membership();
        if now.replacement().is_some() {
            return Some(now.settled());
        }
        self.with_joins(cx)
            .or_else(|| self.with_leave(now, cx))
            .or_else(|| {
                let steady = cx.commit == cx.log.last_index() || self.transfer.is_none();
                if !steady {
                    return None;
                }
                self.with_replacement(now, cx)
                    .or_else(|| self.without_dead(now, cx))
                    .or_else(|| self.with_promotion(now, cx))
                    .or_else(|| self.with_demotion(now, cx))
            })
    }

    /// Admits pending joins. A restarted node replaces its old incarnation, which may be a voter.
    /// Each membership change removes at most one voter in this way.
    fn with_joins(&self, cx: &Cx<'_>) -> Option<Membership> {
        let now = cx.log.membership();
        let mut next = now.clone();
        for (member, preference) in &self.joins {
            let standing = match preference {
                Preference::Observer => Standing::Observer,
                _ => Standing::Learner,
            };
            // Refuse a joiner if the membership has a newer incarnation of the same node. The same
            // incarnation may join again, which is how an observer asks to become a voter.
            let newest = next.members().all(|(old, _)| {
                old.peer != member.peer || old.incarnation < member.incarnation || old == member
            });
            let with = next.with(*member, Some(standing));
            let few = now.voters_changed(&with) == 0
                || now.voters_changed(&with) == 1 && self.could_commit(&with, cx);
            if newest && few && with.len() <= limits::MEMBERS {
                next = with;
            }
        }
        (next != *now).then_some(next)
    }

    fn with_leave(&self, now: &Membership, cx: &Cx<'_>) -> Option<Membership> {
        let leaver = self
            .leaves
            .iter()
            .find(|member| now.standing(member).is_some())?;
        let next = now.with(*leaver, None);
        let counted = now.voters_changed(&next) > 0;
        (!counted || self.could_commit(&next, cx)).then_some(next)
    }

    /// Returns whether a majority of the current voters and a majority of the voters of `next`
    /// have responded recently. Otherwise, the change to `next` might never commit, and the
    /// uncommitted change would block elections.
    fn could_commit(&self, next: &Membership, cx: &Cx<'_>) -> bool {
        let recently = cx.config.answers_within();
        let heard = |voter: &Member| {
            let progress = self.peers.get(voter);
            *voter == cx.me() || progress.is_some_and(|p| cx.now.since(p.heard) < recently)
        };
        !next.voters().is_empty() && self.hears_quorum(cx) && next.is_quorum(heard)
    }

    /// Replaces a dead voter with a caught-up learner in one membership change. With two
    /// separate changes, another failure between them could cost the group its majority.
    fn with_replacement(&self, now: &Membership, cx: &Cx<'_>) -> Option<Membership> {
        let limit = cx.config.death_timeout();
        let dead = |voter: &&Member| {
            let progress = self.peers.get(voter);
            // A leader that has just woken or been elected has no silence to go by. Under keepers it would
            // promote the learner at once, and the larger majority would then depend on that learner.
            let is_gone = cx.keeping.is_some()
                && (!cx.links.contains(&voter.peer)
                    || self.stuck_for(voter, cx.storing, cx.now) > limit)
                && !mutant!("kept-adds-beside-the-dead");
            may_drop(voter, cx)
                && progress.is_some_and(|progress| is_gone || cx.now.since(progress.heard) > limit)
        };
        let old = *now.voters().iter().find(dead)?;
        let next = now.replace(old, self.caught_up(now, cx)?);
        self.could_commit(&next, cx).then_some(next)
    }

    /// Returns the membership without one dead member, or `None` if none should be removed.
    fn without_dead(&self, now: &Membership, cx: &Cx<'_>) -> Option<Membership> {
        let limit = cx.config.death_timeout();
        let silent = |progress: &Progress| cx.now.since(progress.heard) > limit;
        let dead: Vec<_> = self
            .peers
            .iter()
            .filter(|(_, progress)| silent(progress))
            .map(|(member, _)| *member)
            .filter(|member| !now.is_voter(member) || may_drop(member, cx))
            .collect();
        let voters = now.voters();
        let dead_voters = dead.iter().filter(|member| voters.contains(member)).count();
        // Remove dead voters only if that shrinks the quorum, which going from five voters to
        // four, for example, does not. In all other cases, keep them: a voter that returns can
        // vote at once, whereas a removed voter must first rejoin and catch up.
        let gains = voters.len().is_multiple_of(2) || dead_voters > 1;
        // Also remove an in-memory voter whose process has exited, because it cannot return. Nor
        // can a guarded voter that was killed, and it would keep the others from resigning.
        let volatile = &cx.storing.hard().history.volatile;
        let has_ended = |voter: &Member| {
            voters.len() > cx.config.min_voters as usize
                && (cx.config.guarded || matches!(fate_in(volatile, voter), Some(Fate::Ended(_))))
        };
        dead.iter()
            .filter(|member| gains || has_ended(member) || !voters.contains(member))
            .map(|member| now.with(*member, None))
            .find(|next| self.could_commit(next, cx))
    }

    fn is_full(now: &Membership, cx: &Cx<'_>) -> bool {
        now.voters().len() >= cx.config.max_voters as usize
    }

    /// Returns a learner that is ready to vote.
    pub(crate) fn caught_up(&self, now: &Membership, cx: &Cx<'_>) -> Option<Member> {
        let last = cx.log.last_index();
        let caught_up = |member: &&Member| {
            self.peers.get(member).is_some_and(|progress| {
                progress.mode == Mode::Replicate
                    && last.distance(progress.matched) <= CAUGHT_UP_ENTRIES
                    && !progress.matched.is_zero()
                    && progress.acked_round >= progress.listed_round
                    // A few entries can be large, and keepers throttle what they send to learners.
                    && (cx.keeping.is_none() || progress.stuck_for(cx.now) < cx.config.election_timeout)
                    && cx.now.since(progress.heard) < cx.config.election_timeout
            })
        };
        // A learner whose link is down may have crashed, and its vote could cost the majority.
        let linked = |member: &&Member| cx.links.contains(&member.peer);
        now.learners()
            .iter()
            .filter(|learner| cx.keeping.is_none_or(|it| it.may_promote(learner, now)))
            .filter(linked)
            .find(caught_up)
            .copied()
    }

    fn with_promotion(&self, now: &Membership, cx: &Cx<'_>) -> Option<Membership> {
        if Self::is_full(now, cx) {
            return None;
        }
        let learner = self.caught_up(now, cx)?;
        let next = now.with(learner, Some(Standing::Voter));
        if cx.keeping.is_some() {
            return self.could_commit(&next, cx).then_some(next);
        }
        // Promote only if every voter has responded since the learner joined. A silent voter may be
        // dead, and the learner should then replace it instead of being added.
        let first = self.peers.get(&learner)?.first_round;
        let answers = |voter: &Member| {
            let progress = self.peers.get(voter);
            *voter == cx.me() || progress.is_some_and(|progress| progress.acked_round >= first)
        };
        now.voters().iter().all(answers).then_some(next)
    }

    /// Takes the vote from a member that is no keeper, once all keepers vote.
    fn with_demotion(&self, now: &Membership, cx: &Cx<'_>) -> Option<Membership> {
        let keeping = cx.keeping.filter(|keeping| keeping.has_taken_over(now))?;
        now.voters()
            .iter()
            .filter(|voter| **voter != cx.me() && keeping.may_drop(voter))
            .map(|voter| now.with(*voter, Some(Standing::Learner)))
            .find(|next| self.could_commit(next, cx))
    }

    /// Tells the target of a leadership transfer to campaign, once its log has caught up.
    pub(crate) fn hand_over(&mut self, cx: &mut Cx<'_>, out: &mut Outputs) {
        // A transfer blocks commands, so do not wait for a target that has lost its vote.
        let membership = cx.log.membership();
        self.transfer
            .take_if(|transfer| !membership.is_voter(&transfer.to));
        let Some(transfer) = &mut self.transfer else {
            return;
        };
        let last = cx.log.last_index();
        let ready = self
            .peers
            .get(&transfer.to)
            .is_some_and(|p| p.matched == last);
        // Send `TimeoutNow` only once the hard state is persisted. Before that, outgoing messages
        // are queued, and the target might fall behind again while this one waits in the queue.
        if !transfer.timeout_now_sent
            && cx.storing.hard_stored()
            && (ready || mutant!("transfer-without-catch-up"))
        {
            transfer.timeout_now_sent = true;
            cx.storing.send(transfer.to, Body::TimeoutNow, out);
        }
    }

    /// Returns the voter that could take over soonest.
    fn successor(&self, cx: &Cx<'_>) -> Option<Member> {
        let alive =
            |progress: &&Progress| cx.now.since(progress.heard) < cx.config.election_timeout;
        let voters = cx.log.membership().voters().iter();
        voters
            .filter(|voter| !self.leaves.contains(voter))
            .filter_map(|voter| Some((self.peers.get(voter).filter(alive)?.matched, *voter)))
            .max_by_key(|&(matched, voter)| (cx.is_keeper(&voter), matched, voter))
            .map(|(_, voter)| voter)
    }
}

fn may_drop(voter: &Member, cx: &Cx<'_>) -> bool {
    cx.keeping.is_none_or(|keeping| keeping.may_drop(voter)) || mutant!("kept-shrinks")
}

/// Returns whether a join request from `member` is redundant: it is already a voter or learner, or
/// it is an observer and wants to remain one.
fn is_admitted_as(membership: &Membership, member: &Member, preference: Preference) -> bool {
    match membership.standing(member) {
        None => false,
        Some(Standing::Observer) => preference == Preference::Observer,
        Some(_) => true,
    }
}

impl Core {
    pub(crate) fn change_membership(&mut self, out: &mut Outputs) {
        let Some((leader, mut cx)) = self.leading() else {
            return;
        };
        if leader.quiet {
            return;
        }
        let membership = cx.log.membership();
        leader
            .joins
            .retain(|(member, preference)| !is_admitted_as(membership, member, *preference));
        // Only the registry retires a keeper. Other members repeat their requests.
        leader.leaves.retain(|member| {
            !membership.is_voter(member) || may_drop(member, &cx) || mutant!("kept-leaves")
        });
        let Some(next) = leader.next_membership(&cx) else {
            return self.yield_to_keepers();
        };
        assert!(
            cx.log.membership().leads_to(&next),
            "one voter changes at a time"
        );
        let body = EntryBody::Membership(next);
        let bytes = body.encode();
        cx.append(&body, bytes);
        let (me, now) = (cx.me(), cx.now);
        leader.adopt_membership(cx.log, me, now);
        leader.wake(now);
        if leader
            .peers
            .values()
            .any(|progress| progress.first_round > leader.round)
        {
            // Send heartbeats now: a new learner is promoted only after the voters have responded.
            leader.heartbeat(false, &mut cx, out);
        }
        self.announce_membership(out);
    }

    pub(crate) fn announce_membership(&self, out: &mut Outputs) {
        out.push(Output::Event(Event::Membership(
            self.log.membership().clone(),
        )));
    }

    pub(crate) fn on_join(
        &mut self,
        from: Member,
        member: Member,
        preference: Preference,
        out: &mut Outputs,
    ) {
        if self.must_wait_for_rival(&member) {
            return;
        }
        if self.is_taken(&member) {
            // Another incarnation of the joining node is still a member. Resume heartbeats to find
            // out whether that incarnation is alive. The joining node will repeat its request.
            self.wake();
        } else if let Role::Leader(leader) = &mut self.role {
            let known = leader.joins.iter().any(|(other, _)| *other == member)
                || is_admitted_as(self.log.membership(), &member, preference);
            if !known && leader.joins.len() < limits::MEMBERS {
                leader.joins.push((member, preference));
            }
            self.wake();
        } else if let Some(leader) = self.following.leader
            && from == member
            && leader != from
        {
            self.send(leader, Body::Join { member, preference }, out);
        }
    }

    pub(crate) fn on_leave_request(&mut self, from: Member, member: Member, out: &mut Outputs) {
        if member.peer == self.me().peer {
            // Ignore a delayed request from an earlier incarnation of this node.
            return;
        }
        if let Role::Leader(leader) = &mut self.role {
            // Cancel any leadership transfer to the member that is leaving.
            leader.transfer.take_if(|transfer| transfer.to == member);
            if self.log.membership().standing(&member).is_none() {
                if self.log.membership_index() <= self.commit && leader.is_ready(self.commit) {
                    self.send(member, Body::Removed, out);
                }
            } else if !leader.leaves.contains(&member) && leader.leaves.len() < limits::MEMBERS {
                leader.leaves.push(member);
            }

            self.wake();
        } else if let Some(leader) = self.following.leader
            && from == member
            && leader != from
        {
            self.send(leader, Body::Leave { member }, out);
        }
    }

    /// As leader: notifies leaving members once their removal is committed.
    pub(crate) fn release_leavers(&mut self, out: &mut Outputs) {
        let Some((leader, cx)) = self.leading() else {
            return;
        };
        if leader.leaves.is_empty() || cx.log.membership_index() > cx.commit {
            return;
        }
        let gone = |member: &mut Member| cx.log.membership().standing(member).is_none();
        for member in leader.leaves.extract_if(.., gone) {
            cx.storing.send(member, Body::Removed, out);
        }
    }

    pub(crate) fn on_transfer(&mut self, to: Option<Member>) {
        self.wake();
        let Some((leader, cx)) = self.leading() else {
            return;
        };
        let target = to.or_else(|| leader.successor(&cx));
        let until = cx.now + cx.config.election_timeout;
        if let Some(to) = target.filter(|to| *to != cx.me() && cx.log.membership().is_voter(to)) {
            leader.transfer = Some(Transfer {
                to,
                until,
                timeout_now_sent: false,
            });
        }
    }

    /// Changes an observer's preference so that it can become a voter.
    pub(crate) fn take_part(&mut self, preference: Preference) {
        if !self.is_observer() || preference == Preference::Observer || self.must_observe() {
            return;
        }
        self.config.preference = preference;
        self.ask_at = self.now;
        if let Role::Fresh(fresh) = &mut self.role {
            // Tell peers now that this member can vote, so that they count it when bootstrapping.
            fresh.say_hello_at(self.now);
        }
    }

    /// Returns whether this member can ask to become a voter: it wants to vote, the membership
    /// still lists it as an observer, and there is a leader.
    pub(crate) fn could_ask_to_vote(&self) -> bool {
        !self.is_observer()
            && !self.is_leaving()
            && matches!(self.role, Role::Follower)
            && self.following.leader.is_some()
            && self.log.membership().standing(&self.me()) == Some(Standing::Observer)
    }

    /// Periodically asks the leader to let this observer become a voter.
    pub(crate) fn ask_to_vote(&mut self, out: &mut Outputs) {
        let Some(leader) = self.following.leader else {
            return;
        };
        if self.now >= self.ask_at && self.could_ask_to_vote() {
            self.ask_at = self.now + self.config.heartbeat_interval;
            let (member, preference) = (self.me(), self.config.preference);
            self.send(leader, Body::Join { member, preference }, out);
        }
    }

    /// Handles a leader's notice that this member is no longer in the group.
    pub(crate) fn on_removed(&mut self, from: Member, out: &mut Outputs) {
        if self.is_leaving() {
            self.left(out);
            return;
        }
        if self.now >= self.ask_at && !matches!(self.role, Role::Leader(_) | Role::Retired(_)) {
            self.ask_at = self.now + self.retry_interval();
            let (member, preference) = (self.me(), self.config.preference);
            out.push(Output::Event(Event::Removed));
            self.send(from, Body::Join { member, preference }, out);
        }
    }

    /// Returns whether `member` is certainly not in the group: this node is the leader, and its
    /// latest membership is committed and does not list `member`.
    pub(crate) fn surely_no_member(&self, member: &Member) -> bool {
        match &self.role {
            Role::Leader(leader) => {
                leader.is_ready(self.commit)
                    && self.log.membership_index() <= self.commit
                    && self.log.membership().standing(member).is_none()
            }
            _ => false,
        }
    }

    /// Ends the leadership of a member once the loss of its vote is committed.
    pub(crate) fn step_down_without_vote(&mut self, out: &mut Outputs) {
        let index: LogIndex = self.log.membership_index();
        if index > self.commit || self.is_voter() {
            return;
        }
        let is_removed = self.log.membership().standing(&self.me()).is_none();
        if let Some((leader, mut cx)) = self.leading() {
            leader.heartbeat(false, &mut cx, out);
            self.step_down(out);
            if is_removed && self.is_leaving() {
                self.left(out);
            }
        }
    }
}
