//! Signatures that a node makes with its key. The catalog protocol signs its messages separately.
//!
//! Each signature includes its purpose and the network and peer ids, to prevent replay elsewhere.

use {
    super::PeerEntryVersion,
    crate::util::{NetworkId, PeerId},
    iroh::{SecretKey, Signature},
    mosaik_primitives::Digest,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Statement {
    /// The digest of one version of the signer's catalog entry.
    Entry(PeerEntryVersion),
    /// The digest of the file through which the signer announces itself to nodes on its machine.
    /// Notes need no version, because each note overwrites the previous one.
    Note,
    /// The digest of the signer's DHT record.
    Record,
    /// A proof that the signer holds the key, sent to another process that uses the same key.
    /// It is valid only on the connection that it was made for.
    Duplicate,
}

impl Statement {
    const fn domain(self) -> &'static [u8; 24] {
        match self {
            Self::Entry(_) => b"mosaik/discovery/entry/2",
            Self::Note => b"mosaik/discovery/note/1\0",
            Self::Record => b"mosaik/discovery/dht/1\0\0",
            Self::Duplicate => b"mosaik/discovery/twin/1\0",
        }
    }

    fn message(self, network: &NetworkId, peer: &PeerId, digest: &Digest) -> [u8; 136] {
        let mut message = [0; 136];
        message[..24].copy_from_slice(self.domain());
        message[24..56].copy_from_slice(network.as_bytes());
        message[56..88].copy_from_slice(peer.as_bytes());
        message[88..120].copy_from_slice(digest.as_bytes());
        if let Self::Entry(version) = self {
            message[120..128].copy_from_slice(&version.started_ms().to_be_bytes());
            message[128..].copy_from_slice(&version.updated_us().to_be_bytes());
        }
        message
    }

    pub(crate) fn sign(
        self,
        secret: &SecretKey,
        network: &NetworkId,
        digest: &Digest,
    ) -> Signature {
        secret.sign(&self.message(network, &secret.public(), digest))
    }

    pub(crate) fn verify(
        self,
        signature: &Signature,
        network: &NetworkId,
        peer: &PeerId,
        digest: &Digest,
    ) -> bool {
        peer.verify(&self.message(network, peer, digest), signature)
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_is_valid_for_one_statement_only() {
        let secret = SecretKey::from_bytes(&[7; 32]);
        let network = NetworkId::from("net");
        let digest = Digest::from("entry");
        let version = PeerEntryVersion::from_parts(1, 2);
        let peer = secret.public();
        let entry = Statement::Entry(version);
        let signature = entry.sign(&secret, &network, &digest);
        let check = |statement: Statement, network: &NetworkId, peer: &PeerId, digest: &Digest| {
            statement.verify(&signature, network, peer, digest)
        };
        assert!(check(entry, &network, &peer, &digest));
        assert!(!check(Statement::Note, &network, &peer, &digest));
        assert!(!check(entry, &NetworkId::from("other"), &peer, &digest));
        let later = Statement::Entry(version.next(3));
        assert!(!check(later, &network, &peer, &digest));
        assert!(!check(entry, &network, &peer, &digest.hashed()));
        let stranger = SecretKey::from_bytes(&[8; 32]).public();
        assert!(!check(entry, &network, &stranger, &digest));
        // Only the purpose distinguishes a note from an entry whose version is zero.
        let zero = Statement::Entry(PeerEntryVersion::default()).sign(&secret, &network, &digest);
        assert!(!Statement::Note.verify(&zero, &network, &peer, &digest));
    }
}
