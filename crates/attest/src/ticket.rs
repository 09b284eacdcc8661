//! [`Ticket`]: the encoding of evidence and its statement in a discovery entry.

use {
    crate::{Refusal, Statement, refusal::malformed},
    core::fmt,
    mosaik_primitives::Digest,
};

/// Maximum evidence size in bytes. This is about twice the size of real evidence, which is
/// about 5,000 bytes, or up to 8,000 with padding.
pub const MAX_EVIDENCE: usize = 16 << 10;

/// The first byte of every ticket.
const VERSION: u8 = 1;
/// Size of the version, platform and statement that precede the evidence.
const HEADER: usize = 2 + Statement::BYTES;

/// A hardware platform that supports attestation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Platform {
    /// Intel Trust Domain Extensions.
    Tdx,
    /// AMD Secure Encrypted Virtualization with Secure Nested Paging.
    Snp,
    /// Arm Confidential Compute Architecture.
    Cca,
}

impl Platform {
    /// Returns the byte that identifies the platform on the wire.
    pub(crate) const fn tag(self) -> u8 {
        match self {
            Self::Tdx => 1,
            Self::Snp => 2,
            Self::Cca => 3,
        }
    }

    fn from_tag(tag: u8) -> Option<Self> {
        [Self::Tdx, Self::Snp, Self::Cca]
            .into_iter()
            .find(|platform| platform.tag() == tag)
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tdx => "Intel TDX",
            Self::Snp => "AMD SEV-SNP",
            Self::Cca => "Arm CCA",
        })
    }
}

/// Unverified evidence, together with the statement that it claims to be bound to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    platform: Platform,
    statement: Statement,
    evidence: Vec<u8>,
}

impl Ticket {
    /// Creates a ticket, without checking that the evidence covers the statement.
    pub fn new(
        platform: Platform,
        statement: Statement,
        evidence: Vec<u8>,
    ) -> Result<Self, Refusal> {
        if evidence.len() > MAX_EVIDENCE {
            return Err(Refusal::TooLarge(evidence.len()));
        }
        Ok(Self {
            platform,
            statement,
            evidence,
        })
    }

    /// Returns the platform that produced the evidence.
    pub const fn platform(&self) -> Platform {
        self.platform
    }

    /// Returns the ticket's statement.
    pub const fn statement(&self) -> &Statement {
        &self.statement
    }

    /// Returns the signed evidence, in the platform's own format.
    pub fn evidence(&self) -> &[u8] {
        &self.evidence
    }

    /// Encodes the ticket in its wire format.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER + self.evidence.len());
        out.extend_from_slice(&[VERSION, self.platform.tag()]);
        self.statement.encode(&mut out);
        out.extend_from_slice(&self.evidence);
        out
    }

    /// Decodes the output of [`Ticket::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Refusal> {
        let Some((&[version, tag], rest)) = bytes.split_first_chunk::<2>() else {
            return Err(malformed("the ticket is too short"));
        };
        if version != VERSION {
            return Err(malformed("unsupported ticket version"));
        }
        let platform = Platform::from_tag(tag).ok_or_else(|| malformed("unknown hardware"))?;
        let Some((statement, evidence)) = rest.split_first_chunk() else {
            return Err(malformed("the ticket is too short"));
        };
        if evidence.len() > MAX_EVIDENCE {
            return Err(Refusal::TooLarge(evidence.len()));
        }
        Self::new(platform, Statement::decode(statement)?, evidence.to_vec())
    }

    /// Decodes a ticket and checks its platform, peer and network.
    pub(crate) fn decode_for(
        bytes: &[u8],
        platform: Platform,
        peer: &[u8; 32],
        network: &Digest,
    ) -> Result<Self, Refusal> {
        let ticket = Self::decode(bytes)?;
        if ticket.platform != platform {
            return Err(Refusal::OtherPlatform(ticket.platform));
        }
        if ticket.statement.peer() != peer {
            return Err(Refusal::OtherPeer);
        }
        if ticket.statement.network() != network {
            return Err(Refusal::OtherNetwork);
        }
        Ok(ticket)
    }

    /// Returns whether `report_data` binds evidence to this ticket's statement.
    pub(crate) fn is_covered_by(&self, report_data: &[u8; 64]) -> bool {
        self.statement.is_covered_by(self.platform, report_data)
    }
}
