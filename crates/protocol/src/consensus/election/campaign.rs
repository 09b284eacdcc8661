//! Leader election and detection of a failed leader.
//!
//! A member without a leader first runs a pre-vote, and raises its term only if a majority grants
//! it. Voters refuse while they hear a leader. Followers ping a leader whose heartbeat is late, and
//! so detect its failure well before the election timeout.

use {
    crate::consensus::{
        core::{Core, Role},
        entry::EntryBody,
        ids::{LogIndex, Member, PeerKey, Position, Term},
        input::{Event, Output, Outputs},
        membership::Preference,
        message::{Body, Message, Strength},
        mutants::mutant,
        replication::{
            delays::Excuse,
            fetches::Purpose,
            leader::{Leader, electorate},
        },
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::{backoff::Backoff, time::Instant},
    std::collections::BTreeSet,
};

/// What a follower knows of its leader, and when it campaigns to replace that leader.
#[derive(Debug, Default)]
pub(crate) struct Following {
    pub(crate) leader: Option<Member>,
    pub(crate) heard: Instant,
    pub(crate) excuse: Excuse,
    /// When to campaign, unless the leader is heard first.
    election_at: Instant,
    /// Whether the leader has paused its heartbeats because the group is idle.
    pub(crate) quiet: bool,
    pub(crate) pinged: Option<Instant>,
    /// When to campaign, if the leader is suspected to have failed.
    suspect_at: Option<Instant>,
    /// Elections started since a leader was last heard from, used to back off further elections.
    campaigns: u32,
    /// The last entry known to match the leader's log.
    pub(crate) matched: LogIndex,
    /// The last entry acknowledged to the leader.
    pub(crate) acked: LogIndex,
    /// Whether this follower owes the leader an acknowledgement.
    pub(crate) ack_due: bool,
    /// The group's fault tolerance according to the leader's latest heartbeat, and the number
    /// of heartbeats that have reported a fault tolerance so far.
    pub(crate) strength: (Strength, u32),
}

impl Following {
    /// Forgets the previous leader, but not the backoff.
    pub(crate) fn reset(&mut self, leader: Option<Member>, heard: Instant) {
        *self = Self {
            leader,
            heard,
            campaigns: self.campaigns,
            ..Self::default()
        };
    }

    /// Returns whether the leader runs on the node `peer`, in any incarnation.
    pub(crate) fn is_led_by(&self, peer: PeerKey) -> bool {
        self.leader.is_some_and(|leader| leader.peer == peer)
    }

    pub(crate) fn hear_strength(&mut self, strength: Strength) {
        self.strength = (strength, self.strength.1.saturating_add(1));
    }

    /// Returns the fault tolerance once the leader has reported it twice.
    pub(crate) fn trusted_strength(&self) -> Option<Strength> {
        let (strength, heartbeats) = self.strength;
        (self.leader.is_some() && heartbeats >= 2).then_some(strength)
    }
}

#[derive(Debug)]
pub(crate) enum Standing {
    /// Collecting pre-votes.
    Pre,
    /// Collecting votes in the current term.
    Real,
    /// Bootstrapping a group: proposing this first log entry to the voters that it lists.
    Founding(Bytes),
}

#[derive(Debug)]
pub(crate) struct Candidate {
    pub(crate) standing: Standing,
    pub(crate) votes: BTreeSet<Member>,
    pub(crate) retry_at: Instant,
}

impl Candidate {
    pub(crate) fn is_pre(&self) -> bool {
        matches!(self.standing, Standing::Pre)
    }
}

impl Core {
    /// Returns how long the leader may be silent before its heartbeat counts as late.
    fn late_after(&self) -> Duration {
        self.config.heartbeat_interval + self.config.heartbeat_jitter + self.retry_interval() / 2
    }

    pub(crate) fn reset_election_timer(&mut self) {
        let jitter = self.rng.upto(self.config.election_timeout_jitter);
        let factor = match self.config.preference {
            Preference::Reluctant { factor } => factor.max(1),
            _ => 1,
        };
        self.following.election_at = self.now + (self.config.election_timeout + jitter) * factor;
    }

    pub(crate) fn heard_leader(&mut self) {
        self.following.campaigns = 0;
        self.following.heard = self.now;
        self.following.pinged = None;
        self.following.suspect_at = None;
        self.reset_election_timer();
    }

    pub(crate) fn follower_deadline(&self) -> Option<Instant> {
        let following = &self.following;
        if following.quiet {
            return None;
        }
        let probe = following
            .leader
            .map(|_| match (following.suspect_at, following.pinged) {
                (Some(at), _) => at,
                (None, Some(pinged)) => pinged + self.retry_interval(),
                (None, None) => following.heard + self.late_after(),
            });
        let probe = probe.filter(|_| self.is_voter());
        Some(probe.map_or(following.election_at, |probe| {
            probe.min(following.election_at)
        }))
    }

    pub(crate) fn follower_tick(&mut self, out: &mut Outputs) {
        if self.following.quiet {
            return;
        }
        if self.now >= self.following.election_at {
            self.lose_leader(out);
            self.reset_election_timer();
            self.seek(out);

            self.campaign_if_eligible(out);
            return;
        }
        if !self.is_voter() || self.following.leader.is_none() {
            return;
        }
        self.probe_leader(out);
        if self.following.suspect_at.is_some_and(|at| self.now >= at) {
            self.campaign_if_eligible(out);
        }
    }

    fn campaign_if_eligible(&mut self, out: &mut Outputs) {
        if mutant!("skip-pre-vote") {
            self.campaign(false, out);
        } else {
            self.ask_for_pre_votes(out);
        }
    }

    fn probe_leader(&mut self, out: &mut Outputs) {
        let Some(leader) = self.following.leader else {
            return;
        };
        let late = self.now >= self.following.heard + self.late_after();
        match self.following.pinged {
            None if late => {
                self.following.pinged = Some(self.now);
                self.send(leader, Body::Ping, out);
            }
            Some(pinged)
                if self.now >= pinged + self.retry_interval()
                    && self.following.suspect_at.is_none() =>
            {
                self.suspect_leader();
            }
            _ => {}
        }
    }

    /// Schedules an early election, with jitter because all followers notice the failure together.
    pub(crate) fn suspect_leader(&mut self) {
        let jitter = self.rng.upto(self.config.heartbeat_jitter);
        let reluctant = match self.config.preference {
            Preference::Reluctant { factor } => self.config.heartbeat_interval * factor,
            _ => Duration::ZERO,
        };
        self.following.quiet = false;
        self.following.suspect_at = Some(self.now + jitter + reluctant);
    }

    pub(crate) fn leader_is_alive(&self) -> bool {
        if mutant!("vote-while-leader-lives") {
            return false;
        }
        match &self.role {
            Role::Leader(_) => true,
            Role::Follower | Role::Candidate(_) => {
                let following = &self.following;
                let recent = self.now.since(following.heard) < self.config.election_timeout;
                following.leader.is_some()
                    && following.suspect_at.is_none()
                    && (following.quiet || recent)
            }
            _ => false,
        }
    }

    fn lose_leader(&mut self, out: &mut Outputs) {
        self.following.quiet = false;
        self.following.pinged = None;
        self.following.suspect_at = None;
        if self.following.leader.take().is_some() {
            let term = self.storing.hard().term;
            out.push(Output::Event(Event::Leader { leader: None, term }));
            self.proposals.requeue();
            self.reads.requeue();
        }
    }

    pub(crate) fn become_follower(
        &mut self,
        term: Term,
        leader: Option<Member>,
        out: &mut Outputs,
    ) {
        let hard = self.storing.hard();
        assert!(term >= hard.term, "terms never go back");
        let new_term = term > hard.term;
        if new_term {
            let hard = self.storing.change();
            hard.term = term;
            hard.vote = None;
        }
        if let Role::Leader(mut leader) = std::mem::replace(&mut self.role, Role::Follower) {
            self.reads.take_back(leader.rounds.drain());
            self.fetches
                .give_up(|purpose| matches!(purpose, Purpose::Peer(_)));
            self.following.leader = Some(self.me());
        }
        let changed = new_term || self.following.leader != leader;
        if changed {
            let election_at = self.following.election_at;
            self.following.reset(leader, self.now);
            self.following.election_at = election_at;
            self.proposals.requeue();
            self.reads.requeue();
            if self.is_leaving() {
                self.ask_at = self.now;
            }
            out.push(Output::Event(Event::Leader { leader, term }));
        }
        self.reset_election_timer();
    }

    /// Becomes a follower without a leader, in the current term.
    pub(crate) fn step_down(&mut self, out: &mut Outputs) {
        self.become_follower(self.storing.hard().term, None, out);
    }

    /// Returns whether this member may start an election.
    ///
    /// A voter may until it knows that the loss of its vote is committed (Ongaro's dissertation,
    /// §4.2.2). If only that voter has the change, the others still need its vote, which it refuses
    /// to their shorter logs. Its own vote does not count, and it steps down once the change commits.
    fn may_campaign(&self) -> bool {
        let is_losing_vote = || {
            let committed = self.log.membership_at(self.commit);
            committed.is_some_and(|membership| membership.is_voter(&self.me()))
                && !mutant!("former-voter-waits")
        };
        (self.is_voter() || is_losing_vote()) && !self.is_observer() && !self.is_in_doubt()
    }

    fn ask_for_pre_votes(&mut self, out: &mut Outputs) {
        if !self.may_campaign() {
            if matches!(self.role, Role::Candidate(_)) {
                // This member is no longer a voter. Become a follower, because a candidate would
                // keep retrying the election in a busy loop.
                self.role = Role::Follower;
                self.reset_election_timer();
            }
            return;
        }
        self.role = Role::Candidate(self.candidate(Standing::Pre));
        let last = self.log.last();
        self.ask_voters(&Body::PreVote { last }, out);
        self.tally(out);
    }

    fn candidate(&mut self, standing: Standing) -> Candidate {
        // Back off exponentially, so that a round eventually outlasts network and disk latency.
        let wait = self.retry_interval() + self.rng.upto(self.config.heartbeat_interval);
        let wait = Backoff::new(wait, wait * 64).after(self.following.campaigns);
        Candidate {
            standing,
            votes: BTreeSet::new(),
            retry_at: self.now + wait,
        }
    }

    fn ask_voters(&mut self, body: &Body, out: &mut Outputs) {
        let me = self.me();
        let voters: Vec<_> = self.log.membership().counted().copied().collect();
        for voter in voters.into_iter().filter(|voter| *voter != me) {
            self.send(voter, body.clone(), out);
        }
    }

    pub(crate) fn campaign(&mut self, transfer: bool, out: &mut Outputs) {
        if !self.may_campaign() {
            return;
        }
        self.lose_leader(out);
        self.following.campaigns = self.following.campaigns.saturating_add(1);
        let (me, term) = (self.me(), self.term_to_campaign_in(transfer));
        let hard = self.storing.change();
        hard.term = term;
        hard.vote = Some(me);
        self.role = Role::Candidate(self.candidate(Standing::Real));
        let last = self.log.last();
        self.ask_voters(&Body::Vote { last, transfer }, out);
        self.tally(out);
    }

    pub(crate) fn candidate_tick(&mut self, out: &mut Outputs) {
        let Role::Candidate(candidate) = &self.role else {
            return;
        };
        if self.now < candidate.retry_at {
            return;
        }
        if !candidate.is_pre() && !self.storing.hard_stored() {
            // Vote requests are sent only once the term is on disk, and that write is still
            // pending. Keep waiting, because starting a new term would need yet another write.
            return self.postpone_retry();
        }
        if let Standing::Founding(entry) = &candidate.standing {
            let entry = entry.clone();
            self.ask_voters(&Body::Genesis(entry), out);
            self.postpone_retry();
        } else {
            if self.now >= self.following.election_at {
                self.lose_leader(out);
            }
            self.seek(out);

            self.campaign_if_eligible(out);
        }
        self.abandon_if_blocked(out);
    }

    fn postpone_retry(&mut self) {
        let retry_at = self.now + self.retry_interval();
        if let Role::Candidate(candidate) = &mut self.role {
            candidate.retry_at = retry_at;
        }
    }

    /// Counts the votes. The candidate's own vote counts only once it is persisted.
    pub(crate) fn tally(&mut self, out: &mut Outputs) {
        let Role::Candidate(candidate) = &self.role else {
            return;
        };
        let me = self.me();
        let real = !candidate.is_pre();
        let stored = self.storing.hard_stored() && (!real || self.own_genesis_stored());
        let own = !real || stored;
        let voters = electorate(self.log.membership(), &self.links);
        let votes = |voter: &Member| {
            if *voter == me {
                own
            } else {
                candidate.votes.contains(voter)
            }
        };
        let count = voters.voters().iter().filter(|voter| votes(voter)).count();
        if !voters.is_quorum(votes) || count < self.founders_needed() {
            return;
        }
        if !real {
            self.campaign(false, out);
        } else if self.storing.hard_stored() {
            // Voters that take a recorded genesis answer unasked, so their votes can come first.
            self.become_leader(out);
        }
    }

    /// Returns whether the first log entry is persisted, or the log is empty. A member that
    /// bootstraps a group must not count its own vote before then.
    fn own_genesis_stored(&self) -> bool {
        self.storing.durable() >= LogIndex(1).min(self.log.last_index())
    }

    fn become_leader(&mut self, out: &mut Outputs) {
        let (me, now) = (self.me(), self.now);
        let term = self.storing.hard().term;
        assert!(self.storing.hard_stored(), "a leader's own vote is stored");
        self.following.campaigns = 0;

        self.take_over_time();
        self.role = Role::Leader(Box::new(Leader::new(&self.log, me, now)));
        self.following.reset(Some(me), now);
        self.proposals.requeue();
        self.reads.requeue();
        out.push(Output::Event(Event::Leader {
            leader: Some(me),
            term,
        }));
        let Some((leader, mut cx)) = self.leading() else {
            return;
        };
        cx.append(&EntryBody::Noop, EntryBody::Noop.encode());
        leader.heartbeat(false, &mut cx, out);
        leader.heartbeat_at = now + cx.config.heartbeat_interval;
    }

    pub(crate) fn on_pre_vote(&mut self, message: &Message, last: Position, out: &mut Outputs) {
        let from = message.from;
        if self.surely_no_member(&from) {
            self.send(from, Body::Removed, out);
            return;
        }
        if self.is_observer() {
            return;
        }
        let term = message.term.next();
        let lives = self.leader_is_alive();
        let up_to_date = last >= self.log.last() || mutant!("vote-ignores-log");
        let granted = !lives && term > self.storing.hard().term && up_to_date;
        self.send(from, Body::PreVoteAnswer { term, granted }, out);
        if lives {
            self.defend_leader(from, out);
        }
    }

    /// Reacts to an election attempt by `from`. A leader sends heartbeats to show that it is
    /// alive. A follower in an idle group pings its leader to check that it is still there.
    fn defend_leader(&mut self, from: Member, out: &mut Outputs) {
        self.wake();
        if let Some((leader, mut cx)) = self.leading() {
            if leader.peers.contains_key(&from) {
                leader.heartbeat(false, &mut cx, out);
            }
        } else if self.following.quiet
            && let Some(leader) = self.following.leader
        {
            self.following.quiet = false;
            self.following.heard = self.now;
            self.following.pinged = Some(self.now);
            self.reset_election_timer();
            self.send(leader, Body::Ping, out);
        }
    }

    pub(crate) fn on_pre_vote_answer(
        &mut self,
        message: &Message,
        term: Term,
        granted: bool,
        out: &mut Outputs,
    ) {
        if !granted && message.term > self.storing.hard().term {
            self.become_follower(message.term, None, out);
            return;
        }
        let wanted = self.storing.hard().term.next();
        if let Role::Candidate(candidate) = &mut self.role
            && candidate.is_pre()
            && granted
            && term == wanted
        {
            candidate.votes.insert(message.from);
            self.tally(out);
        }
    }

    pub(crate) fn on_vote(
        &mut self,
        message: &Message,
        last: Position,
        transfer: bool,
        out: &mut Outputs,
    ) {
        let from = message.from;
        if self.surely_no_member(&from) {
            self.send(from, Body::Removed, out);
            return;
        }
        if self.is_observer() {
            return;
        }
        let term = self.storing.hard().term;
        if message.term < term {
            self.send(from, Body::VoteAnswer { granted: false }, out);
            return;
        }
        if !transfer && self.leader_is_alive() {
            self.defend_leader(from, out);
            return;
        }
        if message.term > term {
            self.become_follower(message.term, None, out);
        }
        let hard = self.storing.hard();
        let free = hard.vote.is_none() || hard.vote == Some(from);
        let up_to_date = last >= self.log.last() || mutant!("vote-ignores-log");
        let idle = match &self.role {
            Role::Follower => true,
            Role::Candidate(candidate) => candidate.is_pre(),
            _ => false,
        };
        let granted = free && up_to_date && idle;
        if granted {
            if hard.vote.is_none() {
                self.storing.change().vote = Some(from);
            }
            if !mutant!("two-tie-breakers") {
                self.set_tie_breaker(None);
            }
            self.role = Role::Follower;
            self.reset_election_timer();
        }
        self.send(from, Body::VoteAnswer { granted }, out);
    }

    pub(crate) fn on_vote_answer(&mut self, from: Member, granted: bool, out: &mut Outputs) {
        if let Role::Candidate(candidate) = &mut self.role
            && matches!(candidate.standing, Standing::Real)
            && granted
        {
            candidate.votes.insert(from);
            self.tally(out);
        }
    }

    pub(crate) fn on_timeout_now(&mut self, from: Member, out: &mut Outputs) {
        let follows = self.following.leader == Some(from) && matches!(self.role, Role::Follower);
        if follows && !self.is_leaving() {
            self.campaign(true, out);
        }
    }

    pub(crate) fn on_ping(&mut self, from: Member, out: &mut Outputs) {
        self.wake();
        if let Some((leader, cx)) = self.leading()
            && leader.peers.contains_key(&from)
        {
            let strength = cx.strength_for(&from, leader.strength);
            let (round, commit) = (leader.round, leader.peers[&from].matched.min(cx.commit));
            cx.storing.send(from, Body::Pong, out);
            cx.storing.send(
                from,
                Body::Heartbeat {
                    commit,
                    round,
                    quiesce: false,
                    strength,
                },
                out,
            );
        } else if self.surely_no_member(&from) {
            self.send(from, Body::Removed, out);
        }
    }
}
