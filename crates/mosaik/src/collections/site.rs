//! [`Site`]: what the collections of one node share. Their tasks hold it in place of the `Network`.

use {
    super::{client::Calls, service::Services},
    crate::{
        discovery::Discovery,
        functions::Functions,
        groups::Groups,
        network::{Network, Preset, keepers},
    },
    parking_lot::Mutex,
    std::sync::{Arc, Weak},
};

pub(super) struct Site {
    pub(super) discovery: Discovery,
    pub(super) functions: Functions,
    pub(super) groups: Groups,
    pub(super) preset: Preset,
    /// Set if the node has the role of a client.
    pub(super) keepers: Option<Arc<keepers::Client>>,
    pub(super) services: Services,
    /// The callers of the handles without a replica, while there are any.
    pub(super) calls: Mutex<Weak<Calls>>,
}

impl Site {
    pub(super) fn of(network: &Network) -> Arc<Self> {
        let site = network.collections.get_or_init(|| {
            Arc::new(Self {
                discovery: network.discovery().clone(),
                functions: network.functions().clone(),
                groups: network.groups().clone(),
                preset: network.preset(),
                keepers: network.keepers.clone(),
                services: Services::default(),
                calls: Mutex::default(),
            })
        });
        Arc::clone(site)
            .downcast()
            .expect("only this function sets the field")
    }
}
