//! [`Client`]: seals one envelope per round, and follows its messages until they are published.

use {
    crate::{
        Chain, ClientId, Entropy, Envelope, Hash, Head, Header, Params, Peer, Record, Refusal,
        Registering, ServerId, SigningKey, Status,
        pad::{self, Ratchet, Secret},
        receipt::SealedReceipt,
        vector::{self, Reservation},
    },
    bytes::Bytes,
    core::fmt,
    std::{
        collections::{BTreeMap, VecDeque},
        sync::Arc,
    },
};

/// How a submission ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Outcome {
    /// A signed record contains the message. Only this outcome is an acknowledgement.
    Landed,
    /// The message was not published. Its last round included the envelope, but the slot was jammed.
    Collided,
    /// The message was not published. Its last round was aborted, or did not include the envelope.
    Dropped,
    /// The message was published once or not at all. The record of its round is not available.
    Unknown,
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
/// A message is sent again only when the history shows that its earlier round did not publish it.
/// Messages are therefore published at most once, and in the order of the queue.
pub struct Client {
    params: Arc<Params>,
    peer: Peer,
    max_attempts: u32,
    entropy: Entropy,
    receipt_key: Secret,
    session: Option<Session>,
    chain: Chain,
    queue: VecDeque<Queued>,
    /// A reserved slot, valid in the rounds that follow this record.
    slot: Option<(Head, u32)>,
    sealed: Option<Sealed>,
    last_round: u64,
    settled: VecDeque<Settled>,
}

struct Session {
    id: ClientId,
    signing: SigningKey,
    ratchets: BTreeMap<ServerId, Ratchet>,
}

struct Queued {
    id: u64,
    datum: Bytes,
    attempts: u32,
}

/// An envelope whose round has not ended yet.
struct Sealed {
    round: u64,
    hash: Hash,
    /// Where the envelope carries the first message of the queue.
    slot: Option<u32>,
    reservation: Option<Reservation>,
    is_included: bool,
}

impl Client {
    /// Creates the client of the node `peer`. It sends each message in up to `max_attempts` rounds.
    pub fn new(params: Arc<Params>, peer: Peer, max_attempts: u32, mut entropy: Entropy) -> Self {
        Self {
            params,
            peer,
            max_attempts,
            receipt_key: Secret::new(entropy.bytes()),
            entropy,
            session: None,
            chain: Chain::default(),
            queue: VecDeque::new(),
            slot: None,
            sealed: None,
            last_round: 0,
            settled: VecDeque::new(),
        }
    }

    /// Appends a message to the queue. Fails if it does not have the deployment's size.
    pub fn queue(&mut self, id: u64, datum: Bytes) -> Result<(), Refusal> {
        Refusal::Malformed.unless(datum.len() == self.params.datum_bytes as usize)?;
        let attempts = 0;
        self.queue.push_back(Queued {
            id,
            datum,
            attempts,
        });
        Ok(())
    }

    /// Returns the number of messages without a final outcome.
    pub fn queued(&self) -> usize {
        self.queue.len()
    }

    /// Takes the next final outcome.
    pub fn settled(&mut self) -> Option<Settled> {
        self.settled.pop_front()
    }

    /// Returns the client's position in the history.
    pub const fn chain(&self) -> &Chain {
        &self.chain
    }

