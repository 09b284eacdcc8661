//! [`Outputs`]: follows a machine's outputs, in its topic or else in its members.

use {
    super::{
        TIMEOUT,
        connection::{Connection, timeouts},
    },
    crate::{
        machines::{
            Config, Error, Position, Types,
            member::service::POLL,
            wire::{self, Answer, LINK_HEADER, Request},
        },
        network::Network,
        topics::{self, Item, Reader, Start, Topic},
        util::impl_debug,
    },
    bytes::Bytes,
    mosaik_machines::{Codec, Link, Output, Page, Succession},
    mosaik_primitives::{Datum, Unreadable, shape::Shape},
    mosaik_state::request::Repeat,
    std::{
        collections::VecDeque,
        io,
        sync::{Arc, Weak},
    },
};

/// Reads the outputs of a machine once and in order, and then waits for new ones.
///
/// Servers keep the outputs in the topic `NAME.outputs`, whose retention decides how far back a reader
/// can start. Without servers, the members keep the latest 16,384 outputs, up to 16 MiB.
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
    /// The outputs that a member has sent, and their versions.
    Members(VecDeque<Output>, Vec<Types>),
    /// The topic, and the output after a gap that has just been reported.
    Topic(Box<Reader<Decoded<O>>>, Option<(Position, Decoded<O>)>),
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
        Self {
            connection: Connection::new(network, name, config, Weak::new()),
            topic: Topic::with_config(network, &wire::topic(name), config.of_topic()),
            position: Position::default(),
            source: Source::Members(VecDeque::new(), Vec::new()),
        }
    }

    /// Continues from a [position](Self::position) that an earlier reader has reached.
    #[must_use]
    pub fn from(self, position: Position) -> Self {
        Self {
            position,
            source: Source::Members(VecDeque::new(), Vec::new()),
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
    /// After [`Error::Gap`] and [`Error::Unreadable`], the next call continues with a later output.
    /// After any other error, it continues where this call was.
    pub async fn next(&mut self) -> Result<O, Error> {
        loop {
            match &mut self.source {
                Source::Members(outputs, types) => {
                    if let Some(Output { link, value }) = outputs.pop_front() {
                        self.position = Position::after(&link, 0);
                        let types = types.iter().find(|types| types.id() == value.types);
                        let types = types.ok_or_else(wire::unexpected)?;
                        let output = Codec::new(types.output()).decode(&value.bytes);
                        return output.map_err(Error::Unreadable);
                    }
                    let Some(page) = self.connection.outputs(self.position.count()).await? else {
                        self.source = self.open_topic();
                        continue;
                    };
                    // A type that can decode none of the outputs must not skip them one by one.
                    for types in &page.types {
                        Codec::<O>::new(types.output()).check_mostly_reads("outputs")?;
                    }
                    self.source = Source::Members(page.outputs.into(), page.types);
                    if !core::mem::replace(&mut self.position, page.start).meets(&page.start) {
                        return Err(Error::Gap);
                    }
                }
                Source::Topic(reader, held) => {
                    if let Some((position, output)) = held.take() {
                        self.position = position;
                        return output.into_result();
                    }
                    let item = reader.next().await;
                    if let Some(output) = self.take(item)? {
                        return output.into_result();
                    }
                }
            }
        }
    }

    fn open_topic(&self) -> Source<O> {
        let start = match self.position.offset() {
            0 => Start::First,
            offset => Start::Offset(offset),
        };
        Source::Topic(Box::new(self.topic.reader(start)), None)
    }

    /// Returns the item's output if that is the next one.
    fn take(
        &mut self,
        item: Result<Option<Item<Decoded<O>>>, topics::Error>,
    ) -> Result<Option<Decoded<O>>, Error> {
        let item = match item {
            Ok(item) => item.ok_or(Error::Closed)?,
            // Retention has removed items. The next item shows whether any of them were due.
            Err(topics::Error::Gap { missed: 1.., .. }) => return Ok(None),
            // The topic has gone back, and so may the machine have.
            Err(topics::Error::Gap { first: next, .. } | topics::Error::Ahead { next, .. }) => {
                self.position = Position::default().with_offset(next);
                self.source = self.open_topic();
                return Err(Error::Gap);
            }
            Err(error) => return Err(from_topic(error)),
        };
        // Only the machine's own items have a link.
        let Some(link) = Item::header(&item, LINK_HEADER).and_then(Link::parse) else {
            return Ok(None);
        };
        let after = Position::after(&link, item.offset() + 1);
        // After the topic has gone back, the position has only an offset, and its gap has been reported.
        let is_unchained = self.position.count() == 0 && self.position.offset() > 0;
        match self.position.succession(&link) {
            Succession::Seen => Ok(None),
            Succession::Gap if !is_unchained => {
                self.position = Position::before(&link, item.offset());
                if let Source::Topic(_, held) = &mut self.source {
                    *held = Some((after, item.into_value()));
                }
                Err(Error::Gap)
            }
            Succession::Follows | Succession::Gap => {
                self.position = after;
                Ok(Some(item.into_value()))
            }
        }
    }
}

fn from_topic(error: topics::Error) -> Error {
    match error {
        topics::Error::Closed => Error::Closed,
        topics::Error::NotAllowed(why) => Error::NotAllowed(why),
        topics::Error::WrongType(why) => Error::WrongType(why),
        topics::Error::Unreadable { reason, .. } => Error::Unreadable(reason),
        topics::Error::Invalid(why) => Error::Invalid(why),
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
