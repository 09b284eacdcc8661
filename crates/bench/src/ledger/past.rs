//! The cases for the history, the continuous backup, and migrations.

use {
    super::{
        Arguments, books,
        cluster::{Cluster, MACHINE},
        load::{Latencies, Workload},
        loaded::Loaded,
    },
    crate::{end::job::Result, servers::uploads::uploaded_bytes},
    core::time::Duration,
    std::{env, fs, process::Command, time::Instant},
};

const TIMEOUT: Duration = Duration::from_mins(10);

/// Runs a command of the ledger's program in the servers' directory. Returns its output and time.
fn run(cluster: &Cluster, line: &str) -> Result<(String, Duration)> {
    let (mut command, began) = (Command::new(env::current_exe()?), Instant::now());
    command.args(line.split(' ')).env(MACHINE, "kept");
    let output = command
        .current_dir(cluster.fleet.directory.path())
        .output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    Ok((String::from_utf8(output.stdout)?, began.elapsed()))
}

/// Compares a ledger without history to one that uploads its history, and then restores that one.
pub(super) async fn history(arguments: &Arguments, count: u64) -> Result<()> {
    let forgetful = Loaded::start(arguments, "forgetful", Workload::USUAL).await?;
    let without = forgetful.fill("without history", count).await?;
    forgetful.close().await?;

    let mut ledger = Loaded::start(arguments, "kept", Workload::USUAL).await?;
    let fleet = &mut ledger.cluster.fleet;
    let location = fleet.directory.path().join("backups");
    fs::create_dir(&location)?;
    (fleet.program.arguments).push(format!("--backup-to={}", location.display()));
    fleet.kill_and_restart_all();
    uploaded_bytes(fleet, 1, TIMEOUT)?;
    ledger.sender.verify().await?;
    let with = ledger
        .fill("with history and continuous backup", count)
        .await?;
    println!(
        "  {:.2} times the rate without (goal: 0.85)",
        with / without
    );

    let cluster = &mut ledger.cluster;
    cluster
        .fleet
        .servers
        .iter_mut()
        .for_each(|server| server.process.kill());
    let (_, download) = run(cluster, "backup restore backups restored")?;
    let (answer, replay) = run(cluster, "backup query restored ledger")?;
    let restored: u64 = answer.trim().parse()?;
    println!(
        "  a restore lacks the transfers of the last {:.1} s (goal: 5), and takes {download:.1?}",
        (count - restored) as f64 / with
    );
    let rate = restored as f64 / replay.as_secs_f64();
    println!(
        "  the replay has {rate:.0} a second, {:.2} times the live rate (goal: 2)",
        rate / with
    );
    Ok(())
}

/// Removes a field from each of `count` rows, beside single transfers.
pub(super) async fn migration(arguments: &Arguments, count: u64) -> Result<()> {
    let mut ledger = Loaded::start(arguments, "kept", Workload::USUAL).await?;
    ledger.fill("migration", count).await?;
    let fleet = &mut ledger.cluster.fleet;
    fleet.program.variables.extend([
        (MACHINE, "migrated".to_owned()),
        ("RUST_LOG", "mosaik_machines=info".to_owned()),
    ]);
    fleet.kill_and_restart_all();
    fleet.wait_all_ready()?;
    let sender = &ledger.sender;
    sender.send(1).await?;
    let (probes, began) = (sender.pace(1, Duration::from_millis(5), 1), Instant::now());
    books::Ledger::new(&ledger.cluster.client, books::NAME)
        .activate(2)
        .await?;
    let activated = began.elapsed();
    let process = &ledger.cluster.fleet.servers[0].process;
    let is_last = |line: &str| line.contains("converted all rows").then_some(());
    let converted = tokio::task::block_in_place(|| process.said_within(TIMEOUT, is_last));
    converted.ok_or("the rows have not been converted in time")?;
    println!(
        "  active after {activated:.1?}, and converted after {:.1?}",
        began.elapsed()
    );
    println!(
        "  single transfers meanwhile (goal: at most 1 s): {}",
        Latencies::of(&probes.stop().await?)?
    );
    ledger.close().await
}
