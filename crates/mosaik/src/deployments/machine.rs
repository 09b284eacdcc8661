//! [`DeployedMachine`]: the name and the settings of a deployment's machine.

use {
    super::{
        binding::Plan,
        deployment::Deployment,
        fingerprint::Fingerprint,
        surface::{Item, each},
    },
    crate::machines::{ClientOf, Config, Declaration, Error, Machine, Member},
    core::marker::PhantomData,
    mosaik_node::Network,
    mosaik_peers::util::{impl_debug, prefix},
};

/// A deployment's machine, for one configuration. For the item `machine bank`,
/// [`deployment!`](crate::deployment) defines `Name::bank(&config)`, which returns this without any
/// I/O.
pub struct DeployedMachine<M> {
    name: String,
    config: Config,
    machine: PhantomData<fn() -> M>,
}

impl_debug! { [M] DeployedMachine<M> { name, config, .. } }

impl<M> Clone for DeployedMachine<M> {
    fn clone(&self) -> Self {
        Self {
            name: self.name.clone(),
            config: self.config.clone(),
            machine: PhantomData,
        }
    }
}

impl<M> DeployedMachine<M> {
    pub(super) fn new(fingerprint: &Fingerprint, item: &Item) -> Self {
        let instance = u64::from_be_bytes(prefix(&fingerprint.instance_id()));
        let config = each(&item.users).fold(item.machine.clone(), Config::require_ticket);
        Self {
            name: format!("{}/{}-{instance:016x}", fingerprint.path(), item.name),
            config: each(&item.operators).fold(config, Config::require_member_ticket),
            machine: PhantomData,
        }
    }

    /// Returns the machine that is the item with this index.
    #[doc(hidden)]
    pub fn of<D: Deployment>(config: &D::Config, index: usize) -> Self {
        let plan = Plan::new::<D>(config);
        Self::new(&plan.fingerprint, &plan.items[index])
    }

    /// Returns `SERVICE/INSTANCE/ITEM-ID`, where `ID` is the first 16 digits of the instance id.
    /// All versions of an instance have this name, and so share the machine's state.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the machine's settings, with the item's `users` and `operators` rules.
    pub const fn config(&self) -> &Config {
        &self.config
    }
}

impl<M: Machine> DeployedMachine<M> {
    /// Starts a replica on this node, which runs until the result is dropped.
    ///
    /// # Errors
    /// Fails as [`Member::new`] does.
    pub fn member(&self, network: &Network) -> Result<Member<M>, Error> {
        Member::with_config(network, &self.name, &self.config)
    }

    /// Opens a client, which holds no replica.
    pub fn client(&self, network: &Network) -> ClientOf<M> {
        ClientOf::<M>::with_config(network, &self.name, &self.config).with_keys_of::<M>()
    }
}

impl<M: Machine> Declaration<M> for DeployedMachine<M> {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }
}
