//! Encrypted records on a socket.
//!
//! ```text
//! record   length u32 BE │ that many bytes, encrypted │ tag 16
//! ```
//!
//! Records are protected as in TLS 1.3 (RFC 8446, sections 5.2 and 5.3): with AES-128-GCM, the record's
//! number XOR a secret IV as the nonce, and its length as additional data. Keys and IVs come from the
//! exporter (section 7.5) of the link's own TLS session. They are therefore known only to the two ends
//! of that connection, and the socket needs no handshake of its own.
//!
//! ```text
//! exported   data key 16 │ acknowledgement key 16 │ data IV 12 │ acknowledgement IV 12
//! ```
//!
//! The first acknowledgement is known plaintext. Without IVs, one guess of a key could be tested
//! against all recorded sockets at once.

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
const SECRET_BYTES: usize = 2 * (KEY_BYTES + NONCE_LEN);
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
        let mut secret = [0; SECRET_BYTES];
        let exported = connection.export_keying_material(&mut secret, LABEL, &context);
        exported.ok()?;
        Self::new(&secret)
    }

    pub(super) fn new(secret: &[u8; SECRET_BYTES]) -> Option<Self> {
        let (keys, ivs) = secret.split_at(2 * KEY_BYTES);
        let (data, acks) = keys.split_at(KEY_BYTES);
        Some(Self {
            data: Cipher::new(data, *ivs.first_chunk()?)?,
            acks: Cipher::new(acks, *ivs.last_chunk()?)?,
        })
    }
}

/// Seals or opens the records of one direction, in order.
pub(super) struct Cipher {
    key: LessSafeKey,
    iv: [u8; NONCE_LEN],
    records: u64,
}

impl Cipher {
    fn new(key: &[u8], iv: [u8; NONCE_LEN]) -> Option<Self> {
        let key = LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key).ok()?);
        Some(Self {
            key,
            iv,
            records: 0,
        })
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = self.iv;
        let number = self.records.to_be_bytes();
        for (byte, digit) in nonce[NONCE_LEN - 8..].iter_mut().zip(number) {
            *byte ^= digit;
        }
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
        Cipher::new(&[7; KEY_BYTES], [9; NONCE_LEN]).unwrap()
    }

    /// The vectors come from OpenSSL, through Python's `cryptography`:
    /// `header + AESGCM(key).encrypt((iv ^ number).to_bytes(12, "big"), b"mosaik", header)`.
    #[test]
    fn records_match_the_test_vectors() {
        let mut secret = core::array::from_fn(|at| at as u8);
        let keys = Keys::new(&secret).unwrap();
        secret[2 * KEY_BYTES..].fill(0);
        let without_ivs = Keys::new(&secret).unwrap();
        let data = [
            "00000006ad9a61c5ef9b85afc8fb3f10e178d02e5c1572258da9",
            "0000000678d11f7b06e00e3043902e709902efd1f5cba92b7601",
            "00000006e984434a0078ea70c3c207509e078b560b6be7d9bece",
        ];
        let acks = [
            "000000060bb3c41031074ebfe35e2628278166a0f3bc1d2edf11",
            "000000062c7a96e3deca62adc216d63a06121d9e7ebe55529391",
            "00000006b805b5c72c8c77f2b9f523f99f4fad92d883337d5e45",
        ];
        let older = [
            "0000000624b9f432f0f0f3c7ea15bc4d3e6df2a3d8e30c3a1778",
            "00000006d7badc02a482fbbaffdacb82dd2638cec9dd6b0d75be",
            "00000006c1db31ac61dd9feab1817aeadbdf1e9c35c66e982fd2",
        ];
        for (mut cipher, expected) in [
            (keys.data, data),
            (keys.acks, acks),
            (without_ivs.data, older),
        ] {
            let sealed = [0, 1, 0x0102_0304_0506_0708].map(|number| {
                let mut record = Vec::new();
                cipher.records = number;
                cipher.seal([&b"mosaik"[..]].into_iter(), &mut record);
                data_encoding::HEXLOWER.encode(&record)
            });
            assert_eq!(sealed, expected);
        }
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
