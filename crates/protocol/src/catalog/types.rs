//! The data of a catalog: keys, versions, records and the three kinds of signed statements.

use {
    super::io::EntryFault,
    bytes::Bytes,
    core::fmt,
    mosaik_primitives::{Digest, ShowShort, time::UnixMillis},
    serde::{Deserialize, Serialize},
};

/// A node's public key, which identifies it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeKey(pub [u8; 32]);

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.show_short(f)
    }
}

/// A signature made with a node's key.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature([u8; 32], [u8; 32]);

impl Signature {
    /// Creates a signature from its 64 bytes, without validating them.
    pub fn from_bytes(bytes: [u8; 64]) -> Self {
        let mut halves = ([0; 32], [0; 32]);
        halves.0.copy_from_slice(&bytes[..32]);
        halves.1.copy_from_slice(&bytes[32..]);
        Self(halves.0, halves.1)
    }

    /// Returns the signature's 64 bytes.
    pub fn to_bytes(self) -> [u8; 64] {
        let mut bytes = [0; 64];
        bytes[..32].copy_from_slice(&self.0);
        bytes[32..].copy_from_slice(&self.1);
        bytes
    }
}

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Signature(..)")
    }
}

/// The version of a peer's entry. Versions are ordered by `start`, which identifies a run
/// of the node, and then by `seq`.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Version {
    /// Identifies a run of the node, and increases with every restart. By convention the start time
    /// in milliseconds since the Unix epoch, but it may lie in the future.
    pub start: u64,
    /// Increases with every change of the entry.
    pub seq: u64,
}

/// The header fields that [`Authority::inspect`] reads from a signed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The peer that signed the entry.
    pub peer: NodeKey,
    /// The entry's version.
    pub version: Version,
    /// When the entry was signed, by the signer's wall clock. Must be part of the signed data.
    pub issued: UnixMillis,
}

/// The first four bytes of the id of a stream, function, group or tag that a peer offers or seeks.
///
/// A collision only makes nodes keep a few unneeded entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Topic(pub [u8; 4]);

impl From<&Digest> for Topic {
    fn from(id: &Digest) -> Self {
        Self(*id.as_bytes().first_chunk().expect("a digest has 32 bytes"))
    }
}

/// An entry of the catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The peer that the entry describes.
    pub peer: NodeKey,
    /// The version of the entry.
    pub version: Version,
    /// The blake3 hash of `bytes`.
    pub digest: Digest,
    /// When the entry was signed, according to the signer's wall clock.
    pub issued: UnixMillis,
    /// The signed entry, as it is sent.
    pub bytes: Bytes,
    /// The peer's topics, in ascending order.
    pub topics: Box<[Topic]>,
}

impl Record {
    /// Creates a record from the bytes of an entry and the `head` that was read from them.
    pub fn new(head: Head, bytes: Bytes) -> Self {
        let Head {
            peer,
            version,
            issued,
        } = head;
        Self {
            peer,
            version,
            digest: Digest::hash(&bytes),
            issued,
            bytes,
            topics: Box::default(),
        }
    }

    /// Sets the record's topics, sorting and deduplicating them.
    #[must_use]
    pub fn about(mut self, mut topics: Vec<Topic>) -> Self {
        topics.sort_unstable();
        topics.dedup();
        self.topics = topics.into();
        self
    }
}

/// Signs, verifies and decodes on behalf of the catalog. The driver implements this trait.
///
/// The result of each method must depend only on its arguments and on `self`, not on a clock or on
/// randomness. (Ed25519 signatures are deterministic.)
pub trait Authority {
    /// Signs `statement` with this node's key.
    fn sign(&self, statement: &[u8]) -> Signature;

    /// Returns whether `signature` is a valid signature of `statement` by `peer`.
    fn verify(&self, peer: &NodeKey, statement: &[u8], signature: &Signature) -> bool;

    /// Decodes an entry received from a peer and checks its signature and network. Called with at
    /// most `Limits::entry_bytes`. Must not panic, whatever the bytes are.
    fn inspect(&self, entry: &[u8]) -> Result<Head, EntryFault>;

    /// Returns the topics of an entry, in any order. Called only with entries that
    /// [`Authority::inspect`] has accepted.
    fn topics(&self, _entry: &[u8]) -> Vec<Topic> {
        Vec::new()
    }

    /// Returns whether an accepted entry offers and uses nothing. Such a peer is rarely probed, so the
    /// driver must report [`Input::Silent`](super::Input::Silent).
    fn is_idle(&self, _entry: &[u8]) -> bool {
        false
    }
}

