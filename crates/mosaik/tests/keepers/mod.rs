//! Roles, servers, and what keepers refuse. The tool's tests kill and partition real servers.

mod backups;
mod churn;
mod clients;
mod clusters;
mod credentials;
mod cuts;
mod drops;
mod embedded;
mod exports;
mod health;
mod kinds;
mod levels;
mod lost_work;
mod machines;
mod migrations;
mod named_outputs;
mod names;
mod one_truth;
mod orders;
mod placement;
mod predecessors;
mod problems;
mod refusals;
mod repairing;
mod repairs;
mod servers;
mod shards;
mod shares;
mod signatures;
mod spreading;
mod steering;
mod surroundings;
mod tables;
mod topics;
mod workers;

use {
    crate::support::{knowing, network_id, node, start_node, until},
    mosaik::{
        Network,
        inspect::Problem,
        keepers::{Role, Server},
        network::NetworkBuilder,
    },
    std::sync::Arc,
    testkit::TempDir,
    tokio::task::JoinHandle,
};

/// A network whose nodes meet through one that stays.
struct Site {
    beacon: Network,
    directory: TempDir,
}

impl Site {
    async fn new() -> Self {
        Self {
            beacon: node(network_id()).await,
            directory: TempDir::new("keepers"),
        }
    }

    fn builder(&self) -> NetworkBuilder {
        knowing(*self.beacon.network_id(), self.beacon.local().addr())
    }

    fn durable(&self, name: &str) -> NetworkBuilder {
        self.builder().with_data_dir(self.directory.file(name))
    }

    fn keeper(&self, name: &str, of: u32) -> NetworkBuilder {
        self.durable(name).with_role(Role::Keeper { of })
    }

    async fn client(&self) -> Network {
        start_node(self.builder().with_role(Role::Client)).await
    }
}

/// Starts three servers.
async fn three(site: &Site) -> Vec<Running> {
    let starts = ["a", "b", "c"].map(|name| Running::start(site.keeper(name, 3), Server::new()));
    mosaik::futures::future::join_all(starts).await
}

struct Running {
    node: Arc<Network>,
    task: JoinHandle<()>,
}

impl Running {
    async fn start(builder: NetworkBuilder, server: Server) -> Self {
        let node = Arc::new(start_node(builder).await);
        let shared = Arc::clone(&node);
        let task = tokio::spawn(async move { panic!("{:?}", server.run(&shared).await) });
        ready(&node).await;
        Self { node, task }
    }

    async fn stop(self) {
        self.task.abort();
        assert!(self.task.await.unwrap_err().is_cancelled());
        Arc::into_inner(self.node).unwrap().close().await;
    }
}

/// Starts a server that may never become ready.
async fn launch(builder: NetworkBuilder) -> Running {
    let node = Arc::new(start_node(builder).await);
    let shared = Arc::clone(&node);
    let task = tokio::spawn(async move { panic!("{:?}", Server::new().run(&shared).await) });
    Running { node, task }
}

async fn ready(node: &Network) {
    until("the keeper is ready", || Server::check_ready(node).is_ok()).await;
}

/// Waits for a problem whose detail contains `text`.
async fn problem(node: &Network, text: &str) -> Problem {
    let mut found = None;
    until(text, || {
        found = node
            .inspect()
            .problems
            .into_iter()
            .find(|it| it.detail.contains(text));
        found.is_some()
    })
    .await;
    found.unwrap()
}
