//! [`Key`]: values whose encodings sort as they do.
//!
//! An integer is a tag and its significant bytes, so that its encoding does not depend on its type.
//! A string is a tag, its bytes with each 0 followed by 255, and then two zeros. No key is a prefix
//! of another key of its type. Files contain these encodings, so they must never change.

use {
    bytes::Bytes,
    serde::{Serialize, de::DeserializeOwned},
};

/// Sorts after every key.
pub(super) const END: &[u8] = &[0xff];
const STRING: u8 = 1;
/// The tag of zero. Each significant byte adds one, or subtracts one from the tag of -1.
const ZERO: u8 = 0x80;

/// A key of a [`Table`](crate::Table), or its borrowed form, such as `str`.
pub trait AsKey {
    /// Writes the key's parts, the most significant first. There must be at least one.
    fn write(&self, out: &mut KeyWriter);
}

/// The key of a [`Table`](crate::Table): an integer, a `bool`, a string, bytes, or a tuple of two to
/// four keys.
///
/// Your own type can be a key by passing on its parts. They decide the order of the rows, and no
/// later version may change them, except by widening an integer.
///
/// ```ignore
/// impl AsKey for AccountId {
///     fn write(&self, out: &mut KeyWriter) { self.0.write(out) }
/// }
///
/// impl Key for AccountId {
///     fn read(from: &mut KeyReader<'_>) -> Option<Self> { Key::read(from).map(Self) }
/// }
/// ```
pub trait Key: AsKey + Serialize + DeserializeOwned + Send + 'static {
    /// Reads what [`AsKey::write`] has written. Returns `None` if that does not fit this type.
    fn read(from: &mut KeyReader<'_>) -> Option<Self>;
}

/// Collects the parts of a key, for [`AsKey::write`].
#[derive(Debug, Default)]
pub struct KeyWriter(pub(super) Vec<u8>);

/// Has the remaining parts of a key, for [`Key::read`].
#[derive(Debug)]
pub struct KeyReader<'a>(&'a [u8]);

pub(crate) fn encode(key: &(impl AsKey + ?Sized)) -> Vec<u8> {
    let mut out = KeyWriter::default();
    out.set(key);
    out.0
}

pub(super) fn decode<K: Key>(bytes: &[u8]) -> Option<K> {
    let mut from = KeyReader(bytes);
    K::read(&mut from).filter(|_| from.0.is_empty())
}

/// Returns the least byte string after `key`.
pub(super) fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

impl KeyWriter {
    #[inline]
    pub(super) fn set(&mut self, key: &(impl AsKey + ?Sized)) {
        self.0.clear();
        key.write(self);
        assert!(!self.0.is_empty(), "`AsKey::write` has written no part");
    }

    /// `bits` are in two's complement if the integer is negative.
    #[inline]
    fn integer(&mut self, bits: u128, is_negative: bool) {
        let magnitude = if is_negative { !bits } else { bits };
        let unused = magnitude.leading_zeros() as u8 / 8;
        let len = 16 - unused;
        let tag = if is_negative {
            ZERO - 1 - len
        } else {
            ZERO + len
        };
        self.0.push(tag);
        // Copying a fixed number of bytes needs no call.
        let significant = bits.unbounded_shl(8 * u32::from(unused));
        self.0.extend_from_slice(&significant.to_be_bytes());
        self.0.truncate(self.0.len() - usize::from(unused));
    }

    fn string(&mut self, bytes: &[u8]) {
        self.0.push(STRING);
        for part in bytes.split_inclusive(|byte| *byte == 0) {
            self.0.extend_from_slice(part);
            self.0.extend(part.ends_with(&[0]).then_some(0xff));
        }
        self.0.extend([0, 0]);
    }
}

