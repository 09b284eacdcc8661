//! Turns a program's relay options into the transport's settings.

use {
    super::{Error, NetworkConfig},
    crate::{
        transport::{Preset, relay::ShowError},
        util::NetworkId,
    },
    iroh::{RelayConfig, RelayMode, RelayUrl},
    rustls_pki_types::{CertificateDer, pem::PemObject},
    std::sync::Arc,
};

/// Why a relay has not taken a new token. See [`Network::set_relay_token`](crate::Network::set_relay_token).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RelayTokenError {
    /// This is no token. No relay was shown it.
    #[error("{0}")]
    Invalid(Error),
    /// The program has named no relays, and others are shown nothing.
    #[error("this network has no relays that are shown a token")]
    NoRelays,
    /// A relay refuses it, and goes by the former one.
    #[error("the relay {relay} refuses the token: {why}")]
    Refused {
        /// The relay.
        relay: RelayUrl,
        /// What it says.
        why: String,
    },
    /// A relay of another make takes a token only when a node connects to it for the first time.
    #[error("the relay {relay} goes by the token that this node has started with")]
    Unsupported {
        /// The relay.
        relay: RelayUrl,
    },
}

impl From<ShowError> for RelayTokenError {
    fn from(error: ShowError) -> Self {
        match error {
            ShowError::NoRelays => Self::NoRelays,
            ShowError::Refused { relay, why } => Self::Refused { relay, why },
            ShowError::Unsupported { relay } => Self::Unsupported { relay },
        }
    }
}

/// Which relays a node uses, each with what it is to be shown.
///
/// Relays that the program names see which members belong to one network, and can so keep networks apart.
/// Public ones learn nothing.
pub(super) fn mode(config: &NetworkConfig) -> RelayMode {
    let map = match (&config.relay_mode, config.preset) {
        (Some(RelayMode::Custom(map)), _) => map,
        (Some(mode), _) => return mode.clone(),
        (None, Preset::Internet) => return RelayMode::Default,
        (None, _) => return RelayMode::Disabled,
    };
    let token = match &config.relay_token {
        Some(token) => token.clone(),
        None => pass(&config.network_id),
    };
    let relays = map.relays::<Vec<Arc<RelayConfig>>>().into_iter();
    let with_token = relays.map(|relay| match relay.auth_token {
        Some(_) => RelayConfig::clone(&relay),
        None => RelayConfig::clone(&relay).with_auth_token(&token),
    });
    RelayMode::Custom(with_token.collect())
}

/// Text that can be shown to a relay, as people save it in files.
pub(super) fn token(text: &str) -> Result<String, Error> {
    let token = text.trim_start_matches('\u{feff}').trim();
    if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        let why = "a relay's token is one word of letters, digits and signs".to_owned();
        return Err(Error::RelayConfig(why));
    }
    Ok(token.to_owned())
}

/// The certificates in a file, as people save it.
pub(super) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let pem = pem.strip_prefix(b"\xef\xbb\xbf").unwrap_or(pem);
    let wrong = |why: String| Error::RelayConfig(format!("relay certificates: {why}"));
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let read = read.map_err(|error| wrong(error.to_string()))?;
    if read.is_empty() {
        return Err(wrong(
            "there is none in PEM (-----BEGIN CERTIFICATE-----)".into(),
        ));
    }
    Ok(read)
}

/// What a relay is shown by the members of a network that have no ticket for it.
fn pass(network: &NetworkId) -> String {
    mosaik_primitives::relay::pass(network).to_string()
}

#[cfg(test)]
mod tests {
    use {super::*, crate::Network};

    #[test]
    fn tokens_and_certificates_are_taken_as_people_save_them() {
        assert_eq!(token("\u{feff}a.b.c\r\n").unwrap(), "a.b.c");
        assert!(token(" ").is_err() && token("two words").is_err());
        let pem = "\u{feff}-----BEGIN CERTIFICATE-----\r\nAAAA\r\n-----END CERTIFICATE-----";
        assert_eq!(certificates(pem.as_bytes()).unwrap().len(), 1);
        let error = certificates(b"AAAA").unwrap_err().to_string();
        assert!(error.contains("BEGIN CERTIFICATE"), "{error}");
    }

    #[test]
    fn only_relays_that_the_program_names_are_shown_something() {
        let url: RelayUrl = "https://relay.example".parse().unwrap();
        let shown = |builder: crate::network::NetworkBuilder| {
            let mode = mode(&builder.config().unwrap());
            let relays = mode.relay_map().relays::<Vec<Arc<RelayConfig>>>();
            relays
                .into_iter()
                .map(|relay| relay.auth_token.clone())
                .collect::<Vec<_>>()
        };
        let named = || Network::builder("a").with_relay_mode(RelayMode::custom([url.clone()]));
        assert_eq!(shown(named()), [Some(pass(&"a".into()))]);
        assert_eq!(shown(named().with_relay_token("x")), [Some("x".to_owned())]);
        let public = Network::builder("a").with_preset(Preset::Internet);
        assert!(
            shown(public.with_relay_token("x"))
                .iter()
                .all(Option::is_none)
        );
    }
}
