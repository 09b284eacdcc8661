//! [`Server`]: one server's secrets, and the commands that it owes the committee.

mod statements;

use {
    crate::{
        Action, ClientId, ClientKeys, Command, Committee, Entropy, Grant, Head, Header, Params,
        Partial, Peer, RecordBody, Refusal, ServerId, SigningKey,
        committee::{Live, Stage},
        pad::{self, Ratchet},
        record::SIGNATURE_CONTEXT,
        round::participants_hash,
    },
    core::{fmt, time::Duration},
    statements::Witness,
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
};

/// Clients register again after this time. That renews their keys and rechecks their tickets.
const SESSION_LIFETIME: Duration = Duration::from_mins(10);
/// How long a session is kept while the command that admits its client is not committed.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(10);

/// A server's private state. None of it is stored, so neither a copy of the disk nor a rollback can
/// make the server release a pad twice.
///
/// Times are durations since any fixed moment, by a monotonic clock.
pub struct Server {
    params: Arc<Params>,
    key: SigningKey,
    id: ServerId,
    node: Peer,
    entropy: Entropy,
    sessions: BTreeMap<ClientId, Session>,
    released: Option<Released>,
    /// The latest record that this server signed.
    signed: Option<Head>,
    /// The latest round that this server saw open, and when.
    opened: Option<(u64, Duration)>,
    /// When it saw that round stop accepting envelopes.
    closed: Option<Duration>,
    next_opening: Duration,
    witness: Witness,
}

/// What the committee's leader knows beyond the replicated state.
pub struct Leader<'a> {
    /// The other members of the group that it is connected to.
    pub connected: &'a [Peer],
    /// Returns whether a client's node is still on the network.
    pub is_present: &'a dyn Fn(&Peer) -> bool,
}

impl fmt::Debug for Leader<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leader").finish_non_exhaustive()
    }
}

struct Session {
    peer: Peer,
    ratchet: Ratchet,
    started: Duration,
}

/// The latest partial.
struct Released {
    round: u64,
    partial: Partial,
    clients: BTreeSet<ClientId>,
    /// The other clients of the header.
    absent: Vec<ClientId>,
    /// Whether the partial includes the pads of the message slots.
    opens_slots: bool,
    /// The record of the partial's header, once the server has seen one.
    record: Option<Head>,
}

impl Server {
    /// Starts a server that is the member `node` of the committee's group.
    pub fn new(params: Arc<Params>, key: SigningKey, node: Peer, mut entropy: Entropy) -> Self {
        Self {
            params,
            id: ServerId {
                key: key.public(),
                incarnation: entropy.bytes(),
            },
            key,
            node,
            entropy,
            sessions: BTreeMap::new(),
            released: None,
            signed: None,
            opened: None,
            closed: None,
            next_opening: Duration::ZERO,
            witness: Witness::default(),
        }
    }

    /// Returns the id of this run of the server.
    pub const fn id(&self) -> ServerId {
        self.id
    }

    /// Signs a command.
    pub fn command(&self, action: Action) -> Command {
        Command::new(&self.params, self.id, &self.key, action)
    }

    /// Starts a ratchet with `peer`, whose tickets the caller has checked. Send the grant to the
    /// client once the command has been applied.
    pub fn register(
        &mut self,
        committee: &Committee,
        peer: Peer,
        keys: ClientKeys,
        now: Duration,
    ) -> Result<(Grant, Command), Refusal> {
        Refusal::Frozen.unless(!committee.is_frozen())?;
        Refusal::Unavailable.unless(committee.state.registry.knows(&self.id))?;
        let client = keys.id(&self.params, &peer);
        Refusal::Replay.unless(!self.sessions.contains_key(&client))?;
        self.sessions
            .retain(|id, session| session.peer != peer || is_in_use(committee, id));
        // The current round, the registry and the pending admissions can each hold all clients.
        Refusal::Full.unless(self.sessions.len() < 3 * self.params.max_participants as usize)?;
        let (grant, ratchet) = Grant::issue(
            (self.id, &self.key),
            (&client, &keys),
            committee.state.next_round,
            &mut self.entropy,
        )?;
        let session = Session {
            peer,
            ratchet,
            started: now,
        };
        self.sessions.insert(client, session);
        self.witness.first_round.get_or_insert(grant.first_round);
        Ok((grant, self.command(Action::Admit(peer, keys))))
    }

