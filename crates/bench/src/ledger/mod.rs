//! `mosaik-bench ledger`: a ledger that outgrows memory, on three servers with data directories.
//!
//! The servers are this program, as a [`mosaik_cli::Program`], because only such servers make
//! scheduled backups. `cargo xtask ledger` builds the `baseline`.

mod baseline;
mod books;
mod cluster;
mod counter;
mod load;
mod loaded;
mod past;

use {
    crate::{end::job::Result, up_to},
    core::time::Duration,
    load::{Ids, Workload},
    loaded::Loaded,
    mosaik_cli::Program,
    std::{env, path::PathBuf},
};

const MILLION: u64 = 1_000_000;
const MAX_COUNT: usize = 1_000_000_000;

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Case {
    /// The rate of 2 million transfers, if only the balances are kept
    Balances,
    /// The rate of 20 million transfers that are all kept
    Kept,
    /// The same, with an index for both accounts
    Indexed,
    /// The rate of 10 million transfers with random ids
    RandomIds,
    /// The rate of 10 million transfers between a million accounts
    ManyAccounts,
    /// After `kept`: the latency of single transfers beside half the load
    Checkpoints,
    /// After `kept`: the time from SIGKILL for all servers until a command succeeds
    Restart,
    /// After `kept`: how much a backup uploads after 1 % more transfers
    Backup,
    /// After `kept`: a blank server catches up under half the load
    CatchUp,
    /// After `kept`: the servers' memory with twice as many transfers
    Memory,
    /// The servers' memory with many timers
    Timers,
    /// The servers' memory after many commands with ids
    Ids,
    /// The rate of 10 million transfers with and without a continuous backup, and a restore
    History,
    /// The latency of single transfers while 10 million rows are migrated
    Migration,
}

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The cases to run [default: all]
    cases: Vec<Case>,
    /// The number of transfers, instead of each case's own
    #[arg(long, value_parser = up_to(MAX_COUNT))]
    transfers: Option<usize>,
    /// The number of batches that are under way
    #[arg(long, default_value_t = 4, value_parser = up_to(64))]
    callers: usize,
    /// A build of `xtask/src/ledger/baseline.in`, with whose rate the others are compared
    #[arg(long, value_name = "PATH")]
    baseline: Option<PathBuf>,
    /// The number of the baseline's transfers. The goals assume the default
    #[arg(long, default_value_t = 2_000_000, value_parser = up_to(MAX_COUNT))]
    baseline_transfers: usize,
    /// How long `checkpoints` and `catch-up` measure latencies under half the load
    #[arg(long, default_value_t = 20, value_parser = up_to(3_600))]
    seconds: usize,
    /// The time between backups, which must exceed that for a restart and the first backup
    #[arg(long, default_value_t = 120, value_parser = up_to(3_600))]
    backup_seconds: usize,
    /// The number of timers in the case `timers`
    #[arg(long, default_value_t = 10_000_000, value_parser = up_to(MAX_COUNT))]
    timers: usize,
    /// The number of commands in the case `ids`
    #[arg(long, default_value_t = 10_000_000, value_parser = up_to(MAX_COUNT))]
    ids: usize,
}

impl Arguments {
    fn has(&self, case: Case) -> bool {
        self.cases.is_empty() || self.cases.contains(&case)
    }

    fn transfers_of(&self, rate: &Rate) -> u64 {
        self.transfers.map_or(rate.transfers, |count| count as u64)
    }

    const fn window(&self) -> Duration {
        Duration::from_secs(self.seconds as u64)
    }
}

/// A case that measures transfers per second.
struct Rate {
    case: Case,
    name: &'static str,
    machine: &'static str,
    workload: Workload,
    transfers: u64,
    /// As a multiple of the baseline's rate.
    goal: f64,
}

const KEPT: Rate = Rate {
    case: Case::Kept,
    name: "kept",
    machine: "kept",
    workload: Workload::USUAL,
    transfers: 20 * MILLION,
    goal: 1.2,
};

/// The cases that need the ledger of [`KEPT`].
const AFTER_KEPT: [Case; 5] = [
    Case::Checkpoints,
    Case::Restart,
    Case::Backup,
    Case::CatchUp,
    Case::Memory,
];

