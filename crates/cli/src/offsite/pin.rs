//! Ties a location to one cluster, and new servers to the location's cluster.

use {
    super::{
        Backups, INTERVAL, blocking, catalog::Catalog, directory, location::Mode,
        manifest::Manifest, remove, restore,
    },
    crate::{
        failure::Failure,
        files::in_file,
        session::{Joining, say},
    },
    core::{future::pending, time::Duration},
    mosaik::{
        Network,
        keepers::ClusterId,
        network::control::{self, Membership, Owner},
    },
    tokio::time::{sleep, timeout},
};

const PIN: &str = "cluster";
const MAX_PIN_BYTES: u64 = 64;
/// This file marks a data directory whose cluster has not served yet, as far as its server knows.
pub(super) const TENTATIVE: &str = "tentative";
/// How long a silent location delays a new server, which can join a running cluster without it.
const START_TIMEOUT: Duration = Duration::from_secs(3);

impl Backups {
    async fn read_pin(&self) -> Result<Option<ClusterId>, Failure> {
        let stored = self.location.get(PIN, MAX_PIN_BYTES).await?;
        stored
            .map(|bytes| String::from_utf8_lossy(&bytes).parse())
            .transpose()
            .map_err(|_| {
                Failure::new(format!(
                    "{}/{PIN} is damaged; delete it, and the cluster writes it again",
                    self.location
                ))
            })
    }

    /// Returns the location's cluster, which becomes `own` if it has none.
    pub(super) async fn claim(
        &self,
        catalog: &Catalog,
        own: Option<ClusterId>,
    ) -> Result<Option<ClusterId>, Failure> {
        let mut owner = self.read_pin().await?;
        if owner.is_some() {
            return Ok(owner);
        }
        // Losing the pin must not hand the backups to another cluster.
        if let Some(backup) = catalog.newest() {
            let named = Manifest::read(&self.location, backup)
                .await?
                .cluster
                .parse()
                .ok();
            owner = Some(named.ok_or_else(|| self.location.damaged(&backup.manifest()))?);
        }
        if owner.is_none() {
            self.location.check_new()?;
        }
        let Some(own) = own.filter(|own| owner.is_none_or(|owner| owner == *own)) else {
            return Ok(owner);
        };
        self.location.check_conditions().await?;
        self.location
            .put(PIN, format!("{own}\n").into(), Mode::IfAbsent)
            .await?;
        self.read_pin()
            .await?
            .map(Some)
            .ok_or_else(|| self.location.damaged(PIN))
    }

    /// Returns whether the location has answered, and has neither a pin nor a backup.
    async fn is_unused(&self) -> bool {
        let read = async {
            let catalog = Catalog::read(&self.location).await.ok()?;
            Some(catalog.newest().is_none() && self.read_pin().await.ok()?.is_none())
        };
        timeout(START_TIMEOUT, read).await == Ok(Some(true))
    }

    /// Readies the data directory, and pins a server without data to the location's cluster.
    pub(crate) async fn prepare(&self, mut node: Joining) -> Result<Joining, Failure> {
        // If the location is silent now, `claim` refuses it later.
        if let Err(refusal) = self.location.check_new()
            && self.is_unused().await
        {
            return Err(refusal);
        }
        let owner = self.shown.borrow().owner.clone();
        let marker = self.data_dir.join(TENTATIVE);
        if restore::has_store(&self.data_dir) && !marker.exists() {
            restore::remove_leftovers(&self.data_dir).await?;
        }
        restore::install(&self.data_dir).await?;
        let mut cluster = None;
        // Only a node that starts again within this process knows the owner already.
        if let Owner::Cluster(winner) = owner
            && marker.exists()
        {
            let data_dir = self.data_dir.clone();
            if blocking(move || Ok(control::discard_unused(&data_dir)?)).await? {
                cluster = Some(winner);
            }
            remove(marker).await?;
        } else if !restore::has_store(&self.data_dir)
            || marker.exists() && restore::is_blank(&self.data_dir).await?
        {
            // The schedule asks again, and reports a failure.
            cluster = timeout(START_TIMEOUT, self.read_pin())
                .await
                .ok()
                .and_then(Result::ok)
                .flatten();
        }
        if let Some(cluster) = cluster {
            self.shown
                .send_modify(|shown| shown.owner = Owner::Cluster(cluster));
            node = node.with(|builder| builder.with_cluster(cluster));
        }
        Ok(node.with(|builder| builder.with_offsite(self.shown.subscribe())))
    }

    /// Lets the server serve once its cluster cannot lose the location. Resolves if it has lost, or a backup is to be restored.
    pub(super) async fn settle(&self, network: &Network) -> Result<(), Failure> {
        let marker = self.data_dir.join(TENTATIVE);
        if Membership::is_new(network) {
            // This blocks, so that the schedule cannot allow a founding before the mark is durable.
            directory::put(&marker, &[], Mode::Replace).map_err(|error| in_file(&marker, error))?;
        }
        while marker.exists() {
            let owner = self.shown.borrow().owner.clone();
            match (Membership::of(network), owner) {
                (None, _) if restore::is_waiting(&self.data_dir) => {
                    say!("starting again with the restored data");
                    return Ok(());
                }
                (Some(own), owner)
                    if own.is_established || owner == Owner::Cluster(own.cluster) =>
                {
                    remove(marker.clone()).await?;
                }
                (Some(own), Owner::Cluster(winner)) => {
                    say!(
                        "cluster {winner} has claimed {} first; discarding the empty cluster {} to join it",
                        self.location,
                        own.cluster
                    );
                    return Ok(());
                }
                _ => sleep(INTERVAL).await,
            }
        }
        self.shown.send_modify(|shown| shown.is_tentative = false);
        pending().await
    }
}
