//! The format of the files that hold a topic's items (ADR 41).
//!
//! A *segment* is a sequence of [`Record`]s, with the same bytes on every keeper. A complete segment gets
//! a [`seal`] once it has been synced and verified, so that a restart need not read it.

use mosaik_protocol::store::GroupId;

/// The folder of a data directory that has a folder of segments for each topic.
pub const DIRECTORY: &str = "topics";
/// The size of a [`seal`].
pub const SEAL_BYTES: usize = 16;
const SEAL_MARK: [u8; 8] = *b"\xf5sealed\x01";
const HEADER_BYTES: usize = 31;

/// An item on disk and on the wire. Its header has, in little-endian order: the CRC-32 of the rest of the
/// record, the offset, time and schema, and the lengths of the value (32 bits), note (16) and key (8).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The item's number in its topic.
    pub offset: u64,
    /// When a leader accepted the item, in Unix milliseconds.
    pub time: u64,
    /// The fingerprint of the value's type.
    pub schema: u32,
    /// The ordering key.
    pub key: &'a [u8],
    /// The origin of a dead letter.
    pub note: &'a [u8],
    /// The encoded item.
    pub value: &'a [u8],
}

/// Returns the topic that a folder in [`DIRECTORY`] is named after. A generation may follow its id.
pub(crate) fn topic_of(folder: &str) -> Option<GroupId> {
    let is_plain = |byte: u8| byte.is_ascii_hexdigit() || byte == b'-';
    let id = folder.split('-').next();
    GroupId::from_hex(id.filter(|_| folder.len() <= 128 && folder.bytes().all(is_plain))?)
}

/// Returns whether a file is named like a segment, after its position.
pub(crate) fn is_file_name(name: &str) -> bool {
    name.len() == 20 && name.bytes().all(|byte| byte.is_ascii_digit())
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

impl<'a> Record<'a> {
    /// Returns the encoded size.
    pub const fn size(&self) -> usize {
        HEADER_BYTES + self.key.len() + self.note.len() + self.value.len()
    }

    /// Appends the record, and returns the new checksum of a segment whose checksum was `before`.
    pub fn encode(&self, before: u64, out: &mut Vec<u8>) -> u64 {
        self.encode_upto(self.value.len(), before, out)
    }

    /// Returns a CRC-32 of the key and the value alone. Topics store it with an item's id.
    pub fn content_checksum(&self) -> u32 {
        let mut crc = crc32fast::Hasher::new();
        crc.update(&(self.key.len() as u32).to_le_bytes());
        crc.update(self.key);
        crc.update(self.value);
        crc.finalize()
    }

    /// Like [`Self::encode`], but leaves out the value, with which a record ends.
    pub fn encode_head(&self, before: u64, out: &mut Vec<u8>) -> u64 {
        self.encode_upto(0, before, out)
    }

    /// Appends the record with the first `len` bytes of its value.
    fn encode_upto(&self, len: usize, before: u64, out: &mut Vec<u8>) -> u64 {
        const CHECKED: &str = "the topic has checked the lengths";
        let start = out.len();
        for part in [
            &[0; 4][..],
            &self.offset.to_le_bytes(),
            &self.time.to_le_bytes(),
            &self.schema.to_le_bytes(),
            &u32::try_from(self.value.len())
                .expect(CHECKED)
                .to_le_bytes(),
            &u16::try_from(self.note.len()).expect(CHECKED).to_le_bytes(),
            &[u8::try_from(self.key.len()).expect(CHECKED)],
            self.key,
            self.note,
            &self.value[..len],
        ] {
            out.extend_from_slice(part);
        }
        let mut crc = crc32fast::Hasher::new();
        crc.update(&out[start + 4..]);
        crc.update(&self.value[len..]);
        let crc = crc.finalize();
        out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
        chain(before, crc)
    }

    /// Decodes the first record of `bytes` without verifying it.
    pub fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        take::<4>(&mut bytes)?;
        let offset = u64::from_le_bytes(take(&mut bytes)?);
        let time = u64::from_le_bytes(take(&mut bytes)?);
        let schema = u32::from_le_bytes(take(&mut bytes)?);
        let value = u32::from_le_bytes(take(&mut bytes)?) as usize;
        let note = usize::from(u16::from_le_bytes(take(&mut bytes)?));
        let [key] = take(&mut bytes)?;
        Some(Self {
            offset,
            time,
            schema,
            key: bytes.split_off(..usize::from(key))?,
            note: bytes.split_off(..note)?,
            value: bytes.split_off(..value)?,
        })
    }

    /// Decodes consecutive records without verifying them.
    pub fn all(mut bytes: &'a [u8]) -> impl Iterator<Item = Self> {
        core::iter::from_fn(move || {
            Self::decode(bytes).inspect(|record| bytes = &bytes[record.size()..])
        })
    }
}

fn chain(before: u64, crc: u32) -> u64 {
    (before.rotate_left(29) ^ u64::from(crc)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Returns the length and the checksum of the intact records at the start of `bytes`.
pub fn verify(bytes: &[u8]) -> (usize, u64) {
    intact(bytes, 0).last().unwrap_or_default()
}

/// Returns the end of each intact record at the start of `bytes`, with the segment's checksum up to there.
/// `checksum` is that of the records before `bytes`.
pub fn intact(bytes: &[u8], mut checksum: u64) -> impl Iterator<Item = (usize, u64)> {
    let mut len = 0;
    Record::all(bytes)
        .map_while(move |record| {
            let crc = crc32fast::hash(&bytes[len + 4..len + record.size()]);
            bytes[len..].starts_with(&crc.to_le_bytes()).then(|| {
                (len, checksum) = (len + record.size(), chain(checksum, crc));
                (len, checksum)
            })
        })
        .fuse()
}

/// Returns the bytes that follow the records of a verified segment.
pub fn seal(checksum: u64) -> Vec<u8> {
    [checksum.to_le_bytes(), SEAL_MARK].concat()
}

/// Returns whether a file has a seal that its records do not match.
pub(crate) fn breaks_its_seal(file: &[u8]) -> bool {
    let (len, checksum) = verify(file);
    // The last value of an unsealed file may end like a seal.
    file.ends_with(&SEAL_MARK) && len < file.len() && file[len..] != seal(checksum)
}

#[test]
fn every_changed_or_missing_byte_is_noticed() {
    let record = Record {
        offset: 1,
        time: 2,
        schema: 3,
        key: b"key",
        note: b"note",
        value: &SEAL_MARK,
    };
    let mut file = Vec::new();
    let checksum = record.encode(record.encode(0, &mut file), &mut file);
    let len = file.len();
    assert_eq!(Record::all(&file).collect::<Vec<_>>(), [record; 2]);
    assert!(verify(&file) == (len, checksum) && !breaks_its_seal(&file));
    file.extend(seal(checksum));
    assert!(!breaks_its_seal(&file));
    for at in 0..len {
        assert_ne!(verify(&file[..at]).1, checksum);
        file[at] ^= 0x10;
        assert!(verify(&file).0 <= at && breaks_its_seal(&file));
        file[at] ^= 0x10;
    }
}
