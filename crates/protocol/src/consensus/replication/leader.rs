//! The leader role: replication, heartbeats, check-quorum, commit and quiescence.

use {
    crate::consensus::{
        Keeping,
        client::reads::Rounds,
        config::Config,
        core::{Core, Role, violation},
        entry::{Entry, EntryBody},
        ids::{Lineage, LogIndex, Member, PeerKey, Position},
        input::Outputs,
        membership::{Membership, Preference},
        message::{Body, Strength},
        mutants::{self, mutant},
        replication::{
            fetches::Fetches,
            log::Log,
            progress::{Mode, Progress, Sent},
            replicate::replicate_to,
            storing::Storing,
        },
        state::SnapshotMeta,
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
    std::{
        borrow::Cow,
        collections::{BTreeMap, BTreeSet},
    },
};

/// A linked voter may be silent for this many of its round trips and still count as able to vote.
/// That is enough for the transport to resend a lost packet twice.
const SILENT_ROUND_TRIPS: u32 = 8;

#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) to: Member,
    /// When the transfer times out.
    pub(crate) until: Instant,
    /// Whether `TimeoutNow` was sent to the target.
    pub(crate) timeout_now_sent: bool,
}

#[derive(Debug)]
pub(crate) struct Leader {
    /// The replication progress of every other member.
    pub(crate) peers: BTreeMap<Member, Progress>,
    /// The highest number of voters that the group has had under this leader. Other lineages
    /// use this advertised value to pick the winner of a merge, so it must never decrease.
    pub(crate) most_voters: u32,
    /// The first entry of the leader's term.
    pub(crate) term_start: LogIndex,
    pub(crate) round: u64,
    /// When the latest liveness check began. Voters not heard since then count as missing.
    liveness_checked_at: Instant,
    pub(crate) heartbeat_at: Instant,
    pub(crate) since: Instant,
    pub(crate) rounds: Rounds,
    pub(crate) transfer: Option<Transfer>,
    pub(crate) joins: Vec<(Member, Preference)>,
    pub(crate) leaves: Vec<Member>,
    /// Whether the leader is quiescent: it runs no timers and sends nothing until it is woken.
    pub(crate) quiet: bool,
    /// The group's fault tolerance, as sent to the followers in the latest heartbeat.
    pub(crate) strength: Strength,
    strength_sent: u32,
    /// The log index up to which membership changes had been committed when the latest
    /// heartbeat was sent.
    sent_membership: LogIndex,
    pub(crate) hello_at: Instant,
    /// When the leader began to tell its followers that the seal is committed. The seal is the
    /// final entry of a lineage that has lost a merge.
    pub(crate) sealed_since: Option<Instant>,
    /// The heartbeat round in which the leader told its followers that the seal is committed.
    pub(crate) seal_round: Option<u64>,
}

/// The parts of `Core` that the leader borrows.
pub(crate) struct Cx<'c> {
    pub(crate) config: &'c Config,
    pub(crate) storing: &'c mut Storing,
    pub(crate) log: &'c mut Log,
    pub(crate) fetches: &'c mut Fetches,
    pub(crate) snapshot: Option<&'c SnapshotMeta>,
    pub(crate) links: &'c BTreeSet<PeerKey>,
    pub(crate) keeping: Option<&'c Keeping>,
    pub(crate) commit: LogIndex,
    pub(crate) now: Instant,
}

