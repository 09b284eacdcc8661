//! Starts and stops a server.

use {
    super::{Shared, handlers::Handlers, machine::Machine},
    crate::{Error, Role, Untyped, meter::Meter, problem::Board, service::Service},
    core::{fmt, time::Duration},
    mosaik::{
        Digest, GroupKey, Network, SecretKey,
        deployments::Deployment,
        groups::{ConsensusConfig, MergePolicy},
    },
    parking_lot::Mutex,
    std::{collections::BTreeSet, net::SocketAddr, path::PathBuf, sync::Arc, time::Instant},
    tokio_util::task::AbortOnDropHandle,
    zipnet_core::SigningKey,
};

/// A majority must agree to form the group, so it need not search long for an existing one.
const BOOTSTRAP_DELAY: Duration = Duration::from_millis(300);
/// How long a server that is closing waits for the committee to end the current round.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A server's secrets and storage.
#[derive(Clone)]
#[must_use]
pub struct ServerSettings {
    key: SecretKey,
    committee_secret: [u8; 32],
    data_dir: PathBuf,
    addresses: BTreeSet<SocketAddr>,
}

impl ServerSettings {
    /// Takes the server's signing key, 32 random bytes that all servers share, and a directory for
    /// the committee's log. Each deployment gets a subdirectory of its own.
    pub fn new(key: SecretKey, committee_secret: [u8; 32], data_dir: impl Into<PathBuf>) -> Self {
        Self {
            key,
            committee_secret,
            data_dir: data_dir.into(),
            addresses: BTreeSet::new(),
        }
    }

    /// Binds the committee's private network to these addresses. Default: a free port.
    pub fn with_addresses(mut self, addresses: impl IntoIterator<Item = SocketAddr>) -> Self {
        self.addresses = addresses.into_iter().collect();
        self
    }
}

/// A running server. It stops when dropped, as in a crash; see [`Server::close`].
#[must_use = "dropping the server stops it"]
pub struct Server {
    _handlers: Handlers,
    _duties: AbortOnDropHandle<()>,
    shared: Arc<Shared>,
    private: Network,
}

impl Untyped {
    /// See [`Zipnet::serve`](crate::Zipnet::serve).
    pub async fn serve(
        &self,
        network: &Network,
        settings: ServerSettings,
    ) -> Result<Server, Error> {
        let params = self.params()?;
        self.prove(network, Role::Server, Some(&settings.key))?;
        let advert = Service::serve(network, self)?;
        let secret = Digest::from_bytes(settings.committee_secret);
        let directory = settings.data_dir.join(hex::encode(&params.deployment[..8]));
        if !directory.exists() && has_a_log(&settings.data_dir) {
            tracing::warn!(
                directory = %settings.data_dir.display(),
                "starting an empty log beside one with other settings; unless this deployment is a \
                 successor, restore the settings to serve the stored records"
            );
        }
        let mut private = network
            .derive(advert.id("committee"))
            .with_secret(secret)
            .with_data_dir(directory);
        if !settings.addresses.is_empty() {
            private = private.with_addresses(settings.addresses);
        }
        let private = private.build().await?;

        // A group that formed twice, or merged, could use a round's number twice.
        let consensus = ConsensusConfig {
            min_voters: params.majority(),
            max_voters: params.committee_size,
            merge_policy: MergePolicy::Refuse,
            bootstrap_delay: BOOTSTRAP_DELAY,
            ..ConsensusConfig::default()
        };
        let (machine, replica) = Machine::new(Arc::clone(&params));
        let group = private
            .groups()
            .with_key(GroupKey::new(secret.derive("group")));
        let group = group.with_consensus_config(consensus);
        let mut secrets = zipnet_core::Server::new(
            Arc::clone(&params),
            SigningKey::from_bytes(&settings.key.to_bytes()),
            *private.local().id().as_bytes(),
            crate::entropy(),
        );
        secrets.set_safe_resends(self.config.has_safe_resends());
        let shared = Arc::new(Shared {
            board: Board::new(network, self),
            id: Mutex::new(secrets.id()),
            secrets: Mutex::new(secrets),
            replica,
            group: group.with_state_machine(machine).join(),
            advert,
            discovery: network.discovery().clone(),
            meter: Meter::new(&params, Role::Server),
            started: Instant::now(),
        });
        Ok(Server {
            _handlers: Handlers::start(&shared)?,
            _duties: AbortOnDropHandle::new(tokio::spawn(Arc::clone(&shared).do_duties())),
            shared,
            private,
        })
    }
}

impl Server {
    /// Resolves when this server has caught up with a majority of the committee.
    pub async fn ready(&self) {
        let mut changed = self.shared.replica.changed.subscribe();
        while !self.shared.is_ready() {
            // The election of a leader changes no state, so this also polls.
            drop(tokio::time::timeout(BOOTSTRAP_DELAY, changed.changed()).await);
        }
    }

    /// Resolves if this server cannot continue, for example because its disk has failed.
    pub async fn failed(&self) -> Error {
        self.shared.group.ended().await;
        let halted = self.shared.group.status().halted;
        Error::Halted(halted.map_or_else(|| "it was closed".to_owned(), |why| why.to_string()))
    }

    /// Returns the round of the latest record, or 0 if there is none.
    pub fn published_round(&self) -> u64 {
        self.shared.replica.state.read().head().round
    }

    /// Stops the server, and waits until its data directory can be used again.
    ///
    /// With [safe resends](crate::Config::with_safe_resends), the server first finishes the current
    /// round or declares its slots closed, so that no message is lost. That takes at most 10 s.
    pub async fn close(self) {
        if tokio::time::timeout(STOP_TIMEOUT, self.shared.leave_roster())
            .await
            .is_err()
        {
            tracing::warn!(
                "the committee did not end the current round in time, so its messages may be lost"
            );
        }
        let private = { self }.private;
        private.close().await;
    }
}

impl Shared {
    async fn leave_roster(&self) {
        self.secrets.lock().stop(&self.replica.state.read());
        self.replica.changed.send_replace(());
        let has_stopped = || self.secrets.lock().has_stopped(&self.replica.state.read());
        // Without a leader, nothing can be committed.
        while self.group.leader().is_some() && !has_stopped() {
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
    }
}

impl fmt::Debug for ServerSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerSettings")
            .field("data_dir", &self.data_dir)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("group", &self.shared.group)
            .finish_non_exhaustive()
    }
}

/// Returns whether a server's data directory has the folder of any deployment. If the directory
/// cannot be read, opening the store reports why.
fn has_a_log(data_dir: &std::path::Path) -> bool {
    let mut entries = data_dir.read_dir().into_iter().flatten().flatten();
    entries.any(|entry| {
        hex::decode(entry.file_name().as_encoded_bytes()).is_ok_and(|id| id.len() == 8)
    })
}
