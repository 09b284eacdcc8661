//! [`History`]: reads the commands that a machine has applied.

use {
    super::{
        Client,
        connection::{Connection, timeouts},
    },
    crate::machines::{
        Cause, Cursor, Error, Since, Skipped, Types,
        member::service::POLL,
        wire::{self, Answer, Reading, Request},
    },
    core::time::Duration,
    futures::future::{join_all, select_all},
    mosaik_machines::{Codec, HistoryPage, Past},
    mosaik_peers::{
        dynamic::Value,
        util::{impl_debug, progress::system_time},
    },
    mosaik_primitives::Datum,
    mosaik_state::request::Repeat,
    std::{collections::VecDeque, sync::Arc, time::SystemTime},
};

/// A command in a machine's history.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Recorded<C = Value, O = Value> {
    /// The index of the shard, which is 0 without shards.
    pub shard: u32,
    /// The index of the command's entry in that shard. Commands that were sent together share one.
    pub index: u64,
    /// The time that the command has seen.
    pub time: SystemTime,
    /// The version in which the command has run.
    pub types: Types,
    /// Why the command has run.
    pub cause: Cause,
    /// The calling service, as in [`Context::sender`](crate::machines::Context::sender).
    pub sender: Option<String>,
    /// The command.
    pub command: C,
    /// The outcome, or `None` if that had more than 1 MiB. For a reply, the outcome of the call.
    pub outcome: Result<Option<O>, Skipped>,
}

impl Recorded {
    /// Returns the fields that the tool, HTTP and Python show.
    #[doc(hidden)]
    pub fn into_fields(self) -> Vec<(String, Value)> {
        let (cause, other) = match self.cause {
            Cause::Leader => ("leader", None),
            Cause::Timer => ("timer", None),
            Cause::Send(other) => ("send", Some(other)),
            Cause::Call(other) => ("call", Some(other)),
            Cause::Reply(other) => ("reply", Some(other)),
            _ => ("client", None),
        };
        let number = |number: u64| Value::Unsigned(number.into());
        let result = match self.outcome {
            Ok(outcome) => outcome.map(|outcome| ("outcome", outcome)),
            Err(Skipped { location, .. }) => Some(("skipped", Value::Text(location))),
        };
        let fields = [
            Some(("shard", number(self.shard.into()))),
            Some(("index", number(self.index))),
            Some(("time_ms", number(mosaik_topics::wire::unix_ms(self.time)))),
            Some(("version", number(self.types.version().into()))),
            Some(("cause", Value::Text(cause.to_owned()))),
            other.map(|other| ("from_shard", number(other.into()))),
            Some(("sender", self.sender.map_or(Value::None, Value::Text))),
            Some(("command", self.command)),
            result,
        ];
        let fields = fields.into_iter().flatten();
        fields
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    }
}

/// The part of a reader for one shard.
struct Lane {
    connection: Arc<Connection>,
    since: Since,
    commands: VecDeque<(Past, Types)>,
    /// The entry with which the current round ends, and whether that has been fetched.
    end: Option<u64>,
    is_done: bool,
    missing_ms: Option<u64>,
    /// A gap that has not been reported yet.
    gap: Option<String>,
}

impl Lane {
    fn shard(&self) -> u32 {
        self.connection.shard.unwrap_or_default().index
    }

    fn describe_gap(&self, page: &HistoryPage) -> String {
        let next = page.next;
        let what = match (self.since, page.missing) {
            (Since::Cursor(own), missing)
                if missing.is_none_or(|(last, _)| last <= own.index()) =>
            {
                "has gone back behind the reader, as in a restore".to_owned()
            }
            (_, missing) => {
                let (index, time_ms) = missing.unwrap_or_default();
                let time = chrono::DateTime::<chrono::Utc>::from(system_time(time_ms));
                format!("begins after index {index}, at {time}")
            }
        };
        let (name, shard) = (&self.connection.name, self.shard());
        format!("the history of {name:?}, shard {shard}, {what}; a reader can continue from {next}")
    }

