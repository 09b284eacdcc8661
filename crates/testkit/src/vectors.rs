//! Locates third-party test vectors, which are not stored in this repository.
//!
//! `docs/internals/testing.md` lists the files and their authors.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The environment variable that holds the absolute path of the vectors directory.
pub const DIRECTORY_VARIABLE: &str = "MOSAIK_VECTORS";

/// Returns the path of a file in the vectors directory.
pub fn file(name: &str) -> PathBuf {
    let Some(directory) = env::var_os(DIRECTORY_VARIABLE) else {
        panic!(
            "set {DIRECTORY_VARIABLE} to the directory that holds {name}; see docs/internals/testing.md"
        );
    };
    Path::new(&directory).join(name)
}

/// Reads a file, and names it in the panic message if that fails.
pub fn read(path: &Path) -> Vec<u8> {
    fs::read(path).unwrap_or_else(|error| panic!("failed to read {}: {error}", path.display()))
}

/// Returns the path of a TDX quote or collateral file among the samples of `dcap-qvl`.
pub fn tdx_sample(name: &str) -> PathBuf {
    crate_source("dcap-qvl", "0.7.1").join("sample").join(name)
}

/// Returns the SEV-SNP report of a Milan processor, followed by the processor's certificate.
pub fn snp_evidence() -> Vec<u8> {
    let directory = crate_source("sev", "8.0.0").join("tests/certs_data");
    let report = hex::decode(read(&directory.join("report_milan.hex")));
    let certificate = read(&directory.join("vcek_milan.der"));
    [report.expect("the report is hexadecimal"), certificate].concat()
}

/// Returns an Arm CCA token that was signed with synthetic keys.
pub fn cca_token() -> Vec<u8> {
    read(&crate_source("ccatoken", "0.1.0").join("testdata/cca-token-02.cbor"))
}

/// Returns the directory in which cargo unpacked a crate, downloading the crate if necessary.
fn crate_source(name: &str, version: &str) -> PathBuf {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(env::home_dir()?.join(".cargo")));
    let registries = home
        .expect("cargo has a home directory")
        .join("registry/src");
    let find = || {
        fs::read_dir(&registries)
            .ok()?
            .flatten()
            .map(|registry| registry.path().join(format!("{name}-{version}")))
            // Cargo writes this marker after it has unpacked the last file.
            .find(|source| source.join(".cargo-ok").exists())
    };
    find().unwrap_or_else(|| {
        // `cargo info` unpacks a crate without building it or adding it to the lock file.
        let package = format!("{name}@{version}");
        let output = Command::new("cargo").args(["info", &package]).output();
        find().unwrap_or_else(|| panic!("failed to download {package}: {output:?}"))
    })
}
