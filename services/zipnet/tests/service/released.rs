//! Data that a released version wrote.

use {crate::tool::Tool, std::process::Command};

#[test]
fn a_released_log_keeps_its_id_and_its_records_and_continues() {
    let tool = Tool::new();
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/fixtures/log-e3556a92.tgz"
    );
    let mut tar = Command::new("tar");
    tar.args(["xzf", archive]).current_dir(tool.path(""));
    assert!(tar.status().unwrap().success());
    let running = [
        "server --key server-1.key",
        "aggregator --key aggregator.key",
        "cover",
        "cover",
    ]
    .map(|command| tool.start(command));
    running[0].wait_said("its id", |line| line.contains("(8fb25a364d)").then_some(()));
    tool.run("submit three");
    let read = tool.run("read --from 0 --count 3 --meta");
    assert_eq!(read[..2], ["0\t2\t0\tone", "0\t3\t0\ttwo"]);
    assert!(read[2].ends_with("\tthree"), "{read:?}");
}
