//! [`Canonical`]: the encoding of the values from which ids are computed.

use {
    bytes::Bytes,
    core::time::Duration,
    iroh::PublicKey,
    mosaik_primitives::Digest,
    std::{borrow::Cow, collections::BTreeSet, sync::Arc},
};

/// A value with exactly one encoding, which is the same on every platform and in every version.
///
/// | type | encoding |
/// |---|---|
/// | integers | little-endian; `usize` as `u64` |
/// | `bool` | one byte, 0 or 1 |
/// | `Duration` | the seconds as `u64`, then the nanoseconds as `u32` |
/// | text, arrays, slices, `Vec`, `BTreeSet`, `Bytes` | the length as `u64`, then the elements |
/// | `Digest`, `PeerId` | as `[u8; 32]` |
/// | `Option` | 0, or 1 and the value |
/// | tuples | their elements |
/// | references, `Box`, `Arc`, `Cow` | the value |
///
/// Floating-point numbers are left out, because equal numbers can have different bits. To encode
/// an enum, write a number for the variant and then the variant's fields.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be part of a deployment's id",
    note = "mark an `Access` with `#[access(n)]`, and another `Configuration` with `#[nested(n)]`",
    note = "use an integer instead of a floating-point number, or implement `Canonical`"
)]
pub trait Canonical {
    /// Appends the encoding to `out`.
    ///
    /// The encoding of a value must not be a prefix of another value's encoding, or equal to it.
    /// Otherwise two different configurations could have the same id.
    fn encode(&self, out: &mut Vec<u8>);
}

pub(super) fn encoded(value: &(impl Canonical + ?Sized)) -> Vec<u8> {
    let mut out = Vec::new();
    value.encode(&mut out);
    out
}

/// Hashes `value` for one purpose, so that hashes for different purposes never collide.
pub(super) fn hash(purpose: &str, value: &impl Canonical) -> Digest {
    let context = format!("mosaik deployment v1 {purpose}");
    Digest::from_bytes(blake3::derive_key(&context, &encoded(value)))
}

macro_rules! integers {
    ($($int:ty),*) => {$(
        impl Canonical for $int {
            fn encode(&self, out: &mut Vec<u8>) {
                out.extend(self.to_le_bytes());
            }
        }
    )*};
}
integers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128);

/// Implements the trait for types that are encoded as another value.
macro_rules! encoded_as {
    ($([$($generics:tt)*] $type:ty: |$value:ident| $other:expr;)*) => {$(
        impl<$($generics)*> Canonical for $type {
            fn encode(&self, out: &mut Vec<u8>) {
                let $value = self;
                Canonical::encode($other, out);
            }
        }
    )*};
}
encoded_as! {
    [] usize: |number| &(*number as u64);
    [] bool: |flag| &u8::from(*flag);
    [] Duration: |time| &(time.as_secs(), time.subsec_nanos());
    [] str: |text| text.as_bytes();
    [] String: |text| text.as_bytes();
    [] Bytes: |bytes| &bytes[..];
    [] Digest: |digest| digest.as_bytes();
    [] PublicKey: |key| key.as_bytes();
    [T: Canonical, const N: usize] [T; N]: |array| array.as_slice();
    [T: Canonical] Vec<T>: |vector| vector.as_slice();
    [T: Canonical] BTreeSet<T>: |set| &set.iter().collect::<Vec<_>>();
    [T: Canonical + ?Sized] &T: |reference| *reference;
    [T: Canonical + ?Sized] Box<T>: |boxed| &**boxed;
    [T: Canonical + ?Sized] Arc<T>: |shared| &**shared;
    [T: Canonical + ToOwned + ?Sized] Cow<'_, T>: |cow| &**cow;
}

impl<T: Canonical> Canonical for [T] {
    fn encode(&self, out: &mut Vec<u8>) {
        self.len().encode(out);
        for element in self {
            element.encode(out);
        }
    }
}

impl<T: Canonical> Canonical for Option<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.is_some().encode(out);
        if let Some(value) = self {
            value.encode(out);
        }
    }
}

macro_rules! tuples {
    ($(($($name:ident $index:tt),*))*) => {$(
        impl<$($name: Canonical),*> Canonical for ($($name,)*) {
            fn encode(&self, out: &mut Vec<u8>) {
                $(self.$index.encode(out);)*
            }
        }
    )*};
}
tuples!((A 0, B 1) (A 0, B 1, C 2) (A 0, B 1, C 2, D 3));
