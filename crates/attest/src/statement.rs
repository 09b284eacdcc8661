//! [`Statement`]: binds a ticket's evidence to a peer, a network and a validity period.

use {
    crate::{Platform, Refusal, refusal::malformed},
    chrono::{DateTime, Utc},
    mosaik_primitives::Digest,
    ring::digest::{SHA512, digest},
};

/// Domain separation prefix for the hash of a statement. It includes the format version.
const DOMAIN: &[u8; 32] = b"mosaik attestation statement v1\0";

/// The origin of a peer's secret key, as reported by the peer.
///
/// The hardware does not verify the origin, so it is only as trustworthy as the attested program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOrigin {
    /// The program generated the key after starting and keeps it in protected memory.
    Generated,
    /// The key was given to the program, so others may have it too.
    Provided,
}

/// The peer, network and validity period to which evidence is bound. Times are whole seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    peer: [u8; 32],
    network: Digest,
    started: DateTime<Utc>,
    quoted: DateTime<Utc>,
    expires: DateTime<Utc>,
    key_origin: KeyOrigin,
}

/// Compares report data in constant time.
pub(crate) fn is_same(ours: &[u8; 64], theirs: &[u8; 64]) -> bool {
    let pairs = ours.iter().zip(theirs);
    pairs.fold(0, |differ, (a, b)| differ | (a ^ b)) == 0
}

/// Truncates to whole seconds, the precision of the encoding.
fn to_second(time: DateTime<Utc>) -> DateTime<Utc> {
    DateTime::from_timestamp(time.timestamp(), 0).unwrap_or(DateTime::UNIX_EPOCH)
}

impl Statement {
    /// Length of the encoding, in bytes.
    pub(crate) const BYTES: usize = 32 + 32 + 3 * 8 + 1;

    /// Creates a statement about the peer with the public key `peer`.
    pub fn new(
        peer: [u8; 32],
        network: Digest,
        started: DateTime<Utc>,
        quoted: DateTime<Utc>,
        expires: DateTime<Utc>,
        key_origin: KeyOrigin,
    ) -> Self {
        let (started, quoted, expires) =
            (to_second(started), to_second(quoted), to_second(expires));
        Self {
            peer,
            network,
            started,
            quoted,
            expires,
            key_origin,
        }
    }

    /// The peer's public key.
    pub const fn peer(&self) -> &[u8; 32] {
        &self.peer
    }

    /// The network that the peer takes part in.
    pub const fn network(&self) -> &Digest {
        &self.network
    }

    /// Returns the time at which the peer's node started, as reported by the peer.
    pub const fn started(&self) -> &DateTime<Utc> {
        &self.started
    }

    /// Returns when the evidence was produced.
    pub const fn quoted(&self) -> &DateTime<Utc> {
        &self.quoted
    }

    /// Returns when the ticket expires.
    pub const fn expires(&self) -> &DateTime<Utc> {
        &self.expires
    }

    /// Where the peer's key comes from.
    pub const fn key_origin(&self) -> KeyOrigin {
        self.key_origin
    }

    /// Returns the report data that the evidence must carry: a SHA-512 hash of the platform and
    /// this statement.
    pub fn report_data(&self, platform: Platform) -> [u8; 64] {
        let mut message = Vec::with_capacity(DOMAIN.len() + 1 + Self::BYTES);
        message.extend_from_slice(DOMAIN);
        message.push(platform.tag());
        self.encode(&mut message);
        let mut out = [0; 64];
        out.copy_from_slice(digest(&SHA512, &message).as_ref());
        out
    }

    /// Returns whether `report_data` binds evidence to this statement. Compares in constant time.
    pub fn is_covered_by(&self, platform: Platform, report_data: &[u8; 64]) -> bool {
        is_same(&self.report_data(platform), report_data)
    }

    /// Appends the statement to `out`. Fixed-length fields keep the encoding unambiguous.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.peer);
        out.extend_from_slice(self.network.as_bytes());
        for time in [self.started, self.quoted, self.expires] {
            out.extend_from_slice(&time.timestamp().to_le_bytes());
        }
        out.push(match self.key_origin {
            KeyOrigin::Generated => 1,
            KeyOrigin::Provided => 2,
        });
    }

    pub(crate) fn decode(bytes: &[u8; Self::BYTES]) -> Result<Self, Refusal> {
        let (peer, rest) = bytes.split_first_chunk::<32>().expect("length is fixed");
        let (network, rest) = rest.split_first_chunk::<32>().expect("length is fixed");
        let (times, origin) = rest.as_chunks::<8>();
        let time = |at: usize| {
            let seconds = i64::from_le_bytes(times[at]);
            DateTime::from_timestamp(seconds, 0).ok_or_else(|| malformed("a time is out of range"))
        };
        let key_origin = match origin {
            [1] => KeyOrigin::Generated,
            [2] => KeyOrigin::Provided,
            _ => return Err(malformed("the key's origin is unknown")),
        };
        Ok(Self {
            peer: *peer,
            network: Digest::from_bytes(*network),
            started: time(0)?,
            quoted: time(1)?,
            expires: time(2)?,
            key_origin,
        })
    }
}
