//! [`Chunks`]: a queue whose copies share their entries.
//!
//! A server's allocator wastes a third of the memory of many small, long-lived blocks, in the holes
//! that short-lived buffers leave between them. So the chunks grow with the queue, and are reused.

use std::{collections::VecDeque, sync::Arc};

/// A new chunk has room for at most this fraction of the entries.
const CHUNK_FRACTION: usize = 8;
const MIN_CHUNK_LEN: usize = 4;
/// Most chunks of a large queue have this one length, so that a new one can reuse any other.
const MAX_CHUNK_LEN: usize = 1 << 17;
const MAX_SPARES: usize = 2;

#[derive(Debug)]
pub(super) struct Chunks<T> {
    /// Each with the number of its first entry. Entries are numbered as they arrive.
    used: VecDeque<(u64, Arc<Vec<T>>)>,
    /// The number of the oldest entry.
    first: u64,
    len: usize,
    /// Former chunks, which a copy may still be reading.
    spares: Vec<Arc<Vec<T>>>,
}

impl<T> Default for Chunks<T> {
    fn default() -> Self {
        Self {
            used: VecDeque::new(),
            first: 0,
            len: 0,
            spares: Vec::new(),
        }
    }
}

impl<T> Clone for Chunks<T> {
    fn clone(&self) -> Self {
        Self {
            used: self.used.clone(),
            spares: Vec::new(),
            ..*self
        }
    }
}

impl<T: Clone> Chunks<T> {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn at(&self, position: usize) -> &T {
        let number = self.first + position as u64;
        let later = self.used.partition_point(|(start, _)| *start <= number);
        let (start, chunk) = &self.used[later - 1];
        &chunk[(number - start) as usize]
    }

    /// Returns how many entries of the first chunk have been removed.
    fn removed(&self) -> usize {
        let start = self.used.front().map_or(self.first, |(start, _)| *start);
        (self.first - start) as usize
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        let all = self.used.iter().flat_map(|(_, chunk)| chunk.iter());
        all.skip(self.removed())
    }

    pub(super) fn into_entries(self) -> impl Iterator<Item = T> {
        let removed = self.removed();
        let all = self.used.into_iter().map(|(_, chunk)| chunk);
        all.flat_map(Arc::unwrap_or_clone).skip(removed)
    }

    pub(super) fn push(&mut self, entry: T) {
        let last = self.used.back_mut();
        match last.and_then(|(_, chunk)| Arc::get_mut(chunk)) {
            Some(chunk) if chunk.len() < chunk.capacity() => chunk.push(entry),
            _ => self.push_to_new_chunk(entry),
        }
        self.len += 1;
    }

    /// Adds a chunk, which replaces the last one if that has room but is shared.
    fn push_to_new_chunk(&mut self, entry: T) {
        let (mut start, mut chunk) = (self.first + self.len as u64, self.empty_chunk());
        let has_room =
            |(_, last): &mut (u64, Arc<Vec<T>>)| last.len() < chunk.capacity().min(last.capacity());
        if let Some((shared_start, shared)) = self.used.pop_back_if(has_room) {
            start = shared_start;
            chunk.extend_from_slice(&shared);
            self.retire(shared);
        }
        chunk.push(entry);
        self.used.push_back((start, Arc::new(chunk)));
    }

    /// Removes the oldest entry, which must exist.
    pub(super) fn pop(&mut self) {
        self.first += 1;
        self.len -= 1;
        let first = self.first;
        let is_spent =
            |(start, chunk): &mut (u64, Arc<Vec<T>>)| *start + chunk.len() as u64 == first;
        if let Some((_, spent)) = self.used.pop_front_if(is_spent) {
            self.retire(spent);
        }
    }

    fn chunk_len(&self) -> usize {
        1 << (self.len / CHUNK_FRACTION)
            .clamp(MIN_CHUNK_LEN, MAX_CHUNK_LEN)
            .ilog2()
    }

    fn retire(&mut self, mut chunk: Arc<Vec<T>>) {
        if let Some(entries) = Arc::get_mut(&mut chunk) {
            entries.clear();
        }
        self.spares.insert(0, chunk);
        let wanted = self.chunk_len();
        let fitting = wanted..=2 * wanted;
        self.spares
            .retain(|spare| fitting.contains(&spare.capacity()));
        self.spares.truncate(MAX_SPARES);
    }

    fn empty_chunk(&mut self) -> Vec<T> {
        let spare = self
            .spares
            .extract_if(.., |spare| Arc::strong_count(spare) == 1)
            .next();
        let mut chunk = spare
            .and_then(Arc::into_inner)
            .unwrap_or_else(|| Vec::with_capacity(self.chunk_len()));
        chunk.clear();
        chunk
    }
}

#[test]
fn copies_keep_their_entries_while_the_queue_grows_and_shrinks() {
    let mut random = mosaik_primitives::prng::Prng::new(0);
    let (mut queue, mut list, mut copies) = (Chunks::default(), VecDeque::new(), VecDeque::new());
    for step in 0..60_000 {
        let pushes_in_ten = [8, 5, 1][step / 5_000 % 3];
        if random.below(10) < pushes_in_ten {
            queue.push(step);
            list.push_back(step);
        } else if let Some(oldest) = list.pop_front() {
            assert_eq!(*queue.at(0), oldest);
            queue.pop();
        }
        if random.below(200) == 0 {
            copies.push_back((queue.clone(), list.clone()));
        }
        if let Some((copy, expected)) = copies.pop_front_if(|_| random.below(100) == 0) {
            assert!((0..copy.len()).map(|at| copy.at(at)).eq(&expected));
            assert!(copy.iter().eq(&expected) && copy.into_entries().eq(expected));
        }
    }
}
