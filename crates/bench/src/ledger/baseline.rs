//! Runs the ledger of an earlier release, whose source is `xtask/src/ledger/baseline.in`.

use {
    super::load::BATCH,
    crate::end::job::Result,
    core::time::Duration,
    std::{env, path::Path, process::Command},
    testkit::{Process, TempDir, piped},
};

const TIMEOUT: Duration = Duration::from_mins(10);

/// Prints the baseline's report, and returns its transfers per second.
pub(super) fn measure(program: &Path, transfers: usize, callers: usize) -> Result<f64> {
    if !program.is_file() {
        return Err(format!("the baseline {} is not a file", program.display()).into());
    }
    let (data, runtime) = (TempDir::new("baseline"), TempDir::new("run"));
    // The processes find and admit each other through the runtime directory.
    let command = |role: &str| {
        let mut command = Command::new(program);
        for (name, _) in env::vars_os() {
            if name.to_string_lossy().starts_with("MOSAIK_") {
                command.env_remove(name);
            }
        }
        piped(&mut command)
            .env_remove("KEEP")
            .env("MOSAIK_PRESET", "local")
            .env("MOSAIK_RUNTIME_DIR", runtime.path())
            .env("XDG_STATE_HOME", data.file("state"))
            .env("MOSAIK_ROLE", role);
        command
    };
    let servers = ["a", "b", "c"].map(|name| {
        let mut command = command("server:3");
        Process::start(command.arg("node").env("MOSAIK_DATA_DIR", data.file(name)))
    });
    // The baseline sends only whole rounds, in which each caller has one batch.
    let transfers = transfers.max(BATCH as usize * callers);
    let numbers = [transfers, BATCH as usize, callers].map(|number| number.to_string());
    let mut client = Process::start(command("client").args(numbers));
    if !client.wait(TIMEOUT).success() {
        let logs = servers.each_ref().map(Process::said);
        return Err(format!("the baseline has failed: {:#?} {logs:#?}", client.said()).into());
    }
    let report = client.lines().join(" ");
    println!("baseline: {report}");
    let before = report.split_once(" tx/s").map(|(before, _)| before);
    let rate = before.and_then(|before| before.rsplit(' ').next());
    Ok(rate.ok_or("the baseline has printed no rate")?.parse()?)
}