    /// Handles [`Event::Start`](crate::Event::Start).
    pub fn start(&mut self, round: u64) {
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
        });
        Ok(())
    }

    /// Seals the envelope for a round. Returns `None` if the round does not list this client, or
    /// is not newer than the last one sealed.
    pub fn seal(&mut self, header: &Header) -> Result<Option<Envelope>, Refusal> {
        Refusal::OtherDeployment.unless(header.deployment == self.params.deployment)?;
        if header.round <= self.last_round {
            return Ok(None);
        }
        let is_current = self.chain.unread(header.previous.round).is_none();
        Refusal::OtherRound.unless(is_current && self.chain.next_round().is_some())?;
        // No record is missing, so the round of an earlier envelope was aborted.
        self.conclude(Outcome::Dropped);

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

        let mut vector = vec![0; self.params.vector_bytes()];
        let reserved = self.slot.filter(|(record, _)| *record == header.previous);
        let talk = reserved.zip(self.queue.front_mut());
        let slot = talk.map(|((_, slot), message)| {
            message.attempts += 1;
            vector::write_message(
                &self.params,
                header.round,
                slot,
                &message.datum,
                &mut vector,
            );
            slot
        });
        let has_more = self.queue.len() > usize::from(slot.is_some());
        let reservation = has_more.then(|| Reservation::random(&self.params, &mut self.entropy));
        if let Some(reservation) = reservation {
            reservation.write(&mut vector);
        }
        let hash = header.hash();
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
        self.last_round = header.round;
        self.sealed = Some(Sealed {
            round: header.round,
            hash: envelope.sign(&session.signing),
            slot,
            reservation,
            is_included: false,
        });
        Ok(Some(envelope))
    }

    /// Decrypts a receipt, and returns whether its round included this client's envelope. Returns
    /// `None` if the receipt is for another envelope.
    pub fn receipt(&mut self, receipt: &SealedReceipt) -> Option<bool> {
        let sealed = self.sealed.as_mut().filter(|s| s.round == receipt.round)?;
        sealed.is_included = receipt.open(&self.params, &self.receipt_key)? == sealed.hash;
        Some(sealed.is_included)
    }

    /// Verifies a record, and looks for this client's message and reservation in it.
    pub fn record(&mut self, record: &Record) -> Result<(), Refusal> {
        let gap = self.chain.accept(&self.params, record)?;
        let body = &record.body;
        let Some(sealed) = self.sealed.as_ref().filter(|s| s.round <= body.round) else {
            return Ok(());
        };
        let mut outcome = Outcome::Dropped;
        if sealed.round == body.round {
            let reservation = sealed.reservation;
            let slot = reservation.and_then(|one| one.slot(&self.params, &body.schedule));
            self.slot = self.chain.head().zip(slot);
            let sent = sealed.slot.zip(self.queue.front());
            if sent.is_some_and(|(slot, sent)| body.messages.contains(&(slot, sent.datum.clone())))
            {
                outcome = Outcome::Landed;
            } else if sealed.is_included {
                outcome = Outcome::Collided;
            }
        } else if gap.is_some_and(|gap| gap.contains(&sealed.round)) {
            outcome = Outcome::Unknown;
        }
        self.conclude(outcome);
        Ok(())
    }

    /// Moves the queue to the deployment that succeeds this one, whose history ended with the
    /// record of `last_round`. The messages of both deployments must have the same size.
    pub fn succeed(&mut self, params: Arc<Params>, last_round: u64) {
        assert_eq!(params.datum_bytes, self.params.datum_bytes);
        let unread = self.chain.unread(last_round).zip(self.sealed.as_ref());
        if unread.is_some_and(|(rounds, sealed)| rounds.contains(&sealed.round)) {
            self.conclude(Outcome::Unknown);
        } else {
            self.conclude(Outcome::Dropped);
        }
        self.params = params;
        self.session = None;
        self.chain = Chain::default();
        self.slot = None;
        self.last_round = 0;
    }

    /// Ends the attempt of the sealed envelope. Its message stays in the queue if it certainly was
    /// not published and has attempts left.
    fn conclude(&mut self, outcome: Outcome) {
        let Some(Sealed {
            round,
            slot: Some(slot),
            ..
        }) = self.sealed.take()
        else {
            return;
        };
        let Queued { id, attempts, .. } = self.queue[0];
        if matches!(outcome, Outcome::Landed | Outcome::Unknown) || attempts >= self.max_attempts {
            self.queue.pop_front();
            // Another message in the same slot would be linked to this one.
            self.slot.take_if(|(record, _)| record.round < round);
            self.settled.push_back(Settled {
                id,
                round,
                slot,
                outcome,
            });
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("chain", &self.chain)
            .finish_non_exhaustive()
    }
}
