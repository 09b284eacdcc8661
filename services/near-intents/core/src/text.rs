//! Serde and base58 helpers for values that are strings in JSON.

use {
    core::{fmt, marker::PhantomData, str::FromStr},
    serde::de::{self, Visitor},
};

pub(crate) struct FromText<T>(pub(crate) PhantomData<T>);

impl<T: FromStr<Err: fmt::Display>> Visitor<'_> for FromText<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(E::custom)
    }
}

/// Implements `Serialize` and `Deserialize` through `Display` and `FromStr`.
macro_rules! serde_as_text {
    ($($name:ty),+ $(,)?) => {$(
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                from.deserialize_str(crate::text::FromText(core::marker::PhantomData))
            }
        }
    )+};
}

/// Serializes byte-array newtypes as strings in human-readable formats and as bytes otherwise.
macro_rules! serde_as_text_or_bytes {
    ($($name:ident),+ $(,)?) => {$(
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                if to.is_human_readable() {
                    to.collect_str(self)
                } else {
                    self.0.serialize(to)
                }
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                if from.is_human_readable() {
                    from.deserialize_str(crate::text::FromText(core::marker::PhantomData))
                } else {
                    serde::Deserialize::deserialize(from).map(Self)
                }
            }
        }
    )+};
}

/// Implements `Debug` through `Display`.
macro_rules! debug_as_text {
    ($($name:ident),+) => {$(
        impl core::fmt::Debug for $name {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                core::fmt::Display::fmt(self, f)
            }
        }
    )+};
}

pub(crate) use {debug_as_text, serde_as_text, serde_as_text_or_bytes};

/// Decodes base58 text into exactly `N` bytes.
///
/// Decoding base58 takes quadratic time, so overlong input is rejected up front.
pub(crate) fn base58<const N: usize>(text: &str) -> Option<[u8; N]> {
    if text.len() > 2 * N {
        return None;
    }
    let mut bytes = [0; N];
    let len = bs58::decode(text).onto(&mut bytes).ok()?;
    (len == N).then_some(bytes)
}

pub(crate) fn write_base58(bytes: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str(&bs58::encode(bytes).into_string())
}
