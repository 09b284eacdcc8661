//! [`Deployment`]: the entry points of a declared service.

use {
    super::{
        binding::{Binding, Plan},
        configuration::Configuration,
        error::{BindError, ServeError},
        fingerprint::{DeploymentId, Fingerprint},
        search::BindOptions,
        server::Serving,
        surface::{Item, Node},
    },
    mosaik_node::Network,
    tokio::sync::watch,
};

/// A service that can be bound to and served. Implemented by the types that
/// [`deployment!`](crate::deployment) declares.
pub trait Deployment: Sized + 'static {
    /// The service's name.
    const SERVICE: &'static str;
    /// The version of the service's code. Raise it when old and new nodes cannot work together.
    const SCHEMA: u32;

    /// The configuration that identifies a deployment.
    type Config: Configuration;
    /// A user's handles.
    type Handles: Clone + Send + Sync + 'static;
    /// An operator's handles.
    type Server: Clone + Send + Sync + 'static;

    #[doc(hidden)]
    fn surface(config: &Self::Config) -> Vec<Item>;
    #[doc(hidden)]
    fn handles(binding: Binding<Self>) -> Self::Handles;
    #[doc(hidden)]
    fn server(serving: Serving<Self>) -> Self::Server;

    /// Computes the fingerprint of the deployment that `config` describes, without any I/O.
    fn fingerprint(config: &Self::Config) -> Fingerprint {
        Plan::new::<Self>(config).fingerprint
    }

    /// Computes the id of the deployment that `config` describes, without any I/O.
    fn deployment_id(config: &Self::Config) -> DeploymentId {
        Self::fingerprint(config).id()
    }

    /// Returns a user's handles as soon as a server of the deployment is known, on this node or
    /// another. Otherwise it explains after 4 s why there is none, or at once if the deployment is
    /// superseded.
    ///
    /// If any item restricts its `operators`, a peer counts as a server only if it satisfies one
    /// of those rules. A successful bind does not show that every item is served, or that this
    /// node's own tickets are accepted. If the instance names an operator, binding and serving fail
    /// unless every item states an `operators` rule, which may be [open](super::Access::OPEN).
    ///
    /// # Cancel safety
    /// Binding is cancel safe, with or without options. A new call starts the search over.
    fn bind(
        network: &Network,
        config: &Self::Config,
    ) -> impl Future<Output = Result<Self::Handles, BindError>> + Send + 'static {
        Self::bind_with(network, config, BindOptions::default())
    }

    /// Like [`Deployment::bind`], with settings.
    fn bind_with(
        network: &Network,
        config: &Self::Config,
        options: BindOptions,
    ) -> impl Future<Output = Result<Self::Handles, BindError>> + Send + 'static {
        let history = watch::Sender::default();
        Plan::new::<Self>(config).bind::<Self>(Node::of(network), history, options)
    }

    /// Advertises this node as a server of the deployment, until the returned value and its clones
    /// are dropped. Open the items that this node serves through that value.
    fn serve(network: &Network, config: &Self::Config) -> Result<Self::Server, ServeError> {
        Serving::start(Node::of(network), Plan::new::<Self>(config)).map(Self::server)
    }
}