/// A heartbeat: at `issued`, the peer was running and had this entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// The peer that announces itself.
    pub peer: NodeKey,
    /// The version of the peer's entry.
    pub version: Version,
    /// The digest of the peer's entry.
    pub digest: Digest,
    /// When it was signed, according to the signer's wall clock.
    pub issued: UnixMillis,
    /// How often the peer has refuted a suspicion that it is down, while at this `version`.
    pub incarnation: u64,
    /// The signature of `peer` for [`Announcement::statement`].
    pub signature: Signature,
}

/// A peer's leave message. Its entries of this version and earlier ones are obsolete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Farewell {
    /// The peer that leaves.
    pub peer: NodeKey,
    /// The version of the leaving peer's last entry.
    pub version: Version,
    /// When it was signed, according to the signer's wall clock.
    pub issued: UnixMillis,
    /// The signature of `peer` for [`Farewell::statement`].
    pub signature: Signature,
}

/// A signed report that `peer` does not answer the probes of `reporter`.
///
/// The peer counts as departed after a while, and sooner if a second peer reports it, unless it
/// refutes the suspicion with an announcement of a newer version or incarnation (SWIM, section
/// 4.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspicion {
    /// The peer that does not answer.
    pub peer: NodeKey,
    /// The version of the suspected peer's entry that the reporter knows.
    pub version: Version,
    /// The highest `Announcement::incarnation` that the reporter has seen for `version`.
    pub incarnation: u64,
    /// The peer that reports it.
    pub reporter: NodeKey,
    /// The signature of `reporter` for [`Suspicion::statement`].
    pub signature: Signature,
}

/// Concatenates a domain separator, the network id and the fixed-length parts of a statement.
fn statement(context: &[u8], network: &Digest, parts: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(192);
    bytes.extend_from_slice(context);
    bytes.extend_from_slice(network.as_bytes());
    for part in parts {
        bytes.extend_from_slice(part);
    }
    bytes
}

impl Announcement {
    /// Returns the bytes to sign.
    pub fn statement(
        network: &Digest,
        peer: &NodeKey,
        version: Version,
        digest: &Digest,
        issued: UnixMillis,
        incarnation: u64,
    ) -> Vec<u8> {
        statement(
            b"mosaik/catalog/announcement/1\0",
            network,
            &[
                &peer.0,
                &version.start.to_le_bytes(),
                &version.seq.to_le_bytes(),
                digest.as_bytes(),
                &issued.0.to_le_bytes(),
                &incarnation.to_le_bytes(),
            ],
        )
    }

    /// Returns whether `peer` signed this announcement.
    pub fn verify(&self, network: &Digest, authority: &impl Authority) -> bool {
        let Self {
            peer,
            version,
            digest,
            issued,
            incarnation,
            signature,
        } = self;
        let text = Self::statement(network, peer, *version, digest, *issued, *incarnation);
        authority.verify(peer, &text, signature)
    }
}

impl Farewell {
    /// Returns the bytes to sign.
    pub fn statement(
        network: &Digest,
        peer: &NodeKey,
        version: Version,
        issued: UnixMillis,
    ) -> Vec<u8> {
        statement(
            b"mosaik/catalog/farewell/1\0",
            network,
            &[
                &peer.0,
                &version.start.to_le_bytes(),
                &version.seq.to_le_bytes(),
                &issued.0.to_le_bytes(),
            ],
        )
    }

    /// Returns whether `peer` signed this leave message.
    pub fn verify(&self, network: &Digest, authority: &impl Authority) -> bool {
        let text = Self::statement(network, &self.peer, self.version, self.issued);
        authority.verify(&self.peer, &text, &self.signature)
    }
}

impl Suspicion {
    /// Returns the bytes to sign.
    pub fn statement(
        network: &Digest,
        peer: &NodeKey,
        version: Version,
        incarnation: u64,
        reporter: &NodeKey,
    ) -> Vec<u8> {
        statement(
            b"mosaik/catalog/suspicion/1\0",
            network,
            &[
                &peer.0,
                &version.start.to_le_bytes(),
                &version.seq.to_le_bytes(),
                &incarnation.to_le_bytes(),
                &reporter.0,
            ],
        )
    }

    /// Returns whether `reporter` signed this suspicion.
    pub fn verify(&self, network: &Digest, authority: &impl Authority) -> bool {
        let Self {
            peer,
            version,
            incarnation,
            reporter,
            signature,
        } = self;
        let text = Self::statement(network, peer, *version, *incarnation, reporter);
        authority.verify(reporter, &text, signature)
    }
}