const OTHER_RATES: [Rate; 4] = [
    Rate {
        case: Case::Balances,
        name: "balances",
        machine: "balances",
        transfers: 2 * MILLION,
        goal: 2.5,
        ..KEPT
    },
    Rate {
        case: Case::Indexed,
        name: "indexed",
        machine: "indexed",
        goal: 0.8,
        ..KEPT
    },
    Rate {
        case: Case::RandomIds,
        name: "random-ids",
        workload: Workload {
            ids: Ids::Random,
            ..Workload::USUAL
        },
        transfers: 10 * MILLION,
        goal: 0.6,
        ..KEPT
    },
    Rate {
        case: Case::ManyAccounts,
        name: "many-accounts",
        workload: Workload {
            accounts: 1_000_000,
            ..Workload::USUAL
        },
        transfers: 10 * MILLION,
        goal: 0.6,
        ..KEPT
    },
];

/// Returns the program to run instead of a benchmark, if this process is one of the servers.
pub(crate) fn server() -> Option<Program> {
    let program = Program::new();
    Some(match env::var_os(cluster::MACHINE)?.to_str()? {
        "balances" => program.machine(books::OnlyBalances),
        "kept" => program.machine(books::Kept),
        "forgetful" => program.machine(books::Forgetful),
        "migrated" => program.machine(books::Migrated),
        "indexed" => program.machine(books::Indexed),
        "counter" => program.machine(counter::Counter),
        other => crate::refuse(format!("{} names no machine: {other}", cluster::MACHINE)),
    })
}

#[tokio::main]
pub(crate) async fn run(arguments: &Arguments) -> Result<()> {
    let mut others = OTHER_RATES
        .iter()
        .filter(|rate| arguments.has(rate.case))
        .peekable();
    let baseline = match &arguments.baseline {
        Some(program) if arguments.has(KEPT.case) || others.peek().is_some() => {
            let transfers = arguments.baseline_transfers;
            Some(baseline::measure(program, transfers, arguments.callers)?)
        }
        _ => None,
    };
    for rate in others {
        let (ledger, _) = measure(arguments, rate, baseline).await?;
        ledger.close().await?;
    }
    if arguments.has(KEPT.case) || AFTER_KEPT.iter().any(|case| arguments.has(*case)) {
        measure_kept(arguments, baseline).await?;
    }
    let count = arguments
        .transfers
        .map_or(10 * MILLION, |count| count as u64);
    if arguments.has(Case::History) {
        past::history(arguments, count).await?;
    }
    if arguments.has(Case::Migration) {
        past::migration(arguments, count).await?;
    }
    if arguments.has(Case::Timers) {
        counter::timers(arguments.timers as u64).await?;
    }
    if arguments.has(Case::Ids) {
        counter::ids(arguments.ids as u64).await?;
    }
    Ok(())
}

/// Loads a new ledger, and returns that ledger with its transfers per second.
async fn measure<'a>(
    arguments: &'a Arguments,
    rate: &Rate,
    baseline: Option<f64>,
) -> Result<(Loaded<'a>, f64)> {
    let ledger = Loaded::start(arguments, rate.machine, rate.workload).await?;
    let reached = ledger.fill(rate.name, arguments.transfers_of(rate)).await?;
    let goal = rate.goal;
    match baseline.map(|baseline| reached / baseline) {
        Some(ratio) => println!("  {ratio:.2} times the baseline's rate (goal: {goal})"),
        None => println!("  goal: {goal} times the baseline's rate"),
    }
    Ok((ledger, reached))
}

/// The cases share one ledger, so those that add the fewest transfers come first.
async fn measure_kept(arguments: &Arguments, baseline: Option<f64>) -> Result<()> {
    let (mut ledger, full_rate) = measure(arguments, &KEPT, baseline).await?;
    if arguments.has(Case::Restart) {
        ledger.restart().await?;
    }
    if arguments.has(Case::Backup) {
        ledger.backup().await?;
    }
    if arguments.has(Case::Checkpoints) {
        ledger.checkpoints(full_rate).await?;
    }
    if arguments.has(Case::CatchUp) {
        ledger.catch_up(full_rate).await?;
    }
    if arguments.has(Case::Memory) {
        ledger.memory(arguments.transfers_of(&KEPT)).await?;
    }
    ledger.close().await
}
