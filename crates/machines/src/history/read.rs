//! Finds the commands in the history that a reader asks for.

use {
    super::{Head, History, Origin, Ran, Record},
    crate::{Entry, Error, Skipped, messages::Kind},
    bytes::Bytes,
    core::{fmt, str::FromStr},
    serde::{Deserialize, Serialize},
    std::time::{SystemTime, UNIX_EPOCH},
};

/// A page ends after the entry with which it reaches one of these. Commands wait meanwhile.
const PAGE_ENTRIES: u64 = 4_096;
const PAGE_COMMANDS: usize = 1_000;
const PAGE_BYTES: usize = 1 << 20;

/// A place between two entries of one shard's history. A reader that continues from a cursor notices
/// if the machine has gone back since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor(pub(crate) Head);

impl Cursor {
    /// Returns the index of the entry before the cursor.
    pub const fn index(&self) -> u64 {
        self.0.index
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:016x}-{}-{}",
            self.0.hash, self.0.index, self.0.time_ms
        )
    }
}

impl FromStr for Cursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let parse = || {
            let (hash, rest) = text.trim().split_once('-')?;
            let (index, time_ms) = rest.split_once('-')?;
            Some(Self(Head {
                index: index.parse().ok()?,
                hash: u64::from_str_radix(hash, 16).ok()?,
                time_ms: time_ms.parse().ok()?,
            }))
        };
        let why = "expected a history's cursor, such as 9c1f03b7d2e84a60-17-1799000000000";
        parse().ok_or_else(|| Error::Invalid(why.to_owned()))
    }
}

/// Where a reader of a machine's history starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Since {
    /// At the oldest command that is kept.
    #[default]
    First,
    /// After the latest command.
    Now,
    /// At the entry with this index. Each shard has indices of its own.
    Index(u64),
    /// At this time, in Unix milliseconds. A `SystemTime` converts to this.
    UnixMillis(u64),
    /// Where an earlier reader of the shard has stopped.
    Cursor(Cursor),
}

impl From<SystemTime> for Since {
    fn from(time: SystemTime) -> Self {
        let since_1970 = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Self::UnixMillis(u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX))
    }
}

/// Why a command of the history has run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Cause {
    /// A client has executed the command.
    Client,
    /// The leader's task has executed the command.
    Leader,
    /// A timer was due.
    Timer,
    /// The shard with this index has [sent](crate::Context::send) the command.
    Send(u32),
    /// The shard with this index has [called](crate::Context::call) the command.
    Call(u32),
    /// The shard with this index has [replied](crate::Machine::replied) to the command.
    Reply(u32),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Past {
    pub index: u64,
    pub time_ms: u64,
    /// The id of the version in which the command and the outcome are encoded.
    pub types: u64,
    pub cause: Cause,
    pub sender: Option<String>,
    pub command: Bytes,
    /// `None` if the outcome was too large to keep.
    pub outcome: Result<Option<Bytes>, Skipped>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryPage {
    pub commands: Vec<Past>,
    pub next: Cursor,
    /// The index of the latest entry.
    pub end: u64,
    /// The index and the time of the last entry that the history lacks, unless it has all commands.
    pub missing: Option<(u64, u64)>,
    /// Set if the commands that were asked for are missing or undone. The page is then empty, and
    /// `next` is where a reader continues.
    pub is_gap: bool,
}

impl Record {
    fn into_commands(self) -> impl Iterator<Item = Past> {
        let has_batch = |ran: &Ran| matches!(ran.origin, Origin::Client(_));
        let entry = self.ran.iter().any(has_batch).then_some(&self.step.entry);
        let batch = entry.and_then(|entry| Entry::decode(entry)?.into_batch());
        let (Head { index, time_ms, .. }, types) = (self.step.head, self.types);
        self.ran.into_iter().map(move |Ran { origin, outcome }| {
            let mut sender = None;
            let (cause, command) = match origin {
                Origin::Client(nth) => {
                    let batch = batch.as_ref().expect("a client's command is in a batch");
                    if let crate::Origin::Client { sender: name, .. } = &batch.origin {
                        sender.clone_from(name);
                    }
                    let order = batch.orders[nth].as_ref().expect("the command has run");
                    (Cause::Client, order.command.clone())
                }
                Origin::Leader(command) => (Cause::Leader, command),
                Origin::Timer(command) => (Cause::Timer, command),
                Origin::Shard(from, Kind::Send, command) => (Cause::Send(from), command),
                Origin::Shard(from, Kind::Call, command) => (Cause::Call(from), command),
                Origin::Shard(from, Kind::Reply(_), command) => (Cause::Reply(from), command),
            };
            Past {
                index,
                time_ms,
                types,
                cause,
                sender,
                command,
                outcome,
            }
        })
    }
}

impl History {
    /// Returns the head before the first entry from this time on.
    fn before_time(&self, time_ms: u64) -> Head {
        let (mut before, mut last) = (self.tail, self.head.index);
        while before.index < last {
            let middle = before.index.midpoint(last) + 1;
            match self.head_at(middle).filter(|head| head.time_ms < time_ms) {
                Some(head) => before = head,
                None => last = middle - 1,
            }
        }
        before
    }

    /// Returns the head after which a reader starts, or else the one after the gap.
    fn locate(&self, since: Since) -> Result<Result<Head, Head>, Error> {
        let (tail, head) = (self.tail, self.head);
        let unless_missing = |start, is_before_tail: bool| {
            if self.is_partial && is_before_tail {
                Err(tail)
            } else {
                Ok(start)
            }
        };
        Ok(match since {
            Since::First => Ok(tail),
            Since::Now => Ok(head),
            Since::Index(index) if index <= tail.index => unless_missing(tail, true),
            Since::Index(index) => Ok(self.head_at(index - 1).ok_or_else(|| {
                Error::Invalid(format!("the history ends at index {}", head.index))
            })?),
            Since::UnixMillis(time_ms) => {
                unless_missing(self.before_time(time_ms), time_ms <= tail.time_ms)
            }
            Since::Cursor(Cursor(known)) if self.head_at(known.index) == Some(known) => Ok(known),
            Since::Cursor(Cursor(known)) if known.index < tail.index && !self.is_partial => {
                Ok(tail)
            }
            // All entries that have replaced the reader's are later than those.
            Since::Cursor(Cursor(known)) => Err(self.before_time(known.time_ms.saturating_add(1))),
        })
    }

    pub(crate) fn page(&self, since: Since, sender: Option<&str>) -> Result<HistoryPage, Error> {
        let start = self.locate(since)?;
        let mut page = HistoryPage {
            commands: Vec::new(),
            next: Cursor(start.unwrap_or_else(|after_gap| after_gap)),
            end: self.head.index,
            missing: self
                .is_partial
                .then_some((self.tail.index, self.tail.time_ms)),
            is_gap: start.is_err(),
        };
        let (last, mut bytes) = (page.next.index() + PAGE_ENTRIES, 0);
        while !page.is_gap
            && page.next.index() < last
            && page.commands.len() < PAGE_COMMANDS
            && bytes < PAGE_BYTES
            && let Some(record) = self.record(page.next.index() + 1)
        {
            (page.next, bytes) = (Cursor(record.step.head), bytes + record.step.bytes());
            for past in record.into_commands() {
                let outcome = past.outcome.iter().flatten();
                bytes += past.command.len() + outcome.map(Bytes::len).sum::<usize>();
                if sender.is_none() || past.sender.as_deref() == sender {
                    page.commands.push(past);
                }
            }
        }
        Ok(page)
    }
}
