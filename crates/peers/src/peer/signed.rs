//! [`SignedPeerEntry`]: an entry signed by its peer.

use {
    crate::peer::{Error, PeerEntry, signature::Statement},
    core::ops::Deref,
    iroh::{SecretKey, Signature},
    mosaik_primitives::codec,
    serde::{Deserialize, Deserializer, Serialize, de},
};

/// A [`PeerEntry`] signed by the peer that it describes.
///
/// It can only be created by [`PeerEntry::sign`] or by deserialisation, which verifies the
/// signature. Its content is therefore what the peer said. It may be outdated, and the peer may not
/// have told the truth.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SignedPeerEntry(PeerEntry, Signature);

impl SignedPeerEntry {
    pub(crate) fn sign(entry: PeerEntry, secret: &SecretKey) -> Result<Self, Error> {
        if secret.public() != *entry.id() {
            return Err(Error::InvalidSecretKey(*entry.id(), secret.public()));
        }
        let statement = Statement::Entry(entry.update_version());
        let signature = statement.sign(secret, entry.network_id(), &entry.entry_digest());
        Ok(Self(entry, signature))
    }

    pub(crate) fn verify(entry: PeerEntry, signature: Signature) -> Result<Self, Error> {
        let digest = entry.entry_digest();
        let statement = Statement::Entry(entry.update_version());
        if statement.verify(&signature, entry.network_id(), entry.id(), &digest) {
            Ok(Self(entry, signature))
        } else {
            Err(Error::InvalidSignature)
        }
    }

    /// Returns the entry without its signature.
    pub fn into_unsigned(self) -> PeerEntry {
        self.0
    }

    pub(crate) fn encode(&self) -> bytes::Bytes {
        codec::try_serialize(self).expect("an entry in memory always encodes")
    }
}

impl<'de> Deserialize<'de> for SignedPeerEntry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (entry, signature) = Deserialize::deserialize(deserializer)?;
        Self::verify(entry, signature).map_err(de::Error::custom)
    }
}

impl Deref for SignedPeerEntry {
    type Target = PeerEntry;

    fn deref(&self) -> &PeerEntry {
        &self.0
    }
}

impl AsRef<PeerEntry> for SignedPeerEntry {
    fn as_ref(&self) -> &PeerEntry {
        &self.0
    }
}

impl AsRef<Signature> for SignedPeerEntry {
    fn as_ref(&self) -> &Signature {
        &self.1
    }
}

impl From<&Self> for SignedPeerEntry {
    fn from(entry: &Self) -> Self {
        entry.clone()
    }
}

impl From<SignedPeerEntry> for PeerEntry {
    fn from(entry: SignedPeerEntry) -> Self {
        entry.0
    }
}

impl From<&SignedPeerEntry> for PeerEntry {
    fn from(entry: &SignedPeerEntry) -> Self {
        entry.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::util::NetworkId, iroh::EndpointAddr};

    fn secret() -> SecretKey {
        SecretKey::from_bytes(&[1; 32])
    }

    fn entry() -> PeerEntry {
        let address = EndpointAddr::new(secret().public());
        PeerEntry::starting_now(NetworkId::from("net"), address)
    }

    #[test]
    fn only_the_peer_itself_can_sign() {
        assert!(entry().sign(&secret()).is_ok());
        let other = SecretKey::from_bytes(&[2; 32]);
        assert!(matches!(
            entry().sign(&other),
            Err(Error::InvalidSecretKey(_, _))
        ));
    }

    #[test]
    fn deserialisation_verifies() {
        let signed = entry().sign(&secret()).unwrap();
        let back: SignedPeerEntry = codec::deserialize(signed.encode()).unwrap();
        assert_eq!(back, signed);
        let text = serde_json::to_string(&signed).unwrap();
        assert_eq!(
            serde_json::from_str::<SignedPeerEntry>(&text).unwrap(),
            signed
        );

        let forged = SignedPeerEntry(entry().add_tags("forged"), signed.1);
        assert!(codec::deserialize::<SignedPeerEntry>(forged.encode()).is_err());
        let text = serde_json::to_string(&forged).unwrap();
        assert!(serde_json::from_str::<SignedPeerEntry>(&text).is_err());
    }

    #[test]
    fn changing_any_encoded_byte_fails_decoding() {
        let signed = entry().add_tags("t").sign(&secret()).unwrap();
        let bytes = signed.encode();
        for at in 0..bytes.len() {
            let mut changed = bytes.to_vec();
            changed[at] ^= 1;
            let decoded = codec::deserialize::<SignedPeerEntry>(&changed);
            assert!(decoded.is_err(), "byte {at} is not covered");
        }
    }
}
