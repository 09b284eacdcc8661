//! [`Channel`]: binds evidence to a single connection.

use {
    crate::{Platform, statement::is_same},
    mosaik_primitives::Digest,
    ring::digest::{SHA512, digest},
};

/// Domain separation prefix for the channel hash. It differs from the prefix that
/// `Statement` uses, so evidence for a channel is never valid for a ticket.
const DOMAIN: &[u8; 32] = b"mosaik attestation channel v1\0\0\0";

/// Identifies one connection between two peers, so that evidence can be bound to it.
///
/// A ticket is bound to a peer's key, so any holder of that key can use it. Evidence for a channel
/// can be produced only after connecting, and only with the connection's secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Channel {
    /// The public key of the peer that provides the evidence.
    pub prover: [u8; 32],
    /// The public key of the peer that requested the evidence.
    pub verifier: [u8; 32],
    /// The network of both peers.
    pub network: Digest,
    /// Keying material exported from the TLS session (RFC 8446, section 7.5). It is unique to the
    /// connection and known only to its two ends.
    pub secret: [u8; 32],
}

impl Channel {
    /// Returns the report data that evidence must carry to be bound to this channel.
    pub fn report_data(&self, platform: Platform) -> [u8; 64] {
        // Every part has a fixed length, so the encoding is unambiguous.
        let parts: [&[u8]; 6] = [
            DOMAIN,
            &[platform.tag()],
            &self.prover,
            &self.verifier,
            self.network.as_bytes(),
            &self.secret,
        ];
        let mut out = [0; 64];
        out.copy_from_slice(digest(&SHA512, &parts.concat()).as_ref());
        out
    }

    /// Returns whether `report_data` binds evidence to this channel.
    pub(crate) fn is_covered_by(&self, platform: Platform, report_data: &[u8; 64]) -> bool {
        is_same(&self.report_data(platform), report_data)
    }
}
