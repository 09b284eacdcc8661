//! [`Keyring`]: the keys that a node proves to its peers, and demands of them (ADR 74).
//!
//! This module computes and validates the proofs. The links carry them, and `network` supplies the
//! keys.

use {
    super::links::Mismatch,
    crate::util::{NetworkId, PeerId, blocking, impl_debug},
    bytes::Bytes,
    core::fmt,
    mosaik_primitives::Digest,
    std::sync::Arc,
    tokio::sync::watch,
};

/// Tells users how to connect nodes that are not one user's processes on one machine.
pub const HOW_TO_SHARE: &str = "To connect other users or machines, run `mosaik key create shop.key`, and give every \
                                node a copy with `export MOSAIK_NETWORK_KEY_FILE=$PWD/shop.key`.";
/// The most keys that a node proves at once.
pub const MAX_KEYS: usize = 8;
pub(crate) const MAX_OFFER_BYTES: usize = 1 + MAX_KEYS * blake3::OUT_LEN;

/// Whom a node admits to its network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Audience {
    /// The processes of this user on this machine. This is the default.
    ThisUser,
    /// The nodes that hold one of the node's network keys, and meet its ticket rules.
    KeyHolders,
    /// The nodes with credentials or tickets that the node accepts.
    TicketHolders,
    /// Every node that knows the network's name.
    Everybody,
}

impl fmt::Display for Audience {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ThisUser => "this user's processes on this machine",
            Self::KeyHolders => "holders of the network key",
            Self::TicketHolders => "holders of credentials or tickets",
            Self::Everybody => "everybody",
        })
    }
}

/// A secret that is too costly to guess.
#[derive(Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub struct Key(pub Digest);

impl_debug! { Key {} }

impl Key {
    /// Computes the proof that `sender` gives to `receiver`. Connections authenticate both ids, so
    /// neither the receiver nor any other node can reuse it.
    fn proof(&self, network: &NetworkId, sender: &PeerId, receiver: &PeerId) -> blake3::Hash {
        blake3::Hasher::new_keyed(self.0.as_bytes())
            .update(b"mosaik network key proof")
            .update(network.as_bytes())
            .update(sender.as_bytes())
            .update(receiver.as_bytes())
            .finalize()
    }

    /// Returns a secret for another purpose, which does not reveal the key.
    pub(crate) fn derive(&self, context: &str) -> Digest {
        Digest::from_bytes(blake3::derive_key(context, self.0.as_bytes()))
    }
}

/// A node's keys. The default keyring has no keys, and demands no proof.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub enum Keyring {
    /// The network keys, which are demanded of every peer.
    Shared(watch::Receiver<Arc<[Key]>>),
    /// The keys that only this user's processes can read. `read` blocks.
    User {
        read: fn() -> Vec<Key>,
        is_demanded: bool,
    },
}

impl Default for Keyring {
    fn default() -> Self {
        Self::User {
            read: Vec::new,
            is_demanded: false,
        }
    }
}

/// What a node demands of its peers. The first byte of an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Demand {
    Nothing = 0,
    User = 1,
    Key = 2,
}

impl Keyring {
    const fn demand(&self) -> Demand {
        match self {
            Self::Shared(_) => Demand::Key,
            Self::User { is_demanded, .. } if *is_demanded => Demand::User,
            Self::User { .. } => Demand::Nothing,
        }
    }

    pub(crate) const fn demands_proof(&self) -> bool {
        !matches!(self.demand(), Demand::Nothing)
    }

    /// Returns the network keys and their changes, if the node has any.
    pub(crate) fn shared(&self) -> Option<watch::Receiver<Arc<[Key]>>> {
        match self {
            Self::Shared(keys) => Some(keys.clone()),
            Self::User { .. } => None,
        }
    }

    /// Computes both sides' proofs for a connection between `local` and `peer`, with the current keys.
    pub(crate) async fn proofs(
        &self,
        network: &NetworkId,
        local: &PeerId,
        peer: &PeerId,
    ) -> Proofs {
        let keys = match self {
            Self::Shared(keys) => keys.borrow().to_vec(),
            Self::User { read, .. } => blocking(*read).await,
        };
        let proofs = |sender, receiver| {
            let keys = keys.iter().take(MAX_KEYS);
            keys.map(|key| key.proof(network, sender, receiver))
                .collect()
        };
        Proofs {
            demand: self.demand(),
            own: proofs(local, peer),
            expected: proofs(peer, local),
        }
    }
}

/// The proofs for one connection. Each side sends one *offer*: its demand, and a proof for each of its keys.
pub(crate) struct Proofs {
    demand: Demand,
    own: Vec<blake3::Hash>,
    expected: Vec<blake3::Hash>,
}

/// The peer's offer cannot be decoded.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

impl Proofs {
    pub(crate) fn offer(&self) -> Bytes {
        let proofs = self.own.iter().flat_map(blake3::Hash::as_bytes).copied();
        [self.demand as u8].into_iter().chain(proofs).collect()
    }

