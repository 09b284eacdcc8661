//! Folders, receipts and validators of the last release.

use {
    crate::tool::{PROGRAM, Tool},
    std::process::Command,
    testkit::Process,
};

#[test]
fn released_folders_continue_and_released_receipts_verify() {
    let tool = Tool::in_network("bft-released");
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/fixtures/group-95a27974.tgz"
    );
    let mut tar = Command::new("tar");
    assert!(
        tar.args(["xzf", archive])
            .current_dir(tool.directory.path())
            .status()
            .unwrap()
            .success()
    );
    for (receipt, entry, text) in [
        ("one", "entry 1,", "notarised: \"one\""),
        ("two", "entry 2,", "cannot tell"),
    ] {
        let verified = tool.run(&format!("verify charter {receipt}")).unwrap();
        assert!(
            verified.starts_with(entry) && verified.contains(text),
            "{verified}"
        );
    }
    // The second start replays the block at which the new rules began.
    for entry in ["entry 3,", "entry 4,"] {
        let _validators = [0, 1, 2, 3].map(|at| tool.validator(PROGRAM, at));
        let submitted = tool.run("submit NET charter more --sealed").unwrap();
        assert!(submitted.starts_with(entry), "{submitted}");
        tool.wait_for_upgrade();
    }
}

#[test]
fn validators_are_upgraded_one_at_a_time() {
    let (tool, released) = (Tool::new(), testkit::released(PROGRAM));
    tool.found(4);
    let mut validators = [0, 1, 2, 3].map(|at| tool.validator(&released, at));
    let mut entries = 1..;
    let mut submit = || {
        for program in [&released, PROGRAM] {
            let mut client =
                Process::start(&mut tool.command(program, "submit NET charter text --sealed"));
            client.succeed(testkit::seconds(120));
            let expected = format!("entry {},", entries.next().unwrap());
            assert!(
                client.lines()[0].starts_with(&expected),
                "{:?}",
                client.lines()
            );
        }
    };
    submit();
    for (at, validator) in validators.iter_mut().enumerate() {
        validator.kill();
        *validator = tool.validator(PROGRAM, at);
        submit();
    }
    tool.wait_for_upgrade();
    // The first validator has stored blocks under both sets of rules, and is needed for a quorum.
    validators[..2].iter_mut().for_each(Process::kill);
    validators[0] = tool.validator(PROGRAM, 0);
    submit();
}
