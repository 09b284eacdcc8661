//! [`Schedule`]: a shard's timers, ordered by time and creation. They are in two tables.

use {
    crate::{
        Encoded, planted,
        tables::{Rows, Scope, encode_key},
    },
    serde::{Deserialize, Serialize, de::DeserializeOwned},
};

// These limits decide what is applied, so they are part of the stored format.
/// The most timers, and bytes of their commands. Only servers are sure to have disks.
const ON_SERVERS: (u64, u64) = (256_000_000, 64 << 30);
const ELSEWHERE: (u64, u64) = (4_000_000, 1 << 30);

/// When a timer is due in Unix milliseconds, and a number that grows with each timer that is set.
type Turn = (u64, u64);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Timer {
    /// The hash of the name.
    pub(crate) name: u128,
    pub(crate) command: Encoded,
}

/// What removing a timer needs, so that its command is not read.
#[derive(Serialize, Deserialize)]
struct Reference {
    turn: Turn,
    row_bytes: usize,
    command_bytes: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Schedule {
    /// Each timer with its turn, by that turn.
    #[serde(skip)]
    pub(crate) timers: Rows,
    /// A [`Reference`] for each name.
    #[serde(skip)]
    pub(crate) names: Rows,
    /// A copy of the earliest timer.
    first: Option<(Turn, Timer)>,
    /// The number of the latest timer.
    latest: u64,
    command_bytes: u64,
}

/// Encodes a row of one of the library's own tables.
pub(crate) fn encode_row(row: &impl Serialize) -> Vec<u8> {
    let buffer = Vec::with_capacity(64);
    postcard::to_extend(row, buffer).expect("the library's rows can be encoded")
}

pub(crate) fn decode_row<T: DeserializeOwned>(row: &[u8]) -> T {
    postcard::from_bytes(row).expect("the library has encoded the row")
}

impl Schedule {
    pub(crate) const fn len(&self) -> u64 {
        self.timers.len()
    }

    pub(crate) const fn has_room(&self, is_on_servers: bool) -> bool {
        let (timers, bytes) = if is_on_servers { ON_SERVERS } else { ELSEWHERE };
        self.len() < timers && self.command_bytes < bytes
    }

    /// Returns the earliest timer, and when it is due.
    pub(crate) fn next(&self) -> Option<(u64, &Timer)> {
        let ((due_ms, _), timer) = self.first.as_ref()?;
        Some((*due_ms, timer))
    }

    pub(crate) fn set(&mut self, due_ms: u64, timer: Timer) {
        if !planted("keeps-replaced-timers") {
            self.cancel(timer.name);
        }
        self.latest += 1;
        let number = if planted("reorders-timers") {
            !self.latest
        } else {
            self.latest
        };
        self.insert((due_ms, number), timer);
    }

    /// Fails unless the timers' commands pass `check`.
    pub(crate) fn check(
        &self,
        scope: Scope,
        check: impl Fn(Encoded) -> Result<(), String>,
    ) -> Result<(), String> {
        let command = |row: &[u8]| decode_row::<(Turn, Timer)>(row).1.command;
        self.timers.check(scope, |_, row| check(command(row)))
    }

    /// Replaces the commands of some timers from the key `start` on. Returns the next one's key.
    pub(crate) fn convert(
        &mut self,
        start: &[u8],
        count: usize,
        convert: impl Fn(Encoded) -> Result<Encoded, String>,
    ) -> Result<Option<Vec<u8>>, String> {
        let (rows, next) = self.timers.batch(start, count);
        for (_, row) in rows {
            let (turn, Timer { name, command }) = decode_row(&row);
            let command = convert(command)?;
            self.cancel(name);
            self.insert(turn, Timer { name, command });
        }
        Ok(next)
    }

    fn insert(&mut self, turn: Turn, timer: Timer) {
        let row = encode_row(&(turn, &timer));
        let reference = Reference {
            turn,
            row_bytes: row.len(),
            command_bytes: timer.command.bytes.len() as u64,
        };
        self.command_bytes += reference.command_bytes;
        self.timers.put(&encode_key(&turn), None, Some(&row));
        let reference = encode_row(&reference);
        (self.names).put(&encode_key(&timer.name), None, Some(&reference));
        if self.first.as_ref().is_none_or(|(first, _)| turn < *first) {
            self.first = Some((turn, timer));
        }
    }

    pub(crate) fn cancel(&mut self, name: u128) {
        let (name, mut buffer) = (encode_key(&name), Vec::new());
        let Some(row) = self.names.get(&name, &mut buffer) else {
            return;
        };
        let (reference, bytes): (Reference, _) = (decode_row(row), row.len());
        let turn = encode_key(&reference.turn);
        self.names.put(&name, Some(bytes), None);
        self.timers.put(&turn, Some(reference.row_bytes), None);
        self.command_bytes -= reference.command_bytes;
        if self
            .first
            .take_if(|(first, _)| *first == reference.turn)
            .is_some()
            && self.len() > 0
        {
            self.first = self.timers.row_after(&turn).as_deref().map(decode_row);
        }
    }
}
