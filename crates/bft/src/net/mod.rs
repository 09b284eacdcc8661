//! How a node's messages leave and arrive, over mosaik's channels (`links`) or in the simulation.
//!
//! Sending never waits, and may lose the message. Each protocol repeats what it still needs.

pub(crate) mod links;
mod queue;
pub(crate) mod reserve;

use {
    crate::{
        block::Block,
        envelope::{Body, Envelope, Sealing},
        fields::Fields,
        machine::{Machine, Work},
        message::{self, Message, Refusal},
        status::{Audit, Rejected},
        validator::ballot::Ballot,
        verified::Verified,
    },
    bytes::Bytes,
    mosaik::{Digest, PeerId},
    parking_lot::RwLock,
    std::{collections::BTreeSet, sync::Arc},
    tokio::sync::mpsc,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Peer {
    /// One of the peers of [`Wire::set_peers`]. Its epoch may be over, or not have begun.
    Validator(PeerId),
    /// One connection of a client or an observer.
    Guest(u64),
}

/// Each lane has its own queues, so that no kind of message can crowd out another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    Votes,
    Certificates,
    Resolver,
    /// Carries [`Message`]s.
    Data,
}

impl Lane {
    pub(crate) const ENGINE: [Self; 3] = [Self::Votes, Self::Certificates, Self::Resolver];
}

/// How much of a validator's capacity a guest may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// The guest holds the ticket for which the validator reserves capacity, or there is none.
    Preferred,
    Anonymous,
}

impl Class {
    /// Returns how full something may be for this class to get more of it.
    pub(crate) const fn part_of(self, capacity: usize) -> usize {
        match self {
            Self::Preferred => capacity,
            Self::Anonymous => capacity / 2,
        }
    }

    pub(crate) const fn busy(self) -> Rejected {
        match self {
            Self::Preferred => Rejected::Busy,
            Self::Anonymous => Rejected::AnonymousBusy,
        }
    }
}

/// Why there is no connection to a validator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Absence(pub(crate) String);

pub(crate) trait Wire: Send + Sync {
    fn send(&self, to: Peer, lane: Lane, bytes: Bytes);

    /// Returns whether the peer is connected, and has taken most of the data that was sent to it.
    fn has_room(&self, to: Peer) -> bool;

    fn absence(&self, validator: &PeerId) -> Option<Absence>;

    /// Connects to these nodes, which may include this one, and takes all others for guests.
    fn set_peers(&self, validators: &BTreeSet<PeerId>);
}

/// Sends a node's messages.
#[derive(Clone)]
pub(crate) struct Out {
    pub(crate) wire: Arc<dyn Wire>,
    own: PeerId,
}

impl Out {
    pub(crate) fn new(wire: Arc<dyn Wire>, own: PeerId) -> Self {
        Self { wire, own }
    }

    /// Returns the validators without this node.
    pub(crate) fn others<'v>(
        &self,
        validators: impl IntoIterator<Item = &'v PeerId>,
    ) -> impl Iterator<Item = PeerId> {
        validators.into_iter().copied().filter(|it| *it != self.own)
    }

    pub(crate) fn send(&self, to: Peer, message: &Message) {
        self.wire.send(to, Lane::Data, message::encode(message));
    }

    pub(crate) fn broadcast<'v>(
        &self,
        to: impl IntoIterator<Item = &'v PeerId>,
        message: &Message,
    ) {
        let bytes = message::encode(message);
        for to in self.others(to) {
            self.wire
                .send(Peer::Validator(to), Lane::Data, bytes.clone());
        }
    }
}

/// A message that has passed the checks that need no state.
#[derive(Debug)]
pub(crate) enum Input {
    Message(Message),
    Block(Arc<Block>),
    /// The envelope is authentic, and its commands pass the machine's check unless they are sealed.
    Envelope(Envelope, Class),
    /// The sender must be told that its envelope is invalid.
    Answer(Message),
    /// Comes from this node's program.
    Ballot(Ballot),
}

/// Passes messages to the engine that runs now. Each message starts with the number of its epoch,
/// because an engine takes another epoch's votes for forgeries.
#[derive(Clone, Default)]
pub(crate) struct Route(Arc<RwLock<Option<(u64, Queues)>>>);

type Queues = [Queue; 3];
type Queue = mpsc::Sender<(PeerId, Bytes)>;

impl Route {
    pub(crate) fn frame(epoch: u64, message: &[u8]) -> Bytes {
        [&epoch.to_be_bytes(), message].concat().into()
    }

    pub(crate) fn unframe(bytes: Bytes) -> Option<(u64, Bytes)> {
        let mut fields = Fields(bytes);
        Some((fields.u64()?, fields.0))
    }

