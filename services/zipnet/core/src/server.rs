//! [`Server`]: one server's secrets, and the commands that it owes the committee.

use {
    crate::{
        Action, ClientId, ClientKeys, Command, Committee, Entropy, Grant, Header, Params, Partial,
        Peer, Refusal, ServerId, SigningKey,
        committee::{Live, Stage},
        pad::{self, Ratchet},
        record::SIGNATURE_CONTEXT,
        round::participants_hash,
    },
    core::{fmt, time::Duration},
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
    /// The latest round for which a partial was released, and that partial.
    released: Option<(u64, Partial)>,
    /// The latest round that this server saw open, and when.
    opened: Option<(u64, Duration)>,
    /// When it saw that round stop accepting envelopes.
    closed: Option<Duration>,
    next_opening: Duration,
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
            opened: None,
            closed: None,
            next_opening: Duration::ZERO,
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
        Ok((grant, self.command(Action::Admit(peer, keys))))
    }

    /// Computes this server's partial for the clients at the given positions of `header`.
    ///
    /// Anonymity rests on these checks, which trust neither the other servers nor the log. For each
    /// round, the server releases one XOR of pads, over at least the minimum number of different
    /// peers that it admitted itself. Two partials over different clients would reveal the pads of
    /// their difference.
    pub fn release(&mut self, header: &Header, participants: &[u32]) -> Result<Partial, Refusal> {
        Refusal::OtherDeployment.unless(header.deployment == self.params.deployment)?;
        Refusal::UnknownServer.unless(header.roster.contains(&self.id))?;
        let (hash, set) = (header.hash(), participants_hash(participants));
        if let Some((round, partial)) = &self.released
            && header.round <= *round
        {
            Refusal::SecondPartial.unless((partial.header, partial.participants) == (hash, set))?;
            return Ok(partial.clone());
        }
        let (mut clients, mut peers) = (Vec::new(), BTreeSet::new());
        for &position in participants {
            let member = header.clients.get(position as usize);
            let client = member.ok_or(Refusal::Malformed)?.id;
            let session = self.sessions.get(&client).ok_or(Refusal::UnknownClient)?;
            // Listing a client twice would cancel its pad, and so shrink the set.
            Refusal::Malformed.unless(peers.insert(session.peer))?;
            clients.push(client);
        }
        Refusal::BelowMinimum.unless(peers.len() >= self.params.min_participants as usize)?;

        let mut vector = zeroize::Zeroizing::new(vec![0; self.params.vector_bytes()]);
        for client in &clients {
            let session = self.sessions.get_mut(client).expect("checked above");
            let key = session.ratchet.take(header.round);
            let key = key.ok_or(Refusal::UnknownClient)?;
            pad::apply(&self.params, header.round, &hash, &key, &mut vector);
        }
        let partial = Partial {
            header: hash,
            participants: set,
            vector: core::mem::take(&mut *vector).into(),
        };
        self.released = Some((header.round, partial.clone()));
        Ok(partial)
    }

    /// Returns the next command that this server should execute. Call it whenever the state has
    /// changed, at [`Server::next_deadline`], and a few times per second.
    ///
    /// An error means that the server refused to unblind the round. It then drops its sessions, and
    /// all clients register again.
    pub fn poll(
        &mut self,
        committee: &Committee,
        now: Duration,
        leader: Option<&Leader<'_>>,
    ) -> Result<Option<Command>, Refusal> {
        self.observe(committee, now);
        let action = self.duty(committee, now).inspect_err(|_| {
            self.sessions.clear();
            self.id.incarnation = self.entropy.bytes();
        })?;
        let action = action.or_else(|| self.leaders_duty(committee, now, leader?));
        Ok(action.map(|action| self.command(action)))
    }

    /// Returns when the next round may open.
    pub const fn next_deadline(&self) -> Duration {
        self.next_opening
    }

    /// Notes the start of a round, and erases the keys that are no longer needed.
    fn observe(&mut self, committee: &Committee, now: Duration) {
        let latest = committee.round();
        if latest > 0 && self.opened.is_none_or(|(round, _)| round != latest) {
            (self.opened, self.closed) = (Some((latest, now)), None);
            // Keep the rhythm if the round was about on time, so that delays do not add up.
            let period = self.params.round_period;
            let is_on_time = now.abs_diff(self.next_opening) < period / 4;
            self.next_opening = period + if is_on_time { self.next_opening } else { now };
        }
        if committee.state.live.as_ref().is_some_and(Live::is_closed) {
            self.closed.get_or_insert(now);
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
        if !committee.roster().contains(&self.id) {
            return Ok(Some(Action::Announce(self.node)));
        }
        if let Some(live) = &committee.state.live {
            match &live.stage {
                Stage::Unblinding if live.awaited().any(|server| *server == self.id) => {
                    let partial = self.release(&live.header, &live.participants())?;
                    return Ok(Some(Action::Unblind(partial)));
                }
                Stage::Signing(record, hash) if !record.signatures.contains_key(&self.id.key) => {
                    return Ok(Some(Action::Sign(self.key.sign(SIGNATURE_CONTEXT, hash))));
                }
                _ => {}
            }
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
