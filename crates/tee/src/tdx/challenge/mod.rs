//! Attestation of single connections.
//!
//! A ticket is bound only to a peer's key, so anyone who steals the key can use the ticket
//! from any machine. To prevent that, both ends export a secret from the TLS session, and
//! the peer returns a quote (a hardware-signed attestation) that covers the secret. A guest
//! creates quotes only for its own connections, so the quote proves that the guest is the
//! remote end. The challenge is an empty request on the connection being attested.

mod exchange;
mod quotes;
mod verifier;

pub(super) use exchange::answer;
pub use verifier::Challenged;

use {
    super::Tdx,
    crate::own_ticket::QUOTE_TIMEOUT,
    mosaik_attest::Channel,
    mosaik_peers::{
        transport::links::LinkUse,
        util::{NetworkId, PeerId},
    },
};

/// Label of the secret that both ends of a connection derive (RFC 5705, section 4).
const EXPORTER_LABEL: &[u8] = b"EXPERIMENTAL mosaik attestation";

type Secret = [u8; 32];

/// Exports a secret from the connection's TLS session.
fn secret(link: &LinkUse) -> Secret {
    let mut secret = Secret::default();
    link.connection()
        .export_keying_material(&mut secret, EXPORTER_LABEL, b"")
        .expect("a 32-byte export of an established session cannot fail");
    secret
}

fn channel(network: NetworkId, prover: PeerId, verifier: PeerId, secret: Secret) -> Channel {
    Channel {
        prover: *prover.as_bytes(),
        verifier: *verifier.as_bytes(),
        network,
        secret,
    }
}
