//! Errors from creating or parsing a TDX ticket.

use super::{QuoteGenerationError, QuoteParseError};

/// An error parsing a ticket. Admission is decided separately, by [`Tdx`](super::Tdx).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TdxTicketError {
    /// The ticket or its quote is malformed.
    #[error("Invalid ticket format")]
    InvalidFormat,
    /// The quote failed verification.
    #[error("TDX Quote verification failed")]
    QuoteVerificationFailed,
    /// The ticket has expired.
    #[error("Ticket has expired")]
    TicketExpired,
    /// The quote's report data does not match the ticket.
    #[error("TDX Quote's report_data does not match expected hash of ExtraData")]
    InvalidReportData,
    /// The ticket is for another purpose or for other hardware.
    #[error("Ticket is not a mosaik TDX ticket")]
    InvalidTicketType,
}

/// An error creating this node's ticket.
#[derive(Debug, thiserror::Error)]
pub enum NetworkTdxError {
    /// The program does not run in a TDX guest.
    #[error("TDX is not supported on this platform")]
    TdxUnsupported,
    /// Quote generation failed.
    #[error("Failed to generate TDX quote: {0}")]
    QuoteGenerationError(#[from] QuoteGenerationError),
    /// The processor's quote cannot be read.
    #[error("Failed to parse TDX quote: {0}")]
    QuoteParseError(#[from] QuoteParseError),
    /// The quote does not match the ticket.
    #[error("Invalid TDX ticket: {0}")]
    TicketError(#[from] TdxTicketError),
    /// The requested expiry is in the past.
    #[error("TDX expiration time is in the past")]
    ExpirationInThePast,
}
