//! How fresh members, which have no lineage yet, join or bootstrap one.
//!
//! A fresh member joins any lineage that it meets. If fresh members meet only each other, the one
//! with the lowest id waits briefly, then proposes a genesis: a first log entry that names them
//! all. It becomes leader once a majority of the named voters, and at least `min_voters`, have
//! accepted. Accepting is a persisted vote in term 1 and makes the member part of that lineage.

use {
    crate::consensus::{
        config::limits,
        core::{Core, Role, violation},
        election::{Candidate, Standing},
        entry::{Entry, EntryBody, Genesis},
        ids::{Lineage, LogIndex, Member, PeerKey, Term},
        input::{Event, Horizon, Output, Outputs},
        lineage::{guarded::Attempt, rank::Age},
        membership::{Membership, Preference},
        message::{Body, Hello},
        mutants::mutant,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::time::Instant,
    std::collections::{BTreeMap, BTreeSet},
};

/// Another fresh member, as described by its latest hello.
#[derive(Debug)]
struct Other {
    member: Member,
    preference: Preference,
    started: Instant,
    sees: BTreeSet<Member>,
    heard: Instant,
}

#[derive(Debug)]
pub(crate) struct Fresh {
    others: BTreeMap<PeerKey, Other>,
    hello_at: Instant,
    /// The time since which all discovered peers have been receiving each other's messages.
    /// `None` while some of them are not, or while no peer has been discovered.
    settled: Option<Instant>,
    /// The lineage being joined, and the member to send the request to.
    joining: Option<(Lineage, Member)>,
    joining_since: Instant,
    join_at: Instant,
    bootstrap_at: Instant,
    /// When this member started, or left its previous lineage.
    pub(crate) since: Instant,
    /// Whether an operator has allowed this member to start a new, empty group, even though peers
    /// still hold state that it cannot copy from them.
    pub(crate) recovering: bool,
}

impl Fresh {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            others: BTreeMap::new(),
            hello_at: now,
            settled: None,
            joining: None,
            joining_since: now,
            join_at: now,
            bootstrap_at: now,
            recovering: false,
            since: now,
        }
    }

    /// Creates the state of a fresh member that joins `lineage` through `contact`.
    pub(crate) fn joining(now: Instant, lineage: Lineage, contact: Member) -> Self {
        Self {
            joining: Some((lineage, contact)),
            ..Self::new(now)
        }
    }

    /// Schedules the next hello and join request for `now`.
    pub(crate) fn say_hello_at(&mut self, now: Instant) {
        self.hello_at = now;
        self.join_at = now;
    }

    pub(crate) fn sees(&self) -> Vec<Member> {
        self.others.values().map(|other| other.member).collect()
    }

    pub(crate) fn deadline(&self, core: &Core) -> Instant {
        let founding = if core.is_observer() || self.bootstrap_at <= core.now {
            self.hello_at
        } else {
            self.bootstrap_at
        };
        let joining = if self.joining.is_some() {
            self.join_at
        } else {
            self.hello_at
        };
        self.hello_at.min(founding).min(joining)
    }

    /// Returns a set of members, including `me`, that all receive each other's messages. Two
    /// observers can both be in the set even if they do not hear from each other.
    fn circle(&self, me: Member) -> BTreeSet<Member> {
        let hears = |one: &Member, other: &Member| {
            let one = self.others.get(&one.peer);
            one.is_some_and(|one| one.sees.contains(other))
        };
        let observes = |member: &Member| {
            let other = self.others.get(&member.peer);
            other.is_some_and(|other| other.preference == Preference::Observer)
        };
        let mut circle = BTreeSet::from([me]);
        for new in self.others.values().map(|other| other.member) {
            let belongs = circle.iter().all(|member| {
                let is_heard = *member == me || hears(member, &new);
                *member == new
                    || is_heard && hears(&new, member)
                    || observes(member) && observes(&new)
            });
            if belongs {
                circle.insert(new);
            }
        }
        circle
    }
}

impl Core {
    fn hello_interval(&self) -> Duration {
        self.config
            .heartbeat_interval
            .min(self.config.settle_delay * 2)
    }

