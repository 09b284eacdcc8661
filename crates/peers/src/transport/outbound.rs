//! [`Outbound`]: the rules for a node's traffic to servers, which all its endpoints follow.

use {
    super::{handshake, preset::Preset, proxy::Proxies},
    iroh::{
        Endpoint, RelayMode,
        dns::DnsResolver,
        endpoint::{Builder, presets},
        tls::CaTlsConfig,
    },
    rustls::crypto::CryptoProvider,
    rustls_pki_types::CertificateDer,
    std::sync::Arc,
};

/// The name servers, certificate authorities and proxies of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Outbound {
    preset: Preset,
    roots: Arc<[CertificateDer<'static>]>,
    proxies: Arc<Proxies>,
    crypto: Arc<CryptoProvider>,
}

impl Outbound {
    /// Reads the proxies from the environment. `roots` are trusted in addition to the public ones.
    pub fn new(preset: Preset, roots: &[CertificateDer<'static>]) -> Self {
        Self {
            preset,
            roots: roots.into(),
            proxies: Arc::new(Proxies::from_env()),
            crypto: iroh::tls::default_provider(),
        }
    }

    /// Returns a copy for an endpoint with these `relays`, which determine its key exchange groups.
    #[must_use]
    pub fn for_relays(&self, relays: &RelayMode) -> Self {
        Self {
            crypto: handshake::crypto(relays),
            ..self.clone()
        }
    }

    pub(crate) fn proxies(&self) -> &Proxies {
        &self.proxies
    }

    /// Returns an endpoint builder with the name servers and authorities. The caller sets the proxy.
    pub(crate) fn endpoint(&self) -> Builder {
        let roots = CaTlsConfig::default().with_extra_roots(self.roots.iter().cloned());
        let builder = Endpoint::builder(presets::Minimal)
            .crypto_provider(Arc::clone(&self.crypto))
            .ca_tls_config(roots);
        if self.preset.has_public_dns() {
            return builder;
        }
        // iroh's default resolver asks public servers when the system's do not answer.
        let system = DnsResolver::builder().with_system_defaults();
        builder.dns_resolver(system.disable_fallback().build())
    }
}