    /// Computes this server's partial for the clients at the given positions of `header`.
    ///
    /// Anonymity rests on these checks, which trust neither the other servers nor the log. For each
    /// round, the server releases one XOR of pads, over at least the minimum number of different
    /// peers that it admitted itself. Two partials over different clients would reveal the pads of
    /// their difference.
    ///
    /// A sender needs a slot from the round before. Unless the minimum number of these clients were
    /// in the server's partial for that round too, and [`Server::poll`] has seen its record, the
    /// partial opens only the schedule, and is zero in the message slots.
    pub fn release(&mut self, header: &Header, participants: &[u32]) -> Result<Partial, Refusal> {
        Refusal::OtherDeployment.unless(header.deployment == self.params.deployment)?;
        Refusal::UnknownServer.unless(header.roster.contains(&self.id))?;
        let (hash, set) = (header.hash(), participants_hash(participants));
        if let Some(Released { round, partial, .. }) = &self.released
            && header.round <= *round
        {
            Refusal::SecondPartial.unless((partial.header, partial.participants) == (hash, set))?;
            return Ok(partial.clone());
        }
        let (mut clients, mut peers) = (BTreeSet::new(), BTreeSet::new());
        for &position in participants {
            let member = header.clients.get(position as usize);
            let client = member.ok_or(Refusal::Malformed)?.id;
            let session = self.sessions.get(&client).ok_or(Refusal::UnknownClient)?;
            // Listing a client twice would cancel its pad, and so shrink the set.
            Refusal::Malformed.unless(peers.insert(session.peer))?;
            clients.insert(client);
        }
        Refusal::BelowMinimum.unless(peers.len() >= self.params.min_participants as usize)?;

        let mut vector = zeroize::Zeroizing::new(vec![0; self.params.vector_bytes()]);
        for client in &clients {
            let session = self.sessions.get_mut(client).expect("checked above");
            let key = session.ratchet.take(header.round);
            let key = key.ok_or(Refusal::UnknownClient)?;
            pad::apply(&self.params, header.round, &hash, &key, &mut vector);
        }
        let opens_slots = self.witness.may_open(header.round)
            && self.possible_senders(header, &clients) >= self.params.min_participants as usize;
        if !opens_slots {
            vector[self.params.schedule_bytes()..].fill(0);
        }
        let partial = Partial {
            header: hash,
            participants: set,
            vector: core::mem::take(&mut *vector).into(),
        };
        let listed = header.clients.iter().map(|member| member.id);
        self.released = Some(Released {
            absent: listed.filter(|id| !clients.contains(id)).collect(),
            round: header.round,
            partial: partial.clone(),
            clients,
            opens_slots,
            record: None,
        });
        Ok(partial)
    }

    /// Returns the partial that opened the schedule of the header's slots.
    fn scheduled(&self, header: &Header) -> Option<&Released> {
        let released = self.released.as_ref();
        released.filter(|it| header.has_slots() && it.record == Some(header.previous))
    }

    /// Counts registrations and not peers, because a client that restarts has lost its slot.
    fn possible_senders(&self, header: &Header, clients: &BTreeSet<ClientId>) -> usize {
        #[cfg(test)]
        if crate::adversary::Fault::MinimumOfOneRound.is_planted() {
            return clients.len();
        }
        let earlier = self.scheduled(header);
        earlier.map_or(0, |it| it.clients.intersection(clients).count())
    }

