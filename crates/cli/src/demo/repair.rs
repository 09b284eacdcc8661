//! The demo's servers: three keep a map on disk, one is destroyed, and a blank one replaces it.
//!
//! The demo only starts and destroys servers, and gives them no orders. They have a network of
//! their own, so that they do not count among the nodes that stream.

use {
    super::runtime::NodeRuntime,
    crate::{failure::Failure, io::units, session::warn},
    core::{cell::Cell, time::Duration},
    mosaik::{
        Network,
        collections::Map,
        discovery,
        keepers::{Cluster, PlanState, Role, Server},
        network::{NetworkBuilder, Preset},
    },
    std::{
        fs::{self, DirBuilder},
        io,
        path::PathBuf,
        sync::Arc,
        time::Instant,
    },
    tokio::time::{sleep, timeout},
};

/// Shorter than the default, so that the repair ends while the other nodes stream.
const REPLACE_AFTER: Duration = Duration::from_secs(2);
/// Generous, because the servers share their processors with the stream, and wait for the disk.
const STEP_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How many writes precede the first loss, which the new server can get only by copying.
const EARLY_WRITES: u64 = 20;

/// Runs the repair, and passes each observation to `tell`. Fails unless the new server takes over
/// and every acknowledged write survives. Dropping the future stops the servers and deletes their data.
pub(super) async fn run(network_name: &str, tell: impl Fn(String)) -> Result<(), Failure> {
    let mut site = match Site::new(format!("mosaik-{network_name}-servers")) {
        Ok(site) => site,
        // The rest of the demo needs no disk, and so runs in a read-only container.
        Err(error) => {
            let place = std::env::temp_dir();
            tell(format!(
                "skipped: cannot write to {}: {error}",
                place.display()
            ));
            return Ok(());
        }
    };
    let outcome = replace(&mut site, &tell).await;
    outcome.inspect_err(|failure| tell(format!("FAULTY: {failure}")))
}