    pub(crate) fn on_link_up(&mut self, peer: PeerKey, out: &mut Outputs) {
        if peer == self.config.peer || self.links.len() >= limits::MEMBERS * 2 {
            return;
        }
        self.links.insert(peer);
        self.wake();
        let known = self.log.membership().member_on(peer);
        if known.is_some_and(|member| {
            self.log.membership().is_voter(&member) && self.fate(&member).is_none()
        }) {
            self.damage.note_restart();
        }
        // Send a hello even to a known member, because it may have restarted as a new incarnation.
        self.say_hello(known.unwrap_or(Member::new(peer, 0)), true, out);
        if let Role::Leader(leader) = &mut self.role {
            leader.heartbeat_at = leader.heartbeat_at.min(self.now);
        } else if self.following.is_led_by(peer) {
            // The previous link may have lost proposals, and the resend timer is slow for large ones.
            self.proposals.requeue();
        }
    }

    pub(crate) fn on_link_down(&mut self, peer: PeerKey) {
        self.links.remove(&peer);
        self.forget_hello(&peer);
        self.lineages.foreign.remove(&peer);
        self.wake();
        if let Role::Fresh(fresh) = &mut self.role {
            fresh.others.remove(&peer);
            fresh.joining.take_if(|(_, contact)| contact.peer == peer);
        }
        // If the lost link was to the leader, suspect it now rather than at the election timeout.
        if self.following.is_led_by(peer) && matches!(self.role, Role::Follower) && self.is_voter()
        {
            if self.following.quiet {
                self.following.heard = self.now;
                self.reset_election_timer();
            }
            self.suspect_leader();
        }
        if self.following.is_led_by(peer) {
            self.following.quiet = false;
        }
    }

    pub(crate) fn fresh_tick(&mut self, out: &mut Outputs) {
        self.wait_beside_state(out);
        let interval = self.hello_interval();
        let (now, me) = (self.now, self.me());
        let Role::Fresh(fresh) = &mut self.role else {
            return;
        };
        fresh
            .others
            .retain(|_, other| now.since(other.heard) < interval * 4);
        if now >= fresh.hello_at {
            fresh.hello_at = now + interval;
            let known: BTreeMap<_, _> = fresh
                .others
                .iter()
                .map(|(peer, other)| (*peer, other.member))
                .collect();
            for peer in self.links.clone() {
                let to = known.get(&peer).copied().unwrap_or(Member::new(peer, 0));
                self.say_hello(to, !known.contains_key(&peer), out);
            }
        }
        let Role::Fresh(fresh) = &mut self.role else {
            return;
        };
        // Give up on a join that takes too long. The next hello from that group starts a new
        // attempt.
        let death_timeout = self.config.death_timeout();
        fresh
            .joining
            .take_if(|_| now.since(fresh.joining_since) > death_timeout);
        if let Some((lineage, contact)) = fresh.joining {
            if now >= fresh.join_at {
                fresh.join_at = now + self.config.heartbeat_interval;
                self.ask_to_join(lineage, contact, out);
            }
            return;
        }
        if !self.is_observer() && !self.stands_aside() && !self.must_not_bootstrap() {
            self.bootstrap_if_due(me, out);
        }
    }

    /// Time spent being barred does not count towards the delay before this node bootstraps a group of its own.
    pub(crate) const fn on_barred(&mut self, bar: Option<crate::founding::Bar>) {
        if let Role::Fresh(fresh) = &mut self.role
            && self.lineages.bar.is_some()
        {
            fresh.since = self.now;
        }
        self.lineages.bar = bar;
    }

    /// Asks `contact` to admit this member to `lineage`. Unlike other messages, the request is
    /// labelled with the recipient's lineage rather than the sender's.
    fn ask_to_join(&mut self, lineage: Lineage, contact: Member, out: &mut Outputs) {
        let member = self.me();
        let body = Body::Join {
            member,
            preference: self.config.preference,
        };
        self.storing.send_to_lineage(lineage, contact, body, out);
    }

