//! [`Table`]: a copy-on-write hash table of items.
//!
//! The table grows one bucket at a time (linear hashing), so no write waits for a full rehash.
//! Clones share pages of buckets until they modify them.

use {
    super::{item::Item, pages::Pages},
    core::{
        borrow::Borrow,
        hash::{Hash, Hasher},
    },
    mosaik_primitives::{Datum, Digest},
    std::{
        hash::DefaultHasher,
        hint::black_box,
        panic::{AssertUnwindSafe, catch_unwind},
    },
};

/// Hashes encoded keys with the key type's `Hash` implementation.
///
/// `Hash` may differ between builds and machines, so hashes are never sent or stored, and
/// replicated state never depends on them.
#[derive(Clone, Copy)]
pub struct KeyHasher {
    /// A secret seed, so that outsiders cannot choose keys whose hashes collide.
    seed: u64,
    of: fn(u64, &[u8]) -> u64,
    /// Whether `of` hashes with the key type, as lookups by a decoded key do.
    is_typed: bool,
}

impl KeyHasher {
    pub fn of<K: Datum + Hash>(secret: &Digest) -> Self {
        fn key_hash<K: Datum + Hash>(seed: u64, key: &[u8]) -> u64 {
            // If decoding the key fails or panics in user code, fall back to hashing its raw bytes.
            let read = catch_unwind(AssertUnwindSafe(|| {
                K::decode(key).ok().map(|key| hash(seed, &key))
            }));
            read.ok().flatten().unwrap_or_else(|| hash(seed, key))
        }
        let secret = secret.derive("mosaik.collections.places");
        let seed = secret.as_bytes().first_chunk().copied();
        Self {
            seed: u64::from_le_bytes(seed.expect("a digest has 32 bytes")),
            of: key_hash::<K>,
            is_typed: true,
        }
    }

    /// Marks the hasher of a handle that does not know the key type. Typed handles that share its
    /// table cannot compute its hashes.
    pub const fn untyped(mut self) -> Self {
        self.is_typed = false;
        self
    }
}

impl core::fmt::Debug for KeyHasher {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("KeyHasher")
    }
}

fn hash<Q: Hash + ?Sized>(seed: u64, key: &Q) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write_u64(seed);
    key.hash(&mut hasher);
    hasher.finish()
}

/// Maximum average number of items per bucket. Small enough for a linear scan.
const MAX_LOAD: usize = 8;
/// Buckets larger than this use binary search. Only hash collisions make a bucket that large.
const MAX_LINEAR_SCAN: usize = 64;
/// Maximum number of items to preallocate for.
const MAX_RESERVED: usize = 4 << 20;
/// Number of keys whose buckets are prefetched together.
pub const PREFETCH_BATCH: usize = 32;

#[derive(Clone, Debug)]
struct Slot {
    key_hash: u64,
    item: Item,
}

/// The slots of a contiguous hash range, sorted by hash and then key.
type Bucket = Vec<Slot>;

/// A hash table of items. Keys are compared by their encoded bytes.
#[derive(Clone, Debug)]
pub struct Table {
    /// The hash buckets that hold the items. Even an empty table has one bucket.
    buckets: Pages<Bucket>,
    len: usize,
    /// The total size of the items.
    bytes: usize,
    hasher: KeyHasher,
}

pub trait Tabled {
    fn table(&self) -> &Table;
}

impl Table {
    pub fn new(hasher: KeyHasher) -> Self {
        let mut buckets = Pages::default();
        buckets.push(Bucket::new());
        Self {
            buckets,
            len: 0,
            bytes: 0,
            hasher,
        }
    }

    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn clear(&mut self) {
        *self = self.emptied();
    }

    pub fn emptied(&self) -> Self {
        Self::new(self.hasher)
    }

    /// Returns the bucket index for a hash: the hash's leading bits in reverse order. If that
    /// bucket does not exist yet, returns the existing bucket from which it will be split.
    const fn bucket_of(&self, key_hash: u64) -> usize {
        let all = self.buckets.len().next_power_of_two();
        let bucket = key_hash.reverse_bits() as usize & (all - 1);
        if bucket < self.buckets.len() {
            bucket
        } else {
            bucket - all / 2
        }
    }

    /// Returns the bucket that `bucket` was split from, and the hash bit that separates them.
    const fn origin(bucket: usize) -> (usize, u64) {
        let bits = bucket.ilog2();
        (bucket - (1 << bits), 1 << (63 - bits))
    }

    /// Splits one bucket in two.
    fn grow(&mut self) {
        let (origin, bit) = Self::origin(self.buckets.len());
        let old = self.buckets.get_mut(origin);
        let first = old.partition_point(|slot| slot.key_hash & bit == 0);
        let moved = old.split_off(first);
        old.shrink_to_fit();
        self.buckets.push(moved);
    }

