//! [`TokenInfo`]: reads a bearer token in order to show or revoke it. Whether a token is accepted is up to `guest`.

use {
    super::{
        Error, Holder,
        certificate::{Presented, public},
        guest::{PREFIX, parse},
    },
    core::str::FromStr,
    mosaik_primitives::{Digest, text::strip_bom},
    mosaik_state::cluster::grants::Serial,
    std::time::SystemTime,
};

/// What a bearer token says, without its secret. Parses from the token, even if that has expired.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TokenInfo {
    /// Whose rights the token has.
    pub holder: Holder,
    /// The token's public key.
    pub id: Digest,
    /// The id of the credentials that have issued the token.
    pub issuer: String,
    /// The roots of those credentials.
    pub roots: Vec<Digest>,
    /// When the token expires.
    pub expires_at: SystemTime,
    #[doc(hidden)]
    pub serial: Serial,
}

/// Removes what surrounds a token that was copied from a file or a header.
fn bare(text: &str) -> &str {
    let text = strip_bom(text).trim();
    match text.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim(),
        _ => text,
    }
}

impl TokenInfo {
    /// Returns whether `text` is meant to be a token, although it may be damaged.
    pub fn resembles(text: &str) -> bool {
        bare(text).starts_with(PREFIX)
    }
}

impl FromStr for TokenInfo {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (key, ticket) = parse(bare(text))?;
        let damaged = |why| Error(format!("the token is damaged or cut off: {why}"));
        let roots = Presented::roots(ticket.as_bytes()).map_err(damaged)?;
        let ticket = Presented::verify(ticket.as_bytes(), &roots).map_err(damaged)?;
        if ticket.node != public(&key) {
            return Err(Error(
                "the token is damaged: its key does not match its ticket".into(),
            ));
        }
        let [serial, _] = ticket.token_ids();
        Ok(Self {
            id: ticket.node,
            issuer: ticket.certificate.id().to_string(),
            holder: ticket.certificate.holder,
            roots,
            expires_at: ticket.expires.into(),
            serial,
        })
    }
}
