//! Backups of every kind of data, from servers in every state.
//!
//! `fixtures/server-95a27974.tgz` was written by 0.6.0, with `fixtures/write-server.sh`.

use {
    crate::{
        map::{Shell, says, stop},
        released::{reserve, unpack},
        servers::{server, wait_kept},
        tool::Place,
    },
    std::{fs, path::PathBuf, process::Command},
    testkit::{Process, seconds, until},
};

const ARCHIVE: &str = "server-95a27974";
/// A command for each kind of data in the fixture, and the end of its output.
const KINDS: [(&str, &str); 6] = [
    ("map get * prices tea", "1"),
    ("queue ls * jobs", "\"mail\""),
    ("lock * report -- echo held", "held"),
    ("topic sub * big --until-end", "0299"),
    ("topic sub * orders.dead --until-end", "bad"),
    (
        "topic work * orders --group billing --until-empty -- sed s/^/>/",
        ">open",
    ),
];
const BIG: &str = "topic sub -n shop big --until-end";

fn client(shell: &Shell, line: &str) -> Vec<String> {
    shell.output(&line.replace('*', "-n shop --role client"))
}

pub(crate) fn sh(shell: &Shell, script: &str) {
    let status = Command::new("sh")
        .args(["-ec", script])
        .current_dir(shell.0.file(""))
        .env(
            "FIXTURES",
            concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures"),
        )
        .status();
    assert!(status.unwrap().success(), "{script}");
}

fn serve(shell: &Shell, directory: &str) -> Process {
    shell.start(&format!(
        "server -n shop --role keeper:1 --data-dir {directory}"
    ))
}

/// Returns the segments of the topic `big`.
fn segments(shell: &Shell, directory: &str) -> Vec<PathBuf> {
    let list = |path| {
        fs::read_dir(path)
            .unwrap()
            .map(|it| it.unwrap().path())
            .collect::<Vec<_>>()
    };
    let mut files = list(shell.0.file(directory).join("topics"))
        .into_iter()
        .map(list)
        .max_by_key(Vec::len)
        .unwrap();
    files.sort();
    files
}

fn warns(shell: &Shell, line: &str) -> bool {
    let mut tool = shell.start(&format!("-q {line}"));
    tool.succeed(seconds(60));
    tool.said().concat().contains("warning")
}

// Guarantees: G6
#[test]
fn any_damage_fails_backup_verify_and_restore_alike() {
    let shell = unpack(ARCHIVE);
    sh(&shell, "cp -a backup bad");
    let files = segments(&shell, "bad");
    let (first, second) = (files[0].display(), files[1].display());
    for (damage, cause) in [
        (format!("rm '{first}'"), "from offset 0"),
        (format!(": >'{second}'"), "incomplete"),
        (format!("cp '{second}' '{first}'"), "from offset 0"),
        (format!("printf x 1<>'{first}'"), "00000000000000000000"),
        ("rm -r bad/topics".to_owned(), "topic \"big\""),
        (
            "head -c 99999 backup/groups.redb >bad/groups.redb".to_owned(),
            "groups.redb",
        ),
        ("rm bad/groups.redb".to_owned(), "bad"),
        ("echo text >bad/identity".to_owned(), "identity"),
    ] {
        sh(&shell, &format!("rm -r bad; cp -a backup bad; {damage}"));
        for command in ["verify bad", "restore bad copy", "backup bad copy"] {
            shell.fails(&format!("group {command}"), 1, cause);
            assert!(!shell.0.file("copy").exists(), "{damage}: {command}");
        }
    }
}