    /// Slots that stay closed would look jammed, so the first server of the roster, or the last to
    /// answer, cancels what the public sum holds there. That reveals nothing.
    fn unblind(&mut self, live: &Live, now: Duration) -> Result<Option<Action>, Refusal> {
        let (header, is_last) = (&live.header, live.awaited().count() == 1);
        // If the round before ran without this server, the others open the slots and it does not.
        let was_absent = self.params.min_servers < self.params.committee_size
            && header.has_slots()
            && self.scheduled(header).is_none()
            && self
                .released
                .as_ref()
                .is_none_or(|it| it.round < header.round);
        let can_wait = |closed| now < closed + self.params.round_deadline / 2;
        if was_absent && !is_last && self.closed.is_some_and(can_wait) {
            return Ok(None);
        }
        let mut partial = self
            .release(header, &live.participants())
            .inspect_err(|_| {
                self.sessions.clear();
                self.id.incarnation = self.entropy.bytes();
                self.witness.first_round = None;
            })?;
        let is_closed = self.released.as_ref().is_some_and(|it| !it.opens_slots);
        if is_closed && (is_last || header.roster.first() == Some(&self.id)) {
            let slots = self.params.schedule_bytes();
            partial.vector = [&partial.vector[..slots], &live.sum[slots..]]
                .concat()
                .into();
        }
        Ok(Some(Action::Unblind(partial)))
    }

    /// Clients resend on the word of a record, so no two that this server signs may disagree.
    fn sign(&mut self, body: &RecordBody) -> Result<Action, Refusal> {
        let (previous, head) = (body.previous, body.head());
        let follows = |ours: Head| ours == head || ours == previous || ours.round < previous.round;
        Refusal::Fork.unless(previous.round < head.round && self.signed.is_none_or(follows))?;
        self.signed = Some(head);
        Ok(Action::Sign(self.key.sign(SIGNATURE_CONTEXT, &head.hash)))
    }

    /// Returns the next command that this server should execute. Call it whenever the state has
    /// changed, at [`Server::next_deadline`], and a few times per second.
    ///
    /// [`Refusal::Fork`] means that the server refused to sign a record that contradicts one that it
    /// has signed. Any other error means that it refused to unblind the round. It then drops its
    /// sessions, and all clients register again.
    pub fn poll(
        &mut self,
        committee: &Committee,
        now: Duration,
        leader: Option<&Leader<'_>>,
    ) -> Result<Option<Command>, Refusal> {
        self.observe(committee, now);
        let action = self.duty(committee, now)?;
        let action = action.or_else(|| self.leaders_duty(committee, now, leader?));
        Ok(action.map(|action| self.command(action)))
    }

    /// Returns when the next round may open.
    pub const fn next_deadline(&self) -> Duration {
        self.next_opening
    }

    /// Notes the start of a round and its record, and erases the keys that are no longer needed.
    fn observe(&mut self, committee: &Committee, now: Duration) {
        let latest = committee.round();
        if latest > 0 && self.opened.is_none_or(|(round, _)| round != latest) {
            (self.opened, self.closed) = (Some((latest, now)), None);
            // Keep the rhythm if the round was about on time, so that delays do not add up.
            let period = self.params.round_period;
            let is_on_time = now.abs_diff(self.next_opening) < period / 4;
            self.next_opening = period + if is_on_time { self.next_opening } else { now };
        }
        if let Some(live) = &committee.state.live {
            self.witness.servers = live.header.roster.len();
        }
        if committee.state.live.as_ref().is_some_and(Live::is_closed) {
            self.closed.get_or_insert(now);
        }
        if let Some(released) = self.released.as_mut().filter(|it| it.record.is_none()) {
            let signing = committee.state.live.as_ref().and_then(Live::record);
            let newest = signing.or(committee.records().back().map(|record| &**record));
            let ours = (released.round, released.partial.header);
            let record = newest.filter(|it| (it.body.round, it.body.header) == ours);
            released.record = record.map(|record| record.body.head());
        }
        let first_needed = latest + u64::from(committee.state.live.is_none());
        let max_age = SESSION_LIFETIME + 2 * self.params.round_deadline + ADMISSION_TIMEOUT;
        self.sessions.retain(|id, session| {
            let age = now.saturating_sub(session.started);
            (age < ADMISSION_TIMEOUT || age < max_age && is_in_use(committee, id))
                && session.ratchet.skip_to(first_needed)
        });
    }

