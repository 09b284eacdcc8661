//! The cryptography of connections between nodes.

use {
    iroh::{RelayMode, tls::default_provider},
    rustls::{NamedGroup, crypto::CryptoProvider},
    std::sync::Arc,
};

/// Returns the crypto provider for an endpoint with these `relays`.
///
/// A rustls server chooses P-384 whenever both sides support it, whatever their order of preference.
/// That doubles the CPU time of a handshake and adds no security, since nodes authenticate with
/// Ed25519, on X25519's curve. An endpoint without relays therefore leaves P-384 out.
///
/// An endpoint with relays keeps it, because iroh uses the same provider for HTTPS, and some servers
/// accept nothing else. It also keeps the default order: a client that begins with another group
/// than the server chooses needs one more round trip.
pub(crate) fn crypto(relays: &RelayMode) -> Arc<CryptoProvider> {
    let mut provider = default_provider();
    if matches!(relays, RelayMode::Disabled) {
        let groups = &mut Arc::make_mut(&mut provider).kx_groups;
        groups.retain(|group| group.name() != NamedGroup::secp384r1);
        groups.sort_by_key(|group| group.name() != NamedGroup::X25519);
    }
    provider
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::transport::ALPN,
        iroh::{Endpoint, endpoint::presets},
        parking_lot::Mutex,
        rustls::crypto::{ActiveKeyExchange, SupportedKxGroup},
    };

    type Log = Arc<Mutex<Vec<NamedGroup>>>;

    /// A group that logs each key that it generates.
    #[derive(Debug)]
    struct Logged(&'static dyn SupportedKxGroup, Log);

    impl SupportedKxGroup for Logged {
        fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, rustls::Error> {
            self.1.lock().push(self.name());
            self.0.start()
        }

        fn name(&self) -> NamedGroup {
            self.0.name()
        }
    }

    async fn endpoint(relays: &RelayMode, log: &Log) -> Endpoint {
        let mut provider = crypto(relays);
        for group in &mut Arc::make_mut(&mut provider).kx_groups {
            *group = Box::leak(Box::new(Logged(*group, Arc::clone(log))));
        }
        let builder = Endpoint::builder(presets::Minimal).crypto_provider(provider);
        let builder = builder.alpns(vec![ALPN.to_vec()]).clear_ip_transports();
        let builder = builder.bind_addr("127.0.0.1:0").unwrap();
        builder.bind().await.unwrap()
    }

    /// Returns the groups of the keys that both ends generate for one connection.
    async fn keys(client: &RelayMode, server: &RelayMode) -> Vec<NamedGroup> {
        let log = Log::default();
        let (client, server) = (endpoint(client, &log).await, endpoint(server, &log).await);
        let accept = async { server.accept().await.unwrap().await };
        let (dialled, accepted) = tokio::join!(client.connect(server.addr(), ALPN), accept);
        drop((dialled.unwrap(), accepted.unwrap()));
        tokio::join!(client.close(), server.close());
        log.lock().clone()
    }

    #[tokio::test]
    async fn x25519_is_used_if_either_end_has_no_relays() {
        let (without, with) = (RelayMode::Disabled, RelayMode::Default);
        assert_eq!(keys(&without, &without).await, [NamedGroup::X25519; 2]);
        assert_eq!(keys(&without, &with).await, [NamedGroup::X25519; 2]);
        let retried = keys(&with, &without).await;
        assert!(retried.ends_with(&[NamedGroup::X25519; 2]), "{retried:?}");
    }

    #[tokio::test]
    async fn a_handshake_between_nodes_with_relays_needs_no_retry() {
        let keys = keys(&RelayMode::Default, &RelayMode::Default).await;
        assert_eq!(keys.len(), 2, "{keys:?}");
    }

    #[test]
    fn relays_are_offered_all_default_key_exchanges() {
        let names = |provider: &CryptoProvider| {
            let groups = provider.kx_groups.iter();
            groups.map(|group| group.name()).collect::<Vec<_>>()
        };
        let ours = names(&crypto(&RelayMode::Default));
        assert_eq!(ours, names(&default_provider()));
    }
}
