//! [`TestNetwork`]: a network with a temporary server, for the tests of an application.

use {
    core::ops::Deref,
    mosaik_node::{Network, NetworkBuilder, Preset},
    mosaik_peers::{discovery, util::impl_debug},
    mosaik_primitives::Digest,
    mosaik_server::{Role, Server},
    std::{io, sync::Arc},
    tempfile::TempDir,
    tokio_util::task::AbortOnDropHandle,
};

/// A network of its own, with one server in this process, whose data is removed when this is dropped. Dereferences to a
/// client node.
///
/// The network has a random name, and stays on loopback, so parallel tests do not meet.
///
/// ```
/// use mosaik::{testing::TestNetwork, topics::Topic};
///
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let network = TestNetwork::start().await?;
/// let orders = Topic::<String>::new(&network, "orders");
/// orders.publisher().publish("tea".to_owned()).await?;
/// assert_eq!(orders.status().await?.next, 1);
/// # Ok(()) }
/// ```
pub struct TestNetwork {
    client: Network,
    serving: AbortOnDropHandle<()>,
    /// The node is dropped before its directory.
    server: Arc<(Network, TempDir)>,
    name: String,
}

impl_debug! { TestNetwork { name, .. } }

fn builder(name: &str, server: Option<&Network>) -> NetworkBuilder {
    let seeds = server.map(|it| it.local().addr()).into_iter();
    let discovery = seeds.fold(discovery::Config::builder(), |it, seed| {
        it.with_bootstrap(seed)
    });
    Network::builder(name)
        .with_preset(Preset::Local)
        .with_discovery(discovery)
}

impl TestNetwork {
    /// Starts the server and the client, and returns once the server answers.
    pub async fn start() -> io::Result<Self> {
        let name = format!("test-{:.20}", Digest::random().to_string());
        let directory = tempfile::Builder::new().prefix("mosaik-test-").tempdir()?;
        let server = builder(&name, None)
            .with_name("test server")
            .with_role(Role::Keeper { of: 1 })
            .first_of_its_network()
            .with_data_dir(directory.path());
        let server = Box::pin(server.build()).await.map_err(io::Error::other)?;
        let server = Arc::new((server, directory));
        let node = Arc::clone(&server);
        let serving = AbortOnDropHandle::new(tokio::spawn(async move {
            let Err(error) = Server::new().run(&node.0).await;
            tracing::error!(%error, "the test's server has stopped");
        }));
        let client = builder(&name, Some(&server.0)).with_role(Role::Client);
        let client = Box::pin(client.build()).await.map_err(io::Error::other)?;
        mosaik_topics::list(&client)
            .await
            .map_err(io::Error::other)?;
        Ok(Self {
            client,
            serving,
            server,
            name,
        })
    }

    /// Returns the network's name, with which other processes on this machine can join it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns a builder for a further client of the server.
    pub fn builder(&self) -> NetworkBuilder {
        builder(&self.name, Some(&self.server.0)).with_role(Role::Client)
    }

    /// Closes both nodes, and removes the server's data.
    pub async fn close(self) -> io::Result<()> {
        self.client.close().await;
        self.serving.abort();
        // The task is cancelled, unless the server has stopped before, which is logged.
        let _ = self.serving.await;
        let (server, directory) = Arc::into_inner(self.server).expect("the task has ended");
        server.close().await;
        directory.close()
    }
}

impl Deref for TestNetwork {
    type Target = Network;

    fn deref(&self) -> &Network {
        &self.client
    }
}
