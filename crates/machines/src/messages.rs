//! The commands that shards send each other: the replicated [`Exchange`], and what a member reads
//! from one shard's replica to propose in another's (ADR 69).
//!
//! The messages from one shard to another form a hash chain, as outputs do. The receiver records the
//! last link that it has applied, and the sender keeps each message until it has seen that record. If
//! either shard goes back to an earlier state, the two no longer fit together, and the pair stops.
//! The reply to a call is a message on the opposite chain.

#![allow(missing_docs, reason = "these items are hidden")]

use {
    crate::{
        Build, Error, Link, Output, Skipped, Types,
        entry::Encoded,
        history::Counts,
        outputs::{MAX_BYTES, MAX_OUTPUTS, Outbox, Payload},
        planted,
    },
    bytes::Bytes,
    serde::{Deserialize, Deserializer, Serialize, Serializer},
    std::{collections::BTreeMap, sync::Arc},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Send,
    Call,
    /// The command is the one that was called. Its outcome is in the same version.
    Reply(Result<Bytes, Skipped>),
}

impl Kind {
    const fn size(&self) -> usize {
        match self {
            Self::Reply(Ok(outcome)) => outcome.len(),
            _ => 0,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Message {
    pub(crate) command: Encoded,
    pub(crate) kind: Kind,
}

impl Payload for Message {
    fn size(&self) -> usize {
        self.command.size() + self.kind.size()
    }
}

/// A shard's side of its pair with another shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair {
    /// The latest message to the other shard, and the latest that it has confirmed.
    pub sent: Link,
    pub confirmed: Link,
    /// The latest message from the other shard that has been applied.
    pub received: Link,
    /// Whether the other shard's messages do not continue `received`.
    pub is_stopped: bool,
}

impl Pair {
    /// Returns whether the other shard has something else to deliver than this one has received.
    pub fn expects(&self, theirs: &Self) -> bool {
        !self.is_stopped && theirs.sent != self.received
    }

    /// Returns the message up to which this shard may forget what it has sent.
    pub fn confirmation(&self, theirs: &Self) -> Option<Link> {
        let is_news = (self.confirmed.count + 1..=self.sent.count).contains(&theirs.received.count);
        (is_news && !theirs.is_stopped).then_some(theirs.received)
    }

    /// Returns the number of messages that the other shard has not confirmed.
    pub const fn unconfirmed(&self) -> u64 {
        self.sent.count - self.confirmed.count
    }
}

/// A shard's pairs, by the other shard's index. Those without any message so far are missing.
pub type Pairs = Arc<BTreeMap<u32, Pair>>;

/// What a sender has for a receiver.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pending {
    pub(crate) from: u32,
    /// The receiver's position, as the member has read it.
    pub(crate) after: Link,
    /// `None` if the sender's chain does not have `after`.
    pub(crate) messages: Option<Vec<Output<Message>>>,
    pub(crate) types: Vec<Types>,
    /// Where the receiver would continue if an operator accepted the loss.
    pub(crate) resumption: Link,
}

impl Pending {
    /// Returns whether this is for a receiver whose latest message is `received`.
    pub fn follows(&self, received: Link) -> bool {
        self.after == received
    }

    /// Returns whether the two shards seem not to fit together. A replica that lags looks the same.
    pub const fn is_mismatch(&self) -> bool {
        self.messages.is_none()
    }

    /// Returns the messages that the version `active` can apply, or `None` if there are none.
    pub fn delivery(self, build: &Build, active: &Types) -> Result<Option<Delivery>, Error> {
        let Self { from, after, .. } = self;
        let Some(messages) = self.messages else {
            let step = Step::Stop;
            return Ok(Some(Delivery { from, after, step }));
        };
        let mut converted = Vec::new();
        for Output { link, value } in messages {
            let Message { command, kind } = value;
            let types = self.types.iter().find(|types| types.id() == command.types);
            let types =
                types.ok_or_else(|| Error::Unreadable("its version is unknown".to_owned()))?;
            if types.version() > active.version() && !planted("delivers-early") {
                break;
            }
            let kind = match kind {
                Kind::Reply(Ok(outcome)) => {
                    Kind::Reply(Ok(build.convert_outcome(types, active, outcome)?))
                }
                kind => kind,
            };
            let command = build.convert_command(types, active, command.bytes)?;
            converted.push((link, command, kind));
        }
        Ok((!converted.is_empty()).then_some(Delivery {
            from,
            after,
            step: Step::Deliver(converted),
        }))
    }

