//! The layout of a round's vector: the schedule, followed by the message slots.
//!
//! In every round, each client writes a random *footprint* to a random entry of the schedule. If the
//! round's record shows the footprint intact, the entry's rank among the used entries is the
//! client's slot in the next round. Nobody else can tell whose slot it is.

use {
    crate::{
        Entropy, Params,
        keys::digest,
        params::{FOOTPRINT_BYTES, TAG_BYTES},
    },
    bytes::Bytes,
    serde::{Deserialize, Serialize},
};

/// A used entry of the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    entry: u32,
    footprint: u32,
}

impl Reservation {
    pub(crate) fn random(params: &Params, entropy: &mut Entropy) -> Self {
        Self {
            entry: entropy.below(params.schedule_entries() as u64) as u32,
            // Zero would look like an unused entry. The top bit also gives all one encoded size.
            footprint: u32::from_le_bytes(entropy.bytes()) | (1 << 31),
        }
    }

    pub(crate) fn write(self, vector: &mut [u8]) {
        let entry = &mut vector[self.entry as usize * FOOTPRINT_BYTES..][..FOOTPRINT_BYTES];
        entry.copy_from_slice(&self.footprint.to_le_bytes());
    }

    /// Returns the slot that `schedule` grants to this reservation.
    pub(crate) fn slot(self, params: &Params, schedule: &[Self]) -> Option<u32> {
        let rank = schedule.iter().position(|used| *used == self)? as u32;
        (rank < params.max_participants).then_some(rank)
    }
}

pub(crate) fn write_message(params: &Params, round: u64, slot: u32, datum: &[u8], to: &mut [u8]) {
    let start = params.schedule_bytes() + slot as usize * params.slot_bytes();
    let (body, end) = to[start..][..params.slot_bytes()].split_at_mut(datum.len());
    body.copy_from_slice(datum);
    end.copy_from_slice(&tag(round, slot, datum));
}

/// A checksum that tells a message from the XOR of two. It authenticates nobody.
fn tag(round: u64, slot: u32, datum: &[u8]) -> [u8; TAG_BYTES] {
    let hash = digest("zipnet slot tag v1", &(round, slot, datum));
    *hash.first_chunk().expect("a hash is longer than a tag")
}

pub(crate) fn read_schedule(params: &Params, vector: &[u8]) -> Vec<Reservation> {
    let (entries, _) = vector[..params.schedule_bytes()].as_chunks();
    let footprints = entries.iter().copied().map(u32::from_le_bytes);
    (0..)
        .zip(footprints)
        .filter(|(_, footprint)| *footprint != 0)
        .map(|(entry, footprint)| Reservation { entry, footprint })
        .collect()
}

/// Returns the intact messages by slot, and the number of slots that hold garbage.
pub(crate) fn read_messages(params: &Params, round: u64, from: &[u8]) -> (Vec<(u32, Bytes)>, u32) {
    let (mut messages, mut garbled) = (Vec::new(), 0);
    let slots = from[params.schedule_bytes()..].chunks_exact(params.slot_bytes());
    let used = (0..).zip(slots);
    for (slot, bytes) in used.filter(|(_, bytes)| bytes.iter().any(|byte| *byte != 0)) {
        let (datum, end) = bytes.split_at(params.datum_bytes as usize);
        if end == tag(round, slot, datum) {
            messages.push((slot, Bytes::copy_from_slice(datum)));
        } else {
            garbled += 1;
        }
    }
    (messages, garbled)
}

pub(crate) fn xor(sum: &mut [u8], other: &[u8]) {
    assert_eq!(sum.len(), other.len());
    let (words, rest) = sum.as_chunks_mut::<16>();
    let (other_words, other_rest) = other.as_chunks::<16>();
    // Whole words keep this fast in builds that do not vectorise.
    for (word, other) in words.iter_mut().zip(other_words) {
        *word = (u128::from_ne_bytes(*word) ^ u128::from_ne_bytes(*other)).to_ne_bytes();
    }
    for (byte, other) in rest.iter_mut().zip(other_rest) {
        *byte ^= other;
    }
}
