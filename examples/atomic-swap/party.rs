//! What all parties share: a node with a ticket, durable state, retries, and the `step` hook.

use {
    crate::services::Configs,
    mosaik::{
        Digest, Group, GroupKey, Network, UniqueId,
        deployments::Access,
        groups::{ConsensusConfig, MergePolicy, StateMachine},
        network::Preset,
        tickets::{ChronoDuration, EdDsaSigningKey, JwtTicketBuilder},
    },
    std::{
        error::Error,
        fmt::Debug,
        fs, io,
        path::{Path, PathBuf},
        time::Duration,
    },
    tokio::time::sleep,
};

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

/// The file with the issuer's secret key. To keep the example short, each party signs its own
/// ticket with it. In production, only the issuer has this key.
const ISSUER_KEY: &str = "issuer.key";
/// The file that names a step at which to pause.
pub(crate) const PAUSE: &str = "pause";

/// Prepares the directory that the parties are started with.
pub(crate) fn create_issuer(directory: &Path) -> io::Result<()> {
    fs::write(directory.join(ISSUER_KEY), Digest::random().as_bytes())
}

pub(crate) struct Party {
    pub(crate) network: Network,
    pub(crate) configs: Configs,
    role: String,
    directory: PathBuf,
}

impl Party {
    /// Starts a node with a ticket for `role`, and with the data of that role's previous process.
    pub(crate) async fn start(directory: &Path, role: &str) -> Result<Self, Failure> {
        let secret = fs::read(directory.join(ISSUER_KEY))?;
        let issuer = EdDsaSigningKey::from_bytes(secret.as_slice().try_into()?);
        let network = Network::builder(Digest::hash(&secret))
            .with_preset(Preset::Local)
            .with_data_dir(directory.join(role))
            .build()
            .await?;
        let configs = Configs::new(issuer.verifying_key());
        let ticket = JwtTicketBuilder::new(issuer)
            .claim("role", role)
            .expires_in(ChronoDuration::days(1))
            .build(&network.local().id());
        network.discovery().add_ticket(ticket);
        Ok(Self {
            network,
            configs,
            role: role.to_owned(),
            directory: directory.to_owned(),
        })
    }

    /// Joins the group in which a service keeps its state. It has one member here. In production,
    /// run three with `min_voters: 2`, so that the group cannot form twice.
    pub(crate) async fn join<M: StateMachine>(
        &self,
        id: UniqueId,
        operators: &Access,
        machine: M,
    ) -> Group<M> {
        let consensus = ConsensusConfig {
            // A lone member has nobody to wait for. With several members, keep the default.
            bootstrap_delay: Duration::from_millis(10),
            // A merge could replace a vote or a decision that another service has acted on.
            merge_policy: MergePolicy::Refuse,
            ..ConsensusConfig::default()
        };
        let mut builder = self.network.groups().with_key(GroupKey::new(id));
        for validator in operators.validators() {
            builder = builder.require_ticket(validator.clone());
        }
        let builder = builder.with_consensus_config(consensus);
        let group = builder.with_state_machine(machine).join();
        group.when().online().await;
        group
    }

    /// Reports a step of a swap, and waits while the [`PAUSE`] file names it, so that the demo or a
    /// test can kill a process at exactly this point.
    pub(crate) async fn step(&self, swap: &str, name: &str) {
        let step = format!("{swap}: {}: {name}", self.role);
        println!("{step}");
        let pause = self.directory.join(PAUSE);
        while fs::read_to_string(&pause).is_ok_and(|paused| paused == step) {
            sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Repeats an idempotent operation until it succeeds.
pub(crate) async fn retry<T, E: Debug, F: Future<Output = Result<T, E>>>(
    what: &str,
    mut attempt: impl FnMut() -> F,
) -> T {
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => eprintln!("{what} failed, trying again: {error:?}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
}
