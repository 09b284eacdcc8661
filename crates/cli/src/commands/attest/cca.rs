//! Inspects and verifies Arm CCA tokens.

use {
    super::{Shown, hex, read, refused, show, show_statement},
    crate::{failure::Failure, files::in_file},
    mosaik::tee::{
        Platform, Refusal,
        cca::{PlatformKey, Token},
        snp::Ticket,
    },
    serde_json::json,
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
    let ticket = ticket.transpose().map_err(|why| refused(&why))?;
    let token = Token::parse(ticket.as_ref().map_or(bytes, Ticket::evidence))
        .map_err(|why| refused(&why))?;
    let (mut shown, claims) = (Shown::new(), token.unverified().clone());
    if let Some(statement) = ticket.as_ref().map(Ticket::statement) {
        if !statement.is_covered_by(Platform::Cca, &claims.report_data) {
            return Err(refused(&Refusal::ReportData));
        }
        show_statement(&mut shown, statement)?;
    }
    if let Some(keys) = keys {
        token.verify(keys).map_err(|why| refused(&why))?;
        show(&mut shown, "genuine", json!(true));
    }
    let list = |all: &[Vec<u8>]| all.iter().map(|one| hex(one)).collect();
    for (name, value) in [
        ("platform", json!(Platform::Cca.to_string())),
        ("profile", json!(claims.profile)),
        ("processor", json!(claims.processor)),
        ("implementation", json!(claims.implementation)),
        ("measurement", json!(hex(&claims.initial))),
        ("extensible", list(&claims.extensible)),
        ("firmware", list(&claims.firmware)),
        ("host_data", json!(hex(&claims.personalization))),
        ("report_data", json!(hex(&claims.report_data))),
    ] {
        show(&mut shown, name, value);
    }
    Ok(shown)
}