    #[mosaik_macros::precompiled]
    async fn fetch(&mut self, options: &Options, waits: bool) -> Result<(), Error> {
        let reading = Reading {
            since: self.since,
            sender: options.sender.clone(),
            variant: options.variant.clone(),
            waits,
        };
        let request = Box::new(move |_: &Types| Ok(Request::History(reading.clone())));
        let timeouts = timeouts(options.timeout, POLL * u32::from(waits));
        let answered = self.connection.request(timeouts, Repeat::Freely, request);
        let Answer::History(page, versions) = answered.await?.1 else {
            return Err(wire::unexpected().uncertain(false).into());
        };
        self.gap = page.is_gap.then(|| self.describe_gap(&page));
        self.missing_ms = page.missing.map(|(_, time_ms)| time_ms);
        self.is_done = page.next.index() >= *self.end.get_or_insert(page.end);
        let with_types = |past: Past| {
            let types = versions.iter().find(|types| types.id() == past.types);
            Ok((past, types.ok_or_else(wire::unexpected)?.clone()))
        };
        let commands: Result<_, Error> = page.commands.into_iter().map(with_types).collect();
        (self.commands, self.since) = (commands?, Since::Cursor(page.next));
        Ok(())
    }
}

struct Options {
    sender: Option<String>,
    variant: Option<String>,
    follows: bool,
    timeout: Duration,
}

/// Reads the commands that a machine's servers keep. [`Client::history`] returns one.
///
/// Each shard's commands come in order, and those of several shards in the order of their times.
/// With credentials, a reader needs the right `audit`.
///
/// # Cancel safety
/// `next` is cancel safe.
#[must_use = "a reader does nothing until `next` is called"]
pub struct History<C = Value, O = Value> {
    client: Client,
    since: Since,
    options: Options,
    /// Empty until the first call.
    lanes: Vec<Lane>,
    types: core::marker::PhantomData<fn() -> (C, O)>,
}

impl_debug! { [C, O] History<C, O> { name: .client.name(), since, .. } }

impl<C: Datum, O: Datum> History<C, O> {
    pub(super) fn new(client: Client) -> Self {
        let options = Options {
            sender: None,
            variant: None,
            follows: false,
            timeout: client.timeout,
        };
        Self {
            client,
            since: Since::First,
            options,
            lanes: Vec::new(),
            types: core::marker::PhantomData,
        }
    }

    /// Sets where the reader starts. An index or a cursor needs the client of one shard.
    pub fn from(mut self, since: impl Into<Since>) -> Self {
        self.since = since.into();
        self.lanes.clear();
        self
    }

    /// Leaves out the commands that this service has not sent.
    pub fn by(mut self, sender: &str) -> Self {
        self.options.sender = Some(sender.to_owned());
        self
    }

    /// Leaves out the commands that are not the enum's variant with this name. Reading fails if no
    /// version has had that variant.
    pub fn named(mut self, variant: &str) -> Self {
        self.options.variant = Some(variant.to_owned());
        self
    }

    /// Makes [`next`](Self::next) wait for new commands, instead of returning `None`.
    pub const fn follow(mut self) -> Self {
        self.options.follows = true;
        self
    }

    /// Returns the time up to which some shard's history lacks commands, as far as the calls of
    /// [`next`](Self::next) have shown. `None` means that the history has all commands.
    pub fn begins_after(&self) -> Option<SystemTime> {
        let times = self.lanes.iter().filter_map(|lane| lane.missing_ms);
        times.max().map(system_time)
    }

    /// Returns the next command, or `None` after the last one.
    ///
    /// # Errors
    /// After [`Error::HistoryGap`] and [`Error::Unreadable`], the next call continues with the
    /// following command. After any other error, it continues where this call was.
    pub async fn next(&mut self) -> Result<Option<Recorded<C, O>>, Error> {
        open(&mut self.lanes, &self.client, self.since).await?;
        let lane = earliest(&mut self.lanes, &self.options).await?;
        lane.and_then(Self::decode_next).transpose()
    }

