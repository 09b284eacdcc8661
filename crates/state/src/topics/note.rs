//! The note of a record: the origin of a dead letter, followed by an [`Annex`].
//!
//! A stored note may end after its origin. One that has an annex but no origin starts with [`NO_ORIGIN`].

use {
    crate::{collections::Raw, stored::NO_ORIGIN},
    serde::{Deserialize, Serialize},
};

/// The limit on an item's encoded headers: their names and values, with about two more bytes for
/// each.
pub const MAX_HEADER_BYTES: usize = 4 << 10;

/// The stored form of `mosaik::topics::DeadLetter`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Origin<'a> {
    pub group: &'a str,
    pub offset: u64,
    pub deliveries: u32,
    pub reason: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Annex<'a> {
    pub due: Option<u64>,
    /// Consecutive pairs of a name and a value.
    #[serde(borrow)]
    pub headers: Raw<'a>,
    /// For a dead letter, the time of the original item, and its last worker.
    pub time: Option<u64>,
    pub worker: Option<&'a str>,
}

impl Annex<'_> {
    pub const EMPTY: Self = Self {
        due: None,
        headers: Raw(&[]),
        time: None,
        worker: None,
    };
}

#[derive(Clone, Copy, Debug)]
pub struct Note<'a> {
    pub origin: Option<Origin<'a>>,
    pub annex: Annex<'a>,
}

impl<'a> Note<'a> {
    /// Leaves out the parts that are malformed. Only the item's publisher can have caused that.
    pub fn decode(bytes: &'a [u8]) -> Self {
        let (origin, rest) = match bytes.strip_prefix(&NO_ORIGIN) {
            Some(rest) => (None, rest),
            None => postcard::take_from_bytes(bytes)
                .map_or((None, &[][..]), |(origin, rest)| (Some(origin), rest)),
        };
        let annex = postcard::from_bytes(rest).unwrap_or(Annex::EMPTY);
        Self { origin, annex }
    }

    pub fn encode(&self) -> Vec<u8> {
        match (&self.origin, self.annex == Annex::EMPTY) {
            (None, true) => Ok(Vec::new()),
            (None, false) => postcard::to_extend(&self.annex, NO_ORIGIN.to_vec()),
            (Some(origin), true) => postcard::to_allocvec(origin),
            (Some(origin), false) => postcard::to_allocvec(&(origin, &self.annex)),
        }
        .expect("numbers, text and bytes can be encoded")
    }
}

pub fn encode_headers<'a>(headers: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<u8> {
    headers.into_iter().fold(Vec::new(), |all, header| {
        postcard::to_extend(&header, all).expect("text can be encoded")
    })
}

pub fn decode_headers(mut bytes: &[u8]) -> impl Iterator<Item = (&str, &str)> {
    core::iter::from_fn(move || {
        let header;
        (header, bytes) = postcard::take_from_bytes(bytes).ok()?;
        Some(header)
    })
}
