//! Folders and receipts of released versions.
//!
//! 0.6.0 wrote `fixtures/group-95a27974.tgz` with `fixtures/write-group.sh`. 0.7.0 wrote `fixtures/group-a4585e67.tgz`,
//! and 0.8.0 `fixtures/group-10f796e5.tgz`, with `fixtures/write-upgraded-group.sh`. Their keys are only for tests.

use {
    crate::tool::Tool,
    mosaik::{
        Digest,
        inspect::{Problem, problem_kind},
    },
    mosaik_bft::{Charter, Receipt},
    std::{fs, process::Command},
};

fn unpack(archive: &str, network: &str) -> Tool {
    let tool = Tool::in_network(network);
    let archive = format!("{}/tests/fixtures/{archive}", env!("CARGO_MANIFEST_DIR"));
    let mut tar = Command::new("tar");
    assert!(
        tar.args(["xzf", &archive])
            .current_dir(tool.directory.path())
            .status()
            .unwrap()
            .success()
    );
    tool
}

#[test]
fn released_folders_continue_and_released_receipts_verify() {
    let tool = unpack("group-95a27974.tgz", "bft-released");
    let verify = |receipt| tool.run(&format!("verify charter {receipt}"));
    for (verified, entry, text) in [
        (verify("one").unwrap(), "entry 1,", "notarised: \"one\""),
        // That release kept no opening key.
        (verify("two").unwrap_err(), "entry 2,", "cannot tell"),
    ] {
        assert!(
            verified.starts_with(entry) && verified.contains(text),
            "{verified}"
        );
    }
    // The second start replays the block at which the new rules began.
    for entry in ["entry 3,", "entry 4,"] {
        let _validators = [0, 1, 2, 3].map(|at| tool.validator(at));
        let submitted = tool.run("submit NET charter more --sealed").unwrap();
        assert!(submitted.starts_with(entry), "{submitted}");
        tool.wait_for_upgrade();
    }
}

#[test]
fn a_group_of_0_7_keeps_its_adopted_rules_and_its_ledger() {
    assert_rules_and_ledger_are_kept(&unpack("group-a4585e67.tgz", "bft-upgraded"));
}

#[test]
fn a_group_of_0_8_keeps_its_adopted_rules_and_its_ledger() {
    assert_rules_and_ledger_are_kept(&unpack("group-10f796e5.tgz", "bft-10f796e5"));
}

fn assert_rules_and_ledger_are_kept(tool: &Tool) {
    // The second entry is sealed, and opens with the key beside its receipt.
    for (entry, text) in (1..).zip(["one", "two", "three"]) {
        let verified = tool.run(&format!("verify charter {text}")).unwrap();
        assert!(
            verified.starts_with(&format!("entry {entry},"))
                && verified.contains(&format!("notarised: {text:?}")),
            "{verified}"
        );
    }
    let charter = Charter::read(tool.directory.file("charter")).unwrap();
    let receipt = |name| {
        let bytes = fs::read(tool.directory.file(name)).unwrap();
        Receipt::<(u64, Digest)>::verify(&bytes, &charter.key().unwrap()).unwrap()
    };
    // Each of three validators is needed for a quorum. They could adopt no rules before the next checkpoint.
    for (folders, previous, text) in [([0, 1, 2], "three", "four"), ([1, 2, 3], "four", "five")] {
        let validators = folders.map(|at| tool.validator(at));
        tool.run(&format!(
            "submit NET charter {text} --sealed --receipt {text}"
        ))
        .unwrap();
        let (previous, added) = (receipt(previous), receipt(text));
        let (count, hash) = previous.result().unwrap();
        let hash = hash.derive(added.sender().as_bytes()).derive(text);
        assert_eq!(added.result(), Some(&(count + 1, hash)));
        tool.wait_for_validators(validators.len(), |report| {
            let is_pending = |problem: &Problem| problem.kind == problem_kind::PENDING_UPGRADE;
            assert!(!report.problems.iter().any(is_pending), "{report:?}");
            report.groups[0].applied >= added.height()
        });
    }
}