    fn duty(&mut self, committee: &Committee, now: Duration) -> Result<Option<Action>, Refusal> {
        if let Some(statement) = self.statement(committee) {
            return Ok(Some(statement.to_action()));
        }
        let is_present = committee.roster().contains(&self.id);
        if !is_present && !self.is_stopping() {
            return Ok(Some(Action::Announce(self.node)));
        }
        if let Some(live) = &committee.state.live {
            match &live.stage {
                Stage::Unblinding if live.awaited().any(|server| *server == self.id) => {
                    let partial = self.unblind(live, now)?;
                    // The statement goes first, so that clients have it before the record.
                    return Ok(self
                        .statement(committee)
                        .map(|it| it.to_action())
                        .or(partial));
                }
                Stage::Signing(record, _) if !record.signatures.contains_key(&self.id.key) => {
                    return self.sign(&record.body).map(Some);
                }
                _ => {}
            }
        }
        if self.is_stopping() {
            let may_leave =
                is_present && !committee.state.live.as_ref().is_some_and(Live::is_closed);
            return Ok(may_leave.then_some(Action::MarkAbsent(self.id)));
        }
        let registry = &committee.state.registry;
        let expired = registry.members().values().find(|id| {
            let session = self.sessions.get(*id);
            session.is_none_or(|session| now >= session.started + SESSION_LIFETIME)
        });
        Ok(expired.map(|id| Action::Evict(*id)))
    }

    fn leaders_duty(&self, of: &Committee, now: Duration, leader: &Leader<'_>) -> Option<Action> {
        let mut servers = of.state.registry.present();
        let lost = servers.find(|(id, node)| *id != self.id && !leader.connected.contains(node));
        if let Some((server, _)) = lost {
            return Some(Action::MarkAbsent(server));
        }
        match &of.state.live {
            Some(live) => self.timeout(of, live, now, leader),
            None => (now >= self.next_opening && of.can_open().is_ok())
                .then_some(Action::Open(of.state.next_round)),
        }
    }

    /// A round closes by itself once every client is in. Otherwise it waits until the deadline for
    /// clients that may still send, because closing earlier would starve those on long links.
    fn timeout(
        &self,
        of: &Committee,
        live: &Live,
        now: Duration,
        leader: &Leader<'_>,
    ) -> Option<Action> {
        let (round, deadline) = (live.header.round, self.params.round_deadline);
        if let Some(closed) = self.closed {
            let is_late = now >= closed + deadline && live.awaited().next().is_some();
            return is_late.then_some(Action::Abort(round));
        }
        let age = now.saturating_sub(self.opened?.1);
        let may_send = |(id, peer)| of.state.registry.contains(id) && (leader.is_present)(peer);
        if age < self.params.round_period || age < deadline && live.missing().any(may_send) {
            None
        } else if live.participants().len() >= self.params.min_participants as usize {
            Some(Action::Close(round))
        } else {
            Some(Action::Abort(round))
        }
    }
}

fn is_in_use(committee: &Committee, client: &ClientId) -> bool {
    let is_listed = |live: &Live| live.header.position(client).is_some();
    committee.state.registry.contains(client)
        || committee.state.live.as_ref().is_some_and(is_listed)
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("id", &self.id)
            .field("sessions", &self.sessions.len())
            .finish_non_exhaustive()
    }
}
