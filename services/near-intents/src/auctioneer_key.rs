//! [`AuctioneerKey`]: lets users and solvers recognise the holders of the group secret.
//!
//! The key pair derives from the secret, and each auctioneer signs its own ticket. The key is not an
//! `operators` rule of the deployment, because that would change the market's id.

use {
    core::fmt,
    data_encoding::HEXLOWER_PERMISSIVE,
    mosaik::{
        GroupKey, Network, SecretKey,
        tickets::{EdDsa, EdDsaSigningKey, Expiration, Jwt, JwtTicketBuilder},
    },
    serde::Deserialize,
};

/// The public key under which auctioneers' tickets are valid.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct AuctioneerKey([u8; 32]);

fn secret(group: &GroupKey) -> [u8; 32] {
    blake3::derive_key("near-intents auctioneer key", group.secret().as_bytes())
}

impl AuctioneerKey {
    pub(crate) fn of(group: &GroupKey) -> Self {
        Self(*SecretKey::from_bytes(&secret(group)).public().as_bytes())
    }

    /// Publishes this node's ticket.
    pub(crate) fn prove(group: &GroupKey, network: &Network) {
        let builder = JwtTicketBuilder::new(EdDsaSigningKey::from_bytes(secret(group)));
        let ticket = builder
            .expires_at(Expiration::Never)
            .build(&network.local().id());
        network.discovery().add_ticket(ticket);
    }

    pub(crate) fn validator(self) -> Jwt {
        Jwt::with_key(EdDsa::new(self.0)).allow_non_expiring()
    }
}

/// Writes the line for the market's file.
impl fmt::Display for AuctioneerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = HEXLOWER_PERMISSIVE.encode(&self.0);
        write!(f, "auctioneer_key = \"{key}\"")
    }
}

impl TryFrom<String> for AuctioneerKey {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.trim().as_bytes()).ok();
        let key = bytes.and_then(|bytes| bytes.try_into().ok());
        key.map(Self).ok_or(
            "`auctioneer_key` must be the 64 digits that `near-intents auctioneer-key` prints",
        )
    }
}
