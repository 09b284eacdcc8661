//! [`Location`]: where a node says that it runs.
//!
//! A location is published as a ticket, because the encoding of an entry is signed and cannot gain
//! a field.

use {
    super::{PeerEntry, Ticket, TicketClass},
    core::{fmt, str::FromStr},
};

const CLASS: TicketClass = TicketClass::from_bytes(*b"mosaik ticket: node location, v1");
const MAX_BYTES: usize = 128;

/// A path from the widest area to the narrowest, such as `eu/frankfurt/a`.
///
/// Two nodes are nearer the more leading parts they share. Parsing ignores case, empty parts, and spaces
/// around parts. A node can claim any location, so do not use one for access control.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Location(String);

/// The text is not a [`Location`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected a location such as eu/frankfurt/a: at most {MAX_BYTES} bytes of letters, digits and `/-_.`"
)]
#[non_exhaustive]
pub struct InvalidLocation;

impl FromStr for Location {
    type Err = InvalidLocation;

    fn from_str(text: &str) -> Result<Self, InvalidLocation> {
        let parts = text
            .split('/')
            .map(str::trim)
            .filter(|part| !part.is_empty());
        let path = parts.collect::<Vec<_>>().join("/").to_lowercase();
        let is_valid = (1..=MAX_BYTES).contains(&path.len())
            && path
                .chars()
                .all(|character| character.is_alphanumeric() || "/-_.".contains(character));
        is_valid.then_some(Self(path)).ok_or(InvalidLocation)
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl Location {
    #[doc(hidden)]
    pub fn into_ticket(self) -> Ticket {
        Ticket::new(CLASS, self.0.into())
    }

    /// Returns how many leading parts the two paths share.
    #[doc(hidden)]
    pub fn shared_parts(&self, other: &Self) -> u32 {
        self.distance(None) - self.distance(Some(other))
    }

    /// Returns how many parts of this path `other` does not share.
    fn distance(&self, other: Option<&Self>) -> u32 {
        let mut theirs = other.into_iter().flat_map(|location| location.0.split('/'));
        self.0
            .split('/')
            .skip_while(|part| theirs.next() == Some(part))
            .count() as u32
    }
}

impl PeerEntry {
    /// Returns the location that the peer states.
    pub fn location(&self) -> Option<Location> {
        let ticket = self
            .tickets_of(CLASS)
            .find(|ticket| ticket.data().len() <= MAX_BYTES)?;
        str::from_utf8(ticket.data()).ok()?.parse().ok()
    }

    /// Returns this peer's distance from a node at `own`. If `own` is `None`, all peers are equally
    /// near.
    #[doc(hidden)]
    pub fn distance_from(&self, own: Option<&Location>) -> u32 {
        own.map_or(0, |own| own.distance(self.location().as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_leading_parts_make_nodes_near() {
        let own: Location = " /EU / Zürich//a/\r".parse().unwrap();
        assert_eq!(own.to_string(), "eu/zürich/a");
        let others = ["eu/zürich/a/1", "eu/zürich/ab", "eu", "us/zürich/a", ""];
        assert_eq!(
            others.map(|other| own.distance(other.parse().ok().as_ref())),
            [0, 1, 2, 3, 3]
        );
        for text in [
            "/",
            "eu\\a",
            "eu,us",
            "a\u{1b}b",
            &"a".repeat(MAX_BYTES + 1),
        ] {
            assert_eq!(text.parse::<Location>(), Err(InvalidLocation));
        }
    }
}