    /// Returns an epoch's messages in the order of [`Lane::ENGINE`], and drops all others from now on.
    pub(crate) fn open(&self, epoch: u64) -> [mpsc::Receiver<(PeerId, Bytes)>; 3] {
        let [votes, certificates, resolver] = Lane::ENGINE.map(|_| mpsc::channel(256));
        *self.0.write() = Some((epoch, [votes.0, certificates.0, resolver.0]));
        [votes.1, certificates.1, resolver.1]
    }

    fn find(&self, lane: Lane, bytes: Bytes) -> Option<(Queue, Bytes)> {
        let ((epoch, message), route) = (Self::unframe(bytes)?, self.0.read());
        let (_, queues) = route.as_ref().filter(|(current, _)| *current == epoch)?;
        Some((queues[lane as usize].clone(), message))
    }
}

/// Takes a node's messages. Delivering waits for room, in the order of arrival, so a peer that
/// sends without pause gets no more turns than any other. Parsing and verifying run on the
/// connection's task, so they do not hold up the node.
#[derive(Clone)]
pub(crate) struct Inbox {
    audit: Audit,
    verified: Verified,
    is_valid: fn(&Bytes) -> bool,
    engine: Route,
    validators: mpsc::Sender<(Peer, Input)>,
    /// One queue for each [`Class`].
    guests: [mpsc::Sender<(Peer, Input)>; 2],
}

/// The other end of an [`Inbox`].
pub(crate) struct Mail {
    pub(crate) verified: Verified,
    pub(crate) engine: Route,
    pub(crate) validators: mpsc::Receiver<(Peer, Input)>,
    pub(crate) guests: [mpsc::Receiver<(Peer, Input)>; 2],
}

impl Inbox {
    pub(crate) fn new<M: Machine>(audit: &Audit) -> (Self, Mail) {
        let [validators, preferred, anonymous] = [16, 512, 512].map(mpsc::channel);
        let inbox = Self {
            audit: audit.clone(),
            verified: Verified::default(),
            is_valid: |body| Body::decode(body).is_some_and(|it| Work::<M>::decode(&it).is_some()),
            engine: Route::default(),
            validators: validators.0,
            guests: [preferred.0, anonymous.0],
        };
        let mail = Mail {
            verified: inbox.verified.clone(),
            engine: inbox.engine.clone(),
            validators: validators.1,
            guests: [preferred.1, anonymous.1],
        };
        (inbox, mail)
    }

    pub(crate) async fn of_validator(&self, from: PeerId, lane: Lane, bytes: Bytes) {
        // Sending fails only if the node or its engine has stopped.
        if lane != Lane::Data {
            if let Some((queue, message)) = self.engine.find(lane, bytes) {
                let _ = queue.send((from, message)).await;
            }
            return;
        }
        let input = match self.decode(&bytes) {
            Some(Message::Block(bytes)) => match Block::parse(bytes) {
                Some(block) => Input::Block(block),
                None => return self.audit.blame(from, Rejected::InvalidBlock),
            },
            Some(other) => Input::Message(other),
            None => return,
        };
        let _ = self.validators.send((Peer::Validator(from), input)).await;
    }

    pub(crate) async fn of_guest(&self, from: u64, class: Class, bytes: Bytes) {
        let input = match self.decode(&bytes) {
            Some(Message::Submit(envelope)) => self.check(envelope, class),
            Some(other) => Input::Message(other),
            None => return,
        };
        // As above.
        let _ = self.guests[class as usize]
            .send((Peer::Guest(from), input))
            .await;
    }

    pub(crate) async fn of_program(&self, own: PeerId, ballot: Ballot) {
        // If the node has stopped, dropping the ballot tells the program.
        let _ = (self
            .validators
            .send((Peer::Validator(own), Input::Ballot(ballot))))
        .await;
    }

    fn decode(&self, bytes: &[u8]) -> Option<Message> {
        let message = message::decode(bytes);
        if message.is_none() {
            self.count(Rejected::MalformedMessage);
        }
        message
    }

    pub(crate) fn count(&self, reason: Rejected) {
        self.audit.count(reason);
    }

    fn check(&self, bytes: Bytes, class: Class) -> Input {
        let (id, reason) = match Envelope::parse(bytes) {
            Err(reason) => (Digest::zero(), reason),
            Ok(envelope) if !self.verified.is_authentic(&envelope) => {
                (envelope.id, Rejected::ForgedEnvelope)
            }
            Ok(envelope)
                if envelope.head.sealing == Sealing::Plain
                    && !(self.is_valid)(&envelope.body()) =>
            {
                (envelope.id, Rejected::InvalidCommand)
            }
            Ok(envelope) => return Input::Envelope(envelope, class),
        };
        self.count(reason);
        Input::Answer(Message::Refused(id, Refusal::Invalid))
    }
}
