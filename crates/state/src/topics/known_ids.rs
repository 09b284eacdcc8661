//! The ids of a topic's items and leases.
//!
//! A topic has [`Counted`] ids until a command starts the [`Timed`] ones, so that stored logs keep
//! their meaning.

use {
    super::{Draft, Kept, Refusal, State, repeats::Counted},
    crate::ids::{self, Ids, Value},
    serde::{Deserialize, Serialize},
};

/// What is remembered of the first item with an id.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Original {
    pub(super) offset: u64,
    /// Of the key and the value, or 0 if any item matches.
    pub(super) checksum: u32,
}

impl Original {
    pub(super) const fn matches(self, checksum: u32) -> bool {
        self.checksum == 0 || checksum == 0 || self.checksum == checksum
    }
}

/// An [`Original`] with only the low 48 bits of its offset, because a topic keeps millions.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[repr(C, packed(2))]
pub struct Packed {
    low: u32,
    high: u16,
    checksum: u32,
}

impl Value for Packed {
    const BYTES: u64 = 30;
}

impl From<Original> for Packed {
    fn from(Original { offset, checksum }: Original) -> Self {
        Self {
            low: offset as u32,
            high: (offset >> 32) as u16,
            checksum,
        }
    }
}

impl Packed {
    /// Completes the offset to the one that is nearest to the topic's `end`.
    pub(super) fn unpack(self, end: u64) -> Original {
        let bits = u64::from(self.high) << 32 | u64::from(self.low);
        let distance = (bits.wrapping_sub(end) << 16).cast_signed() >> 16;
        Original {
            offset: end.wrapping_add_signed(distance),
            checksum: self.checksum,
        }
    }
}

/// The offset and the token of a claim or a settlement.
pub(super) type Lease = (u64, u64);

impl Value for Lease {
    const BYTES: u64 = 38;
}

#[derive(Debug, Default)]
pub(super) struct Timed {
    pub(super) items: Ids<Packed>,
    pub(super) leases: Ids<Lease>,
}

impl Timed {
    pub(super) const fn memory_bytes(&self) -> u64 {
        self.items.memory_bytes() + self.leases.memory_bytes()
    }
}

fn too_many_ids() -> Refusal {
    Refusal::DiskFull(
        "the topic's ids of the last two minutes fill their memory; try again later, or use several topics"
            .to_owned(),
    )
}

impl State {
    /// Returns whether ids stay for a time, and items under one id are compared.
    pub const fn keeps_ids(&self) -> bool {
        self.timed.is_some()
    }

    /// Returns whether the topic has more ids than it keeps regardless of their age.
    pub fn has_surplus_ids(&self) -> bool {
        self.surplus_ends_at().is_some()
    }

    /// Starts the timed ids. The earlier ones have no known age, so they count as new.
    pub(super) fn keep_ids(&mut self) {
        let (timed, expiry) = (self.timed.get_or_insert_default(), ids::expiry(self.now));
        let Counted { latest, .. } = core::mem::take(&mut self.ids);
        for (id, offset) in latest {
            let original = Original {
                offset,
                checksum: 0,
            };
            timed.items.insert(id, original.into(), expiry);
        }
        for (id, lease) in core::mem::take(&mut self.lease_ids).latest {
            timed.leases.insert(id, lease, expiry);
        }
    }

    pub(super) fn expire_ids(&mut self) {
        if let Some(timed) = &mut self.timed {
            timed.items.expire(self.now);
            timed.leases.expire(self.now);
        }
    }

    /// Returns when a tick frees the ids of a burst, if no other command does.
    pub(super) fn surplus_ends_at(&self) -> Option<u64> {
        let timed = self.timed.as_ref()?;
        let ends = [
            timed.items.surplus_ends_at(),
            timed.leases.surplus_ends_at(),
        ];
        ends.into_iter().flatten().min()
    }

    /// Returns the draft's checksum, or 0 if the topic does not compare it.
    pub(super) fn checksum_of(&self, draft: &Draft<'_>) -> u32 {
        if draft.id.is_none() || !self.keeps_ids() {
            return 0;
        }
        draft.record(0, 0).content_checksum().max(1)
    }

    pub(super) fn prefetch_ids(&self, ids: impl Iterator<Item = u128>) {
        if let Some(timed) = &self.timed {
            timed.items.prefetch(ids);
        }
    }

    /// Returns the item that a new one with this id would repeat.
    pub(super) fn original(&self, id: Option<u128>) -> Option<Original> {
        let (id, end) = (id?, self.end.offset);
        let known = match &self.timed {
            Some(timed) => timed.items.get(id).map(|packed| packed.unpack(end)),
            None => self.ids.get(id).map(|offset| Original {
                offset,
                checksum: 0,
            }),
        };
        known.or_else(|| self.kept.with_id(id).map(Kept::original))
    }

    /// Returns the offset of the item that a new one with this id would repeat.
    pub fn offset_of(&self, id: Option<u128>) -> Option<u64> {
        self.original(id).map(|original| original.offset)
    }

    /// Succeeds if the topic takes a further id of an item.
    pub(super) fn check_item_ids(&self) -> Result<(), Refusal> {
        match &self.timed {
            Some(timed) if timed.items.is_full() => Err(too_many_ids()),
            _ => Ok(()),
        }
    }

    pub(super) fn remember_item(&mut self, id: u128, original: Original, expiry: u64) {
        match &mut self.timed {
            Some(timed) => timed.items.insert(id, original.into(), expiry),
            None => self.ids.insert(id, original.offset),
        }
    }

    pub(super) fn forget_items(&mut self, is_lost: impl Fn(u64) -> bool) {
        let end = self.end.offset;
        match &mut self.timed {
            Some(timed) => timed
                .items
                .forget(|packed| is_lost(packed.unpack(end).offset)),
            None => self.ids.forget(is_lost),
        }
    }

    pub(super) fn lease_with(&self, id: u128) -> Option<Lease> {
        match &self.timed {
            Some(timed) => timed.leases.get(id).copied(),
            None => self.lease_ids.get(id),
        }
    }

    /// Succeeds if the topic takes a further id of a claim or a settlement.
    pub(super) fn check_lease_ids(&self) -> Result<(), Refusal> {
        match &self.timed {
            Some(timed) if timed.leases.is_full() => Err(too_many_ids()),
            _ => Ok(()),
        }
    }

    pub(super) fn remember_lease(&mut self, id: u128, lease: Lease) {
        match &mut self.timed {
            Some(timed) => timed.leases.insert(id, lease, ids::expiry(self.now)),
            None => self.lease_ids.insert(id, lease),
        }
    }
}

#[test]
fn the_budget_admits_two_minutes_at_70_000_items_a_second() {
    assert_eq!(size_of::<(ids::Key, Packed)>(), 22);
    let count = 70_000 * ids::expiry(0) / 1_000;
    assert!(count * Packed::BYTES < ids::BUDGET_BYTES);
}

#[test]
fn a_packed_offset_is_exact_wherever_the_topic_ends() {
    for offset in [0, 1 << 32, (1 << 48) - 1, 1 << 48, u64::MAX >> 1] {
        for later_items in [0, 1, 1 << 40, 1 << 47] {
            let checksum = 7;
            let original = Packed::from(Original { offset, checksum }).unpack(offset + later_items);
            assert_eq!((original.offset, original.checksum), (offset, checksum));
        }
    }
}