// Guarantees: G6, L4
#[test]
fn a_released_server_and_its_backups_are_whole_or_can_be_salvaged() {
    let (_reserved, shell) = (reserve(ARCHIVE), unpack(ARCHIVE));
    assert!(!warns(&shell, "group verify backup") && !warns(&shell, "group backup data stopped"));
    assert!(!warns(&shell, "group restore backup restored"));
    for directory in ["data", "restored"] {
        let running = serve(&shell, directory);
        for (command, end) in KINDS {
            let lines = client(&shell, command);
            assert_eq!(
                lines.len(),
                if command.contains("big") { 300 } else { 1 },
                "{command}"
            );
            assert!(lines.concat().ends_with(end), "{command}");
        }
        shell.fails(&format!("group verify {directory}"), 1, "a running node");
        shell.fails(
            &format!("group backup {directory} {directory}/topics/in"),
            1,
            "among the files",
        );
        fs::remove_file(&segments(&shell, directory)[0]).unwrap();
        shell.fails(&format!("group backup {directory} lacking"), 1, "\"big\"");
        stop(running);
    }

    assert!(warns(
        &shell,
        "group backup data partial --allow-missing-items"
    ));
    assert!(warns(
        &shell,
        "group restore partial salvaged --allow-missing-items"
    ));
    let running = serve(&shell, "salvaged");
    says(&running, "mosaik topic accept-loss");
    shell.fails(BIG, 1, "intact copy");
    shell.fails(
        "topic accept-loss -n shop big --yes",
        0,
        "from offset 0 to before 83",
    );
    says(&running, "the server is ready");
    assert_eq!(shell.output(BIG).len(), 300 - 83);
    assert!(!warns(&shell, "group backup salvaged whole"));
}

// Guarantees: G6
#[test]
fn a_server_that_may_lag_warns_and_three_restored_ones_become_ready() {
    const NAMES: [&str; 3] = ["a", "b", "c"];
    let shell = Shell(Place::new());
    let start = |name| server(&shell, name, 3);
    let mut servers = NAMES.map(start);
    for command in [
        "map set * prices tea 1",
        "queue push * jobs mail",
        KINDS[2].0,
        "topic pub * big 0299 --text",
    ] {
        client(&shell, command);
    }
    wait_kept(&shell, &servers, 6);
    for name in NAMES {
        until("the server takes the lead in time", || {
            sh(&shell, &format!("rm -rf of-{name}"));
            !warns(&shell, &format!("group backup {name} of-{name}"))
        });
    }
    let is_doubtful = |name, to| {
        warns(&shell, &format!("group backup {name} {to}"))
            && warns(&shell, &format!("group verify {to}"))
    };
    servers[..2].iter_mut().for_each(Process::kill);
    assert!(is_doubtful("a", "stopped") && is_doubtful("c", "cut-off"));
    drop(servers);
    sh(&shell, "rm -r a b c");
    let blank = start("a");
    says(&blank, "join with");
    assert!(is_doubtful("a", "blank"));
    drop(blank);
    sh(&shell, "rm -r a");

    for name in NAMES {
        shell.output(&format!("group restore of-{name} {name}"));
    }
    // The oldest backup starts when the others are ready to continue.
    let early = ["b", "c"].map(start);
    says(&early[1], "not ready");
    let servers: Vec<_> = early.into_iter().chain([start("a")]).collect();
    wait_kept(&shell, &servers, 6);
    for (command, end) in &KINDS[..4] {
        assert!(client(&shell, command).concat().ends_with(end), "{command}");
    }
}

#[test]
fn after_a_restore_a_worker_and_a_lock_say_why_they_wait() {
    let shell = Shell(Place::new());
    let running = server(&shell, "a", 1);
    shell.output("queue push -n shop --role client jobs mail");
    shell.output("lock -n shop --role client door -- true");
    stop(running);
    shell.output("group backup a backup");
    sh(&shell, "rm -r a");
    shell.output("group restore backup a");
    let _running = server(&shell, "a", 1);
    for command in ["queue work jobs", "lock door"] {
        let waiting = shell.start(&format!(
            "{command} -n shop --role client --lease 10m -- echo ran"
        ));
        says(&waiting, "withheld for up to one lease (600s)");
        assert!(waiting.lines().is_empty(), "{command}");
    }
}
