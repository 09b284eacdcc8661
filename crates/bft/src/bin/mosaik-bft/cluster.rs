//! Four validators as child processes, with their data in a temporary directory.

use {
    crate::{
        Failure,
        ledger::{self, Ledger},
    },
    core::time::Duration,
    mosaik::{Digest, Network, PeerId, network::Preset},
    mosaik_bft::{Charter, Client, Problem},
    mosaik_toolkit::process,
    std::{
        io::Write,
        path::{Path, PathBuf},
        process::Child,
    },
    tempfile::TempDir,
    tokio::sync::watch,
};

pub(crate) const SIZE: usize = 4;
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// What a child is told.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Validator {
    #[arg(long)]
    network: String,
    #[arg(long)]
    data_dir: PathBuf,
    #[arg(long, value_delimiter = ',')]
    validators: Vec<PeerId>,
    #[arg(long)]
    corrupt: bool,
}

/// A validator's latest report.
#[derive(Clone, Debug, Default)]
pub(crate) struct Report {
    /// The ledger's length and hash, while the replica is current.
    pub(crate) ledger: Option<(u64, Digest)>,
    pub(crate) has_caught_a_liar: bool,
}

pub(crate) struct Cluster {
    name: String,
    /// In the order of the children, unlike the charter's.
    validators: Vec<PeerId>,
    children: [Option<Child>; SIZE],
    pub(crate) reports: watch::Sender<[Report; SIZE]>,
    directory: TempDir,
}

async fn node(name: &str, data_dir: Option<&Path>) -> Result<Network, Failure> {
    let mut builder = Network::builder(name).with_preset(Preset::Local);
    if let Some(data_dir) = data_dir {
        builder = builder.with_data_dir(data_dir);
    }
    Ok(builder.build().await?)
}

impl Validator {
    /// Runs until the parent is gone, and reports on standard output.
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let network = node(&self.network, Some(&self.data_dir)).await?;
        let charter = Charter::new("ledger", self.validators, ledger::SIGNATURE)?;
        let group = if self.corrupt {
            mosaik_bft::join_corrupt(&network, &charter, Ledger::default()).await?
        } else {
            mosaik_bft::join(&network, &charter, Ledger::default()).await?
        };
        let reporting = async {
            loop {
                let is_liar = |problem: &Problem| matches!(problem, Problem::Misbehaved(_));
                let caught = group.status().problems.iter().any(is_liar);
                let ledger = group
                    .query(())
                    .map(|(count, hash)| format!("{count} {}", hex::encode(hash.as_bytes())));
                if writeln!(std::io::stdout(), "{caught} {}", ledger.unwrap_or_default()).is_err() {
                    break;
                }
                tokio::time::sleep(REPORT_INTERVAL).await;
            }
        };
        tokio::select! {
            () = reporting => Ok(()),
            () = process::stdin_closed() => Ok(()),
            halt = group.halted() => Err(halt.into()),
        }
    }
}

impl Report {
    fn parse(line: &str) -> Self {
        let mut words = line.split(' ');
        let has_caught_a_liar = words.next() == Some("true");
        let count = words.next().and_then(|count| count.parse().ok());
        Self {
            ledger: count.zip(words.next().and_then(Digest::from_hex)),
            has_caught_a_liar,
        }
    }
}

impl Cluster {
    /// Creates the validators' identities, and starts none of them.
    pub(crate) async fn new() -> Result<Self, Failure> {
        let mut cluster = Self {
            name: format!("mosaik-bft-{}", Digest::random()),
            validators: Vec::new(),
            children: Default::default(),
            reports: watch::Sender::default(),
            directory: tempfile::tempdir()?,
        };
        for index in 0..SIZE {
            let network = node(&cluster.name, Some(&cluster.data_dir(index))).await?;
            cluster.validators.push(network.local().id());
            network.close().await;
        }
        Ok(cluster)
    }

    fn data_dir(&self, index: usize) -> PathBuf {
        self.directory.path().join(index.to_string())
    }

    pub(crate) fn start(&mut self, index: usize, is_corrupt: bool) -> Result<(), Failure> {
        let validators: Vec<_> = self.validators.iter().map(PeerId::to_string).collect();
        let reports = self.reports.clone();
        let child = process::spawn_attended(
            |command| {
                command.args(["validator", "--network", &self.name]);
                command.args(["--validators", &validators.join(",")]);
                command.arg("--data-dir").arg(self.data_dir(index));
                command.args(is_corrupt.then_some("--corrupt"))
            },
            move |line| {
                let report = line.as_deref().map_or_default(Report::parse);
                reports.send_modify(|reports| reports[index] = report);
                true
            },
        );
        self.children[index] = Some(child?);
        Ok(())
    }

    pub(crate) fn kill(&mut self, index: usize) -> Result<(), Failure> {
        if let Some(mut child) = self.children[index].take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Returns a client, and the node that must outlive it.
    pub(crate) async fn client(&self) -> Result<(Network, Client<Ledger>), Failure> {
        let network = node(&self.name, None).await?;
        let charter = Charter::new("ledger", self.validators.clone(), ledger::SIGNATURE)?;
        let client = Client::connect(&network, &charter).await?;
        Ok((network, client))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for index in 0..SIZE {
            // A child that cannot be killed exits when its standard input closes.
            let _ = self.kill(index);
        }
    }
}
