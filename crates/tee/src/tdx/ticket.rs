//! [`TdxTicket`]: a parsed TDX ticket.

use {
    super::{Measurements, Quote, TICKET_CLASS, TdxTicketError},
    chrono::{DateTime, Utc},
    core::time::Duration,
    mosaik_attest::{Platform, Refusal, Statement},
    mosaik_peers::{
        peer::Ticket,
        tickets::Expiration,
        util::{NetworkId, PeerId},
    },
    serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _},
};

/// A parsed but unverified TDX ticket. Parsing checks only that the quote covers the ticket's
/// claims. Use [`Tdx`](super::Tdx) to decide whether it admits a peer.
#[derive(Debug, PartialEq, Eq)]
pub struct TdxTicket {
    quote: Quote,
    statement: Statement,
    peer: PeerId,
    expiration: Expiration,
}

impl TdxTicket {
    pub(super) fn new(quote: Quote, statement: Statement) -> Result<Self, TdxTicketError> {
        if !statement.is_covered_by(Platform::Tdx, &quote.report_input_data()) {
            return Err(TdxTicketError::InvalidReportData);
        }
        let peer = PeerId::from_bytes(statement.peer());
        Ok(Self {
            peer: peer.map_err(|_| TdxTicketError::InvalidFormat)?,
            expiration: Expiration::At(*statement.expires()),
            quote,
            statement,
        })
    }

    /// The quote in Intel's format.
    pub fn quote_bytes(&self) -> &[u8] {
        self.quote.as_bytes()
    }

    /// Returns the parsed quote.
    pub const fn quote(&self) -> &Quote {
        &self.quote
    }

    /// Returns the guest's measurements.
    pub const fn measurements(&self) -> Measurements {
        Measurements::from_quote(&self.quote)
    }

    /// Returns the peer that the ticket was created for.
    pub const fn peer_id(&self) -> &PeerId {
        &self.peer
    }

    /// Returns the network that the ticket was created for.
    pub const fn network_id(&self) -> &NetworkId {
        self.statement.network()
    }

    /// When the peer started.
    pub const fn started_at(&self) -> &DateTime<Utc> {
        self.statement.started()
    }

    /// When the quote was made.
    pub const fn quoted_at(&self) -> &DateTime<Utc> {
        self.statement.quoted()
    }

    /// How long the peer had been running when the quote was made.
    pub fn uptime(&self) -> Duration {
        let uptime = *self.quoted_at() - *self.started_at();
        uptime.to_std().unwrap_or_default()
    }

    /// Returns when the ticket expires.
    pub const fn expiration(&self) -> &Expiration {
        &self.expiration
    }

    fn encode(&self) -> Vec<u8> {
        let evidence = self.quote.as_bytes().to_vec();
        let ticket = mosaik_attest::Ticket::new(Platform::Tdx, self.statement.clone(), evidence);
        ticket.expect("a parsed quote fits in a ticket").encode()
    }
}

impl TryFrom<&[u8]> for TdxTicket {
    type Error = TdxTicketError;

    fn try_from(bytes: &[u8]) -> Result<Self, Self::Error> {
        let invalid = |_: Refusal| TdxTicketError::InvalidFormat;
        let ticket = mosaik_attest::Ticket::decode(bytes).map_err(invalid)?;
        if ticket.platform() != Platform::Tdx {
            return Err(TdxTicketError::InvalidTicketType);
        }
        let quote = Quote::parse(ticket.evidence()).map_err(invalid)?;
        Self::new(quote, ticket.statement().clone())
    }
}

impl TryFrom<Ticket> for TdxTicket {
    type Error = TdxTicketError;

    fn try_from(ticket: Ticket) -> Result<Self, Self::Error> {
        if ticket.class != TICKET_CLASS {
            return Err(TdxTicketError::InvalidTicketType);
        }
        Self::try_from(ticket.data())
    }
}

/// Always succeeds. This is `TryFrom` rather than `From` for API compatibility.
impl TryFrom<TdxTicket> for Ticket {
    type Error = TdxTicketError;

    fn try_from(ticket: TdxTicket) -> Result<Self, Self::Error> {
        Ok(Self::new(TICKET_CLASS, ticket.encode().into()))
    }
}

impl Serialize for TdxTicket {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.encode().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for TdxTicket {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = Vec::<u8>::deserialize(deserializer)?;
        Self::try_from(&bytes[..]).map_err(D::Error::custom)
    }
}