impl Cx<'_> {
    pub(crate) fn is_keeper(&self, member: &Member) -> bool {
        self.keeping.is_some_and(|keeping| keeping.lists(member))
    }

    /// Hides a keeper's vacancy from other members. A learner is not online while it expects a vote,
    /// and a spare must be online to replace a keeper that never catches up.
    pub(crate) fn strength_for(&self, member: &Member, mut strength: Strength) -> Strength {
        strength.open &=
            self.keeping.is_none() || self.is_keeper(member) || mutant!("kept-spares-expect-votes");
        strength
    }

    /// Returns whether `member` is a keeper without a link. No timer replaces it, and its return wakes the leader.
    fn is_away(&self, member: &Member) -> bool {
        self.is_keeper(member) && !self.links.contains(&member.peer)
    }

    pub(crate) fn me(&self) -> Member {
        self.storing.hard().member
    }

    pub(crate) fn seal(&self) -> Option<(LogIndex, Lineage)> {
        self.log.seal(self.storing.hard().lineage)
    }

    pub(crate) fn append(&mut self, body: &EntryBody, bytes: bytes::Bytes) -> LogIndex {
        let index = self.log.last_index().next();
        let entry = Entry {
            index,
            term: self.storing.hard().term,
            body: bytes,
        };
        self.log.append(entry.clone(), body);
        self.storing.append(entry);
        index
    }
}

/// Returns the membership used for quorums: `membership`, unless a mutation test injects a bug.
pub(crate) fn electorate<'a>(
    membership: &'a Membership,
    links: &BTreeSet<PeerKey>,
) -> Cow<'a, Membership> {
    let mut voters = Cow::Borrowed(membership.voters());
    if mutant!("count-observers") {
        voters.to_mut().extend(membership.observers());
    }
    if mutant!("count-learners") {
        voters.to_mut().extend(membership.learners());
    }
    if mutant!("replaced-by-one-majority") && membership.replacement().is_some() {
        return Cow::Owned(membership.settled());
    }
    if mutant!("quorum-from-links") {
        // Injected bug: only the voters that this member has a link to count towards the quorum.
        let linked: Vec<_> = voters
            .iter()
            .filter(|v| links.contains(&v.peer))
            .copied()
            .collect();
        if !linked.is_empty() {
            voters = Cow::Owned(linked);
        }
    }
    match voters {
        Cow::Borrowed(_) => Cow::Borrowed(membership),
        Cow::Owned(voters) => {
            Cow::Owned(Membership::new(voters, vec![], vec![]).expect("a subset is valid"))
        }
    }
}

impl Leader {
    pub(crate) fn new(log: &Log, me: Member, now: Instant) -> Self {
        let mut leader = Self {
            peers: BTreeMap::new(),
            most_voters: 0,
            term_start: log.last_index().next(),
            round: 0,
            liveness_checked_at: now,
            heartbeat_at: now,
            since: now,
            rounds: Rounds::default(),
            transfer: None,
            joins: Vec::new(),
            leaves: Vec::new(),
            quiet: false,
            strength: Strength::default(),
            strength_sent: 0,
            sent_membership: log.membership_index(),
            hello_at: now,
            sealed_since: None,
            seal_round: None,
        };
        leader.adopt_membership(log, me, now);
        leader
    }

    /// Updates `peers` to match the current membership.
    pub(crate) fn adopt_membership(&mut self, log: &Log, me: Member, now: Instant) {
        let membership = log.membership();
        self.most_voters = self.most_voters.max(membership.voters().len() as u32);
        self.peers
            .retain(|member, _| membership.standing(member).is_some());
        let others = membership.members().map(|(member, _)| member);
        let old = membership.replacement().map(|one| one.old);
        for member in others.chain(&old).filter(|member| **member != me) {
            let first_round = self.round + 1;
            let new = || Progress::new(log.last_index().next(), now).since_round(first_round);
            self.peers.entry(*member).or_insert_with(new);
        }
    }

    /// Returns whether an entry of this term is committed. Until then, `commit` may be out of date.
    pub(crate) fn is_ready(&self, commit: LogIndex) -> bool {
        commit >= self.term_start
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let transfer = self.transfer.as_ref().map(|transfer| transfer.until);
        let heartbeat = (!self.quiet).then_some(self.heartbeat_at);
        [transfer, heartbeat].into_iter().flatten().min()
    }

