//! Credentials and grants. `rights` has the table of all operations.

mod deployments;
mod exchanges;
mod files;
mod machines;
mod names;
mod placement;
mod rights;
mod tenants;

use {
    super::{Running, Site},
    crate::support::{isolated, network_id, start_node, succeeds, within},
    core::{fmt::Display, time::Duration},
    futures::future::join_all,
    mosaik::{
        Network,
        credentials::{Credentials, Holder, Root},
        keepers::{Cluster, Grant, Right, Server},
    },
    std::{fs, path::PathBuf},
    testkit::TempDir,
};

const DAY: Duration = Duration::from_hours(24);
const LACKS: &str = "lacks the right";

/// A network whose nodes join through an admin.
struct Secured {
    site: Site,
    root: Root,
}

fn holder(name: &str) -> Holder {
    match name {
        "server" => Holder::Server,
        "admin" => Holder::Admin("ada".into()),
        _ => Holder::Service(name.into()),
    }
}

impl Secured {
    async fn new(is_report_only: bool) -> Self {
        let (root, directory) = (Root::generate(), TempDir::new("secured"));
        for name in ["admin", "server"] {
            fs::write(
                directory.file(name),
                root.issue(&holder(name), DAY)
                    .unwrap()
                    .with_report_only(is_report_only)
                    .to_text(),
            )
            .unwrap();
        }
        let beacon =
            start_node(isolated(network_id()).with_credentials_file(directory.file("admin"))).await;
        Self {
            site: Site { beacon, directory },
            root,
        }
    }

    async fn with_servers(count: usize) -> (Self, Vec<Running>) {
        let this = Self::new(false).await;
        let servers = join_all(
            ["s0", "s1", "s2"][..count]
                .iter()
                .map(|name| this.server(name, count as u32)),
        )
        .await;
        (this, servers)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.site.directory.file(name)
    }

    fn read(&self, name: &str) -> Credentials {
        fs::read_to_string(self.file(name))
            .unwrap()
            .parse()
            .unwrap()
    }

    fn write(&self, name: &str, credentials: &Credentials) {
        fs::write(self.file(name), credentials.to_text()).unwrap();
    }

    fn issue(&self, name: &str) {
        self.write(name, &self.root.issue(&holder(name), DAY).unwrap());
    }

    async fn server(&self, name: &str, of: u32) -> Running {
        Running::start(
            self.site
                .keeper(name, of)
                .with_credentials_file(self.file("server")),
            Server::new(),
        )
        .await
    }

    async fn service(&self, name: &str) -> Network {
        if !self.file(name).exists() {
            self.issue(name);
        }
        start_node(self.site.builder().with_credentials_file(self.file(name))).await
    }

    fn admin(&self) -> &Network {
        &self.site.beacon
    }

    fn cluster(&self) -> Cluster {
        Cluster::new(self.admin())
    }

    async fn grant(&self, service: &str, right: Right, objects: &str) {
        succeeds(
            "a grant",
            self.cluster().grant(&[Grant::new(service, right, objects)]),
        )
        .await;
    }
}

/// Repeats an operation until it fails with this text, or with `None`, until it succeeds.
async fn comes_to<T, E: Display>(
    expected: Option<&str>,
    mut operation: impl AsyncFnMut() -> Result<T, E>,
) {
    within(expected.unwrap_or("success"), async {
        loop {
            match (Box::pin(operation()).await, expected) {
                (Ok(_), None) => break,
                (Err(why), Some(text)) if why.to_string().contains(text) => break,
                (outcome, _) => eprintln!(
                    "waiting for {expected:?}: {:?}",
                    outcome.err().map(|it| it.to_string())
                ),
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
}
