//! [`Repeats`]: the outcomes that a machine remembers, so that a command which is sent again is not
//! applied again.

use {
    super::ids::Ids,
    crate::{
        entry::{Encoded, Outcomes},
        planted,
    },
    mosaik_state::topics::Turn,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

// These limits decide what is applied, so they are part of the stored format.
const MAX_SESSIONS: usize = 4_096;
const MAX_IDS: usize = 100_000;
/// Applies to the sessions' outcomes, and separately to those of the ids.
const MAX_BYTES: usize = 16 << 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Remembered<V> {
    value: V,
    bytes: usize,
    /// Its key in [`Recent::order`].
    turn: u64,
}

/// A map that forgets its oldest values beyond a count or [`MAX_BYTES`].
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Recent<V> {
    values: BTreeMap<u128, Remembered<V>>,
    order: BTreeMap<u64, u128>,
    turns: u64,
    bytes: usize,
}

impl<V> Default for Recent<V> {
    fn default() -> Self {
        Self {
            values: BTreeMap::new(),
            order: BTreeMap::new(),
            turns: 0,
            bytes: 0,
        }
    }
}

impl<V> Recent<V> {
    fn get(&self, key: u128) -> Option<&V> {
        self.values.get(&key).map(|known| &known.value)
    }

    fn remove(&mut self, key: u128) -> Option<V> {
        let removed = self.values.remove(&key)?;
        self.order.remove(&removed.turn);
        self.bytes -= removed.bytes;
        Some(removed.value)
    }

    /// Returns the latest of the values that had to be forgotten.
    fn insert(&mut self, key: u128, value: V, bytes: usize, max: usize) -> Option<V> {
        self.remove(key);
        self.turns += 1;
        let turn = self.turns;
        self.order.insert(turn, key);
        self.values.insert(key, Remembered { value, bytes, turn });
        self.bytes += bytes;
        let mut forgotten = None;
        while (self.values.len() > max || self.bytes > MAX_BYTES)
            && let Some((_, oldest)) = self.order.pop_first()
        {
            forgotten = self.remove(oldest);
        }
        forgotten
    }
}

/// A session's latest batch.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Latest {
    number: u64,
    index: u64,
    outcomes: Outcomes,
}

/// A command with an id.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Named {
    /// The command's fingerprint in the version of its outcome.
    pub(super) content: Option<u64>,
    pub(super) outcome: Encoded,
}

pub(super) enum Recall<'a> {
    New,
    Repeat(&'a Outcomes),
    /// The batch may have run, but its outcomes are gone.
    Forgotten,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Repeats {
    sessions: Recent<Latest>,
    /// The index of the latest batch whose session has been forgotten.
    forgotten: u64,
    /// The ids until the first [`Entry::Submit`](crate::Entry::Submit).
    counted: Recent<Named>,
    /// Whether `timed` has replaced `counted`.
    is_timed: bool,
    pub(super) timed: Ids,
}

/// The fields that 0.8.0 has stored.
#[derive(Deserialize)]
pub(super) struct Untimed(Recent<Latest>, u64, Recent<Named>);

impl From<Untimed> for Repeats {
    fn from(Untimed(sessions, forgotten, counted): Untimed) -> Self {
        Self {
            sessions,
            forgotten,
            counted,
            ..Self::default()
        }
    }
}

impl Repeats {
    pub(super) fn recall(&self, turn: &Turn) -> Recall<'_> {
        match self.sessions.get(turn.session) {
            _ if planted("forgets-sessions") => Recall::New,
            Some(latest) if latest.number == turn.number => Recall::Repeat(&latest.outcomes),
            Some(latest) if latest.number > turn.number && !planted("runs-late-batches") => {
                Recall::Forgotten
            }
            // An earlier attempt would have been applied after the index that the client had seen.
            None if self.forgotten > turn.after && !planted("trusts-unknown-sessions") => {
                Recall::Forgotten
            }
            _ => Recall::New,
        }
    }

    pub(super) fn remember(&mut self, turn: &Turn, index: u64, outcomes: Outcomes) {
        // Count each outcome's place too, so that batches of empty outcomes are bounded as well.
        let bytes = outcomes
            .iter()
            .map(|outcome| 16 + outcome.as_ref().map_or(0, |outcome| outcome.bytes.len()))
            .sum::<usize>();
        // A large answer is the likeliest to be asked for again, so its batch must not evict itself.
        // The stored logs from before the timed ids have applied the other rule.
        let bytes = if self.is_timed {
            bytes.min(MAX_BYTES / 2)
        } else {
            bytes
        };
        let latest = Latest {
            number: turn.number,
            index,
            outcomes,
        };
        if let Some(forgotten) = self
            .sessions
            .insert(turn.session, latest, bytes, MAX_SESSIONS)
        {
            self.forgotten = forgotten.index;
        }
    }

    /// Starts the timed ids, or removes the expired ones. Earlier ids have no known age, so they
    /// count as new.
    pub(super) fn keep_ids(&mut self, now: u64) {
        self.is_timed = true;
        let counted = core::mem::take(&mut self.counted);
        for id in counted.order.values() {
            if let Some(named) = counted.get(*id) {
                self.timed.insert(*id, named, now);
            }
        }
        self.timed.expire(now);
    }

    pub(super) fn named(&self, id: u128) -> Option<Named> {
        let named = self.counted.get(id).cloned().or_else(|| self.timed.get(id));
        named.filter(|_| !planted("forgets-ids"))
    }

    pub(super) fn remember_named(&mut self, id: u128, named: Named, now: u64) {
        if self.is_timed {
            self.timed.insert(id, &named, now);
        } else {
            let bytes = named.outcome.bytes.len();
            self.counted.insert(id, named, bytes, MAX_IDS);
        }
    }
}
