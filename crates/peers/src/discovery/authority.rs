//! [`Keys`]: signing, verification and entry decoding for the sans-I/O catalog machine.

use {
    super::gate::Gate,
    crate::{
        peer::{Life, PeerEntry, SignedPeerEntry},
        util::{BoundedMap, NetworkId, PeerId, push_bounded},
    },
    iroh::{SecretKey, Signature as IrohSignature},
    mosaik_primitives::{Digest, codec, time::UnixMillis},
    mosaik_protocol::catalog::{Authority, EntryFault, Head, NodeKey, Signature, Topic},
    parking_lot::Mutex,
    std::{collections::VecDeque, sync::Arc},
};

/// Capacity of the cache of decoded entries. One catalog sync brings at most a few hundred.
const RECENT_CAPACITY: usize = 512;
/// Capacity of the cache of verified entry headers. Each header takes about 100 bytes.
const HEAD_CACHE_CAPACITY: usize = 4_096;

/// Entries by the digest of their bytes, in the order they were verified.
type Recent = VecDeque<(Digest, Arc<SignedPeerEntry>)>;

/// Signs with the local key, verifies peers' signatures, and decodes entries.
#[derive(Debug)]
pub(super) struct Keys {
    secret: SecretKey,
    network: NetworkId,
    verified: Verified,
    heads: Mutex<HeadCache>,
    life: Life,
    gate: Gate,
}

/// Caches the headers of verified entries. The same entry arrives over many paths, and verifying
/// its signature is the main cost of handling each copy.
type HeadCache = BoundedMap<Digest, Head, HEAD_CACHE_CAPACITY>;

/// The most recently seen entry that another process signed with this node's key.
type Foreign = Arc<Mutex<Option<Arc<SignedPeerEntry>>>>;

/// Gives access to the entries that [`Keys`] has verified.
#[derive(Clone, Debug, Default)]
pub(super) struct Verified {
    /// Recently verified entries in decoded form. The catalog state machine outputs entries as
    /// raw bytes, and this cache avoids decoding them a second time.
    recent: Arc<Mutex<Recent>>,
    other_life: Foreign,
}

impl Keys {
    pub(super) fn new(
        secret: SecretKey,
        network: NetworkId,
        life: Life,
        gate: Gate,
    ) -> (Self, Verified) {
        let verified = Verified::default();
        let keys = Self {
            secret,
            network,
            verified: verified.clone(),
            heads: Mutex::default(),
            life,
            gate,
        };
        (keys, verified)
    }

    fn check(&self, bytes: &[u8]) -> Result<SignedPeerEntry, EntryFault> {
        let (entry, signature): (PeerEntry, IrohSignature) =
            codec::decode_bounded(bytes, usize::MAX).map_err(|_| EntryFault::Malformed)?;
        if *entry.network_id() != self.network {
            return Err(EntryFault::DifferentNetwork);
        }
        let signed =
            SignedPeerEntry::verify(entry, signature).map_err(|_| EntryFault::Signature)?;
        // Require the canonical encoding, so that all copies of an entry have the same digest.
        if signed.encode() != bytes {
            return Err(EntryFault::Malformed);
        }
        Ok(signed)
    }
}

impl Authority for Keys {
    fn sign(&self, statement: &[u8]) -> Signature {
        Signature::from_bytes(self.secret.sign(statement).to_bytes())
    }

    fn verify(&self, peer: &NodeKey, statement: &[u8], signature: &Signature) -> bool {
        let signature = IrohSignature::from_bytes(&signature.to_bytes());
        peer_id(peer).is_some_and(|peer| peer.verify(statement, &signature).is_ok())
    }

    fn inspect(&self, entry: &[u8]) -> Result<Head, EntryFault> {
        let digest = Digest::hash(entry);
        // Use cached results only if no ticket is required, since tickets can become invalid.
        if self.gate.is_open() {
            if let Some(known) = find(&self.verified.recent.lock(), &digest) {
                return Ok(head(known));
            }
            let known = self.heads.lock().get(&digest).copied();
            if let Some(head) = known {
                return Ok(head);
            }
        }
        let signed = self.check(entry)?;
        let head = head(&signed);
        let signed = Arc::new(signed);
        if !self.gate.admits(&signed) {
            return Err(EntryFault::NotAdmitted);
        }
        self.heads.lock().insert(digest, head);
        if *signed.id() == self.secret.public() && signed.life() != self.life {
            *self.verified.other_life.lock() = Some(Arc::clone(&signed));
        }
        self.verified.remember(digest, signed);
        Ok(head)
    }

    fn topics(&self, entry: &[u8]) -> Vec<Topic> {
        if let Some(known) = find(&self.verified.recent.lock(), &Digest::hash(entry)) {
            return known.topics();
        }
        // Skip the signature check, because a copy of this entry has already been verified.
        codec::decode_bounded::<(PeerEntry, IrohSignature)>(entry, usize::MAX)
            .map_or_else(|_| Vec::new(), |(entry, _)| entry.topics())
    }

    fn is_idle(&self, entry: &[u8]) -> bool {
        codec::decode_bounded::<(PeerEntry, IrohSignature)>(entry, usize::MAX)
            .is_ok_and(|(entry, _)| entry.is_idle())
    }
}

impl Verified {
    /// Returns the decoded form of an entry that the catalog has already verified.
    pub(super) fn take(&self, digest: &Digest, bytes: &[u8]) -> Arc<SignedPeerEntry> {
        if let Some(entry) = find(&self.recent.lock(), digest) {
            return Arc::clone(entry);
        }
        let entry = codec::deserialize(bytes).expect("the catalog holds only verified entries");
        Arc::new(entry)
    }

    pub(super) fn remember(&self, digest: Digest, entry: Arc<SignedPeerEntry>) {
        let mut recent = self.recent.lock();
        push_bounded(&mut recent, (digest, entry), RECENT_CAPACITY);
    }

    /// Takes the entry that another process signed with this node's key, if one has arrived.
    pub(super) fn take_other_incarnation(&self) -> Option<Arc<SignedPeerEntry>> {
        self.other_life.lock().take()
    }

    /// Clears the decoded entries once the driver has used them.
    pub(super) fn clear(&self) {
        self.recent.lock().clear();
    }
}

fn find<'a>(recent: &'a Recent, digest: &Digest) -> Option<&'a Arc<SignedPeerEntry>> {
    recent
        .iter()
        .rev()
        .find(|(known, _)| known == digest)
        .map(|(_, entry)| entry)
}

fn head(entry: &SignedPeerEntry) -> Head {
    let version = entry.update_version();
    Head {
        peer: node_key(entry.id()),
        version: version.into(),
        issued: UnixMillis(entry.updated_ms()),
    }
}

pub(super) fn node_key(peer: &PeerId) -> NodeKey {
    NodeKey(*peer.as_bytes())
}

/// Returns `None` if `key` is not a valid public key.
pub(super) fn peer_id(key: &NodeKey) -> Option<PeerId> {
    PeerId::from_bytes(&key.0).ok()
}
