//! `cargo xtask soak`: repeats `cargo xtask test` with every processor busy, until a run fails.

use {
    crate::{
        cargo::{self, call},
        test::cargo_test,
    },
    std::{
        io::{Error, Result},
        path::Path,
        process::Command,
        sync::atomic::{AtomicBool, Ordering},
        time::Instant,
    },
};

/// Sets `TIME_FACTOR` to 4, unless the user has set it.
pub(crate) fn extend_timeouts(command: &mut Command) -> &mut Command {
    let factor = std::env::var_os("TIME_FACTOR").unwrap_or_else(|| "4".into());
    command.env("TIME_FACTOR", factor)
}

pub(crate) fn run(root: &Path, runs: u32) -> Result<()> {
    call(cargo_test(root).arg("--no-run"))?;
    let mut suite = cargo::fresh();
    extend_timeouts(suite.args(["xtask", "test"]).current_dir(root));
    let ended = AtomicBool::new(false);
    let burners = std::thread::available_parallelism()?.get();
    std::thread::scope(|scope| {
        for _ in 0..burners {
            scope.spawn(|| {
                while !ended.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let outcome = (1..=runs).try_for_each(|run| {
            let started = Instant::now();
            let status = suite.status()?;
            println!(
                "== run {run} of {runs}: {status}, {:.0?}",
                started.elapsed()
            );
            if status.success() {
                Ok(())
            } else {
                Err(Error::other(format!("run {run} failed")))
            }
        });
        ended.store(true, Ordering::Relaxed);
        outcome
    })
}
