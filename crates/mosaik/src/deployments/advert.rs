//! [`Advert`]: a server's claim, in its discovery entry, that it serves a deployment.
//!
//! Any peer can publish any advert, so their number and size are bounded when they are read.

use {
    super::{
        error::ServeError,
        fingerprint::{DeploymentId, FieldDigest, Fingerprint, Intent},
    },
    mosaik_peers::peer::{PeerEntry, Ticket, TicketClass},
    mosaik_primitives::codec::Versioned,
    serde::{Deserialize, Serialize},
    std::collections::HashSet,
};

pub(super) const CLASS: TicketClass =
    TicketClass::from_bytes(*b"mosaik.deployments.advert.v1\0\0\0\0");
/// Maximum number of deployments that one node serves.
pub(super) const MAX_ADVERTS: usize = 256;
pub(super) const MAX_ADVERT_BYTES: usize = 16 << 10;
/// Maximum number of names that a mismatch takes from a peer's advert, and their length.
const MAX_FOREIGN_NAMES: usize = 16;
const MAX_NAME_CHARS: usize = 64;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Advert {
    pub(super) intent: Intent,
    pub(super) id: DeploymentId,
    pub(super) epoch: u32,
    fields: Vec<FieldDigest>,
    items: Vec<FieldDigest>,
    rules: Vec<FieldDigest>,
}

impl Versioned for Advert {
    const VERSION: u16 = 1;
}

/// Another deployment that a peer advertises under the same instance id.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mismatch {
    /// The other deployment's id.
    pub deployment: DeploymentId,
    /// The other deployment's epoch.
    pub epoch: u32,
    /// The names of the fields that differ or that only one side has. An item of the surface
    /// appears as `name()`. Names that come from the peer are escaped and safe to print.
    pub differing: Vec<String>,
}

impl Advert {
    pub(super) fn of(fingerprint: &Fingerprint) -> Self {
        Self {
            intent: fingerprint.intent.clone(),
            id: fingerprint.id(),
            epoch: fingerprint.epoch(),
            fields: fingerprint.fields.clone(),
            items: fingerprint.items.clone(),
            rules: fingerprint.rules.clone(),
        }
    }

    pub(super) fn to_ticket(&self) -> Result<Ticket, ServeError> {
        let data = self.to_versioned().expect("an advert always encodes");
        if data.len() > MAX_ADVERT_BYTES {
            return Err(ServeError::AdvertTooLarge { bytes: data.len() });
        }
        Ok(Ticket::new(CLASS, data))
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        Self::from_versioned(bytes, MAX_ADVERT_BYTES).ok()
    }

    /// Returns a peer's adverts, except those that are malformed or of a later format.
    pub(super) fn all_of(peer: &PeerEntry) -> impl Iterator<Item = Self> {
        let tickets = peer.tickets_of(CLASS).take(MAX_ADVERTS);
        tickets.filter_map(|ticket| Self::decode(ticket.data()))
    }

    pub(super) fn compare(&self, ours: &Fingerprint) -> Mismatch {
        let mut differing = differences(&ours.fields, &self.fields);
        differing.extend(differences(&ours.items, &self.items));
        // The rules are functions of the configuration, so they would mostly repeat the above.
        if differing.is_empty() {
            differing = differences(&ours.rules, &self.rules);
        }
        Mismatch {
            deployment: self.id,
            epoch: self.epoch,
            differing,
        }
    }
}

/// Returns the names of the digests that only one side has.
fn differences(ours: &[FieldDigest], theirs: &[FieldDigest]) -> Vec<String> {
    let mut names: Vec<String> = missing(ours, theirs).map(str::to_owned).collect();
    let known = names.len();
    for name in missing(theirs, ours) {
        if names.len() == known + MAX_FOREIGN_NAMES {
            break;
        }
        let shown = name.chars().take(MAX_NAME_CHARS);
        let shown: String = shown.flat_map(char::escape_debug).collect();
        if !names.iter().any(|other| *other == name || *other == shown) {
            names.push(shown);
        }
    }
    names
}

fn missing<'f>(of: &'f [FieldDigest], from: &[FieldDigest]) -> impl Iterator<Item = &'f str> {
    let present: HashSet<[u8; 8]> = from.iter().map(|field| field.digest).collect();
    let absent = of
        .iter()
        .filter(move |field| !present.contains(&field.digest));
    absent.map(|field| field.name.as_str())
}

mosaik_peers::util::pinned::shapes!("adverts": Advert);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_from_a_peer_are_few_short_and_printable() {
        let field = |number: u64| FieldDigest {
            name: format!("{number}\x1b[2J\n\u{202e}{}", "x".repeat(999)),
            digest: number.to_le_bytes(),
        };
        let names = differences(&[], &(0..100).map(field).collect::<Vec<_>>());
        assert_eq!(names.len(), MAX_FOREIGN_NAMES);
        for name in names {
            assert!(name.len() < 100 && name.chars().all(|character| character.is_ascii_graphic()));
        }
    }
}
