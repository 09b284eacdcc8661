//! Data that released versions wrote with `fixtures/write-log.sh`. Its keys are public, and only for tests.

use {crate::tool::Tool, std::process::Command};

/// One test runs both deployments, because they have the same network and name.
#[test]
fn a_released_log_keeps_its_id_and_its_records_and_continues() {
    continues("e3556a92", "(8fb25a364d)", ["0\t2\t0\tone", "0\t3\t0\ttwo"]);
    // This one has safe resends, which are part of the id.
    continues("a4585e67", "(4b1b4c3132)", ["0\t2\t0\tone", "0\t3\t1\ttwo"]);
}

fn continues(commit: &str, id: &str, records: [&str; 2]) {
    let tool = Tool::new();
    let archive = format!(
        "{}/tests/fixtures/log-{commit}.tgz",
        env!("CARGO_MANIFEST_DIR")
    );
    let mut tar = Command::new("tar");
    tar.args(["xzf", &archive]).current_dir(tool.path(""));
    assert!(tar.status().unwrap().success());
    let running = [
        "server --key server-1.key",
        "aggregator --key aggregator.key",
        "cover",
        "cover",
    ]
    .map(|command| tool.start(command));
    running[0].wait_said("its id", |line| line.contains(id).then_some(()));
    tool.run("submit --allow-unsafe-resends three");
    let read = tool.run("read --from 0 --count 3 --meta");
    assert_eq!(read[..2], records);
    assert!(read[2].ends_with("\tthree"), "{read:?}");
}
