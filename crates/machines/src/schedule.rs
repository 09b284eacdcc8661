//! [`Schedule`]: a shard's timers, ordered by time and creation. Cheap to clone.

use {
    crate::{Encoded, planted},
    imbl::OrdMap,
    serde::{Deserialize, Deserializer, Serialize, Serializer},
};

// These limits decide what is applied, so they are part of the stored format.
const MAX_TIMERS: usize = 4_000_000;
const MAX_BYTES: u64 = 1 << 30;
/// What a snapshot needs for a timer, besides its command.
const OVERHEAD_BYTES: u64 = 40;

/// When a timer is due in Unix milliseconds, and a number that grows with each timer that is set.
type Turn = (u64, u64);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Timer {
    /// The hash of the name.
    pub(crate) name: u128,
    pub(crate) command: Encoded,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Schedule {
    timers: OrdMap<Turn, Timer>,
    turns: OrdMap<u128, Turn>,
    /// The number of the latest timer.
    latest: u64,
    command_bytes: u64,
}

impl Schedule {
    pub(crate) fn len(&self) -> u64 {
        self.timers.len() as u64
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.command_bytes + OVERHEAD_BYTES * self.len()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.timers.len() < MAX_TIMERS && self.command_bytes < MAX_BYTES
    }

    /// Returns the earliest timer, and when it is due.
    pub(crate) fn next(&self) -> Option<(u64, &Timer)> {
        let ((due_ms, _), timer) = self.timers.get_min()?;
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

    fn insert(&mut self, turn: Turn, timer: Timer) {
        self.command_bytes += timer.command.bytes.len() as u64;
        self.turns.insert(timer.name, turn);
        self.timers.insert(turn, timer);
    }

    pub(crate) fn cancel(&mut self, name: u128) {
        let turn = self.turns.remove(&name);
        if let Some(timer) = turn.and_then(|turn| self.timers.remove(&turn)) {
            self.command_bytes -= timer.command.bytes.len() as u64;
        }
    }
}

impl Serialize for Schedule {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let timers: Vec<_> = self.timers.iter().collect();
        let saved = timers.len() * usize::from(!planted("saves-no-timers"));
        (self.latest, &timers[..saved]).serialize(out)
    }
}

impl<'de> Deserialize<'de> for Schedule {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (latest, timers) = <(u64, Vec<(Turn, Timer)>)>::deserialize(from)?;
        let mut schedule = Self {
            latest,
            ..Self::default()
        };
        for (turn, timer) in timers {
            schedule.insert(turn, timer);
        }
        Ok(schedule)
    }
}
