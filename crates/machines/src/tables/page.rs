//! [`Page`]: rows in one buffer, in the order of their keys.
//!
//! A *record* is the key's length as a varint, the row's length plus one as another, the key and the
//! row. A removed key has no row, and 0 in place of that length. Snapshots contain records, and
//! pieces are named by their hash, so this format must never change.

use mosaik_primitives::{Digest, varint};

/// A key, and its row unless the key has been removed.
pub(super) type Record<'a> = (&'a [u8], Option<&'a [u8]>);

/// Appends a record, and returns where that starts.
#[inline]
pub(super) fn put(out: &mut Vec<u8>, (key, row): Record<'_>) -> u32 {
    let start = u32::try_from(out.len()).expect("a table's buffers are smaller than 4 GiB");
    for len in [key.len(), row.map_or(0, |row| row.len() + 1)] {
        if len < 0x80 {
            out.push(len as u8);
        } else {
            let mut bytes = [0; 10];
            let count = varint::encode(len as u64, &mut bytes);
            out.extend_from_slice(&bytes[..count]);
        }
    }
    out.extend_from_slice(key);
    out.extend_from_slice(row.unwrap_or_default());
    start
}

#[inline]
fn take_len(bytes: &mut &[u8]) -> Option<usize> {
    if let [len @ 0..0x80, rest @ ..] = bytes {
        *bytes = rest;
        return Some(usize::from(*len));
    }
    let (len, count) = varint::decode::<u32>(bytes).ok()?;
    *bytes = &bytes[count..];
    Some(len as usize)
}

#[inline]
fn take<'a>(bytes: &mut &'a [u8]) -> Option<Record<'a>> {
    let (key_len, row_len) = (take_len(bytes)?, take_len(bytes)?);
    let key = bytes.split_off(..key_len)?;
    let row = match row_len.checked_sub(1) {
        Some(len) => Some(bytes.split_off(..len)?),
        None => None,
    };
    Some((key, row))
}

/// Returns a record that [`put`] has written.
#[inline]
pub(super) fn at(bytes: &[u8], start: u32) -> Record<'_> {
    take(&mut &bytes[start as usize..]).expect("the record is whole")
}

/// The rows that one read asks for.
#[derive(Clone, Copy, Debug)]
pub struct Window<'a> {
    /// The least key.
    pub start: &'a [u8],
    /// All keys are less than this.
    pub end: &'a [u8],
    /// Whether to begin with the greatest key.
    pub is_backward: bool,
    /// The read ends once its page has this size.
    pub bytes: usize,
}

impl Window<'_> {
    /// Asks for all records.
    pub const ALL: Self = Self {
        start: &[],
        end: super::key::END,
        is_backward: false,
        bytes: usize::MAX,
    };
}

/// Records in the order of their keys, which is descending after a backward read.
#[derive(Clone, Debug, Default)]
pub struct Page {
    bytes: Vec<u8>,
    starts: Vec<u32>,
}

impl Page {
    /// Returns `None` unless `bytes` are records with ascending keys.
    pub fn parse(bytes: Vec<u8>) -> Option<Self> {
        let (mut rest, mut starts, mut last) = (&bytes[..], Vec::new(), &[][..]);
        while !rest.is_empty() {
            starts.push((bytes.len() - rest.len()).try_into().ok()?);
            let (key, _) = take(&mut rest)?;
            (core::mem::replace(&mut last, key) < key && key < super::key::END).then_some(())?;
        }
        Some(Self { bytes, starts })
    }

    pub(super) fn with_capacity(bytes: usize, records: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(bytes),
            starts: Vec::with_capacity(records),
        }
    }

    /// Returns the encoded records.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the encoded records.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Returns the name of a piece with these records.
    pub fn id(&self) -> u128 {
        let hash = Digest::hash(&self.bytes);
        u128::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
    }

    /// Appends a key, with `None` if the key has been removed.
    #[inline]
    pub fn push(&mut self, key: &[u8], row: Option<&[u8]>) {
        self.starts.push(put(&mut self.bytes, (key, row)));
    }

    pub(super) fn shrink(&mut self) {
        self.bytes.shrink_to_fit();
        self.starts.shrink_to_fit();
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.starts.clear();
    }

    #[inline]
    pub(super) fn get(&self, position: usize) -> Option<Record<'_>> {
        Some(at(&self.bytes, *self.starts.get(position)?))
    }

    /// Returns each key with its row, or with `None` if the key has been removed.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = (&[u8], Option<&[u8]>)> {
        self.starts.iter().map(|start| at(&self.bytes, *start))
    }

    fn count_before(&self, key: &[u8]) -> usize {
        let is_before = |start: &u32| at(&self.bytes, *start).0 < key;
        self.starts.partition_point(is_before)
    }

    /// Appends records until the page has `bytes`.
    pub(super) fn fill<'a>(&mut self, records: impl Iterator<Item = Record<'a>>, bytes: usize) {
        for (key, row) in records {
            self.push(key, row);
            if self.bytes.len() >= bytes {
                break;
            }
        }
    }
}

impl super::File for Page {
    fn get(&self, key: &[u8], row: &mut Vec<u8>) -> std::io::Result<Option<bool>> {
        let found = Self::get(self, self.count_before(key)).filter(|found| found.0 == key);
        Ok(found.map(|(_, found)| found.inspect(|found| (*found).clone_into(row)).is_some()))
    }

    fn read(&self, window: Window<'_>, out: &mut Page) -> std::io::Result<()> {
        let positions = self.count_before(window.start)..self.count_before(window.end);
        let records = positions.map(|position| at(&self.bytes, self.starts[position]));
        if window.is_backward {
            out.fill(records.rev(), window.bytes);
        } else {
            out.fill(records, window.bytes);
        }
        Ok(())
    }
}
