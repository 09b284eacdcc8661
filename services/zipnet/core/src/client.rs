//! [`Client`]: seals one envelope per round, and follows its messages until they are published.

use {
    crate::{
        Chain, ClientId, Entropy, Envelope, Hash, Header, Params, Peer, Record, Refusal,
        Registering, ServerId, SigningKey, Status,
        pad::{self, Ratchet, Secret},
        receipt::SealedReceipt,
        speaker::Speaker,
        statement::Statement,
        vector::Reservation,
    },
    bytes::Bytes,
    core::fmt,
    std::{collections::BTreeMap, sync::Arc},
};

/// How a submission ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Outcome {
    /// A signed record contains the message. Only this outcome is an acknowledgement.
    Landed,
    /// The message was not published. Its last round included the envelope, but the slot was jammed.
    Collided,
    /// The message was not published. Its last round was aborted, did not include the envelope, or
    /// had too few possible senders.
    Dropped,
    /// The message was published once or not at all. Records since it was sent are not available.
    Unknown,
    /// The message was not published, but a server or a jammer may have read it, so it was not sent
    /// again. **Submitting it again can reveal its sender.** Occurs only with safe resends.
    Lost,
}

/// The final outcome of a queued message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// The number that was passed to [`Client::queue`].
    pub id: u64,
    /// The round of the last attempt.
    pub round: u64,
    /// The slot of the last attempt.
    pub slot: u32,
    /// What happened.
    pub outcome: Outcome,
}

/// A client's keys and its queue of messages.
///
/// A message is sent again only when a signed record shows that its round did not publish it.
/// Messages are therefore published at most once, and in the order of the queue.
pub struct Client {
    params: Arc<Params>,
    peer: Peer,
    entropy: Entropy,
    receipt_key: Secret,
    session: Option<Session>,
    chain: Chain,
    pub(crate) speaker: Speaker,
    exposed: Option<Exposed>,
}

/// The first envelope after the latest record, which alone can hold a message. It is tracked whether it
/// holds one or not, and outlasts the session.
struct Exposed {
    round: u64,
    client: ClientId,
    /// The servers that have not stated that its slot stayed closed. Any of them may be the honest one.
    awaited: Vec<ServerId>,
}

struct Session {
    id: ClientId,
    signing: SigningKey,
    ratchets: BTreeMap<ServerId, Ratchet>,
    /// The round and the hash of the latest envelope. It ends with the session, so that a forged
    /// header for a distant round silences the client only until it registers again.
    sealed: Option<(u64, Hash)>,
}

impl Client {
    /// Creates the client of the node `peer`. It sends each message in up to `max_attempts` rounds.
    pub fn new(params: Arc<Params>, peer: Peer, max_attempts: u32, mut entropy: Entropy) -> Self {
        Self {
            params,
            peer,
            receipt_key: Secret::new(entropy.bytes()),
            entropy,
            session: None,
            chain: Chain::default(),
            speaker: Speaker::new(max_attempts),
            exposed: None,
        }
    }

    /// Sets whether a message is sent again only if all servers of its round have signed that its slot
    /// stayed closed. The servers need [the same setting](crate::Server::set_safe_resends).
    pub const fn set_safe_resends(&mut self, is_on: bool) {
        self.speaker.has_safe_resends = is_on;
    }

    /// Sets in how many rounds each message is sent at most, which a successor can change.
    pub const fn set_max_attempts(&mut self, attempts: u32) {
        self.speaker.max_attempts = attempts;
    }

    /// Returns whether the servers' statements could still save a message, if this client had sent one.
    pub fn awaits_statements(&self) -> bool {
        let is_open = |it: &Exposed| !it.awaited.is_empty();
        self.speaker.has_safe_resends && self.exposed.as_ref().is_some_and(is_open)
    }

    /// Appends a message to the queue. Fails if it does not have the deployment's size.
    pub fn queue(&mut self, id: u64, datum: Bytes) -> Result<(), Refusal> {
        Refusal::Malformed.unless(datum.len() == self.params.datum_bytes as usize)?;
        self.speaker.queue.push_back((id, datum));
        Ok(())
    }

    /// Returns the number of messages without a final outcome.
    pub fn queued(&self) -> usize {
        self.speaker.queue.len()
    }

    /// Takes the next final outcome.
    pub fn settled(&mut self) -> Option<Settled> {
        self.speaker.settled.pop_front()
    }

    /// Returns the client's position in the history.
    pub const fn chain(&self) -> &Chain {
        &self.chain
    }

    /// Handles [`Event::Start`](crate::Event::Start). The event is not signed, so a later one
    /// replaces it until the client has verified a record.
    pub fn start(&mut self, round: u64) {
        if self.chain.head().is_some() || self.chain.next_round() == Some(round) {
            return;
        }
        // The client may now skip the record with its slot, so servers must stop counting it.
        self.session.take_if(|session| session.sealed.is_some());
        self.chain = Chain::default();
        self.chain.start(round);
    }

    /// Returns whether the committee lacks this client's registration and could accept one.
    pub fn should_register(&self, status: &Status) -> bool {
        let session = self.session.as_ref();
        !status.is_frozen
            && status.roster.len() >= self.params.min_servers as usize
            && session.is_none_or(|session| status.registered != Some(session.id))
    }