    /// Resumes after an idle period without heartbeats, and restarts the peers' liveness timeouts.
    pub(crate) fn wake(&mut self, now: Instant) {
        if self.quiet {
            self.quiet = false;
            self.heartbeat_at = now;
            self.since = now;
            for progress in self.peers.values_mut() {
                progress.heard = now;
            }
        }
        self.strength_sent = 0;
        for progress in self.peers.values_mut() {
            progress.quiesced = false;
        }
    }

    /// Returns whether a majority of the voters was heard within the election timeout.
    pub(crate) fn hears_quorum(&self, cx: &Cx<'_>) -> bool {
        let (me, limit) = (cx.me(), cx.config.election_timeout);
        electorate(cx.log.membership(), cx.links).is_quorum(|voter| {
            *voter == me
                || self
                    .peers
                    .get(voter)
                    .is_some_and(|p| cx.now.since(p.heard) < limit)
        })
    }

    /// Returns the index up to which a majority has stored the log.
    fn quorum_index(&self, cx: &Cx<'_>) -> LogIndex {
        let me = cx.me();
        let own = if mutant!("count-self-before-persist") {
            cx.log.last_index()
        } else {
            cx.storing.durable()
        };
        let matched = |voter: &Member| {
            if *voter == me {
                return own;
            }
            self.peers
                .get(voter)
                .map_or(LogIndex::ZERO, |progress| progress.matched)
        };
        let voters = cx.log.membership();
        // This runs on every commit, so avoid allocating for common group sizes.
        let plain = voters.replacement().is_none();
        if plain && voters.voters().len() <= 7 && !mutants::any_planted() {
            let mut values = [LogIndex::ZERO; 7];
            for (value, voter) in values.iter_mut().zip(voters.voters()) {
                *value = matched(voter);
            }
            let values = &mut values[..voters.voters().len()];
            values.sort_unstable_by(|a, b| b.cmp(a));
            return values.get(voters.quorum() - 1).copied().unwrap_or_default();
        }
        electorate(voters, cx.links).quorum_value(matched)
    }

    /// Returns the new commit index. Only entries of the current term are committed by counting
    /// replicas; earlier ones commit with them (Raft §5.4.2).
    pub(crate) fn committed(&self, cx: &Cx<'_>) -> LogIndex {
        let index = self.quorum_index(cx);
        let countable = index >= self.term_start || mutant!("commit-older-term");
        if countable && index > cx.commit {
            index
        } else {
            cx.commit
        }
    }

    /// Sends pending entries to every member, subject to flow control.
    pub(crate) fn replicate(&mut self, cx: &mut Cx<'_>, out: &mut Outputs) {
        let last = cx.log.last_index();
        for (member, progress) in &mut self.peers {
            let due = progress.next <= last
                || progress.commit_sent < cx.commit
                || progress.mode == (Mode::Probe { waiting: false });
            if due && progress.forgot.is_none() {
                replicate_to(*member, progress, cx, out);
            }
        }
    }

    /// Starts a heartbeat round. Responses from a majority confirm leadership.
    pub(crate) fn heartbeat(&mut self, quiesce: bool, cx: &mut Cx<'_>, out: &mut Outputs) {
        let mut strength = self.strength_now(cx);
        // Each read can start a heartbeat round, so a round may begin before the voters could
        // answer the previous one. Check liveness at most twice per heartbeat interval, so that
        // those voters do not wrongly count as missing.
        let interval = cx.config.heartbeat_interval;
        if self.round == 0 || cx.now.since(self.liveness_checked_at) >= interval / 2 {
            self.liveness_checked_at = cx.now;
        } else if !strength.whole {
            strength = self.strength;
        }
        if strength != std::mem::replace(&mut self.strength, strength) {
            self.strength_sent = 0;
        }
        self.strength_sent = self.strength_sent.saturating_add(1);
        self.sent_membership = cx.log.membership_index().min(cx.commit);
        self.round += 1;
        for (member, progress) in &mut self.peers {
            let commit = if mutant!("commit-beyond-match") {
                cx.commit
            } else {
                cx.commit.min(progress.matched)
            };
            progress.round_sent = Sent {
                round: self.round,
                upto: progress.next.prev(),
                commit,
                acked: progress.matched,
            };
            progress.commit_sent = commit.max(progress.commit_sent);
            progress.time_round(self.round, cx.now);
            if progress.matched < cx.log.last_index() {
                progress.behind_since.get_or_insert(cx.now);
            }
            let body = Body::Heartbeat {
                commit,
                round: self.round,
                quiesce,
                strength: cx.strength_for(member, strength),
            };
            cx.storing.send(*member, body, out);
            if let Mode::Snapshot { since, .. } = progress.mode
                && cx.now.since(since) > cx.config.election_timeout * 4
            {
                progress.probe(progress.next);
            }
        }
    }

