//! The cryptography of connections between nodes.

use {
    iroh::tls::default_provider,
    rustls::{NamedGroup, crypto::CryptoProvider},
    std::sync::{Arc, LazyLock},
};

/// Returns the default crypto provider, changed to prefer X25519 for key exchange.
///
/// With the default, P-384, key exchange takes an eighth of the CPU time needed to form a network.
/// The larger curve adds no security, since nodes authenticate with Ed25519, on X25519's curve.
pub(crate) fn crypto() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        let mut provider = CryptoProvider::clone(&default_provider());
        let groups = &mut provider.kx_groups;
        groups.sort_by_key(|group| group.name() != NamedGroup::X25519);
        Arc::new(provider)
    });
    Arc::clone(&PROVIDER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn x25519_is_preferred_and_all_default_key_exchanges_are_supported() {
        let names = |provider: &CryptoProvider| {
            let groups = provider.kx_groups.iter();
            groups.map(|group| group.name()).collect::<Vec<_>>()
        };
        let ours = names(&crypto());
        assert_eq!(ours[0], NamedGroup::X25519);
        let theirs = names(&default_provider());
        assert!(theirs.iter().all(|name| ours.contains(name)));
    }
}