    /// Adds enough buckets for `items` items, up to `MAX_RESERVED`. Inserting the items in the
    /// order of [`Table::iter`] then gives the best memory locality.
    pub fn reserve(&mut self, items: usize) {
        while self.buckets.len() * MAX_LOAD < items.min(MAX_RESERVED) {
            self.grow();
        }
    }

    /// Merges the last bucket back into the one that it was split from.
    fn shrink(&mut self) {
        if let Some(moved) = self.buckets.pop() {
            let (origin, _) = Self::origin(self.buckets.len());
            self.buckets.get_mut(origin).extend(moved);
        }
    }

    /// Returns the `nth` bucket in hash order. Positions are numbered as if the table had finished
    /// doubling, so a bucket that does not exist yet is returned as an empty slice.
    fn nth(&self, nth: usize) -> Option<&[Slot]> {
        let bits = self.buckets.len().ilog2();
        let first = (nth as u64 / 2).reverse_bits().checked_shr(64 - bits);
        let bucket = first.unwrap_or_default() as usize + ((nth % 2) << bits);
        if nth >> bits >= 2 {
            None
        } else if bucket < self.buckets.len() {
            Some(self.buckets.get(bucket))
        } else {
            Some(&[])
        }
    }

    /// Iterates in hash order, which does not depend on the order of past writes.
    pub fn iter(&self) -> impl Iterator<Item = &Item> {
        let buckets = (0..).map_while(|nth| self.nth(nth));
        buckets.flatten().map(|slot| &slot.item)
    }

    pub const fn into_items(self) -> Items {
        Items {
            table: self,
            bucket: 0,
            slot: 0,
        }
    }

    /// Iterates over the items not in `other`. Skips memory that the tables share through cloning.
    pub fn without<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Item> {
        let slots = self.buckets.unshared(&other.buckets).flatten();
        let exists = |slot: &&Slot| {
            let bucket = other.bucket(slot.key_hash);
            let found = search(bucket, slot.key_hash, slot.item.key());
            found.is_ok_and(|at| bucket[at].item.is_same(&slot.item))
        };
        slots
            .filter(move |slot| !exists(slot))
            .map(|slot| &slot.item)
    }

    fn bucket(&self, key_hash: u64) -> &Bucket {
        self.buckets.get(self.bucket_of(key_hash))
    }

    /// Looks up an item by a borrowed form of its decoded key.
    pub fn look_up<K, Q>(&self, key: &Q) -> Option<&Item>
    where
        K: Datum + Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        if self.hasher.is_typed {
            return self.equal::<K, Q>(key).next();
        }
        self.iter().find(|item| has_key::<K, Q>(item, key))
    }

    /// Returns the items whose decoded keys equal `key`, which can be several. Finds none if the hasher is untyped.
    pub fn equal<'t, K, Q>(&'t self, key: &Q) -> impl Iterator<Item = &'t Item>
    where
        K: Datum + Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let key_hash = hash(self.hasher.seed, key);
        let bucket = self.bucket(key_hash);
        let first = first(bucket, key_hash);
        let here = bucket[first..]
            .iter()
            .take_while(move |slot| slot.key_hash == key_hash);
        here.map(|slot| &slot.item)
            .filter(move |item| has_key::<K, Q>(item, key))
    }

    fn key_hash(&self, key: &[u8]) -> u64 {
        (self.hasher.of)(self.hasher.seed, key)
    }

    pub fn get(&self, key: &[u8]) -> Option<&Item> {
        let key_hash = self.key_hash(key);
        let bucket = self.bucket(key_hash);
        search(bucket, key_hash, key)
            .ok()
            .map(|at| &bucket[at].item)
    }

    /// Prefetches the buckets of all `keys` at once, so that the CPU cache misses overlap in time.
    pub fn touch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let buckets: Vec<&Bucket> = keys.map(|key| self.bucket(self.key_hash(key))).collect();
        let slots = buckets.iter().flat_map(|bucket| bucket.iter().step_by(2));
        black_box(slots.fold(0, |all, slot| all ^ slot.key_hash));
    }

    pub fn insert(&mut self, item: Item) -> Option<Item> {
        let key_hash = self.key_hash(item.key());
        let bucket = self.buckets.get_mut(self.bucket_of(key_hash));
        self.bytes += item.bytes().len();
        match search(bucket, key_hash, item.key()) {
            Ok(at) => {
                self.bytes -= bucket[at].item.bytes().len();
                return Some(core::mem::replace(&mut bucket[at].item, item));
            }
            Err(at) => {
                if bucket.len() == bucket.capacity() {
                    // Grow in small steps to save memory.
                    bucket.reserve_exact(4.max(bucket.len() / 8));
                }
                bucket.insert(at, Slot { key_hash, item });
            }
        }
        self.len += 1;
        if self.len > self.buckets.len() * MAX_LOAD {
            self.grow();
        }
        None
    }

    pub fn remove(&mut self, key: &[u8]) -> Option<Item> {
        let key_hash = self.key_hash(key);
        let at = search(self.bucket(key_hash), key_hash, key).ok()?;
        let bucket = self.buckets.get_mut(self.bucket_of(key_hash));
        let removed = bucket.remove(at).item;
        self.len -= 1;
        self.bytes -= removed.bytes().len();
        if self.buckets.len() > 1 && self.len < self.buckets.len() * MAX_LOAD / 4 {
            self.shrink();
        }
        Some(removed)
    }
}

