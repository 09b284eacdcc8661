//! Operations on lists of byte chunks, which share the bytes instead of copying them.

use {
    bytes::{Buf, Bytes},
    std::collections::VecDeque,
};

/// Returns the total length of `chunks`, or `max` if that is less.
pub(super) fn len(chunks: &[Bytes], max: usize) -> usize {
    let mut total = 0;
    for chunk in chunks {
        total += chunk.len();
        if total >= max {
            return max;
        }
    }
    total
}

/// Returns the first `len` bytes of `chunks`.
pub(super) fn front(chunks: &[Bytes], mut len: usize) -> impl Iterator<Item = Bytes> {
    let parts = chunks.iter().map_while(move |chunk| {
        let part = (len > 0).then(|| chunk.slice(..len.min(chunk.len())))?;
        len -= part.len();
        Some(part)
    });
    parts.filter(|part| !part.is_empty())
}

/// Removes the first `len` bytes from `chunks`, and the empty chunks that follow them.
#[expect(clippy::mut_mut, reason = "shortens the caller's slice")]
pub(super) fn advance(chunks: &mut &mut [Bytes], mut len: usize) {
    let mut emptied = 0;
    for chunk in chunks.iter_mut() {
        if chunk.len() > len {
            chunk.advance(len);
            break;
        }
        len -= core::mem::take(chunk).len();
        emptied += 1;
    }
    *chunks = &mut core::mem::take(chunks)[emptied..];
}

/// Removes and returns up to `max` bytes of the first chunk.
pub(super) fn pop(queue: &mut VecDeque<Bytes>, max: usize) -> Option<Bytes> {
    match queue.front_mut()? {
        first if first.len() > max => Some(first.split_to(max)),
        _ => queue.pop_front(),
    }
}

/// Removes and returns the first byte. No chunk may be empty.
pub(super) fn pop_byte(queue: &mut VecDeque<Bytes>) -> Option<u8> {
    let first = queue.front_mut()?;
    let byte = first.get_u8();
    if first.is_empty() {
        queue.pop_front();
    }
    Some(byte)
}
