//! The commands that create, run, use and change a group.

use {
    crate::{
        Failure,
        ledger::{self, Ledger},
        receipts,
    },
    core::time::Duration,
    mosaik::{
        Network, PeerId,
        network::{
            NetworkBuilder,
            environment::{DATA_DIR, IDENTITY, IDENTITY_FILE, replace_public_file},
        },
    },
    mosaik_bft::{Charter, Client, Group, Problem, Seal},
    mosaik_toolkit::{
        eprintln,
        files::at,
        network::{Access, id_in, parse_peer_id},
        program::print_line,
    },
    std::{
        fs,
        mem::discriminant,
        path::{Path, PathBuf},
    },
    tokio::time::{Instant, sleep},
};

const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// Long enough for a client to hear from every validator, and not only from f + 1.
const INQUIRY_DURATION: Duration = Duration::from_millis(1_500);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long `update` waits for elected validators to take over.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Any of these gives a node an identity that outlasts its process.
const IDENTITY_VARIABLES: [&str; 3] = [IDENTITY, IDENTITY_FILE, DATA_DIR];

#[derive(Debug, clap::Args)]
pub(crate) struct Target {
    /// The network's name. `MOSAIK_PRESET`, `MOSAIK_PEERS` and the library's other variables apply
    network: String,
    /// The file with the group's charter
    charter: PathBuf,
    #[command(flatten)]
    access: Access,
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Prints the id of the node with this data directory, and creates the directory if necessary
    Id {
        /// The network's name
        network: String,
        /// The node's data directory
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
    /// Prints the charter of a new group
    Create {
        /// The group's name
        name: String,
        /// The ids of the 4 to 16 founding validators
        #[arg(required = true, value_name = "ID", value_parser = parse_peer_id)]
        founders: Vec<PeerId>,
        /// The state machine's signature, as `mosaik::id!` takes it [default: the ledger's]
        #[arg(long, value_name = "TEXT")]
        signature: Option<String>,
    },
    /// Runs a ledger: as a validator while the group lists this node, and otherwise as an observer
    Run {
        #[command(flatten)]
        target: Target,
        /// The node's data directory
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
        /// Serve Prometheus metrics at this address
        #[arg(long, value_name = "IP:PORT")]
        metrics: Option<std::net::SocketAddr>,
    },
    /// Adds an entry to a ledger
    Submit {
        #[command(flatten)]
        target: Target,
        /// The entry
        text: String,
        /// Encrypt the entry until its position is final
        #[arg(long)]
        sealed: bool,
        /// Save the receipt in this new file, and a sealed entry's opening key in FILE.key
        #[arg(long, value_name = "FILE")]
        receipt: Option<PathBuf>,
    },
    /// Checks a ledger's receipt, without a network. Fails for a sealed receipt without its opening key
    Verify {
        /// A charter to which `update` has added the group's key
        charter: PathBuf,
        /// The file that `submit --receipt` has written
        receipt: PathBuf,
        /// The file with a sealed entry's opening key [default: RECEIPT.key, if that exists]
        #[arg(long, value_name = "FILE")]
        opening_key: Option<PathBuf>,
    },
    /// Adds the group's key and its current validators to a charter's file, and first waits up to
    /// 30 s for elected validators to take over. Works for any group
    Update(Target),
    /// Has a running validator vote for a list of validators. Works for any group
    Vote {
        /// The file with the group's charter
        charter: PathBuf,
        /// The ids of all the next validators
        #[arg(required = true, value_name = "ID", value_parser = parse_peer_id)]
        validators: Vec<PeerId>,
        /// The running validator's data directory
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
}

fn ledger_charter(path: &Path) -> Result<Charter, Failure> {
    let charter = Charter::read(path)?;
    if charter.signature() != ledger::SIGNATURE {
        let path = path.display();
        return Err(
            format!("{path} is for another state machine than this program's ledger").into(),
        );
    }
    Ok(charter)
}

impl Target {
    fn builder(&self) -> Result<NetworkBuilder, Failure> {
        let builder = NetworkBuilder::from_env(self.network.as_str())?;
        Ok(self.access.apply(builder))
    }

    async fn client(&self, charter: &Charter) -> Result<(Network, Client<Ledger>), Failure> {
        let network = self.builder()?.build().await?;
        let client = Client::connect(&network, charter).await?;
        Ok((network, client))
    }
}

impl Command {
    /// Returns whether a signal is the normal way for the command to end.
    pub(crate) const fn is_service(&self) -> bool {
        matches!(self, Self::Run { .. })
    }

    pub(crate) async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Id { network, data_dir } => print_line(id_in(&data_dir, &network).await?)?,
            Self::Create {
                name,
                founders,
                signature,
            } => {
                let signature = signature.as_deref().map_or(ledger::SIGNATURE, Into::into);
                print_line(Charter::new(&name, founders, signature)?)?;
            }
            Self::Run {
                target,
                data_dir,
                metrics,
            } => {
                let charter = ledger_charter(&target.charter)?;
                let builder = target.builder()?.with_prometheus_addr(metrics);
                let network = builder.with_data_dir(data_dir).build().await?;
                eprintln!("node {}", network.local().id());
                let group = mosaik_bft::join(&network, &charter, Ledger::default()).await?;
                return tokio::select! {
                    halt = group.halted() => Err(halt.into()),
                    never = report(&group) => never,
                };
            }
            Self::Submit {
                target,
                text,
                sealed,
                receipt: path,
            } => {
                let charter = ledger_charter(&target.charter)?;
                if let Some(path) = &path {
                    receipts::check_unused(path, sealed)?;
                }
                let is_set = |name| mosaik::network::environment::path(name).is_some();
                if !IDENTITY_VARIABLES.into_iter().any(is_set) {
                    eprintln!(
                        "warning: this entry is signed with a throwaway key, so its receipt identifies nobody; \
                         set MOSAIK_IDENTITY_FILE or MOSAIK_DATA_DIR to keep a key"
                    );
                }
                let (network, client) = target.client(&charter).await?;
                let seal = if sealed {
                    Seal::UntilOrdered
                } else {
                    Seal::None
                };
                let receipt = client.execute_sealed(text.into(), seal).await?;
                print_line(receipts::describe(&receipt)?)?;
                if let Some(path) = path {
                    receipts::save(&receipt, &path)?;
                }
                network.close().await;
            }
            Self::Verify {
                charter,
                receipt,
                opening_key,
            } => {
                receipts::verify(&ledger_charter(&charter)?, &receipt, opening_key)?;
            }
            Self::Update(target) => {
                let path = fs::canonicalize(&target.charter).map_err(at(&target.charter))?;
                let (network, client) = target.client(&Charter::read(&path)?).await?;
                let is_changing = wait_for_change(&client).await;
                let charter = client.charter();
                replace_public_file(&path, format!("{charter}\n").as_bytes()).map_err(at(&path))?;
                charter.validators().iter().try_for_each(print_line)?;
                network.close().await;
                if is_changing {
                    return Err("these are still the validators, because the elected ones have not taken over \
                                within 30 s; start them with data directories, and run `update` again".into());
                }
            }
            Self::Vote {
                charter,
                validators,
                data_dir,
            } => {
                mosaik_bft::request_vote(&data_dir, &Charter::read(charter)?, validators).await?;
                print_line("the vote counts")?;
            }
        }
        Ok(())
    }
}

