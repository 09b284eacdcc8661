//! [`Queue`]: ids in the order of their arrival, with their expiry times and their saved form.

use {
    super::{Key, Value, chunks::Chunks},
    crate::parts,
    std::{collections::VecDeque, io},
};

/// The number of entries in one saved part.
const PART_LEN: usize = 4_096;

#[derive(Clone, Debug)]
pub struct Queue<V> {
    entries: Chunks<(Key, V)>,
    heap_bytes: u64,
    /// The number of oldest entries whose time has passed.
    expired: usize,
    /// The rising expiry times of the other entries, each with the number of entries that share it.
    expiries: VecDeque<(u64, usize)>,
}

impl<V> Default for Queue<V> {
    fn default() -> Self {
        Self {
            entries: Chunks::default(),
            heap_bytes: 0,
            expired: 0,
            expiries: VecDeque::new(),
        }
    }
}

impl<V: Value> Queue<V> {
    pub(super) const fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) const fn heap_bytes(&self) -> u64 {
        self.heap_bytes
    }

    pub(super) fn last_expiry(&self) -> Option<u64> {
        self.expiries.back().map(|(expiry, _)| *expiry)
    }

    pub(super) fn at(&self, position: usize) -> &(Key, V) {
        self.entries.at(position)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &(Key, V)> {
        self.entries.iter()
    }

    /// Returns each id with its value and its expiry time, the oldest first.
    pub fn drain(self) -> impl Iterator<Item = (Key, V, u64)> {
        let expiries = core::iter::once((0, self.expired)).chain(self.expiries);
        let expiries = expiries.flat_map(|(expiry, count)| core::iter::repeat_n(expiry, count));
        let entries = self.entries.into_entries().zip(expiries);
        entries.map(|((key, value), expiry)| (key, value, expiry))
    }

    /// Adds the newest entry. Entries leave in order, so it stays at least as long as the others.
    pub(super) fn push(&mut self, key: Key, value: V, expiry: u64) {
        match self.expiries.back_mut() {
            Some((last, count)) if *last >= expiry => *count += 1,
            None if expiry == 0 => self.expired += 1,
            _ => self.expiries.push_back((expiry, 1)),
        }
        self.push_entry(key, value);
    }

    fn push_entry(&mut self, key: Key, value: V) {
        self.heap_bytes += value.heap_bytes();
        self.entries.push((key, value));
    }

    pub(super) fn expire(&mut self, now: u64) {
        while let Some((_, count)) = self.expiries.pop_front_if(|(expiry, _)| *expiry <= now) {
            self.expired += count;
        }
    }

    /// Removes the oldest entry if it has expired, and returns whether it has.
    pub(super) fn pop_expired(&mut self) -> bool {
        if self.expired == 0 {
            return false;
        }
        self.heap_bytes -= self.at(0).1.heap_bytes();
        self.expired -= 1;
        self.entries.pop();
        true
    }

    /// Writes the expiry times, and then the entries in parts. The bytes do not depend on where
    /// the chunks begin, so they are equal on all replicas.
    pub fn write(&self, out: &mut dyn io::Write) -> io::Result<()> {
        parts::write_value(out, &(self.expired, &self.expiries))?;
        let (mut entries, mut part, mut bytes) = (self.entries(), Vec::new(), Vec::new());
        for _ in 0..self.len().div_ceil(PART_LEN) {
            part.extend(entries.by_ref().take(PART_LEN));
            bytes = postcard::to_extend(&part, bytes).map_err(parts::malformed)?;
            parts::write(out, &bytes)?;
            part.clear();
            bytes.clear();
        }
        Ok(())
    }

    pub(super) fn read(from: &mut dyn io::Read) -> io::Result<Self> {
        let mut queue = Self::default();
        (queue.expired, queue.expiries) = parts::read_value(from)?;
        let counts = queue.expiries.iter().map(|(_, count)| *count);
        let len = counts.fold(queue.expired, usize::saturating_add);
        while queue.len() < len {
            for (key, value) in parts::read_value::<Vec<(Key, V)>>(from)? {
                queue.push_entry(key, value);
            }
        }
        if queue.len() > len {
            return Err(parts::malformed("some saved ids have no expiry time"));
        }
        Ok(queue)
    }
}