    fn bootstrap_if_due(&mut self, me: Member, out: &mut Outputs) {
        let delay = self.peer_wait();
        let now = self.now;
        let Role::Fresh(fresh) = &mut self.role else {
            return;
        };
        let circle = fresh.circle(me);
        let earliest = fresh
            .others
            .values()
            .filter(|other| circle.contains(&other.member))
            .map(|other| other.started)
            .fold(self.started, Instant::min);
        fresh.bootstrap_at = earliest.max(fresh.since) + delay;
        let all_here = !self.lineages.discovered.is_empty()
            && self.lineages.discovered.iter().all(|peer| {
                *peer == me.peer
                    || fresh
                        .others
                        .get(peer)
                        .is_some_and(|other| circle.contains(&other.member))
            });
        // Meeting other newcomers says nothing about members on other machines.
        let sees_all =
            self.lineages.survey.horizon == Horizon::Machine || mutant!("newcomers-skip-wait");
        if all_here && sees_all {
            let settled = *fresh.settled.get_or_insert(now) + self.config.settle_delay;
            fresh.bootstrap_at = fresh.bootstrap_at.min(settled);
        } else {
            fresh.settled = None;
        }
        let eligible = |member: &Member| {
            *member == me
                || fresh
                    .others
                    .get(&member.peer)
                    .is_some_and(|other| other.preference != Preference::Observer)
        };
        let (mut able, observers): (Vec<_>, Vec<_>) = circle.iter().copied().partition(eligible);
        let lowest = able.first() == Some(&me);
        // Wait until the previous lineage is erased, so that the store never mixes two lineages.
        let leaving = self.storing.is_busy();
        let is_due = now >= fresh.bootstrap_at;
        if self.needs_record() && !leaving {
            return self.propose_genesis(able, out);
        }
        if leaving || !self.may_found_unrecorded() || able.len() < self.config.min_voters as usize {
            return;
        }
        // A permit is good for one genesis, which must therefore depend on as few peers as
        // possible. The others are promoted once they have answered.
        let (starts, voters) = if self.config.guarded {
            (
                self.may_bootstrap(is_due, lowest, out),
                self.config.min_voters,
            )
        } else if self.keeping.is_some() {
            (is_due && lowest, self.config.min_voters)
        } else {
            (is_due && lowest, self.config.max_voters)
        };
        if !starts {
            return;
        }
        able.sort_by_key(|member| *member != me);
        let learners = able.split_off(able.len().min(voters as usize));
        if let Ok(membership) = Membership::new(able, learners, observers) {
            self.bootstrap(membership, out);
        }
    }

    pub(super) fn new_genesis(&mut self, membership: Membership) -> (Genesis, Bytes) {
        let genesis = Genesis {
            group: self.config.group,
            founder: self.me(),
            nonce: self.rng.next(),
            membership,
        };
        (genesis.clone(), EntryBody::Genesis(genesis).encode())
    }

    pub(super) fn bootstrap(&mut self, membership: Membership, out: &mut Outputs) {
        let (genesis, body) = self.new_genesis(membership);
        self.take_genesis(&genesis, body.clone(), out);
        self.stand_as_founder(&genesis, &body, out);
    }

    pub(super) fn stand_as_founder(&mut self, genesis: &Genesis, body: &Bytes, out: &mut Outputs) {
        let founder = genesis.founder;
        let votes = BTreeSet::new();
        let retry_at = self.now + self.retry_interval();
        let standing = Standing::Founding(body.clone());
        self.role = Role::Candidate(Candidate {
            standing,
            votes,
            retry_at,
        });
        let voters = genesis.membership.voters().to_vec();
        for voter in voters.into_iter().filter(|voter| *voter != founder) {
            self.send(voter, Body::Genesis(body.clone()), out);
        }
        self.tally(out);
    }

    /// Accepts `genesis` as the first log entry, and votes for the node that proposed it in term 1.
    fn take_genesis(&mut self, genesis: &Genesis, body: Bytes, out: &mut Outputs) {
        let hard = self.storing.change();
        hard.lineage = genesis.lineage();
        hard.term = Term(1);
        hard.vote = Some(genesis.founder);
        self.append_genesis(genesis, body, out);
    }

    pub(super) fn append_genesis(&mut self, genesis: &Genesis, body: Bytes, out: &mut Outputs) {
        let entry = Entry {
            index: LogIndex(1),
            term: Term(1),
            body,
        };
        self.log
            .append(entry.clone(), &EntryBody::Genesis(genesis.clone()));
        self.storing.append(entry);
        self.lineages.age = Age::new(Duration::ZERO, self.now);
        self.enter_lineage(out);
    }

    pub(crate) fn enter_lineage(&mut self, out: &mut Outputs) {
        self.lineages.leaderless = None;
        self.lineages.gathering = None;
        self.lineages.rival = None;
        self.lineages.attempt = Attempt::default();
        self.learn_ancestry();
        self.learn_age();
        self.role = Role::Follower;
        self.following.reset(None, self.now);
        self.reset_election_timer();
        out.push(Output::Event(Event::Lineage(self.lineage())));
        if !self.log.membership().is_empty() {
            self.announce_membership(out);
        }
    }