/// Returns whether elected validators have still not taken over.
async fn wait_for_change(client: &Client<Ledger>) -> bool {
    let started = Instant::now();
    loop {
        let is_changing = client.poll_change();
        let limit = if is_changing {
            CHANGE_TIMEOUT
        } else {
            INQUIRY_DURATION
        };
        if started.elapsed() >= limit {
            return is_changing;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Prints the node's role, the votes and the problems whenever they change.
async fn report(group: &Group<Ledger>) -> Result<(), Failure> {
    let mut shown = None;
    loop {
        sleep(REPORT_INTERVAL).await;
        let status = group.status();
        // The text of a problem can change every second.
        let kinds: Vec<_> = status
            .problems
            .iter()
            .map(discriminant::<Problem>)
            .collect();
        let now = Some((
            status.is_validator,
            status.epoch,
            status.votes.clone(),
            kinds,
        ));
        if core::mem::replace(&mut shown, now) == shown {
            continue;
        }
        let role = if status.is_validator {
            "validator"
        } else {
            "observer"
        };
        let health = if status.problems.is_empty() {
            "healthy"
        } else {
            "not healthy"
        };
        let (epoch, count) = (status.epoch, status.validators.len());
        eprintln!("{role} in epoch {epoch}, which has {count} validators: {health}");
        for problem in &status.problems {
            eprintln!("  {problem}");
        }
        for (voter, list) in &status.votes {
            let list: Vec<_> = list.iter().map(|id| id.fmt_short().to_string()).collect();
            eprintln!("  {} has voted for {}", voter.fmt_short(), list.join(", "));
        }
    }
}
