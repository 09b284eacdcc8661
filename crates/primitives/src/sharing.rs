//! Decodes a large byte string as a part of its input buffer, without a copy.
//!
//! serde lends a decoder only a slice, so the buffer waits in a thread-local variable. A field opts
//! in with `#[serde(deserialize_with = "sharing::deserialize")]`. Such a field keeps the whole
//! buffer alive, so it suits only values that are dropped soon.

use {
    bytes::Bytes,
    core::{cell::RefCell, fmt},
    serde::de::{Deserializer, Error, SeqAccess, Visitor},
};

/// Copying fewer bytes costs about as much as sharing them.
const MIN_BYTES: usize = 1 << 10;

thread_local! {
    static SOURCE: RefCell<Bytes> = const { RefCell::new(Bytes::new()) };
}

/// Puts the previous buffer back, also if decoding panics.
struct Restore(Bytes);

impl Drop for Restore {
    fn drop(&mut self) {
        SOURCE.set(core::mem::take(&mut self.0));
    }
}

/// Runs `decode`, which reads from `source`.
pub fn from_buffer<T>(source: &Bytes, decode: impl FnOnce() -> T) -> T {
    let _restore = (source.len() >= MIN_BYTES).then(|| Restore(SOURCE.replace(source.clone())));
    decode()
}

/// Decodes like [`Bytes`] itself, but shares the buffer of an enclosing [`from_buffer`].
pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
    from.deserialize_byte_buf(Shared)
}

struct Shared;

impl<'de> Visitor<'de> for Shared {
    type Value = Bytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("byte array")
    }

    fn visit_bytes<E: Error>(self, part: &[u8]) -> Result<Bytes, E> {
        let shared = SOURCE.with_borrow(|source| {
            let (whole, range) = (source.as_ptr_range(), part.as_ptr_range());
            let is_inside = whole.start <= range.start && range.end <= whole.end;
            (is_inside && part.len() >= MIN_BYTES).then(|| source.slice_ref(part))
        });
        Ok(shared.unwrap_or_else(|| Bytes::copy_from_slice(part)))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Bytes, E> {
        self.visit_bytes(text.as_bytes())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Bytes, A::Error> {
        core::iter::from_fn(|| elements.next_element::<u8>().transpose()).collect()
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{Datum, shape::Shape},
        serde::{Deserialize, Serialize},
    };

    #[derive(Serialize, Deserialize)]
    struct Field(#[serde(deserialize_with = "deserialize")] Bytes);

    #[test]
    fn only_large_parts_of_the_current_buffer_are_shared() {
        assert_eq!(Shape::of::<Field>(), Shape::of::<Bytes>());
        let other = Bytes::from(vec![0; 4 * MIN_BYTES]);
        for len in [0, MIN_BYTES - 1, MIN_BYTES, 3 * MIN_BYTES] {
            let value: Bytes = (0..len).map(|it| it as u8).collect();
            let encoded = value.encode().unwrap();
            let is_shared = || {
                let Field(decoded) = Field::decode(&encoded).unwrap();
                assert_eq!(decoded, value);
                encoded.as_ptr_range().contains(&decoded.as_ptr())
            };
            from_buffer(&encoded, || {
                assert!(!from_buffer(&other, is_shared));
                assert_eq!(is_shared(), len >= MIN_BYTES);
            });
            assert!(!is_shared());
        }
    }
}