    /// Returns for how long `voter`, which may be this leader, has had entries to store in vain.
    pub(crate) fn stuck_for(&self, voter: &Member, own: &Storing, now: Instant) -> Duration {
        match self.peers.get(voter) {
            _ if mutant!("frozen-disk-counts") => Duration::ZERO,
            Some(progress) => progress.stuck_for(now),
            None => own.stuck_for(now),
        }
    }

    /// Computes the group's fault tolerance from the voters that store entries, and that were heard
    /// since the latest liveness check.
    fn strength_now(&self, cx: &Cx<'_>) -> Strength {
        let (me, limit) = (cx.me(), cx.config.death_timeout());
        let membership = cx.log.membership();
        let heard = |voter: &Member| self.peers.get(voter).map(|progress| progress.heard);
        let answers =
            |voter: &Member| *voter == me || heard(voter) > Some(self.liveness_checked_at);
        let silent = |voter: &&Member| !answers(voter);
        // A silent keeper is never replaced, so newcomers have nothing to wait for.
        let given_up = |voter: &Member| {
            cx.is_keeper(voter) || heard(voter).is_some_and(|at| cx.now.since(at) > limit)
        };
        let voters = membership.voters();
        let missing = voters.iter().filter(silent).count();
        // On a long link, one lost packet delays an answer beyond the next heartbeat.
        let may_be_late = |voter: &&Member| {
            let progress = self.peers.get(voter);
            cx.links.contains(&voter.peer)
                && progress.is_some_and(|progress| {
                    let timeout = progress.round_trip.saturating_mul(SILENT_ROUND_TRIPS);
                    cx.now.since(progress.heard) < timeout.min(cx.config.election_timeout)
                })
        };
        let has_failed = |voter: &&Member| {
            silent(voter) && !may_be_late(voter)
                || self.stuck_for(voter, cx.storing, cx.now) > cx.config.stall_timeout()
        };
        let failed = voters.iter().filter(has_failed).count();
        // A membership change is imminent if a caught-up learner can replace a missing voter.
        let replaced = missing > 0 && self.caught_up(membership, cx).is_some();
        // Until the end of a replacement is committed, an election may need a majority of the
        // earlier voters too, so the new voter does not count yet.
        let is_joint = [Some(membership), cx.log.membership_at(cx.commit)]
            .into_iter()
            .any(|members| members.is_some_and(|members| members.replacement().is_some()));
        let needed = membership.quorum() + usize::from(is_joint);
        Strength {
            spare: (voters.len() - failed).saturating_sub(needed) as u32,
            whole: cx.log.membership_index() <= cx.commit
                && !is_joint
                && !replaced
                && voters.iter().filter(silent).all(given_up),
            open: match cx.keeping {
                Some(_) => membership.learners().iter().any(|it| cx.is_keeper(it)),
                None => missing > 0 || voters.len() < cx.config.max_voters as usize,
            },
        }
    }

