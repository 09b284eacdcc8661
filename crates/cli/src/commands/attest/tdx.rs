//! Inspects and verifies TDX quotes.

use {
    super::Shown,
    crate::failure::Failure,
    data_encoding::HEXLOWER,
    mosaik::tdx::{
        Claims, Collateral, Measurements, Quote, Requirements, TdxTicket, TrustAnchor, verify,
    },
    std::time::SystemTime,
};

/// Parses either a bare quote or a ticket that contains one.
pub(super) fn quote_in(bytes: &[u8]) -> Result<(Quote, Option<TdxTicket>), Failure> {
    match TdxTicket::try_from(bytes) {
        Ok(ticket) => Ok((ticket.quote().clone(), Some(ticket))),
        Err(_) => Ok((Quote::parse(bytes).map_err(Failure::new)?, None)),
    }
}

fn show_measurements(shown: &mut Shown, measurements: &Measurements) {
    shown.add("mrtd", measurements.mrtd());
    for index in 0..4 {
        shown.add(&format!("rtmr{index}"), measurements.rtmr(index));
    }
}

pub(super) fn inspect(bytes: &[u8]) -> Result<Shown, Failure> {
    let (quote, ticket) = quote_in(bytes)?;
    let mut shown = Shown::default();
    if let Some(ticket) = ticket {
        shown.add("peer", ticket.peer_id().to_string());
        shown.add("network", ticket.network_id().to_string());
        shown.add("quoted_at", ticket.quoted_at().to_string());
        let ends = ticket
            .expiration()
            .remaining()
            .map(|left| left.num_seconds());
        shown.add("seconds_left", ends);
    }
    show_measurements(&mut shown, quote.measurements());
    // Some quotes carry no certificates, and so name no family.
    if let Ok(family) = quote.family() {
        shown.add("family", family.to_string());
    }
    let attributes = format!("{:#018x}", quote.attributes());
    shown.add("attributes", attributes);
    let report_data = HEXLOWER.encode(&quote.report_input_data()[..]);
    shown.add("report_data", report_data);
    Ok(shown)
}

pub(super) fn verify_quote(
    bytes: &[u8],
    collateral: &[u8],
    anchor: &TrustAnchor,
    at: SystemTime,
) -> Result<Shown, Failure> {
    let (quote, _) = quote_in(bytes)?;
    let all = Collateral::all_from_json(collateral).map_err(Failure::new)?;
    // If none is for the quote's family, verifying with any of them says so.
    let family = quote.family().ok();
    let collateral = all.iter().find(|one| Some(one.processors()) == family);
    let collateral = collateral.unwrap_or(&all[0]);
    let claims = verify(
        &quote,
        collateral,
        anchor,
        at.into(),
        &Requirements::DEFAULT,
    );
    let claims: Claims = claims.map_err(Failure::new)?;
    let mut shown = Shown::default();
    shown.add("genuine", true);
    show_measurements(&mut shown, &claims.measurements);
    shown.add("family", claims.family);
    shown.add("processor", claims.processor);
    shown.add("advisories", claims.advisories);
    shown.add("until", claims.until.to_string());
    Ok(shown)
}
