//! What a restore or recovery may undo: [`Revocations`], which a backup location keeps apart from the
//! backups, and the time from which the registry's grants are in doubt.

use {
    super::{
        grants::{Change, Grant, Grants, Serial},
        registry::State,
    },
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::BTreeSet,
};

/// Everything that had been revoked at one revision of the grants. It is stored without encryption, so it
/// has no names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocations {
    pub revision: u64,
    credentials: BTreeSet<Serial>,
    /// The digests of the grants that had not been revoked.
    remaining: BTreeSet<Digest>,
}

fn digest(grant: &Grant) -> Digest {
    Digest::hash(b"mosaik grant")
        .derive(&grant.service)
        .derive(grant.right.to_string())
        .derive(&grant.objects)
        .derive(&grant.group)
}

impl Revocations {
    pub fn of(grants: &Grants) -> Self {
        Self {
            revision: grants.revision,
            credentials: grants.revoked.clone(),
            remaining: grants.list(None).iter().map(digest).collect(),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        postcard::to_allocvec(self).expect("numbers can be encoded")
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }

    /// Returns the changes that revoke whatever `grants` still allow, but these revocations do not.
    pub fn missing_from(&self, grants: &Grants, now: u64) -> Vec<Change> {
        let credentials = self.credentials.difference(&grants.revoked);
        let mut changes: Vec<_> = credentials
            .filter(|serial| !serial.has_expired(now))
            .map(|serial| Change::RevokeCredentials(*serial))
            .collect();
        let mut revoked = grants.list(None);
        revoked.retain(|grant| !self.remaining.contains(&digest(grant)));
        changes.extend((!revoked.is_empty()).then_some(Change::Revoke(revoked)));
        changes
    }
}

impl State {
    /// Returns the start of the epoch in Unix milliseconds, if a restore or recovery has begun it, and
    /// nobody has confirmed the grants since. Files from before that time may have been revoked.
    pub fn doubted_before(&self) -> Option<u64> {
        let epoch = self.directory.epoch;
        self.directory.previous_epoch()?;
        (self.grants.epoch != epoch.id).then_some(epoch.time)
    }
}

#[test]
fn the_stored_form_of_revocations_is_pinned() {
    use super::grants::Right;
    let revocations = Revocations {
        revision: 5,
        credentials: [Serial([7; 8])].into(),
        remaining: [digest(&Grant::new("web", Right::Work, "orders*"))].into(),
    };
    let grant = ["web", "work", "orders*", "web"]
        .iter()
        .fold(Digest::hash(b"mosaik grant"), |all, part| all.derive(part));
    let stored = postcard::to_extend(&grant, vec![5, 1, 7, 7, 7, 7, 7, 7, 7, 7, 1]).unwrap();
    assert_eq!(revocations.encode(), stored);
    assert_eq!(Revocations::decode(&stored), Some(revocations));
}
