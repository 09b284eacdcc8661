//! [`Guide`]: finds out a group's key and its current validators, trusting no single node.

use {
    crate::{
        certificate::Certificate,
        charter::Charter,
        keys::ReceiptKey,
        planted::{Plant, planted},
        roster::{Roster, Tally},
    },
    bytes::Bytes,
    mosaik::{Digest, PeerId},
    serde::{Deserialize, Serialize},
    std::collections::BTreeSet,
};

/// What a node says of its group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Introduction {
    pub(crate) key: Bytes,
    /// The validators, and a certificate whose header names them.
    pub(crate) roster: Option<(Roster, Certificate)>,
}

#[derive(Debug)]
pub(crate) struct Guide {
    pub(crate) key: Option<ReceiptKey>,
    pub(crate) roster: Roster,
    /// The hash of the key that each validator has named.
    pub(crate) keys: Tally<Digest>,
    /// The key that f + 1 of the validators have named last, as its address.
    pub(crate) confirmed: Option<Digest>,
    /// The nodes that have sent a forged roster. Checking one takes a pairing.
    forgers: BTreeSet<PeerId>,
}

impl Guide {
    pub(crate) fn new(charter: &Charter) -> Self {
        Self {
            key: charter.key(),
            roster: charter.roster().clone(),
            keys: Tally::new(),
            confirmed: None,
            forgers: BTreeSet::new(),
        }
    }

    /// Returns whether the validators have founded the group anew, with another key.
    pub(crate) fn has_key_changed(&self) -> bool {
        let both = self.key.zip(self.confirmed);
        both.is_some_and(|(key, confirmed)| key.address() != confirmed)
    }

    /// Takes a roster that is known to be genuine.
    pub(crate) fn adopt(&mut self, roster: &Roster) {
        if roster.epoch > self.roster.epoch {
            self.roster = roster.clone();
        }
    }

    /// Returns `false` if the introduction is forged.
    pub(crate) fn hear(&mut self, from: PeerId, introduction: &Introduction) -> bool {
        let address = Digest::hash(&introduction.key);
        if (self.keys.report(from, address, &self.roster.validators)).is_some() {
            self.confirmed = Some(address);
            self.key = (self.key).or_else(|| ReceiptKey::from_bytes(&introduction.key).ok());
        }
        if !self.forgers.contains(&from) && !self.read_roster(introduction) {
            self.forgers.insert(from);
            return false;
        }
        true
    }

    /// Takes a later roster from anybody. Returns `false` if it is forged.
    pub(crate) fn read_roster(&mut self, introduction: &Introduction) -> bool {
        if let (Some(key), Some((roster, certificate))) = (&self.key, &introduction.roster)
            && roster.epoch > self.roster.epoch
            && key.to_bytes() == introduction.key
        {
            let is_genuine =
                certificate.header.roster == roster.digest() && certificate.is_signed_by(key);
            if !is_genuine && !planted(Plant::TrustsRosters) {
                return false;
            }
            self.adopt(roster);
        }
        true
    }
}