fn has_key<K: Datum + Borrow<Q>, Q: Eq + ?Sized>(item: &Item, key: &Q) -> bool {
    K::decode(item.key()).is_ok_and(|found| found.borrow() == key)
}

/// Returns the index of the first slot whose hash is not less than the given one.
fn first(bucket: &[Slot], key_hash: u64) -> usize {
    if bucket.len() > MAX_LINEAR_SCAN {
        return bucket.partition_point(|slot| slot.key_hash < key_hash);
    }
    // Count the smaller hashes instead of stopping at a match, to avoid mispredicted branches.
    let before = bucket
        .iter()
        .map(|slot| usize::from(slot.key_hash < key_hash));
    before.sum()
}

/// Returns the key's index in the bucket, or its insertion point as the error.
fn search(bucket: &[Slot], key_hash: u64, key: &[u8]) -> Result<usize, usize> {
    let first = first(bucket, key_hash);
    let same = bucket[first..].partition_point(|slot| slot.key_hash == key_hash);
    let same = &bucket[first..first + same];
    let found = same.binary_search_by(|slot| slot.item.key().cmp(key));
    found.map(|at| first + at).map_err(|at| first + at)
}

pub struct Items {
    table: Table,
    bucket: usize,
    slot: usize,
}

impl Iterator for Items {
    type Item = Item;

    fn next(&mut self) -> Option<Item> {
        loop {
            if let Some(slot) = self.table.nth(self.bucket)?.get(self.slot) {
                self.slot += 1;
                return Some(slot.item.clone());
            }
            (self.bucket, self.slot) = (self.bucket + 1, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*, std::collections::BTreeMap};

    /// A key with many hash collisions.
    #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
    struct Crowded(u16);

    impl Hash for Crowded {
        fn hash<H: Hasher>(&self, state: &mut H) {
            (self.0 / 3).hash(state);
        }
    }

    fn item(key: u16, value: u8) -> Item {
        let key = Crowded(key).encode().expect("a number encodes");
        Item::new(0, &key, &[value; 4][usize::from(value % 4)..])
    }

    fn table() -> Table {
        Table::new(KeyHasher::of::<Crowded>(&Digest::hash(b"secret")))
    }

    proptest! {
        #[test]
        fn table_matches_a_map_model_and_clones_are_isolated(
            changes in proptest::collection::vec((0..600u16, any::<u8>(), 0..2u8), 0..4_000),
            removed in 0..600u16,
            copied in 0..4_000usize,
        ) {
            let (mut table, mut model) = (table(), BTreeMap::new());
            let mut copy = (table.clone(), model.clone());
            let removed = (0..removed).map(|key| (key, 0, 0));
            for (nth, (key, value, keeps)) in changes.into_iter().chain(removed).enumerate() {
                if nth == copied {
                    copy = (table.clone(), model.clone());
                }
                let new = item(key, value);
                let before = if keeps == 1 {
                    model.insert(key, value);
                    table.insert(new)
                } else {
                    model.remove(&key);
                    table.remove(new.key())
                };
                let now = table.look_up::<Crowded, _>(&Crowded(key)).map(|item| item.value()[0]);
                prop_assert_eq!(now, model.get(&key).copied());
                prop_assert!(before.is_none_or(|before| before.key() == item(key, 0).key()));
            }
            prop_assert!(table.buckets.len() <= 1 + 4 * table.len.div_ceil(MAX_LOAD));
            for (table, model) in [(&table, &model), (&copy.0, &copy.1)] {
                prop_assert_eq!(table.len(), model.len());
                prop_assert_eq!(table.bytes(), table.iter().map(|it| it.bytes().len()).sum::<usize>());
                let mut again = super::tests::table();
                for (key, value) in model.iter().rev() {
                    again.insert(item(*key, *value));
                }
                prop_assert!(table.iter().eq(again.iter()), "order depends on past writes");
                prop_assert!(table.clone().into_items().eq(again.into_items()));
            }
            let mut changed = copy.0.clone();
            for gone in copy.0.without(&table) {
                changed.remove(gone.key());
            }
            for new in table.without(&copy.0) {
                changed.insert(new.clone());
            }
            prop_assert!(changed.iter().eq(table.iter()));
        }
    }
}
