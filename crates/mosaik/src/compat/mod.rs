//! Translates typed values to and from the bytes, prefixes and sentinels of released versions (ADR 62).
//!
//! No other folder of the library knows those forms. The stored ones are in `mosaik_state`'s folder of the same name.

pub(crate) mod collections;
pub(crate) mod envelope;
mod features;
pub(crate) mod registry;
#[cfg(test)]
mod tests;
pub(crate) use crate::util::texts;
pub(crate) mod topics;
pub(crate) mod variants;

pub(crate) use features::Features;
use mosaik_state::request::Refusal;

/// Released clients recognise a denial only by the prefix of its text.
fn released_text<E>(refusal: &Refusal<E>, text: String) -> String {
    if refusal.is_denial() && texts::denial(&text).is_none() {
        format!("{}{text}", texts::DENIED)
    } else {
        text
    }
}