    /// Sends an extra heartbeat as soon as the set of voters is stable again after a failure or
    /// a membership change, so that followers learn of it before the next regular heartbeat.
    fn heartbeat_when_whole(&mut self, cx: &mut Cx<'_>, out: &mut Outputs) {
        let is_announced = self.strength.whole && self.sent_membership >= cx.log.membership_index();
        if !is_announced && !self.quiet && self.strength_now(cx).whole {
            self.heartbeat(false, cx, out);
        }
    }

    /// Returns whether no work is pending and all members have caught up, except for a minority of
    /// keepers that are away.
    pub(crate) fn is_idle(&self, cx: &Cx<'_>) -> bool {
        let last = cx.log.last_index();
        let member = |peer: &PeerKey| {
            let mut members = cx.log.membership().members();
            members.any(|(member, _)| member.peer == *peer)
        };
        cx.commit == last
            && self.transfer.is_none()
            && self.joins.is_empty()
            && self.leaves.is_empty()
            && self.rounds.is_empty()
            && cx.seal().is_none()
            && !cx.storing.is_busy()
            && self.all_present(cx, |progress| progress.matched == last)
            && cx
                .log
                .membership()
                .is_quorum(|voter| *voter == cx.me() || !cx.is_away(voter))
            && cx.links.iter().all(member)
    }

    fn all_present(&self, cx: &Cx<'_>, holds: impl Fn(&Progress) -> bool) -> bool {
        let mut peers = self.peers.iter();
        peers.all(|(member, progress)| holds(progress) || cx.is_away(member))
    }
}

impl Core {
    /// Runs the leader's duties after each input.
    pub(crate) fn lead(&mut self, out: &mut Outputs) {
        if !matches!(self.role, Role::Leader(_)) {
            return;
        }
        self.gather(out);
        self.append_proposals(out);
        self.change_membership(out);
        self.advance_commit(out);
        self.update_tie_breaker();
        if let Some((leader, mut cx)) = self.leading() {
            leader.replicate(&mut cx, out);
            leader.hand_over(&mut cx, out);
            leader.heartbeat_when_whole(&mut cx, out);
        }
        self.release_leavers(out);
        self.serve_reads(out);
        self.retire_once_seal_announced(out);
    }

    fn advance_commit(&mut self, out: &mut Outputs) {
        let Some((leader, cx)) = self.leading() else {
            return;
        };
        let committed = leader.committed(&cx);
        let becomes_ready = !leader.is_ready(cx.commit) && leader.is_ready(committed);
        self.commit_to(committed, out);
        if becomes_ready && self.storing.hard().continued.is_some() {
            // This leader started its lineage by continuing an earlier one. Send a hello to all
            // peers, so that the members of the earlier lineage learn that they can now join.
            self.send_hello_to_all(out);
        }
    }

    pub(crate) fn leader_tick(&mut self, out: &mut Outputs) {
        let next = self.jittered_heartbeat();
        let may_rest = self.config.quiesce && self.stopping.is_none();
        let Some((leader, mut cx)) = self.leading() else {
            return;
        };
        if leader
            .transfer
            .as_ref()
            .is_some_and(|transfer| cx.now >= transfer.until)
        {
            leader.transfer = None;
        }
        if leader.quiet || cx.now < leader.heartbeat_at {
            return;
        }
        leader.heartbeat_at = next;
        let settled = cx.now.since(leader.since) >= cx.config.election_timeout;
        if settled && !leader.hears_quorum(&cx) && !mutant!("no-check-quorum") {
            // No majority has responded in time. Step down, as another leader may exist by now.
            self.step_down(out);
            return;
        }
        let idle = may_rest && leader.is_idle(&cx);
        // Followers trust the reported fault tolerance only from the second heartbeat on, so send
        // it twice before pausing heartbeats.
        let announced = leader.strength_sent >= 2 && leader.strength == leader.strength_now(&cx);
        // A member whose latest answers were lost would count as failed until the group wakes.
        let checked_at = leader.liveness_checked_at;
        let rests = |progress: &Progress| {
            progress.quiesced && (progress.heard > checked_at || mutant!("rests-unanswered"))
        };
        if idle && announced && leader.all_present(&cx, rests) {
            leader.quiet = true;
            for progress in leader.peers.values_mut() {
                progress.shrink();
            }
            cx.log.evict(cx.commit, 0);
            return;
        }
        leader.heartbeat(idle, &mut cx, out);
        self.send_hello_to_non_members(out);
    }

