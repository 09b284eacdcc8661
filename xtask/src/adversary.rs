//! `cargo xtask adversary`: the long form of the test of zipnet's anonymity, in
//! `services/zipnet/core/src/adversary`.

use std::{
    io::{Error, Result},
    path::Path,
};

pub(crate) fn run(root: &Path, seeds: u32) -> Result<()> {
    let status = crate::cargo::fresh()
        .args(["test", "--locked", "--package", "zipnet-core", "--lib"])
        .args(["--", "adversary", "--nocapture"])
        .env("ZIPNET_ADVERSARY_SEEDS", seeds.to_string())
        .current_dir(root)
        .status()?;
    if status.success() {
        Ok(())
    } else {
        Err(Error::other("the test failed"))
    }
}
