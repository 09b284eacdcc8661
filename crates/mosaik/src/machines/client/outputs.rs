//! [`Outputs`]: follows a machine's outputs, in its topic or else in its members.

use {
    super::{
        TIMEOUT,
        connection::{Connection, timeouts},
    },
    crate::machines::{
        Config, Error, Position, Types,
        member::service::POLL,
        wire::{self, Answer, LINK_HEADER, Request},
    },
    bytes::Bytes,
    mosaik_machines::{Codec, Link, Output, Page, Shard, Succession},
    mosaik_node::Network,
    mosaik_peers::util::{impl_debug, progress::system_time},
    mosaik_primitives::{Datum, Unreadable, shape::Shape},
    mosaik_state::{cluster::MachineDescription, request::Repeat},
    mosaik_topics::{Item, Reader, Start, Topic},
    std::{
        collections::VecDeque,
        io,
        sync::{Arc, Weak},
    },
};

/// How far the clock of the topic's leader may be behind that of the machine's leader.
const CLOCK_MARGIN_MS: u64 = 60_000;

/// Reads the outputs of a machine once and in order, and then waits for new ones.
///
/// Servers keep the outputs in the topic `NAME.outputs`, whose retention decides how far back a
/// reader can start. Without servers, the members keep the latest 16,384 outputs, up to 16 MiB.
/// Each shard has outputs of [its own](Self::of_shard).
///
/// # Cancel safety
/// `next` is cancel safe.
pub struct Outputs<O> {
    connection: Arc<Connection>,
    topic: Topic<Decoded<O>>,
    position: Position,
    source: Source<O>,
}

enum Source<O> {
    /// The rest of the page that a member has sent.
    Members {
        outputs: VecDeque<Output>,
        types: Vec<Types>,
        /// The number of outputs before the next page.
        end: u64,
    },
    Topic(Box<Reader<Decoded<O>>>),
}

impl<O> Source<O> {
    /// Returns the initial source, which is the members. Their answer says whether there is a
    /// topic.
    const fn at(position: &Position) -> Self {
        Self::Members {
            outputs: VecDeque::new(),
            types: Vec::new(),
            end: if position.is_after_gap() {
                0
            } else {
                position.count()
            },
        }
    }
}

/// An item of the topic. Decoding never fails, so that an unreadable output still has its link.
struct Decoded<O>(Result<O, Unreadable>);

impl<O> Decoded<O> {
    fn into_result(self) -> Result<O, Error> {
        self.0.map_err(|why| Error::Unreadable(why.to_string()))
    }
}

impl<O: Datum> Datum for Decoded<O> {
    type DecodeError = Unreadable;
    type EncodeError = io::Error;

    fn encode(&self) -> io::Result<Bytes> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Unreadable> {
        Self::decode_from(None, bytes)
    }

    fn shape() -> Option<Arc<Shape>> {
        O::shape()
    }

    fn decode_from(writer: Option<&Shape>, bytes: &[u8]) -> Result<Self, Unreadable> {
        Ok(Self(O::decode_from(writer, bytes)))
    }

    fn decode_as(reader: &Shape, writer: &Shape, bytes: &[u8]) -> Result<Self, Unreadable> {
        Ok(Self(O::decode_as(reader, writer, bytes)))
    }
}

impl_debug! { [O] Outputs<O> { name: .connection.name, position, .. } }

impl<O: Datum> Outputs<O> {
    /// Opens the outputs of the machine with this name, from the first one on.
    pub fn new(network: &Network, name: &str) -> Self {
        Self::with_config(network, name, &Config::default())
    }

    /// Like [`new`](Self::new), with the machine's ticket rules.
    pub fn with_config(network: &Network, name: &str, config: &Config) -> Self {
        let connection = Connection::new(network, name, config, Weak::new());
        Self::over(network, config, connection)
    }

    /// Opens the outputs of the shard with this index, from 0. `config` must have the machine's
    /// number of shards. Servers keep these outputs in the topic `NAME.outputs.INDEX`.
    ///
    /// # Errors
    /// Fails if `config` has no such shard.
    pub fn of_shard(
        network: &Network,
        name: &str,
        config: &Config,
        index: u32,
    ) -> Result<Self, Error> {
        let count = config.shards()?;
        let shard = Shard::all(count).nth(index as usize).ok_or_else(|| {
            Error::Invalid(format!("the shards are numbered from 0 to {}", count - 1))
        })?;
        let connection = Connection::new(network, name, config, Weak::new()).to_shard(shard);
        Ok(Self::over(network, config, connection))
    }

    fn over(network: &Network, config: &Config, connection: Arc<Connection>) -> Self {
        let shard = connection.shard.unwrap_or_default();
        let topic = MachineDescription::topic_of(&connection.name, shard);
        Self {
            connection,
            topic: Topic::with_config(network, &topic, config.of_topic()),
            position: Position::default(),
            source: Source::at(&Position::default()),
        }
    }

    /// Continues from a [position](Self::position) that an earlier reader has reached.
    #[must_use]
    pub fn from(self, position: Position) -> Self {
        Self {
            position,
            source: Source::at(&position),
            ..self
        }
    }

    /// Returns the position after the last output or gap that [`next`](Self::next) has returned.
    pub const fn position(&self) -> Position {
        self.position
    }

