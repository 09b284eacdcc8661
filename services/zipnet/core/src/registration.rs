//! Registration: an X25519 exchange between a client and each server.
//!
//! Both sides use their exchange key for one registration, and erase it once the ratchet has
//! started. No key that could recompute a past pad is kept or stored.

use {
    crate::{
        Entropy, Hash, Params, PublicKey, Refusal, Signature, SigningKey,
        keys::digest,
        pad::{self, Ratchet, Secret},
    },
    core::fmt,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

const GRANT_CONTEXT: &str = "zipnet grant v1";

/// The authenticated identity of a node on the network.
pub type Peer = [u8; 32];

/// Identifies one registration of a client.
pub type ClientId = Hash;

/// Identifies one run of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServerId {
    /// The server's signing key.
    pub key: PublicKey,
    /// Chosen at random whenever the server starts without its clients' ratchets.
    pub incarnation: [u8; 16],
}

/// The public keys with which a client registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientKeys {
    /// The X25519 key from which the pads derive.
    pub exchange: [u8; 32],
    /// The key that signs the client's envelopes.
    pub signing: PublicKey,
    /// The X25519 key to which receipts are encrypted.
    pub receipts: [u8; 32],
}

impl ClientKeys {
    /// Returns the client's id. It covers the peer, so nobody can register under another's id.
    pub fn id(&self, params: &Params, peer: &Peer) -> ClientId {
        digest("zipnet client id v1", &(params.deployment, peer, self))
    }
}

/// A server's half of the exchange.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The server that signed.
    pub server: ServerId,
    /// The X25519 key that the server made for this client.
    pub exchange: [u8; 32],
    /// The round at which the ratchet starts.
    pub first_round: u64,
    /// Covers the other fields and the client's id.
    pub signature: Signature,
}

impl Grant {
    pub(crate) fn issue(
        (server, key): (ServerId, &SigningKey),
        (client, keys): (&ClientId, &ClientKeys),
        first_round: u64,
        entropy: &mut Entropy,
    ) -> Result<(Self, Ratchet), Refusal> {
        let secret = Secret::new(entropy.bytes());
        let shared = pad::agree(&secret, &keys.exchange)?;
        let mut grant = Self {
            server,
            exchange: pad::public_key(&secret),
            first_round,
            signature: Signature::default(),
        };
        let transcript = grant.transcript(client);
        grant.signature = key.sign(GRANT_CONTEXT, &transcript);
        Ok((grant, Ratchet::new(&shared, &transcript, first_round)))
    }

    fn transcript(&self, client: &ClientId) -> Hash {
        let exchange = (client, self.server, self.exchange, self.first_round);
        digest("zipnet exchange v1", &exchange)
    }
}

/// A client's side of a registration that is under way.
pub struct Registering {
    keys: ClientKeys,
    secret: Box<Secret>,
    pub(crate) id: ClientId,
    pub(crate) signing: SigningKey,
    pub(crate) ratchets: BTreeMap<ServerId, Ratchet>,
}

impl Registering {
    pub(crate) fn new(params: &Params, peer: &Peer, receipts: [u8; 32], rng: &mut Entropy) -> Self {
        let secret = Box::new(Secret::new(rng.bytes()));
        let signing = SigningKey::from_bytes(&rng.bytes());
        let keys = ClientKeys {
            exchange: pad::public_key(&secret),
            signing: signing.public(),
            receipts,
        };
        Self {
            id: keys.id(params, peer),
            keys,
            secret,
            signing,
            ratchets: BTreeMap::new(),
        }
    }

    /// Returns the request to send to every server.
    pub const fn keys(&self) -> ClientKeys {
        self.keys
    }

    /// Checks a server's answer, and starts the ratchet with that server.
    pub fn accept(&mut self, params: &Params, grant: &Grant) -> Result<(), Refusal> {
        let key = &grant.server.key;
        Refusal::UnknownServer.unless(params.allows_server(key))?;
        let transcript = grant.transcript(&self.id);
        Refusal::BadSignature.unless(grant.signature.is_by(key, GRANT_CONTEXT, &transcript))?;
        // One server must not count twice towards the roster's minimum.
        Refusal::Replay.unless(self.ratchets.keys().all(|known| known.key != *key))?;
        let shared = pad::agree(&self.secret, &grant.exchange)?;
        let ratchet = Ratchet::new(&shared, &transcript, grant.first_round);
        self.ratchets.insert(grant.server, ratchet);
        Ok(())
    }
}

impl fmt::Debug for Registering {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registering")
            .field("keys", &self.keys)
            .finish_non_exhaustive()
    }
}
