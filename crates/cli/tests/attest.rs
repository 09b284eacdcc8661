//! `mosaik attest` on evidence of real machines.

use {
    serde_json::Value,
    std::{
        path::Path,
        process::{Command, Output},
    },
    testkit::vectors::{file, tdx_sample},
};

/// A Unix time at which the quote is valid.
const VALID_AT: &str = "1752919234";

fn text(path: &Path) -> &str {
    path.to_str().expect("the path is UTF-8")
}

fn attest(arguments: &[&str]) -> Output {
    let mut tool = Command::new(env!("CARGO_BIN_EXE_mosaik"));
    tool.arg("attest")
        .args(arguments)
        .output()
        .expect("the tool runs")
}

fn json(arguments: &[&str]) -> Value {
    let output = attest(&[arguments, &["--json"]].concat());
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("it writes JSON")
}

#[test]
fn event_log_registers_match_the_quote() {
    let quote = file("attestation/tdx-quote-with-log.bin");
    let log = file("attestation/tdx-event-log.json");
    let quote = json(&["inspect", text(&quote)]);
    let log = json(&["measure", "--event-log", text(&log)]);
    for register in ["rtmr0", "rtmr1", "rtmr2", "rtmr3"] {
        assert!(log[register].is_string());
        assert_eq!(log[register], quote[register]);
    }
}

#[test]
fn a_quote_verifies_until_its_collateral_expires() {
    let [quote, collateral] = ["tdx_quote", "tdx_quote_collateral.json"].map(tdx_sample);
    let verify = ["verify", text(&quote), "--collateral", text(&collateral)];
    let verdict = json(&[&verify[..], &["--at", VALID_AT]].concat());
    assert_eq!(verdict["genuine"], true);
    assert_eq!(verdict["family"], "b0c06f000000");
    let now = attest(&verify);
    assert_eq!(now.status.code(), Some(1));
    let why = String::from_utf8_lossy(&now.stderr);
    assert!(
        why.contains("the collateral expired at 2025-07-19"),
        "{why}"
    );
}

#[test]
fn measuring_a_kernel_requires_a_host_profile() {
    let output = attest(&["measure", "--kernel", "vmlinuz", "--initrd", "files"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("--profile"));
}