impl KeyReader<'_> {
    fn integer<T: TryFrom<u128> + TryFrom<i128>>(&mut self) -> Option<T> {
        let tag = *self.0.split_off_first()?;
        let (len, fill) = match tag.checked_sub(ZERO) {
            Some(len) => (usize::from(len), 0),
            None => (usize::from(ZERO - 1 - tag), 0xff),
        };
        let mut bytes = [fill; 16];
        bytes[16usize.checked_sub(len)?..].copy_from_slice(self.0.split_off(..len)?);
        if tag < ZERO {
            i128::from_be_bytes(bytes).try_into().ok()
        } else {
            u128::from_be_bytes(bytes).try_into().ok()
        }
    }

    fn string(&mut self) -> Option<Vec<u8>> {
        self.0 = self.0.strip_prefix(&[STRING])?;
        let mut bytes = Vec::new();
        loop {
            let len = self.0.iter().position(|byte| *byte == 0)?;
            bytes.extend_from_slice(self.0.split_off(..len)?);
            match self.0.split_off(..2)? {
                [_, 0] => return Some(bytes),
                [_, 0xff] => bytes.push(0),
                _ => return None,
            }
        }
    }
}

macro_rules! integers {
    ($($type:ty),*; |$value:ident| $parts:expr) => {$(
        impl AsKey for $type {
            #[inline]
            fn write(&self, out: &mut KeyWriter) {
                let $value = *self;
                let (bits, is_negative) = $parts;
                out.integer(bits, is_negative);
            }
        }

        impl Key for $type {
            fn read(from: &mut KeyReader<'_>) -> Option<Self> {
                from.integer()
            }
        }
    )*};
}

integers!(u8, u16, u32, u64; |value| (u128::from(value), false));
integers!(u128; |value| (value, false));
integers!(usize; |value| (value as u128, false));
integers!(i8, i16, i32, i64; |value| (i128::from(value).cast_unsigned(), value < 0));
integers!(i128; |value| (value.cast_unsigned(), value < 0));

impl AsKey for bool {
    fn write(&self, out: &mut KeyWriter) {
        u8::from(*self).write(out);
    }
}

impl Key for bool {
    fn read(from: &mut KeyReader<'_>) -> Option<Self> {
        u8::read(from)?.try_into().ok()
    }
}

macro_rules! strings {
    ($($type:ty),*) => {$(
        impl AsKey for $type {
            fn write(&self, out: &mut KeyWriter) {
                out.string(self.as_ref());
            }
        }
    )*};
}

strings!(str, String, [u8], Vec<u8>, Bytes);

impl Key for String {
    fn read(from: &mut KeyReader<'_>) -> Option<Self> {
        Self::from_utf8(from.string()?).ok()
    }
}

impl Key for Vec<u8> {
    fn read(from: &mut KeyReader<'_>) -> Option<Self> {
        from.string()
    }
}

impl Key for Bytes {
    fn read(from: &mut KeyReader<'_>) -> Option<Self> {
        from.string().map(Self::from)
    }
}

impl<const N: usize> AsKey for [u8; N] {
    fn write(&self, out: &mut KeyWriter) {
        out.string(self);
    }
}

impl<const N: usize> Key for [u8; N]
where
    Self: Serialize + DeserializeOwned,
{
    fn read(from: &mut KeyReader<'_>) -> Option<Self> {
        from.string()?.try_into().ok()
    }
}

macro_rules! tuples {
    ($(($($part:ident $index:tt),*)),*) => {$(
        impl<$($part: AsKey),*> AsKey for ($($part,)*) {
            #[inline]
            fn write(&self, out: &mut KeyWriter) {
                $(self.$index.write(out);)*
            }
        }

        impl<$($part: Key),*> Key for ($($part,)*) {
            fn read(from: &mut KeyReader<'_>) -> Option<Self> {
                Some(($($part::read(from)?,)*))
            }
        }
    )*};
}

tuples!((A 0, B 1), (A 0, B 1, C 2), (A 0, B 1, C 2, D 3));
