//! Inspects and verifies TDX quotes.

use {
    super::{Shown, hex, refused, show},
    crate::failure::Failure,
    mosaik::tdx::{
        Claims, Collateral, Measurements, Quote, Requirements, TdxTicket, TrustAnchor, verify,
    },
    serde_json::json,
    std::time::SystemTime,
};

/// Parses either a bare quote or a ticket that contains one.
pub(super) fn quote_in(bytes: &[u8]) -> Result<(Quote, Option<TdxTicket>), Failure> {
    match TdxTicket::try_from(bytes) {
        Ok(ticket) => Ok((ticket.quote().clone(), Some(ticket))),
        Err(_) => Ok((Quote::parse(bytes).map_err(|why| refused(&why))?, None)),
    }
}

fn show_measurements(shown: &mut Shown, measurements: &Measurements) {
    show(shown, "mrtd", json!(measurements.mrtd()));
    for index in 0..4 {
        show(
            shown,
            &format!("rtmr{index}"),
            json!(measurements.rtmr(index)),
        );
    }
}

pub(super) fn inspect(bytes: &[u8]) -> Result<Shown, Failure> {
    let (quote, ticket) = quote_in(bytes)?;
    let mut shown = Shown::new();
    if let Some(ticket) = ticket {
        show(&mut shown, "peer", json!(ticket.peer_id().to_string()));
        show(
            &mut shown,
            "network",
            json!(ticket.network_id().to_string()),
        );
        show(
            &mut shown,
            "quoted_at",
            json!(ticket.quoted_at().to_string()),
        );
        let ends = ticket
            .expiration()
            .remaining()
            .map(|left| left.num_seconds());
        show(&mut shown, "seconds_left", json!(ends));
    }
    show_measurements(&mut shown, quote.measurements());
    // Some quotes carry no certificates, and so name no family.
    if let Ok(family) = quote.family() {
        show(&mut shown, "family", json!(family.to_string()));
    }
    let attributes = format!("{:#018x}", quote.attributes());
    show(&mut shown, "attributes", json!(attributes));
    let report_data = hex(&quote.report_input_data()[..]);
    show(&mut shown, "report_data", json!(report_data));
    Ok(shown)
}

pub(super) fn verify_quote(
    bytes: &[u8],
    collateral: &[u8],
    anchor: &TrustAnchor,
    at: SystemTime,
) -> Result<Shown, Failure> {
    let (quote, _) = quote_in(bytes)?;
    let all = Collateral::all_from_json(collateral).map_err(|why| refused(&why))?;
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
    let claims: Claims = claims.map_err(|why| refused(&why))?;
    let mut shown = Shown::new();
    show(&mut shown, "genuine", json!(true));
    show_measurements(&mut shown, &claims.measurements);
    show(&mut shown, "family", json!(claims.family));
    show(&mut shown, "processor", json!(claims.processor));
    show(&mut shown, "advisories", json!(claims.advisories));
    show(&mut shown, "until", json!(claims.until.to_string()));
    Ok(shown)
}
