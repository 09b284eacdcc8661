//! [`Ids`]: the outcomes of the commands that have had ids, in two tables.
//!
//! An id stays as long as one of a topic or a collection does: for two minutes, and after that
//! while it is among the latest. No row is ever removed. New ids go into one table, and the other
//! is dropped whole once all of its ids have ended.

use {
    super::repeats::Named,
    crate::{
        schedule::{decode_row, encode_row},
        tables::{Rows, encode_key},
    },
    mosaik_state::ids::{self, MAX_OLD_HEAP_BYTES, MIN_COUNT},
    serde::{Deserialize, Serialize},
    std::collections::VecDeque,
};

// These limits decide what is applied, so they are part of the stored format.
/// The room for the ids of two minutes on servers, which have disks.
const SERVERS_BUDGET_BYTES: u64 = 64 << 30;
/// What an id counts for, besides its outcome.
const ID_BYTES: u64 = 128;

/// The number of earlier ids, and the size of their outcomes.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Offset {
    count: u64,
    bytes: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Ids {
    /// The rows have each id's [`Offset`] and its [`Named`].
    #[serde(skip)]
    pub(super) newer: Rows,
    #[serde(skip)]
    pub(super) older: Rows,
    /// The offsets of the first id in `newer`, of the first whose time has not passed, and of the next.
    newer_from: Offset,
    unexpired_from: Offset,
    end: Offset,
    /// The rising expiry times, each with the offset after its last id.
    expiries: VecDeque<(u64, Offset)>,
}

impl Ids {
    const fn is_kept(&self, offset: Offset) -> bool {
        offset.count >= self.unexpired_from.count
            || self.end.count - offset.count <= MIN_COUNT as u64
                && self.end.bytes - offset.bytes <= MAX_OLD_HEAP_BYTES
    }

    pub(super) const fn is_full(&self, is_on_servers: bool) -> bool {
        let (from, end) = (self.unexpired_from, self.end);
        let budget = if is_on_servers {
            SERVERS_BUDGET_BYTES
        } else {
            ids::BUDGET_BYTES
        };
        (end.count - from.count) * ID_BYTES + (end.bytes - from.bytes) >= budget
    }

    pub(super) fn get(&self, id: u128) -> Option<Named> {
        let (key, mut buffer) = (encode_key(&id), Vec::new());
        let find = |rows: &Rows| rows.get(&key, &mut buffer).map(decode_row);
        let (offset, named) = [&self.newer, &self.older].into_iter().find_map(find)?;
        self.is_kept(offset).then_some(named)
    }

    /// Adds an id that [`Self::get`] does not find.
    pub(super) fn insert(&mut self, id: u128, named: &Named, now_ms: u64) {
        let row = encode_row(&(self.end, named));
        self.newer.put(&encode_key(&id), None, Some(&row));
        self.end.count += 1;
        self.end.bytes += named.outcome.bytes.len() as u64;
        match self.expiries.back_mut() {
            Some((last, end)) if *last >= ids::expiry(now_ms) => *end = self.end,
            _ => self.expiries.push_back((ids::expiry(now_ms), self.end)),
        }
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        while let Some((_, end)) = self.expiries.pop_front_if(|(expiry, _)| *expiry <= now_ms) {
            self.unexpired_from = end;
        }
        if !self.is_kept(self.newer_from) {
            (self.older, self.newer_from) = (self.newer.take(), self.end);
        }
    }
}
