//! Authenticates a client, which signs a random challenge with its identity key.
//!
//! Since protocol version 3, the signature also covers the relay's URL. Otherwise, a malicious
//! relay could have its own client sign our challenge, and then impersonate that client here.

use {
    crate::{
        server::Shared,
        session::{Client, Socket, next, write},
    },
    bytes::Bytes,
    iroh_base::{PublicKey, Signature},
};

/// A relay protocol version, negotiated as a WebSocket subprotocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    One,
    Two,
    Three,
}

impl Version {
    const NAMES: [(&str, Self); 3] = [
        ("iroh-relay-v3", Self::Three),
        ("iroh-relay-v2", Self::Two),
        ("iroh-relay-v1", Self::One),
    ];

    /// Picks the newest supported version among those offered. Version 3 requires configured URLs.
    pub(crate) fn choose(offered: &str, has_urls: bool) -> Option<Self> {
        let offered: Vec<&str> = offered.split(',').map(str::trim).collect();
        let supported = Self::NAMES.into_iter().filter(|(_, version)| {
            // With URLs configured, accept only version 3 to prevent downgrade attacks.
            has_urls == (*version == Self::Three)
        });
        let mut common = supported.filter(|(name, _)| offered.contains(name));
        common.next().map(|(_, version)| version)
    }

    pub(crate) fn name(self) -> &'static str {
        let mut names = Self::NAMES.into_iter();
        names
            .find(|(_, version)| *version == self)
            .map_or("", |(name, _)| name)
    }
}

/// Message types, sent as the first byte.
const CHALLENGE: u8 = 0;
const ANSWER: u8 = 1;
const CONFIRMED: u8 = 2;
const DENIED: u8 = 3;
/// BLAKE3 contexts for deriving the message that the client signs.
pub(crate) const CONTEXT: &str = "iroh-relay handshake v1 challenge signature";
const CONTEXT_WITH_URL: &str = "iroh-relay handshake v3 challenge signature";
/// Size of the client's response: message type, key, signature length and signature.
const ANSWER_BYTES: usize = 1 + 32 + 1 + 64;
/// Maximum size of a denial reason, chosen so that its length prefix fits in one byte.
const REASON_BYTES: usize = 127;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HandshakeError {
    /// The client disconnected or failed to authenticate.
    Failed,
    /// The access policy or the network's client limit rejected the client.
    Refused,
}

/// Authenticates a client, checks its access and sends it the result.
pub(crate) async fn handshake(
    socket: &mut Socket,
    shared: &Shared,
    token: Option<String>,
    version: Version,
) -> Result<Client, HandshakeError> {
    let challenge = mosaik_primitives::Digest::random();
    let challenge = &challenge.as_bytes()[..16];
    let asked = write(socket, [&[CHALLENGE], challenge].concat().into()).await;
    asked.map_err(|_| HandshakeError::Failed)?;
    let answer = next(socket).await.ok_or(HandshakeError::Failed)?;
    let Some(peer) = signer(&answer, challenge, &shared.urls) else {
        deny(socket, "signature invalid").await;
        return Err(HandshakeError::Failed);
    };
    // Read the access policy's change counter before admitting the client. If its ticket is revoked
    // meanwhile, the session sees the counter change and checks again.
    let changes = shared.access.changes().count();
    let admitted = shared.admit(token.as_deref(), &peer).and_then(|admission| {
        let share = shared.quotas.enter(admission.network);
        let share = share.ok_or("too many clients of this network on this relay")?;
        Ok((admission, share))
    });
    match admitted {
        Ok((admission, share)) => {
            let sent = write(socket, Bytes::from_static(&[CONFIRMED])).await;
            sent.map_err(|_| HandshakeError::Failed)?;
            Ok(Client {
                key: peer,
                admission,
                changes,
                token,
                version,
                share,
            })
        }
        Err(why) => {
            deny(socket, &why).await;
            Err(HandshakeError::Refused)
        }
    }
}

async fn deny(socket: &mut Socket, why: &str) {
    let end = why.floor_char_boundary(REASON_BYTES);
    let denial = [&[DENIED, end as u8], &why.as_bytes()[..end]].concat();
    // Best effort: the client may have disconnected.
    let _ = write(socket, denial.into()).await;
}

/// Verifies a challenge response and returns the client's key.
fn signer(answer: &[u8], challenge: &[u8], urls: &[String]) -> Option<[u8; 32]> {
    if answer.len() != ANSWER_BYTES || answer[0] != ANSWER || answer[33] != 64 {
        return None;
    }
    let key: [u8; 32] = answer[1..33].try_into().ok()?;
    let signature = Signature::from_bytes(answer[34..].try_into().ok()?);
    let signer = PublicKey::from_bytes(&key).ok()?;
    let is_signed = |message: &[u8; 32]| signer.verify(message, &signature).is_ok();
    let is_valid = if urls.is_empty() {
        is_signed(&blake3::derive_key(CONTEXT, challenge))
    } else {
        urls.iter().any(|url| {
            let mut message = blake3::Hasher::new_derive_key(CONTEXT_WITH_URL);
            message.update(challenge).update(url.as_bytes());
            is_signed(message.finalize().as_bytes())
        })
    };
    is_valid.then_some(key)
}

#[cfg(test)]
mod tests {
    use {super::*, iroh_base::SecretKey};

    #[test]
    fn a_relay_that_knows_its_url_accepts_no_signature_for_another_one() {
        let key = SecretKey::from_bytes(&[3; 32]);
        let challenge = [9; 16];
        let answer = |message: [u8; 32]| {
            let signature = key.sign(&message).to_bytes();
            [
                &[ANSWER],
                &key.public().as_bytes()[..],
                &[64],
                &signature[..],
            ]
            .concat()
        };
        let bound = |url: &str| {
            let mut message = blake3::Hasher::new_derive_key(CONTEXT_WITH_URL);
            message.update(&challenge).update(url.as_bytes());
            answer(*message.finalize().as_bytes())
        };
        let unbound = answer(blake3::derive_key(CONTEXT, &challenge));
        let urls = ["https://a.example/".to_owned()];
        let id = Some(*key.public().as_bytes());
        assert_eq!(signer(&unbound, &challenge, &[]), id);
        assert_eq!(signer(&bound(&urls[0]), &challenge, &urls), id);
        for wrong in [&unbound, &bound("https://b.example/"), &unbound[..97]] {
            assert_eq!(signer(wrong, &challenge, &urls), None);
        }
        assert_eq!(signer(&unbound, &[8; 16], &[]), None);
    }

    #[test]
    fn the_newest_common_version_is_chosen() {
        let all = "iroh-relay-v3, iroh-relay-v2,iroh-relay-v1";
        assert_eq!(Version::choose(all, false), Some(Version::Two));
        assert_eq!(Version::choose(all, true), Some(Version::Three));
        assert_eq!(Version::choose("iroh-relay-v1", false), Some(Version::One));
        assert_eq!(Version::choose("iroh-relay-v1", true), None);
        assert_eq!(Version::choose("iroh-relay-v9", false), None);
    }
}