    /// Validates the peer's offer, and returns the mismatch between the two nodes, if any. Both
    /// sides reach the same verdict.
    ///
    /// After a mismatch, this node's offer holds no proofs, so that a stranger cannot collect any
    /// by dialling.
    pub(crate) fn validate(&mut self, offer: &[u8]) -> Result<Option<Mismatch>, Malformed> {
        let (demand, proofs) = offer.split_first().ok_or(Malformed)?;
        let demands = [Demand::Nothing, Demand::User, Demand::Key];
        let demand = *demands.get(usize::from(*demand)).ok_or(Malformed)?;
        let (proofs, rest) = proofs.as_chunks::<{ blake3::OUT_LEN }>();
        if !rest.is_empty() || proofs.len() > MAX_KEYS {
            return Err(Malformed);
        }
        // Hashes are compared in constant time.
        let is_expected = |proof: &[u8; 32]| self.expected.contains(&(*proof).into());
        if proofs.iter().any(is_expected) {
            return Ok(None);
        }
        self.own.clear();
        Ok(match (self.demand, demand) {
            (Demand::Nothing, Demand::Nothing) => None,
            (Demand::Key, Demand::Key) => Some(Mismatch::OtherKey),
            (Demand::Key, _) => Some(Mismatch::PeerLacksKey),
            (_, Demand::Key) => Some(Mismatch::PeerNeedsKey),
            (Demand::User, _) | (_, Demand::User) => Some(Mismatch::OtherUser),
        })
    }
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    fn key(number: u8) -> Key {
        Key(Digest::hash(&[number]))
    }

    fn shared(numbers: &[u8]) -> Keyring {
        Keyring::Shared(watch::channel(numbers.iter().copied().map(key).collect()).1)
    }

    fn user<const NUMBER: u8>(is_demanded: bool) -> Keyring {
        let read = || vec![key(NUMBER)];
        Keyring::User { read, is_demanded }
    }

    fn peer(number: u8) -> PeerId {
        SecretKey::from_bytes(&[number; 32]).public()
    }

    #[tokio::test]
    async fn both_sides_reach_the_same_verdict() {
        use Mismatch::{OtherKey, OtherUser, PeerLacksKey, PeerNeedsKey};
        let lacking = [Some(PeerLacksKey), Some(PeerNeedsKey)];
        let cases = [
            (shared(&[1]), shared(&[1]), [None; 2]),
            (shared(&[1, 2]), shared(&[3, 2]), [None; 2]),
            (shared(&[1]), shared(&[2]), [Some(OtherKey); 2]),
            (shared(&[1]), user::<8>(true), lacking),
            (shared(&[1]), user::<8>(false), lacking),
            (user::<8>(true), user::<8>(true), [None; 2]),
            (user::<8>(true), user::<8>(false), [None; 2]),
            (user::<8>(true), user::<9>(true), [Some(OtherUser); 2]),
            (user::<8>(true), user::<9>(false), [Some(OtherUser); 2]),
            (user::<8>(false), user::<9>(false), [None; 2]),
        ];
        let network = NetworkId::from("shop");
        for (one, other, verdicts) in cases {
            let mut reversed = verdicts;
            reversed.reverse();
            for (dialler, acceptor, verdicts) in
                [(&one, &other, verdicts), (&other, &one, reversed)]
            {
                let mut dialler = dialler.proofs(&network, &peer(1), &peer(2)).await;
                let mut acceptor = acceptor.proofs(&network, &peer(2), &peer(1)).await;
                assert_eq!(acceptor.validate(&dialler.offer()), Ok(verdicts[1]));
                assert!(verdicts[1].is_none() || acceptor.offer().len() == 1);
                assert_eq!(dialler.validate(&acceptor.offer()), Ok(verdicts[0]));
            }
        }
    }

    #[tokio::test]
    async fn a_proof_serves_only_its_sender_receiver_and_network() {
        let keys = shared(&[1]);
        for (network, sender, receiver) in [
            ("shop", 1, 2),
            ("shop", 3, 1),
            ("shop", 2, 3),
            ("other", 2, 1),
        ] {
            let (sender, receiver) = (peer(sender), peer(receiver));
            let taken = keys.proofs(&network.into(), &sender, &receiver).await;
            let mut own = keys.proofs(&"shop".into(), &peer(1), &peer(2)).await;
            assert_eq!(own.validate(&taken.offer()), Ok(Some(Mismatch::OtherKey)));
        }
    }

    #[tokio::test]
    async fn malformed_offers_are_refused() {
        let mut own = shared(&[1])
            .proofs(&"shop".into(), &peer(1), &peer(2))
            .await;
        for offer in [&[][..], &[3], &[2; 32], &[2; MAX_OFFER_BYTES + 32]] {
            assert_eq!(own.validate(offer), Err(Malformed));
        }
    }
}
