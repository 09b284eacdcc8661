//! Encrypted records on a socket.
//!
//! ```text
//! record   length u32 BE │ that many bytes, encrypted │ tag 16
//! ```
//!
//! Records are protected as in TLS 1.3 (RFC 8446, section 5.2): with AES-128-GCM, the record's number
//! as the nonce, and its length as additional data. The keys come from the exporter (section 7.5) of
//! the link's own TLS session. They are therefore known only to the two ends of that connection, and
//! the socket needs no handshake of its own.

use {
    super::directive::Malformed,
    bytes::{Buf, BufMut, Bytes, BytesMut},
    iroh::endpoint::{Connection, Side, StreamId},
    ring::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
};

pub(super) const MAX_RECORD_BYTES: usize = 128 << 10;
const HEADER_BYTES: usize = 4;
const TAG_BYTES: usize = 16;
/// The bytes that a record adds to its content.
pub(super) const OVERHEAD_BYTES: usize = HEADER_BYTES + TAG_BYTES;
const KEY_BYTES: usize = 16;
const LABEL: &[u8] = b"EXPORTER-mosaik-socket";

/// The keys of one socket.
pub(super) struct Keys {
    pub(super) data: Cipher,
    pub(super) acks: Cipher,
}

impl Keys {
    /// Derives the keys for the socket that `sender` offers on `stream` after `earlier` other offers.
    /// Returns `None` if the TLS session cannot export keys.
    pub(super) fn derive(
        connection: &Connection,
        stream: StreamId,
        sender: Side,
        earlier: u64,
    ) -> Option<Self> {
        let mut context = vec![u8::from(sender.is_client())];
        context.put_u64(stream.into());
        context.put_u64(earlier);
        let mut keys = [0; 2 * KEY_BYTES];
        let exported = connection.export_keying_material(&mut keys, LABEL, &context);
        exported.ok()?;
        let (data, acks) = keys.split_at(KEY_BYTES);
        Some(Self {
            data: Cipher::new(data)?,
            acks: Cipher::new(acks)?,
        })
    }
}

/// Seals or opens the records of one direction, in order.
pub(super) struct Cipher {
    key: LessSafeKey,
    records: u64,
}

impl Cipher {
    fn new(key: &[u8]) -> Option<Self> {
        let key = LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key).ok()?);
        Some(Self { key, records: 0 })
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[NONCE_LEN - 8..].copy_from_slice(&self.records.to_be_bytes());
        self.records += 1;
        Nonce::assume_unique_for_key(nonce)
    }

    /// Appends a record with the `parts`, which have at most [`MAX_RECORD_BYTES`] together.
    pub(super) fn seal<'p>(&mut self, parts: impl Iterator<Item = &'p [u8]>, to: &mut Vec<u8>) {
        let start = to.len();
        to.put_u32(0);
        parts.for_each(|part| to.extend_from_slice(part));
        let (header, content) = to[start..].split_at_mut(HEADER_BYTES);
        header.copy_from_slice(&(content.len() as u32).to_be_bytes());
        let nonce = self.next_nonce();
        let tag = (self.key).seal_in_place_separate_tag(nonce, Aad::from(header), content);
        to.extend_from_slice(tag.expect("a record is far below GCM's limit").as_ref());
    }

    /// Removes the first record from `received`, if it is complete.
    pub(super) fn open(
        &mut self,
        received: &mut BytesMut,
        max: usize,
    ) -> Result<Opened, Malformed> {
        let Some(header) = received.first_chunk::<HEADER_BYTES>().copied() else {
            return Ok(Opened::Missing(HEADER_BYTES - received.len()));
        };
        let len = u32::from_be_bytes(header) as usize;
        if !(1..=max).contains(&len) {
            return Err(Malformed);
        }
        if received.len() < len + OVERHEAD_BYTES {
            return Ok(Opened::Missing(len + OVERHEAD_BYTES - received.len()));
        }
        received.advance(HEADER_BYTES);
        let mut record = received.split_to(len + TAG_BYTES);
        let nonce = self.next_nonce();
        let opened = (self.key).open_in_place(nonce, Aad::from(header), &mut record);
        opened.map_err(|_| Malformed)?;
        record.truncate(len);
        Ok(Opened::Record(record.freeze()))
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Opened {
    Record(Bytes),
    /// At least this many more bytes are needed.
    Missing(usize),
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    fn cipher() -> Cipher {
        Cipher::new(&[7; KEY_BYTES]).unwrap()
    }

    proptest! {
        // Guarantees: N1
        #[test]
        fn only_the_records_that_were_sealed_open_and_only_in_order(
            contents in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 1..80), 2..6),
            flipped: proptest::sample::Index,
            bit in 0u8..8,
        ) {
            let (mut sealer, mut wire) = (cipher(), Vec::new());
            for content in &contents {
                sealer.seal(content.chunks(9), &mut wire);
            }
            let open_all = |wire: &[u8]| {
                let (mut opener, mut wire, mut all) = (cipher(), BytesMut::from(wire), Vec::new());
                while let Ok(Opened::Record(content)) = opener.open(&mut wire, MAX_RECORD_BYTES) {
                    all.push(content.to_vec());
                }
                all
            };
            prop_assert_eq!(&open_all(&wire), &contents);
            prop_assert!(open_all(&wire[contents[0].len() + OVERHEAD_BYTES..]).is_empty());
            *flipped.get_mut(&mut wire) ^= 1u8 << bit;
            let opened = open_all(&wire);
            prop_assert!(opened.len() < contents.len() && contents.starts_with(&opened));
        }
    }
}