    /// Enters `lineage` with an empty log. Entries come later, from its leader or another member.
    pub(crate) fn adopt_lineage(&mut self, lineage: Lineage, out: &mut Outputs) {
        let hard = self.storing.change();
        hard.lineage = lineage;
        hard.term = Term::ZERO;
        hard.vote = None;
        self.lineages.age = Age::new(Duration::ZERO, self.now);
        self.enter_lineage(out);
    }

    pub(crate) fn on_genesis(
        &mut self,
        from: Member,
        lineage: Lineage,
        entry: Bytes,
        out: &mut Outputs,
    ) {
        let Ok(EntryBody::Genesis(genesis)) = EntryBody::decode(entry.clone()) else {
            violation(from.peer, "sent a genesis that cannot be read", out);
            return;
        };
        if genesis.group != self.config.group
            || genesis.lineage() != lineage
            || !genesis.membership.is_voter(&self.me())
            || genesis.membership.voters().len() < self.config.min_voters as usize
                && !self.needs_record()
        {
            return;
        }
        let joining = matches!(&self.role, Role::Fresh(fresh) if fresh.joining.is_some());
        if self.lineage().is_none()
            && !joining
            && !self.must_not_bootstrap()
            && !self.is_observer()
            && self.may_found_unrecorded()
        {
            self.take_genesis(&genesis, entry, out);
        }
        let hard = self.storing.hard();
        let granted =
            hard.lineage == lineage && hard.term == Term(1) && hard.vote == Some(genesis.founder);
        if granted && genesis.founder == from {
            self.send(from, Body::GenesisAnswer { granted }, out);
        } else if hard.lineage != lineage {
            // This member is not in the proposed lineage, so tell the sender which one it is in.
            self.say_hello(from, false, out);
        }
    }

    pub(crate) fn on_genesis_answer(&mut self, from: Member, granted: bool, out: &mut Outputs) {
        if let Role::Candidate(candidate) = &mut self.role
            && matches!(candidate.standing, Standing::Founding(_))
            && granted
        {
            candidate.votes.insert(from);
            self.tally(out);
        }
    }

    pub(crate) fn on_hello(
        &mut self,
        from: Member,
        (lineage, term): (Lineage, Term),
        hello: &Hello,
        out: &mut Outputs,
    ) {
        if hello.group != self.config.group {
            violation(from.peer, "sent a hello for another group", out);
            return;
        }
        let answer = hello.answer;
        self.note_hello(from, (lineage, term), hello);
        self.compare_incarnations(from, lineage, out);
        if matches!(self.role, Role::Fresh(_)) {
            self.on_hello_while_fresh(from, lineage, hello, out);
        } else if lineage.is_none() {
            // The sender may be a restarted voter, whose old incarnation will never accept the
            // genesis. Record that, so that the first election does not wait for its vote.
            self.note_replaced(from, out);
        } else if lineage != self.lineage() {
            if self.following.leader == Some(from) && self.kinship(lineage, hello).descends {
                // Stop following the leader, because it has moved on to a successor lineage.
                self.step_down(out);
            }
            if let Some(state) = &mut self.lineages.leaderless {
                state.look_at = self.now;
            }
            self.on_foreign(from, lineage, hello, out);
        } else {
            self.on_hello_of_own(from, hello, out);
        }
        if answer {
            self.say_hello(from, false, out);
        }
    }

