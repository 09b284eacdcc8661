//! [`Shards`]: finds the shard of a command or a query, and keeps each shard's connection and queue.
//!
//! A client with the machine's type computes keys itself. Any other client asks a member, once for
//! each batch.

use {
    super::{
        commands::{Encode, Queue, Waiting},
        connection::{Connection, timeouts},
    },
    crate::machines::{
        Error, MAX_COMMAND_BYTES, Types,
        wire::{self, Answer, Request},
    },
    core::time::Duration,
    mosaik_machines::Shard,
    mosaik_node::cluster::client::queue::Queued,
    mosaik_state::request::Repeat,
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, VecDeque},
        sync::Arc,
    },
};

/// What a client knows about a request's key.
pub(super) enum Key {
    Known(Option<Box<str>>),
    Unknown,
}

/// The parts of a shard's client that all its copies share.
type Opened = (Arc<Connection>, Queue);
type Route = Result<Option<Shard>, Error>;

/// The shards that a client or its clones have used.
pub(super) struct Shards {
    machine: Arc<Connection>,
    /// By the number of shards and the index.
    opened: Mutex<BTreeMap<(u32, u32), Opened>>,
}

impl Shards {
    pub(super) fn new(machine: &Arc<Connection>) -> Arc<Self> {
        Arc::new(Self {
            machine: Arc::clone(machine),
            opened: Mutex::default(),
        })
    }

    pub(super) fn open(&self, shard: Shard) -> Opened {
        let mut opened = self.opened.lock();
        let parts = opened.entry((shard.count, shard.index)).or_insert_with(|| {
            let connection = self.machine.to_shard(shard);
            (Arc::clone(&connection), Queue::new(&connection, None))
        });
        parts.clone()
    }

    fn follow(&self, route: Route, count: u32) -> Result<Opened, Error> {
        let shard = route?.ok_or_else(|| self.machine.other_shards(count))?;
        Ok(self.open(shard))
    }

    async fn ask(
        &self,
        timeout: Duration,
        request: impl FnMut(&Types) -> Result<Request, Error> + Send,
    ) -> Result<Vec<Route>, Error> {
        let timeouts = timeouts(timeout, Duration::ZERO);
        let asked = self
            .machine
            .request(timeouts, Repeat::Freely, Box::new(request));
        match asked.await? {
            (_, Answer::Routes(routes)) => Ok(routes),
            _ => Err(malformed()),
        }
    }

    /// Returns the connection on which to ask a query.
    pub(super) async fn of_query(
        &self,
        key: Key,
        encode: &mut Encode,
        timeout: Duration,
    ) -> Result<Arc<Connection>, Error> {
        let count = self.machine.count(timeout).await?;
        let route = match key {
            _ if count == 1 => return Ok(Arc::clone(&self.machine)),
            Key::Known(key) => Ok(key.map(|key| Shard::of(&key, count))),
            Key::Unknown => {
                let request = |types: &Types| encode(types).map(Request::RouteQuery);
                self.ask(timeout, request)
                    .await?
                    .pop()
                    .ok_or_else(malformed)?
            }
        };
        Ok(self.follow(route, count)?.0)
    }

    /// Moves some of the first `waiting` commands, in order, to their shards' queues, or answers
    /// them with an error. Returns `false`, and does nothing, if the machine has no shards.
    #[mosaik_macros::precompiled]
    pub(super) async fn forward(
        &self,
        waiting: &mut VecDeque<Waiting>,
        timeout: Duration,
    ) -> Result<bool, Error> {
        let count = self.machine.count(timeout).await?;
        if count == 1 {
            return Ok(false);
        }
        let known = waiting
            .iter()
            .map_while(|Queued(command, _)| match &command.key {
                Key::Known(key) => Some(Ok(key.as_ref().map(|key| Shard::of(key, count)))),
                Key::Unknown => None,
            });
        let mut routes: Vec<_> = known.collect();
        if routes.is_empty() {
            routes = self.of_commands(waiting, timeout).await?;
        }
        for (command, route) in waiting.drain(..routes.len()).zip(routes) {
            match self.follow(route, count) {
                Ok((_, queue)) => queue.forward(command),
                Err(why) => command.answer(Err(why)),
            }
        }
        Ok(true)
    }

    /// Asks a member for the shards of the first commands.
    async fn of_commands(
        &self,
        waiting: &mut VecDeque<Waiting>,
        timeout: Duration,
    ) -> Result<Vec<Route>, Error> {
        let mut encoded = Vec::new();
        let request = |types: &Types| {
            let mut bytes = 0;
            encoded.clear();
            for Queued(command, _) in waiting.iter_mut() {
                let command = (command.encode)(types);
                bytes += command.as_ref().map_or(0, bytes::Bytes::len);
                encoded.push(command);
                if bytes >= MAX_COMMAND_BYTES {
                    break;
                }
            }
            let commands = encoded.iter().flatten().cloned();
            Ok(Request::RouteCommands(commands.collect()))
        };
        let mut routes = self.ask(timeout, request).await?.into_iter();
        let route =
            |command: Result<_, _>| command.and_then(|_| routes.next().ok_or_else(malformed)?);
        Ok(encoded.into_iter().map(route).collect())
    }
}

fn malformed() -> Error {
    wire::unexpected().uncertain(false).into()
}
