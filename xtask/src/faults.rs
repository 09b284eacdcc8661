//! `cargo xtask faults`: the long form of `crates/mosaik/tests/processes/random.rs`, which injects
//! random faults into five processes. See `docs/testing.md`.

use {
    crate::{soak, test::cargo_test},
    std::{
        io::{Error, Result},
        path::Path,
    },
};

const TEST: &str =
    "processes::random::random_faults_lose_no_acknowledged_write_and_the_group_recovers";

pub(crate) fn run(root: &Path, minutes: f64) -> Result<()> {
    let status = soak::extend_timeouts(&mut cargo_test(root))
        .args([
            "--test",
            "integration",
            "--",
            "--exact",
            TEST,
            "--nocapture",
        ])
        .env("MOSAIK_FAULTS_MINUTES", minutes.to_string())
        .status()?;
    if status.success() {
        Ok(())
    } else {
        Err(Error::other("the test failed"))
    }
}