    /// Returns the next output.
    ///
    /// # Errors
    /// After [`Error::Gap`] and [`Error::Unreadable`], the next call continues with the first
    /// remaining output that was emitted after the last one. After any other error, it continues
    /// where this call was.
    pub async fn next(&mut self) -> Result<O, Error> {
        loop {
            let output = match &mut self.source {
                Source::Members { outputs, types, .. } if !outputs.is_empty() => {
                    let Output { link, value } = outputs.pop_front().expect("it is not empty");
                    let offset = link.count.saturating_sub(1);
                    if self.position.succession(&link, offset) == Succession::Seen {
                        continue;
                    }
                    self.position.advance(&link, 0);
                    let types = types.iter().find(|types| types.id() == value.types);
                    let types = types.ok_or_else(wire::unexpected)?;
                    let output = Codec::new(types.output()).decode(&value.bytes);
                    return output.map_err(Error::Unreadable);
                }
                Source::Members { end, .. } => {
                    match self.connection.outputs(*end).await? {
                        Some(page) => self.take_page(page)?,
                        None => self.source = Source::Topic(Box::new(self.open_topic().await?)),
                    }
                    None
                }
                Source::Topic(reader) => {
                    let item = reader.next().await;
                    self.take_item(item)?
                }
            };
            if let Some(output) = output {
                return output.into_result();
            }
        }
    }

    /// Moves to the position after a gap at `offset`, restarts reading, and returns the error.
    fn gap(&mut self, offset: u64) -> Error {
        self.position = self.position.after_gap(offset);
        self.source = Source::at(&self.position);
        Error::Gap
    }

    fn take_page(&mut self, page: Page) -> Result<(), Error> {
        // Fail if the type can decode none of the outputs, instead of skipping them one by one.
        for types in &page.types {
            Codec::<O>::new(types.output()).check_mostly_reads("outputs")?;
        }
        if !self.position.is_after_gap() && !self.position.meets(&page.start) {
            return Err(self.gap(page.start.count()));
        }
        self.source = Source::Members {
            end: page
                .outputs
                .last()
                .map_or(page.start.count(), |last| last.link.count),
            outputs: page.outputs.into(),
            types: page.types,
        };
        Ok(())
    }

    async fn open_topic(&mut self) -> Result<Reader<Decoded<O>>, Error> {
        let (position, from_first) = (self.position, self.topic.reader(Start::First));
        if position.offset() == 0 {
            return Ok(from_first);
        }
        let sought = if position.is_after_gap() {
            Start::Time(system_time(
                position.time_ms().saturating_sub(CLOCK_MARGIN_MS),
            ))
        } else {
            Start::Now
        };
        let (earlier, end) = match from_first.locate(sought).await {
            Ok(found) => (found.offset, found.end),
            Err(mosaik_topics::Error::NotFound) => (0, 0),
            Err(error) => return Err(from_topic(error)),
        };
        let start = if position.is_after_gap() {
            earlier.min(position.offset())
        } else if end < position.offset() {
            return Err(self.gap(end));
        } else {
            // Start at the last output that was already read. That reveals a different history even
            // if it has no further output.
            position.offset() - 1
        };
        Ok(self.topic.reader(Start::Offset(start)))
    }

    /// Returns the item's output if that is the next one.
    fn take_item(
        &mut self,
        item: Result<Option<Item<Decoded<O>>>, mosaik_topics::Error>,
    ) -> Result<Option<Decoded<O>>, Error> {
        let item = match item {
            Ok(item) => item.ok_or(Error::Closed)?,
            // Retention has removed items. The next item shows whether this reader missed an
            // output.
            Err(mosaik_topics::Error::Gap { missed: 1.., .. }) => return Ok(None),
            // The topic has gone back to an earlier state, and the machine may have too.
            Err(
                mosaik_topics::Error::Gap { first: next, .. }
                | mosaik_topics::Error::Ahead { next, .. },
            ) => {
                return Err(self.gap(next));
            }
            Err(error) => return Err(from_topic(error)),
        };
        // Only the machine's own items have a link.
        let Some(link) = Item::header(&item, LINK_HEADER).and_then(Link::parse) else {
            return Ok(None);
        };
        match self.position.succession(&link, item.offset()) {
            Succession::Seen => Ok(None),
            Succession::Gap => Err(self.gap(item.offset())),
            Succession::Follows => {
                self.position.advance(&link, item.offset() + 1);
                Ok(Some(item.into_value()))
            }
        }
    }
}

fn from_topic(error: mosaik_topics::Error) -> Error {
    match error {
        mosaik_topics::Error::Closed => Error::Closed,
        mosaik_topics::Error::NotAllowed(why) => Error::NotAllowed(why),
        mosaik_topics::Error::WrongType(why) => Error::WrongType(why),
        mosaik_topics::Error::Unreadable { reason, .. } => Error::Unreadable(reason),
        mosaik_topics::Error::Invalid(why) => Error::Invalid(why),
        error => Error::Unavailable(error.to_string()),
    }
}

impl Connection {
    /// Returns the outputs after the first `count`, or `None` if the machine has a topic.
    #[mosaik_macros::precompiled]
    async fn outputs(&self, count: u64) -> Result<Option<Page>, Error> {
        let request = Box::new(move |_: &Types| Ok(Request::Outputs(count)));
        let answered = self.request(timeouts(TIMEOUT, POLL), Repeat::Freely, request);
        match answered.await?.1 {
            Answer::Page(page) => Ok(Some(page)),
            Answer::InTopic => Ok(None),
            _ => Err(wire::unexpected().uncertain(false).into()),
        }
    }
}
