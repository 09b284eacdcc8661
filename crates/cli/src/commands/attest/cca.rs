//! Inspects and verifies Arm CCA tokens.

use {
    super::{Shown, read, show_statement},
    crate::{failure::Failure, files::in_file},
    data_encoding::HEXLOWER,
    mosaik::tee::{
        Platform, Refusal,
        cca::{PlatformKey, Token},
        snp::Ticket,
    },
    std::path::Path,
};

/// The version and platform of a ticket.
const TICKET: [u8; 2] = [1, 3];

/// Returns whether `bytes` start like a CCA ticket, or with the CBOR tag of a token.
pub(super) fn is_evidence(bytes: &[u8]) -> bool {
    bytes.starts_with(&TICKET) || matches!(bytes, [0xd9, 0x01, 0x8f, ..] | [0xd9, 0x03, 0x8b, ..])
}

pub(super) fn inspect(bytes: &[u8]) -> Result<Shown, Failure> {
    describe(bytes, None)
}

pub(super) fn verify(bytes: &[u8], keys: &Path) -> Result<Shown, Failure> {
    if !is_evidence(bytes) {
        return Err(Failure::usage(
            "--platform-keys applies only to CCA tokens, and this file is not one",
        ));
    }
    let keys = PlatformKey::all_from_json(&read(keys)?).map_err(|why| in_file(keys, why))?;
    describe(bytes, Some(&keys))
}

fn describe(bytes: &[u8], keys: Option<&[PlatformKey]>) -> Result<Shown, Failure> {
    let ticket = bytes.starts_with(&TICKET).then(|| Ticket::decode(bytes));
    let ticket = ticket.transpose().map_err(Failure::new)?;
    let token =
        Token::parse(ticket.as_ref().map_or(bytes, Ticket::evidence)).map_err(Failure::new)?;
    let (mut shown, claims) = (Shown::default(), token.unverified().clone());
    if let Some(statement) = ticket.as_ref().map(Ticket::statement) {
        if !statement.is_covered_by(Platform::Cca, &claims.report_data) {
            return Err(Failure::new(Refusal::ReportData));
        }
        show_statement(&mut shown, statement)?;
    }
    if let Some(keys) = keys {
        token.verify(keys).map_err(Failure::new)?;
        shown.add("genuine", true);
    }
    let list = |all: &[Vec<u8>]| Vec::from_iter(all.iter().map(|one| HEXLOWER.encode(one)));
    shown.add("platform", Platform::Cca.to_string());
    shown.add("profile", &claims.profile);
    shown.add("processor", claims.processor);
    shown.add("implementation", claims.implementation);
    shown.add("measurement", HEXLOWER.encode(&claims.initial));
    shown.add("extensible", list(&claims.extensible));
    shown.add("firmware", list(&claims.firmware));
    shown.add("host_data", HEXLOWER.encode(&claims.personalization));
    shown.add("report_data", HEXLOWER.encode(&claims.report_data));
    Ok(shown)
}