    fn on_hello_while_fresh(
        &mut self,
        from: Member,
        lineage: Lineage,
        hello: &Hello,
        out: &mut Outputs,
    ) {
        // A member that stands aside lists nobody, so two of them would answer each other forever.
        let lists_others = !self.stands_aside();
        let now = self.now;
        let Role::Fresh(fresh) = &mut self.role else {
            return;
        };
        if !lineage.is_none() {
            fresh.others.remove(&from.peer);
            let stale = fresh.joining.is_some_and(|(joining, contact)| {
                joining != lineage
                    && (contact.peer == from.peer
                        || now.since(fresh.joining_since) > self.config.election_timeout)
            });
            if stale {
                // Abandon the pending join: it timed out, or the peer we asked changed lineage.
                fresh.joining = None;
            }
            self.on_hello_of_lineage(from, lineage, hello, out);
            return;
        }
        if fresh.others.len() >= limits::FRESH_MEMBERS && !fresh.others.contains_key(&from.peer) {
            return;
        }
        let age = Duration::from_millis(hello.age_ms);
        let started = Instant::from_nanos(now.as_nanos().saturating_sub(age.as_nanos() as u64));
        let sees: BTreeSet<Member> = hello.sees.iter().copied().collect();
        let me = self.storing.hard().member;
        let unseen = !sees.contains(&me);
        let preference = hello.preference;
        let other = Other {
            member: from,
            preference,
            started,
            sees,
            heard: now,
        };
        let known = fresh.others.insert(from.peer, other);
        let is_new = known.is_none_or(|old| old.member != from);
        if is_new {
            // The sender is new to us. Send our next hello at once, so that all peers learn that we
            // receive the sender's messages.
            fresh.hello_at = now;
        } else if unseen && !hello.answer && lists_others {
            self.say_hello(from, false, out);
        }
    }

    /// Asks to join the sender's lineage, if it has a leader and is not sealed.
    fn on_hello_of_lineage(
        &mut self,
        from: Member,
        lineage: Lineage,
        hello: &Hello,
        out: &mut Outputs,
    ) {
        let now = self.now;
        let Role::Fresh(fresh) = &mut self.role else {
            return;
        };
        let contact = hello
            .leader
            .filter(|l| self.links.contains(&l.peer))
            .unwrap_or(from);
        let better = match fresh.joining {
            None => true,
            Some((joining, old)) => joining == lineage && old != contact,
        };
        if hello.formed && hello.leader.is_some() && !hello.sealed && better {
            if fresh.joining.is_none() {
                fresh.joining_since = now;
            }
            fresh.joining = Some((lineage, contact));
            fresh.join_at = now + self.config.heartbeat_interval;
            self.ask_to_join(lineage, contact, out);
        }
    }

    /// Handles a hello from the same lineage. If the sender knows a leader but this member does
    /// not, this member may have been removed from the group, so it asks to rejoin. The request
    /// is harmless if it is still a member.
    fn on_hello_of_own(&mut self, from: Member, hello: &Hello, out: &mut Outputs) {
        let unsealed = self
            .seal_in_log()
            .is_none_or(|(index, _)| index > self.commit);
        if matches!(self.role, Role::Retired(_)) && unsealed && hello.leader == Some(from) {
            // This member began merging into another lineage because its own lineage seemed to have
            // no leader. The sender turns out to be its leader, so cancel the merge.
            self.step_down(out);
        }
        let leads = [self.following.leader, hello.leader].contains(&Some(from));
        if self.following.quiet && leads {
            // While the group is idle, a hello from the leader may mean that this member was
            // removed. To find out, expect heartbeats again: the leader sends them only to members,
            // so a removed member will time out.
            self.following.quiet = false;
            self.following.heard = self.now;
            self.reset_election_timer();
        }
        let lost = self.following.leader.is_none()
            && matches!(self.role, Role::Follower | Role::Candidate(_));
        let Some(leader) = hello.leader.filter(|_| lost && self.now >= self.ask_at) else {
            return;
        };
        self.ask_at = self.now + self.retry_interval();
        let contact = if self.links.contains(&leader.peer) {
            leader
        } else {
            from
        };
        let (member, preference) = (self.me(), self.config.preference);
        self.send(contact, Body::Join { member, preference }, out);
    }

    /// Looks for a leader in any lineage. While nothing is committed, also resends the first
    /// log entry (the genesis), because the member that proposed it may have stopped before
    /// every voter received it.
    pub(crate) fn seek(&mut self, out: &mut Outputs) {
        let genesis = self.log.entry(LogIndex(1)).map(|entry| entry.body);
        if let Some(genesis) = genesis.filter(|_| self.commit.is_zero() && self.is_voter()) {
            let me = self.me();
            let voters = self.log.membership().voters().to_vec();
            let others = voters.into_iter().filter(|voter| *voter != me);
            for voter in others
                .filter(|voter| self.links.contains(&voter.peer))
                .collect::<Vec<_>>()
            {
                self.send(voter, Body::Genesis(genesis.clone()), out);
            }
        }
        self.send_hello_to_all(out);
    }
}