async fn replace(site: &mut Site, tell: &impl Fn(String)) -> Result<(), Failure> {
    for name in ["server-1", "server-2", "server-3"] {
        site.start_server(name).await?;
    }
    let client = site.start(
        "client",
        Network::builder(site.name.as_str()).with_role(Role::Client),
    );
    let client = client.await?;
    let (map, cluster) = client.runtime.0.within(|| {
        let map = Map::<u64, u64>::client(&client.network, "demo.kept");
        (map, Cluster::new(&client.network))
    });
    // The keys below this number are acknowledged. Repeating a failed write is harmless.
    let written = Cell::new(0);
    let write = async || {
        let key = written.get();
        let is_written = map.insert(key, key).await.is_ok();
        written.set(key + u64::from(is_written));
        is_written
    };
    until("the servers did not accept writes", async || {
        write().await && written.get() >= EARLY_WRITES && site.is_ready()
    })
    .await?;
    let early = written.get();
    tell(format!(
        "3 servers (--role server:3 --replace-after {REPLACE_AFTER:?}) keep a client's {early} \
         writes on disk"
    ));

    site.destroy("server-1")?;
    let destroyed = Instant::now();
    site.start_server("server-4").await?;
    tell(
        "server-1 was destroyed with its directory; server-4 started blank, with the same settings"
            .into(),
    );
    let replaced = until("server-4 did not replace server-1", async || {
        site.is_ready()
            && cluster.plan().await.is_ok_and(|plan| {
                let listed = plan.servers.iter().filter(|server| server.is_listed);
                let mut voters: Vec<_> = listed.map(|server| server.name.as_str()).collect();
                voters.sort_unstable();
                plan.state == PlanState::Steady && voters == ["server-2", "server-3", "server-4"]
            })
    });
    let keep_writing = async {
        loop {
            write().await;
            sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        replaced = replaced => replaced?,
        () = keep_writing => {}
    }
    tell(format!(
        "server-4 replaced server-1 after {}, without an operator; {} writes succeeded meanwhile",
        units::duration(destroyed.elapsed()),
        units::count(written.get() - early),
    ));

    // From here on, a write needs the vote of server-4, which it gives only with all earlier ones.
    site.destroy("server-2")?;
    until("server-3 and server-4 did not accept a write", write).await?;
    for key in 0..written.get() {
        let mut value = None;
        until("server-3 and server-4 did not answer a read", async || {
            map.get(&key).await.map(|read| value = read).is_ok()
        })
        .await?;
        if value != Some(key) {
            return Err(Failure::lost(format!("the servers lost write {key}")));
        }
    }
    tell(format!(
        "server-2 was destroyed too; server-3 and server-4 accept writes, and have all {} acknowledged ones",
        units::count(written.get()),
    ));
    Ok(())
}

/// Waits for a condition, or fails with the message `otherwise`.
async fn until(otherwise: &str, mut holds: impl AsyncFnMut() -> bool) -> Result<(), Failure> {
    let waiting = async {
        while !holds().await {
            sleep(POLL_INTERVAL).await;
        }
    };
    let waited = timeout(STEP_TIMEOUT, waiting).await;
    waited.map_err(|_| Failure::new(format!("{otherwise} within {STEP_TIMEOUT:?}")))
}

struct Node {
    name: &'static str,
    /// Dropped first, so that the network cannot say goodbye or hand over its votes.
    runtime: Killable,
    network: Arc<Network>,
}

/// A runtime whose tasks have ended once it is dropped, so that none of them recreates deleted files.
struct Killable(NodeRuntime);

impl Drop for Killable {
    fn drop(&mut self) {
        self.0.kill_and_wait();
    }
}

/// The running nodes, and the temporary directory with the servers' data.
struct Site {
    name: String,
    directory: PathBuf,
    nodes: Vec<Node>,
}

impl Site {
    fn new(name: String) -> io::Result<Self> {
        let directory = std::env::temp_dir().join(&name);
        let mut builder = DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        builder.recursive(false).create(&directory)?;
        Ok(Self {
            name,
            directory,
            nodes: Vec::new(),
        })
    }

    async fn start(
        &mut self,
        name: &'static str,
        builder: NetworkBuilder,
    ) -> Result<&Node, Failure> {
        let peers = self.nodes.iter().map(|node| node.network.local().addr());
        let discovery = peers.fold(discovery::Config::builder(), |config, peer| {
            config.with_bootstrap(peer)
        });
        let builder = builder
            .with_name(name)
            .with_preset(Preset::Isolated)
            .with_discovery(discovery);
        let runtime = Killable(NodeRuntime::new()?);
        let network = Arc::new(runtime.0.run(builder.build()).await??);
        self.nodes.push(Node {
            name,
            runtime,
            network,
        });
        Ok(&self.nodes[self.nodes.len() - 1])
    }

    async fn start_server(&mut self, name: &'static str) -> Result<(), Failure> {
        let builder = Network::builder(self.name.as_str())
            .with_role(Role::Server { copies: 3 })
            .with_replace_after(REPLACE_AFTER)
            .with_data_dir(self.directory.join(name));
        let node = self.start(name, builder).await?;
        let network = Arc::clone(&node.network);
        // The task ends when the server's runtime shuts down.
        drop(node.runtime.0.spawn(async move {
            let Err(error) = Server::new().run(&network).await;
            warn(format_args!("{name} has failed: {error}"));
        }));
        Ok(())
    }

    fn is_ready(&self) -> bool {
        let mut servers = self.nodes.iter().filter(|node| node.name != "client");
        servers.all(|server| Server::check_ready(&server.network).is_ok())
    }

    /// Kills a server and deletes its data.
    fn destroy(&mut self, name: &str) -> io::Result<()> {
        self.nodes.retain(|node| node.name != name);
        fs::remove_dir_all(self.directory.join(name))
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.nodes.clear();
        if let Err(error) = fs::remove_dir_all(&self.directory) {
            warn(format_args!(
                "cannot delete {}: {error}",
                self.directory.display()
            ));
        }
    }
}
