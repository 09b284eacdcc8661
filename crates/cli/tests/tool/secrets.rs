//! Tests who can read and write a collection: its secret, and the permissions of its files.

use {
    crate::{
        map::{Shell, says, stop},
        tool::{Place, launch},
    },
    std::{fs, os::unix::fs::PermissionsExt, process::Command},
    testkit::{Namespace, Process, or_skip, without_key},
};

const RIGHT: &str = "--collection-secret-file right";
const DIFFER: &str = "the secrets differ";

fn shell() -> Shell {
    let shell = Shell(Place::new());
    for (name, text) in [
        ("right", "sesame, and enough further characters"),
        (
            "windows",
            "\u{feff}sesame, and enough further characters \r\n",
        ),
        ("wrong", "barley, and enough further characters"),
        ("short", "sesame"),
        ("empty", "\u{feff}\r\n"),
    ] {
        fs::write(shell.0.file(name), text).expect("a file");
    }
    shell
}

#[test]
fn a_wrong_or_missing_secret_is_named_and_opens_no_empty_map() {
    let shell = shell();
    let mut keep = shell.command(&format!("map keep MAP --type u64 --data-dir data {RIGHT}"));
    let keeper = Process::start(keep.env("RUST_LOG", "mosaik=debug"));
    says(&keeper, "the map can be used");
    shell.output(&format!("map set MAP apple 45 {RIGHT}"));
    let get = |file| {
        Process::start(
            shell
                .command("map get MAP apple")
                .env("MOSAIK_COLLECTION_SECRET_FILE", file),
        )
    };
    assert_eq!(get("windows").wait_lines(1), ["45"]);
    says(&get("wrong"), DIFFER);
    says(&get("empty"), "the secret is empty");
    says(&get("short"), "fewer than 32 characters");
    says(&get(""), "is set, but empty");
    says(&shell.start("map set MAP apple 0"), DIFFER);
    shell.fails("map keep MAP", 1, DIFFER);
    let shown = [shell.output("inspect --json"), keeper.said()]
        .concat()
        .concat();
    assert!(shown.contains("prices") && !shown.contains("sesame"));
    stop(keeper);

    shell.fails("map keep MAP --data-dir data", 1, DIFFER);
    shell.fails(
        "map keep MAP --data-dir data --collection-secret-file wrong",
        1,
        DIFFER,
    );
    let _keeper = Process::start(&mut keep);
    assert_eq!(get("right").wait_lines(1), ["45"]);
}

#[test]
fn a_command_without_the_secret_hosts_no_second_lock() {
    let shell = shell();
    let keeper = shell.start(&format!("lock keep -n shop backup {RIGHT}"));
    says(&keeper, "the lock can be used");
    shell.fails("lock -n shop backup --timeout 0.5 -- true", 124, DIFFER);
    shell.output(&format!("lock -n shop backup {RIGHT} -- true"));
}

#[test]
fn a_keeper_that_the_internet_can_write_to_says_so_once() {
    // The namespace has no interface but loopback.
    let offline =
        Namespace::hub().and_then(|it| it.run(&["ip", "link", "set", "lo", "up"], "").map(|()| it));
    let Some(offline) = or_skip("network namespaces", offline) else {
        return;
    };
    let shell = shell();
    shell.output("key create key");
    let internet = "--preset internet --no-dht --relay http://127.0.0.1:3340";
    let cases = [
        (format!("open {internet} --open"), 1),
        (format!("closed {internet} --open {RIGHT}"), 0),
        (format!("keyed {internet} --network-key-file key"), 0),
        ("local".to_owned(), 0),
    ];
    let keepers = cases.map(|(options, warnings)| {
        // Each has its own network, because a node with another key would block the others' maps.
        let tool = shell.command(&format!("map keep prices -n {options}"));
        (launch(without_key(&mut offline.enter()), &tool), warnings)
    });
    for (keeper, warnings) in keepers {
        says(&keeper, "the map can be used");
        let said = keeper.said().concat();
        assert_eq!(
            said.matches("anyone on the internet").count(),
            warnings,
            "{said}"
        );
    }
}

#[test]
fn files_in_an_existing_data_directory_and_in_backups_are_for_their_owner_only() {
    let shell = shell();
    fs::create_dir(shell.0.file("data")).expect("a directory");
    let keep = shell.command("map keep MAP --type u64 --data-dir data");
    let keeper = launch(
        Command::new("sh").args(["-c", "umask 0; exec \"$@\"", "sh"]),
        &keep,
    );
    says(&keeper, "the map can be used");
    shell.output("group backup data backup");
    for directory in ["data", "backup"] {
        for entry in fs::read_dir(shell.0.file(directory)).expect("a directory") {
            let entry = entry.expect("an entry");
            let mode = entry.metadata().expect("a file").permissions().mode();
            assert_eq!(mode & 0o077, 0, "{entry:?}");
        }
    }
}
