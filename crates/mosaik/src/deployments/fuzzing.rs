//! The deployments' decoders, for `crate::fuzzing`.

use super::{advert::Advert, successor::Successor};

pub(crate) fn advert(bytes: &[u8]) -> bool {
    Advert::decode(bytes).is_some() | Successor::from_bytes(bytes).is_ok()
}
