//! [`Reader`]: the verified messages of a deployment and its successors.

use {
    crate::{
        DecodeError, Error, Role, ShuffleDatum, Untyped,
        follower::Follower,
        meter::Meter,
        version::{Ending, Version},
    },
    bytes::Bytes,
    core::{
        fmt,
        ops::RangeInclusive,
        pin::Pin,
        task::{Context, Poll, ready},
    },
    futures::{Stream, StreamExt, stream::BoxStream},
    mosaik::Network,
    std::{collections::VecDeque, sync::Arc},
    zipnet_core::{Chain, Event, Record},
};

/// A stream of messages, ordered by round and slot. All readers get the same order.
///
/// It fetches records only as fast as it is polled. A reader that falls behind by more than the
/// retention misses messages and logs a warning; [`Reader::with_meta`] reports such gaps as items.
/// Messages that do not decode are skipped. The stream ends when the network closes. It also ends,
/// and logs why, if the servers have lost their history or a successor cannot be followed.
pub struct Reader<D>(Entries<D>);

/// A [`Reader`] that also yields where each message was published, and what is missing.
pub struct Entries<D> {
    entries: BoxStream<'static, Entry<Bytes>>,
    decode: fn(Bytes) -> Result<D, DecodeError>,
}

/// An item of [`Entries`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Entry<D> {
    /// A published message.
    Message {
        /// The message, unless its sender wrote something that does not decode.
        datum: Result<D, DecodeError>,
        /// The epoch of the deployment that published it. Rounds count from 1 in each epoch.
        epoch: u32,
        /// Its slot in the round.
        slot: u32,
        /// The verified record, with the round's number and the servers' signatures.
        record: Arc<Record>,
    },
    /// The records of these rounds were no longer available.
    Gap {
        /// The epoch of their deployment.
        epoch: u32,
        /// The rounds that were not read.
        rounds: RangeInclusive<u64>,
    },
}

impl Untyped {
    /// See [`Zipnet::read`](crate::Zipnet::read).
    pub async fn read(&self, network: &Network) -> Result<Reader<Bytes>, Error> {
        Reading::start(network, self, None).await
    }

    /// See [`Zipnet::read_from`](crate::Zipnet::read_from).
    pub async fn read_from(&self, network: &Network, round: u64) -> Result<Reader<Bytes>, Error> {
        Reading::start(network, self, Some(round)).await
    }
}

struct Reading {
    version: Version,
    follower: Follower,
    chain: Chain,
    ready: VecDeque<Entry<Bytes>>,
}

impl Reading {
    async fn start(
        network: &Network,
        of: &Untyped,
        from: Option<u64>,
    ) -> Result<Reader<Bytes>, Error> {
        let (version, skipped) = Version::bind(network, of, from.is_some()).await?;
        let mut reading = Self {
            follower: Follower::new(version.handles.records(), &version.board),
            version,
            chain: from.map_or_default(Chain::from_round),
            ready: VecDeque::new(),
        };
        for ending in skipped {
            reading.end(ending);
        }
        let (version, from) = (&mut reading.version, reading.chain.next_round());
        if let Some(Event::Start(round)) = version.connect(&mut reading.follower, from).await? {
            reading.chain.start(*round);
        }
        let closed = reading.version.handles.binding().closed();
        let entries = futures::stream::unfold(reading, |mut reading| async {
            match reading.next().await {
                Ok(entry) => Some((entry, reading)),
                Err(error) => {
                    tracing::error!(%error, "the reader has stopped");
                    None
                }
            }
        });
        Ok(Reader(Entries {
            entries: entries.take_until(closed).fuse().boxed(),
            decode: Ok,
        }))
    }

    async fn next(&mut self) -> Result<Entry<Bytes>, Error> {
        loop {
            if let Some(entry) = self.ready.pop_front() {
                return Ok(entry);
            }
            if let Some(ending) = self.version.advance(&self.chain)? {
                self.end(ending);
                self.follower = Follower::new(self.version.handles.records(), &self.version.board);
                continue;
            }
            match self.version.next(&mut self.follower, &self.chain).await {
                Some(Event::Start(round)) => self.chain.start(round),
                Some(Event::Record(record)) => self.accept(&record).await,
                _ => {}
            }
        }
    }

    async fn accept(&mut self, record: &Arc<Record>) {
        let epoch = self.version.deployment.config.instance.epoch();
        match self.chain.accept(&self.version.params, record) {
            Ok(gap) => {
                self.miss(epoch, gap);
                let messages = record.body.messages.iter();
                self.ready
                    .extend(messages.map(|(slot, datum)| Entry::Message {
                        datum: Ok(datum.clone()),
                        epoch,
                        slot: *slot,
                        record: Arc::clone(record),
                    }));
            }
            Err(refusal) => {
                let follower = &mut self.follower;
                self.version.refused(follower, Role::Reader, &refusal).await;
            }
        }
    }

    /// Continues at the start of the next version.
    fn end(&mut self, ending: Ending) {
        if self.chain.next_round().is_some() {
            self.miss(ending.epoch, self.chain.unread(ending.last_round));
            self.chain = Chain::from_round(0);
        }
    }

    fn miss(&mut self, epoch: u32, rounds: Option<RangeInclusive<u64>>) {
        if let Some(rounds) = rounds {
            let meter = Meter::new(&self.version.params, Role::Reader);
            meter.counter("zipnet.gaps").increment(1);
            self.ready.push_back(Entry::Gap { epoch, rounds });
        }
    }
}

impl<D> Reader<D> {
    /// Also yields each message's position and record, and gaps.
    pub fn with_meta(self) -> Entries<D> {
        self.0
    }

    pub(crate) fn decoding<T: ShuffleDatum>(self) -> Reader<T> {
        Reader(Entries {
            entries: self.0.entries,
            decode: |bytes| T::decode(&bytes),
        })
    }
}

impl<D> Stream for Entries<D> {
    type Item = Entry<D>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Entry<D>>> {
        let entry = ready!(self.entries.poll_next_unpin(cx));
        Poll::Ready(entry.map(|entry| match entry {
            Entry::Message {
                datum,
                epoch,
                slot,
                record,
            } => Entry::Message {
                datum: datum.and_then(self.decode),
                epoch,
                slot,
                record,
            },
            Entry::Gap { epoch, rounds } => Entry::Gap { epoch, rounds },
        }))
    }
}

impl<D> Stream for Reader<D> {
    type Item = D;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<D>> {
        while let Some(entry) = ready!(self.0.poll_next_unpin(cx)) {
            match entry {
                Entry::Message { datum, .. } => match datum {
                    Ok(datum) => return Poll::Ready(Some(datum)),
                    // Any client can cause this in every round, so it is not a warning.
                    Err(error) => tracing::debug!(%error, "skipping a message"),
                },
                Entry::Gap { epoch, rounds } => {
                    tracing::warn!(
                        epoch,
                        ?rounds,
                        "missed records that the servers no longer keep"
                    );
                }
            }
        }
        Poll::Ready(None)
    }
}

impl<D> fmt::Debug for Entries<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entries").finish_non_exhaustive()
    }
}

impl<D> fmt::Debug for Reader<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").finish_non_exhaustive()
    }
}
