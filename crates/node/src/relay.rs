//! Turns a program's relay options into the transport's settings.

use {
    super::{Error, NetworkConfig},
    iroh::{RelayConfig, RelayMode, RelayUrl},
    mosaik_peers::{
        transport::{Preset, relay::ShowError},
        util::NetworkId,
    },
    rustls_pki_types::{CertificateDer, pem::PemObject},
    std::sync::Arc,
};

/// The error of [`Network::set_relay_token`](crate::Network::set_relay_token).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RelayTokenError {
    /// The token is malformed and was not sent to any relay.
    #[error("{0}")]
    Invalid(Error),
    /// No custom relays are configured. Public relays never receive a token.
    #[error("this network has no relays that use a token")]
    NoRelays,
    /// A relay rejected the token and keeps using the previous one.
    #[error("the relay {relay} refuses the token: {why}")]
    Refused {
        /// The relay.
        relay: RelayUrl,
        /// The reason that the relay gave.
        why: String,
    },
    /// The relay is not a mosaik relay and accepts a token only when a node first connects.
    #[error("the relay {relay} does not support replacing the token at run time")]
    Unsupported {
        /// The relay.
        relay: RelayUrl,
    },
}

#[doc(hidden)]
impl From<ShowError> for RelayTokenError {
    fn from(error: ShowError) -> Self {
        match error {
            ShowError::NoRelays => Self::NoRelays,
            ShowError::Refused { relay, why } => Self::Refused { relay, why },
            ShowError::Unsupported { relay } => Self::Unsupported { relay },
        }
    }
}

/// Returns the relays to use, with their tokens.
///
/// If no token is configured, custom relays get one derived from the network id, from which
/// they can tell which nodes belong to the same network. Public relays receive no token.
pub(super) fn mode(config: &NetworkConfig) -> RelayMode {
    let map = match (&config.relay_mode, config.preset) {
        (Some(RelayMode::Custom(map)), _) => map,
        (Some(mode), _) => return mode.clone(),
        (None, Preset::Internet) => return RelayMode::Default,
        (None, _) => return RelayMode::Disabled,
    };
    let token = token_of(config);
    let relays = map.relays::<Vec<Arc<RelayConfig>>>().into_iter();
    let with_token = relays.map(|relay| match relay.auth_token {
        Some(_) => RelayConfig::clone(&relay),
        None => RelayConfig::clone(&relay).with_auth_token(&token),
    });
    RelayMode::Custom(with_token.collect())
}

/// Returns the configured token, or the default one.
pub(super) fn token_of(config: &NetworkConfig) -> String {
    let token = config.relay_token.clone();
    token.unwrap_or_else(|| pass(&config.network_id))
}

/// Parses a relay token, which may have been read from a file.
pub(super) fn token(text: &str) -> Result<String, Error> {
    let token = mosaik_primitives::text::strip_bom(text).trim();
    if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        let why = "a relay token must be one word of printable ASCII".to_owned();
        return Err(Error::RelayConfig(why));
    }
    Ok(token.to_owned())
}

pub(super) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let wrong = |why: String| Error::RelayConfig(format!("relay certificates: {why}"));
    let pem = mosaik_primitives::text::decode(pem).map_err(|error| wrong(error.to_string()))?;
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    let read = read.map_err(|error| wrong(error.to_string()))?;
    if read.is_empty() {
        return Err(wrong(
            "no PEM certificate found (-----BEGIN CERTIFICATE-----)".into(),
        ));
    }
    Ok(read)
}

fn pass(network: &NetworkId) -> String {
    mosaik_primitives::relay::pass(network).to_string()
}

#[cfg(test)]
mod tests {
    use {super::*, crate::Network};

    #[test]
    fn tokens_and_certificates_tolerate_bom_and_crlf() {
        assert_eq!(token("\u{feff}a.b.c\r\n").unwrap(), "a.b.c");
        assert!(token(" ").is_err() && token("two words").is_err());
        let pem = "\u{feff}-----BEGIN CERTIFICATE-----\r\nAAAA\r\n-----END CERTIFICATE-----";
        assert_eq!(certificates(pem.as_bytes()).unwrap().len(), 1);
        let utf16: Vec<_> = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(certificates(&utf16).unwrap().len(), 1);
        let error = certificates(b"AAAA").unwrap_err().to_string();
        assert!(error.contains("BEGIN CERTIFICATE"), "{error}");
    }

    #[test]
    fn tokens_are_sent_only_to_configured_relays() {
        let url: RelayUrl = "https://relay.example".parse().unwrap();
        let shown = |builder: crate::NetworkBuilder| {
            let mode = mode(&builder.config().unwrap());
            let relays = mode.relay_map().relays::<Vec<Arc<RelayConfig>>>();
            relays
                .into_iter()
                .map(|relay| relay.auth_token.clone())
                .collect::<Vec<_>>()
        };
        let named = || {
            Network::builder("a")
                .open()
                .with_relay_mode(RelayMode::custom([url.clone()]))
        };
        assert_eq!(shown(named()), [Some(pass(&"a".into()))]);
        assert_eq!(shown(named().with_relay_token("x")), [Some("x".to_owned())]);
        let public = Network::builder("a").open().with_preset(Preset::Internet);
        assert!(
            shown(public.with_relay_token("x"))
                .iter()
                .all(Option::is_none)
        );
    }
}
