//! The crate `mosaik-bft`, which needs more of a machine than the others.

use {
    crate::{cargo, files},
    std::{
        io::{Error, Result},
        path::Path,
        process::Command,
        thread,
    },
};

pub(crate) const PACKAGE: &str = "mosaik-bft";

/// Returns why this machine cannot build the crate, if it cannot.
pub(crate) fn support(root: &Path) -> std::result::Result<(), String> {
    let manifest = files::read(&root.join("crates/bft/Cargo.toml"))?;
    let rustc = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let said = Command::new(rustc)
        .arg("--version")
        .current_dir(root)
        .output();
    let said = said.map_err(|error| format!("rustc: {error}"))?;
    judge(
        &manifest,
        &String::from_utf8_lossy(&said.stdout),
        cfg!(unix),
    )
}

fn judge(manifest: &str, rustc: &str, is_unix: bool) -> std::result::Result<(), String> {
    let minor = |text: &str, before: &str| -> Option<u32> {
        let rest = text.split_once(before)?.1;
        rest.split(['.', '"']).next()?.parse().ok()
    };
    let needed =
        minor(manifest, "rust-version = \"1.").ok_or("its manifest names no version of Rust")?;
    match minor(rustc, "rustc 1.") {
        _ if !is_unix => Err("it builds only on Unix".to_owned()),
        Some(found) if found < needed => {
            Err(format!("it needs Rust 1.{needed}, and this is 1.{found}"))
        }
        _ => Ok(()),
    }
}

/// Runs the simulation with the first `seeds` seeds, divided among the processors.
pub(crate) fn simulate(root: &Path, seeds: usize) -> Result<()> {
    let parts = thread::available_parallelism()?.get();
    let run = |part: usize| {
        let range = format!("{}..{}", seeds * part / parts, seeds * (part + 1) / parts);
        let mut command = crate::test::cargo_test(root);
        command.args([
            "--lib",
            "--",
            "--nocapture",
            "--exact",
            "simulation::any_seed_keeps_the_promises",
        ]);
        cargo::call(command.env("MOSAIK_BFT_SEEDS", range))
    };
    support(root).map_err(|why| Error::other(format!("{PACKAGE}: {why}")))?;
    thread::scope(|scope| {
        let threads: Vec<_> = (0..parts)
            .map(|part| scope.spawn(move || run(part)))
            .collect();
        threads
            .into_iter()
            .try_for_each(|it| it.join().expect("running Cargo does not panic"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_crate_is_left_out_on_older_compilers_and_on_windows() {
        let manifest = include_str!("../../crates/bft/Cargo.toml");
        for rustc in ["rustc 1.95.0", "rustc 1.100.0-nightly"] {
            assert_eq!(judge(manifest, rustc, true), Ok(()));
            assert!(judge(manifest, rustc, false).is_err());
        }
        let why = judge(manifest, "rustc 1.93.1", true).unwrap_err();
        assert_eq!(why, "it needs Rust 1.95, and this is 1.93");
    }
}
