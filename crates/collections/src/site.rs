//! [`Site`]: the parts of a node that its collections share. Their tasks hold it in place of the
//! `Network`.

use {
    super::{remote::Calls, replicated::service::Services},
    core::time::Duration,
    mosaik_groups::{Groups, sweep::Scope},
    mosaik_messaging::functions::Functions,
    mosaik_node::{Audience, Network, Preset, cluster},
    mosaik_peers::{discovery::Discovery, util::GroupId},
    parking_lot::Mutex,
    std::sync::{Arc, Weak},
    tokio::time::timeout,
};

/// How long an empty collection may take to save its state.
const COMPACT_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Site {
    pub(crate) discovery: Discovery,
    pub(crate) functions: Functions,
    pub(crate) groups: Groups,
    /// Whether the node admits everybody, and can be found from the internet.
    pub(super) is_public: bool,
    /// Set if the node has the role of a client.
    pub(crate) keepers: Option<Arc<cluster::Registrar>>,
    pub(super) locator: Arc<cluster::Locator>,
    /// Set if the node is a keeper.
    pub(super) keeper: Weak<cluster::Keeper>,
    pub(super) services: Services,
    /// The function callers that handles without a replica share, while any such handle is open.
    pub(super) calls: Mutex<Weak<Calls>>,
}

impl Site {
    /// Replaces the log of a collection whose content has been discarded with a snapshot, so that
    /// neither the disk nor a new member has the old commands. Returns whether that has ended in
    /// time.
    pub(super) async fn forget_commands(&self, collection: GroupId) -> bool {
        let scope = Scope::Only([collection].into());
        let Some(group) = self.groups.overview_of(&scope).pop() else {
            return true;
        };
        timeout(COMPACT_TIMEOUT, group.compact()).await.is_ok()
    }

    /// Returns the text by which claims name this node.
    pub(crate) fn worker(&self) -> String {
        let links = self.discovery.links();
        mosaik_peers::util::progress::worker_label(links.probes().name(), &links.local_id())
    }

    pub(crate) fn of(network: &Network) -> Arc<Self> {
        let site = network.collections.get_or_init(|| {
            Arc::new(Self {
                discovery: network.discovery().clone(),
                functions: network.functions().clone(),
                groups: network.groups().clone(),
                is_public: network.preset() == Preset::Internet
                    && network.audience() == Audience::Everybody,
                keepers: network.keepers.clone(),
                locator: Arc::clone(&network.locator),
                keeper: network.keeper().map_or_default(Arc::downgrade),
                services: Services::default(),
                calls: Mutex::default(),
            })
        });
        Arc::clone(site)
            .downcast()
            .expect("only this function sets the field")
    }
}
