//! [`Node`]: discovery on an endpoint, without the layers above it.

use {
    crate::{
        discovery::{Config, ConfigBuilder, Discovery, Reach},
        transport::{
            Audience, Preset,
            closer::Closer,
            endpoint,
            links::{Links, Others},
            outbound::Outbound,
            relay::Relays,
            tasks::Tasks,
        },
        util::{NetworkId, PeerId},
    },
    iroh::{Endpoint, EndpointAddr, RelayMode, SecretKey},
    mosaik_primitives::Limits,
    std::{collections::BTreeSet, error::Error},
};

pub(in crate::discovery) struct Builder {
    network: NetworkId,
    secret_key: SecretKey,
    limits: Limits,
    discovery: ConfigBuilder,
}

/// A node on loopback that admits everybody, and finds only the peers that it is given.
pub(in crate::discovery) struct Node {
    endpoint: Endpoint,
    discovery: Discovery,
    closer: Closer,
    relays: Relays,
    tasks: Tasks,
}

impl Builder {
    pub(in crate::discovery) fn with_secret_key(self, secret_key: SecretKey) -> Self {
        Self { secret_key, ..self }
    }

    pub(in crate::discovery) fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    pub(in crate::discovery) fn with_discovery(self, discovery: ConfigBuilder) -> Self {
        Self { discovery, ..self }
    }

    pub(in crate::discovery) async fn start(self) -> Node {
        let (preset, mode) = (Preset::Isolated, RelayMode::Disabled);
        let outbound = Outbound::new(preset, &[]);
        let relays = Relays::new(&mode, outbound.clone());
        let others = Others::default();
        let settings = endpoint::Settings {
            secret_key: &self.secret_key,
            preset,
            addresses: &BTreeSet::new(),
            port: None,
            external: &BTreeSet::new(),
            limits: &self.limits,
            mode: &mode,
            relays: &relays,
            gate: None,
            others: &others,
        };
        let binding = endpoint::bind::<Box<dyn Error + Send + Sync>>(&settings);
        let endpoint = Box::pin(binding).await.expect("loopback can be bound");
        let tasks = Tasks::default();
        let links = Links::start(
            endpoint.clone(),
            others,
            relays.used().clone(),
            self.network,
            self.limits,
            &tasks,
        );
        let starting = Discovery::start(
            &links,
            (self.discovery.clone().build().unwrap(), &[]),
            (&[], &[]),
            Reach {
                preset,
                audience: Audience::Everybody,
            },
            false,
            self.discovery.dht(None),
            outbound,
        );
        Node {
            discovery: Box::pin(starting).await.expect("discovery starts"),
            closer: Closer::new(endpoint.clone()),
            endpoint,
            relays,
            tasks,
        }
    }
}

impl Node {
    pub(in crate::discovery) fn builder(network: NetworkId) -> Builder {
        Builder {
            network,
            secret_key: SecretKey::generate(),
            limits: Limits::DEFAULT,
            discovery: Config::builder(),
        }
    }

    pub(in crate::discovery) const fn discovery(&self) -> &Discovery {
        &self.discovery
    }

    pub(in crate::discovery) fn network_id(&self) -> &NetworkId {
        self.discovery.links().network_id()
    }

    pub(in crate::discovery) fn id(&self) -> PeerId {
        self.endpoint.id()
    }

    pub(in crate::discovery) fn addr(&self) -> EndpointAddr {
        self.endpoint.addr()
    }

    /// Leaves the network, in the order in which a `Network` does.
    pub(in crate::discovery) async fn close(self) {
        self.discovery.leave().await;
        self.discovery.close().await;
        self.discovery.links().close();
        self.tasks.cancel();
        self.tasks.wait().await;
        self.closer.close().await;
        self.relays.close().await;
    }
}