    /// Returns the step with which a stopped pair continues.
    pub const fn resumption(&self) -> Delivery {
        Delivery {
            from: self.from,
            after: self.after,
            step: Step::Resume(self.resumption),
        }
    }
}

/// A step of a receiver. It has no effect unless the receiver is still at the message `after`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Delivery {
    pub(crate) from: u32,
    pub(crate) after: Link,
    pub(crate) step: Step,
}

impl Delivery {
    /// Returns the size of the messages.
    pub fn bytes(&self) -> usize {
        let Step::Deliver(messages) = &self.step else {
            return 0;
        };
        let sizes = messages.iter();
        sizes
            .map(|(_, command, kind)| command.len() + kind.size())
            .sum()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Like `Deliver` with [`Kind::Send`]. Only stored logs have this.
    Apply(Vec<(Link, Bytes)>),
    Stop,
    Resume(Link),
    Deliver(Vec<(Link, Bytes, Kind)>),
}

/// A shard's messages.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Exchange {
    /// Shared with the replica's status.
    #[serde(serialize_with = "save_pairs", deserialize_with = "load_pairs")]
    pub(crate) pairs: Pairs,
    /// The unconfirmed messages, by receiver.
    pub(crate) queues: BTreeMap<u32, Outbox<Message>>,
}

fn save_pairs<S: Serializer>(pairs: &Pairs, out: S) -> Result<S::Ok, S::Error> {
    BTreeMap::serialize(pairs, out)
}

fn load_pairs<'de, D: Deserializer<'de>>(from: D) -> Result<Pairs, D::Error> {
    BTreeMap::deserialize(from).map(Arc::new)
}

impl Exchange {
    pub(crate) fn pair(&self, shard: u32) -> Pair {
        self.pairs.get(&shard).copied().unwrap_or_default()
    }

    pub(crate) fn counts(&self) -> Vec<(u32, Counts)> {
        let counts = |pair: &Pair| Counts {
            sent: pair.sent.count,
            confirmed: pair.confirmed.count,
            received: pair.received.count,
        };
        let pairs = self.pairs.iter();
        pairs.map(|(other, pair)| (*other, counts(pair))).collect()
    }

    pub(crate) fn pair_mut(&mut self, shard: u32) -> &mut Pair {
        Arc::make_mut(&mut self.pairs).entry(shard).or_default()
    }

    /// Returns whether the commands of clients and of the leader's tasks must be refused.
    pub(crate) fn is_full(&self) -> bool {
        let queues = self.queues.values();
        let (count, bytes) = queues.fold((0, 0), |(count, bytes), queue| {
            (count + queue.waiting(), bytes + queue.bytes())
        });
        count >= MAX_OUTPUTS || bytes >= MAX_BYTES
    }

    pub(crate) fn send(
        &mut self,
        to: u32,
        value: Message,
        fingerprint: u64,
        era: u64,
        time_ms: u64,
    ) {
        let sent = self.pair(to).sent;
        let queue = self.queues.entry(to);
        let queue = queue.or_insert_with(|| Outbox::lossless_after(sent));
        let link = queue.push(value, fingerprint, era, time_ms);
        self.pair_mut(to).sent = link;
    }

    /// Forgets the messages up to `link`, unless that is of another history.
    pub(crate) fn confirm(&mut self, to: u32, link: Link) {
        let Some(queue) = self.queues.get_mut(&to) else {
            return;
        };
        if !queue.has(&link) && !planted("confirms-any-history") {
            return;
        }
        queue.remove_upto(link.count);
        if queue.waiting() == 0 {
            self.queues.remove(&to);
        }
        self.pair_mut(to).confirmed = link;
    }

    /// Returns the messages after `received`, or `None` if the chain does not have that link.
    pub(crate) fn after(&self, to: u32, received: &Link) -> Option<Vec<Output<Message>>> {
        let queue = self.queues.get(&to);
        let fits = self.pair(to).confirmed == *received
            || queue.is_some_and(|queue| queue.has(received))
            || planted("hides-lost-messages");
        fits.then(|| queue.map_or_else(Vec::new, |queue| queue.page(received.count).1))
    }

    /// Returns the last message that a receiver at `received` has seen or can no longer get.
    pub(crate) fn resumption(&self, to: u32, received: &Link) -> Link {
        let queue = self.queues.get(&to);
        let seen = queue.and_then(|queue| queue.last_seen(received));
        seen.unwrap_or_else(|| self.pair(to).confirmed)
    }
}