    /// Starts a registration with new keys. It erases the current ones, as the servers will.
    pub fn register(&mut self) -> Registering {
        self.session = None;
        let receipts = pad::public_key(&self.receipt_key);
        Registering::new(&self.params, &self.peer, receipts, &mut self.entropy)
    }

    /// Ends a registration, and erases its exchange key.
    pub fn registered(&mut self, registering: Registering) -> Result<(), Refusal> {
        let servers = registering.ratchets.len();
        Refusal::TooFewServers.unless(servers >= self.params.min_servers as usize)?;
        self.session = Some(Session {
            id: registering.id,
            signing: registering.signing,
            ratchets: registering.ratchets,
            sealed: None,
        });
        self.speaker.registered();
        Ok(())
    }

    /// Seals the envelope for a round. Returns `None` if the round does not list this client, or
    /// is not newer than the last one sealed. Fails unless the header continues the latest record.
    pub fn seal(&mut self, header: &Header) -> Result<Option<Envelope>, Refusal> {
        Refusal::OtherDeployment.unless(header.deployment == self.params.deployment)?;
        let sealed = self.session.as_ref().and_then(|session| session.sealed);
        if header.round <= sealed.map_or(0, |(round, _)| round) {
            return Ok(None);
        }
        // Servers count every envelope, so a client sends one only if it can follow the schedule.
        let previous = header.previous;
        Refusal::OtherRound
            .unless(self.chain.ends_with(previous) && previous.round < header.round)?;

        let Some(session) = &mut self.session else {
            return Ok(None);
        };
        if header.position(&session.id).is_none() {
            return Ok(None);
        }
        let roster = &header.roster;
        Refusal::TooFewServers.unless(roster.len() >= self.params.min_servers as usize)?;
        // Listing a server twice would cancel its pad.
        Refusal::Malformed.unless(roster.is_sorted_by(|earlier, later| earlier < later))?;
        Refusal::UnknownServer.unless(roster.iter().all(|id| session.ratchets.contains_key(id)))?;
        // Servers outside the roster advance too, so that no key of this round survives.
        let mut keys = Vec::with_capacity(session.ratchets.len());
        for (server, ratchet) in &mut session.ratchets {
            keys.extend(
                ratchet
                    .take(header.round)
                    .filter(|_| roster.contains(server)),
            );
        }
        if keys.len() < roster.len() {
            self.session = None;
            return Err(Refusal::OtherRound);
        }

        if header.has_slots() {
            self.exposed.get_or_insert_with(|| Exposed {
                round: header.round,
                client: session.id,
                awaited: roster.clone(),
            });
        }
        let hash = header.hash();
        let reservation = Reservation::random(&self.params, &mut self.entropy);
        let mut vector = self
            .speaker
            .write(&self.params, (header, hash), reservation);
        for key in &keys {
            pad::apply(&self.params, header.round, &hash, key, &mut vector);
        }
        let mut envelope = Envelope {
            deployment: header.deployment,
            round: header.round,
            header: hash,
            client: session.id,
            vector: vector.into(),
            signature: crate::Signature::default(),
        };
        session.sealed = Some((header.round, envelope.sign(&session.signing)));
        Ok(Some(envelope))
    }

    /// Decrypts a receipt, and returns whether its round included this client's envelope. Returns
    /// `None` if the receipt is for another envelope, or is a server's statement.
    pub fn receipt(&mut self, receipt: &SealedReceipt) -> Option<bool> {
        if let Some(statement) = Statement::from_receipt(receipt) {
            self.statement(&statement);
            return None;
        }
        let sealed = self.session.as_ref()?.sealed;
        let (round, hash) = sealed.filter(|(round, _)| *round == receipt.round)?;
        let is_included = receipt.open(&self.params, &self.receipt_key)? == hash;
        self.speaker.receipt(round, is_included);
        Some(is_included)
    }

    /// Returns whether the slot of the statement's round is now known to have stayed closed.
    pub(crate) fn statement(&mut self, statement: &Statement) -> bool {
        let Some(exposed) = self
            .exposed
            .as_mut()
            .filter(|it| it.round == statement.round)
        else {
            return false;
        };
        if statement.covers(&self.params, &exposed.client) {
            exposed.awaited.retain(|server| *server != statement.server);
            #[cfg(test)]
            exposed
                .awaited
                .retain(|it| !crate::adversary::Fault::excuses(it, &statement.server));
        }
        if exposed.awaited.is_empty() {
            self.speaker.stayed_closed(exposed.round);
        }
        exposed.awaited.is_empty()
    }

    /// Verifies a record, and looks for this client's message and reservation in it.
    pub fn record(&mut self, record: &Record) -> Result<(), Refusal> {
        let gap = self.chain.accept(&self.params, record)?;
        self.exposed = None;
        self.speaker
            .record(&self.params, &record.body, gap.as_ref());
        Ok(())
    }

    /// Moves the queue to the deployment that succeeds this one, whose history ended with the
    /// record of `last_round`. The messages of both deployments must have the same size.
    pub fn succeed(&mut self, params: Arc<Params>, last_round: u64) {
        assert_eq!(params.datum_bytes, self.params.datum_bytes);
        self.speaker.conclude(match self.chain.unread(last_round) {
            Some(_) => Outcome::Unknown,
            None => Outcome::Dropped,
        });
        self.params = params;
        (self.session, self.exposed) = (None, None);
        self.chain = Chain::default();
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("chain", &self.chain)
            .finish_non_exhaustive()
    }
}