    pub(crate) fn wake(&mut self) {
        let now = self.now;
        if let Role::Leader(leader) = &mut self.role {
            leader.wake(now);
        }
    }

    pub(crate) fn on_append_ack(&mut self, from: Member, matched: LogIndex, out: &mut Outputs) {
        let Some((leader, cx)) = self.leading() else {
            return;
        };
        let Some(progress) = leader.peers.get_mut(&from) else {
            return;
        };
        if progress.forgot.is_some() {
            return;
        }
        progress.heard = cx.now;
        if matched > cx.log.last_index() {
            violation(from.peer, "acknowledged entries that were never sent", out);
            return;
        }
        progress.acked(matched);
    }

    pub(crate) fn on_append_reject(
        &mut self,
        from: Member,
        prev: LogIndex,
        hint: Position,
        out: &mut Outputs,
    ) {
        let Some((leader, cx)) = self.leading() else {
            return;
        };
        let Some(progress) = leader.peers.get_mut(&from) else {
            return;
        };
        if progress.forgot.is_some() {
            return;
        }
        progress.heard = cx.now;
        if prev > cx.log.last_index() {
            violation(from.peer, "rejected entries that were never sent", out);
            return;
        }
        if prev <= progress.matched {
            return;
        }
        match progress.mode {
            Mode::Replicate | Mode::Fetch { probing: false, .. } => {
                let next = progress.matched.next().max(hint.index.next().min(prev));
                progress.probe(next);
            }
            Mode::Probe { .. } if progress.next.prev() == prev => {
                let mut meet = hint.index.min(prev.prev());
                while meet > progress.matched
                    && cx.log.term(meet).is_some_and(|term| term > hint.term)
                {
                    meet = meet.prev();
                }
                progress.probe(meet.next());
            }
            _ => {}
        }
    }

    pub(crate) fn on_heartbeat_ack(
        &mut self,
        from: Member,
        (round, matched, stored, end): (u64, LogIndex, LogIndex, LogIndex),
        quiesced: bool,
        out: &mut Outputs,
    ) {
        let Some((leader, cx)) = self.leading() else {
            return;
        };
        let Some(progress) = leader.peers.get_mut(&from) else {
            return;
        };
        if round > leader.round || stored > cx.log.last_index() {
            violation(from.peer, "answered a heartbeat that was never sent", out);
            return;
        }
        let sent = progress.round_sent;
        if round == sent.round && end < sent.acked && !mutant!("losses-unnoticed") {
            progress.forget(sent.acked);
        }
        if let Some(had) = progress.forgot {
            cx.storing.send(from, Body::Forgot { had }, out);
            return;
        }
        progress.answered(round, cx.now);
        progress.quiesced = quiesced;
        if round == sent.round {
            progress.knows_commit = progress.knows_commit.max(sent.commit);
        }
        // A slow link releases many heartbeats at once, and each answer would repeat the probe.
        if progress.mode == (Mode::Probe { waiting: true }) && round <= progress.probed_after {
            return;
        }
        progress.acked(stored);
        match progress.mode {
            Mode::Probe { waiting: true } => progress.mode = Mode::Probe { waiting: false },
            // Entries sent before this heartbeat were lost or reordered, so send them again.
            Mode::Replicate if round == sent.round && matched < sent.upto => {
                progress.probe(matched.max(progress.matched).next());
            }
            _ => {}
        }
    }
}