    /// Returns one shard's next commands, the cursor after them, and whether they are the last.
    /// Waits a moment for a new entry if the reader [follows](Self::follow).
    #[doc(hidden)]
    pub async fn page(&mut self) -> Result<(Vec<Recorded<C, O>>, Cursor, bool), Error> {
        open(&mut self.lanes, &self.client, self.since).await?;
        let [lane] = &mut self.lanes[..] else {
            return Err(no_shard(self.lanes.len()));
        };
        lane.end = None;
        lane.fetch(&self.options, self.options.follows).await?;
        if let Some(gap) = lane.gap.take() {
            return Err(Error::HistoryGap(gap));
        }
        let commands: Result<_, _> = core::iter::from_fn(|| Self::decode_next(lane)).collect();
        let Since::Cursor(next) = lane.since else {
            unreachable!("a page has a cursor");
        };
        Ok((commands?, next, lane.is_done))
    }

    fn decode_next(lane: &mut Lane) -> Option<Result<Recorded<C, O>, Error>> {
        let (past, types) = lane.commands.pop_front()?;
        let (shard, index) = (lane.shard(), past.index);
        let decode = || {
            let decode = |bytes: bytes::Bytes| Codec::new(types.outcome()).decode(&bytes);
            Ok(Recorded {
                shard,
                index,
                time: system_time(past.time_ms),
                cause: past.cause,
                sender: past.sender,
                command: Codec::new(types.command()).decode(&past.command)?,
                outcome: match past.outcome {
                    Ok(outcome) => Ok(outcome.map(decode).transpose()?),
                    Err(skipped) => Err(skipped),
                },
                types: types.clone(),
            })
        };
        let place = |why: String| format!("at index {index} of shard {shard}, {why}");
        Some(decode().map_err(|why| Error::Unreadable(place(why))))
    }
}

fn no_shard(count: usize) -> Error {
    Error::Invalid(format!(
        "the machine has {count} shards, each with indices of its own; choose one"
    ))
}

#[mosaik_macros::precompiled]
async fn open(lanes: &mut Vec<Lane>, client: &Client, since: Since) -> Result<(), Error> {
    if !lanes.is_empty() {
        return Ok(());
    }
    let connections = client.connections().await?;
    if connections.len() > 1 && matches!(since, Since::Index(_) | Since::Cursor(_)) {
        return Err(no_shard(connections.len()));
    }
    lanes.extend(connections.into_iter().map(|connection| Lane {
        connection,
        since,
        commands: VecDeque::new(),
        end: None,
        is_done: false,
        missing_ms: None,
        gap: None,
    }));
    Ok(())
}

/// Returns the lane with the earliest command. A *round* reads each shard up to the end that the
/// shard had at the round's start, so a busy shard cannot hold the others up.
async fn earliest<'a>(
    lanes: &'a mut [Lane],
    options: &Options,
) -> Result<Option<&'a mut Lane>, Error> {
    loop {
        if let Some(gap) = lanes.iter_mut().find_map(|lane| lane.gap.take()) {
            return Err(Error::HistoryGap(gap));
        }
        let empty = lanes.iter_mut().filter(|lane| lane.commands.is_empty());
        let due = empty.filter(|lane| !lane.is_done);
        let fetches: Vec<_> = due.map(|lane| lane.fetch(options, false)).collect();
        let fetched: Vec<()> = join_all(fetches)
            .await
            .into_iter()
            .collect::<Result<_, _>>()?;
        if !fetched.is_empty() {
            continue;
        }
        let times = lanes.iter().enumerate();
        let times = times.filter_map(|(nth, lane)| Some((lane.commands.front()?.0.time_ms, nth)));
        if let Some((_, nth)) = times.min() {
            return Ok(Some(&mut lanes[nth]));
        }
        if !options.follows {
            return Ok(None);
        }
        let waits = lanes
            .iter_mut()
            .map(|lane| Box::pin(lane.fetch(options, true)));
        select_all(waits.collect::<Vec<_>>()).await.0?;
        for lane in &mut *lanes {
            (lane.end, lane.is_done) = (None, false);
        }
    }
}
