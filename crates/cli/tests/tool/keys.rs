//! Tests network keys and the other options that say whom a command admits. `closed` tries to get past them.

use {
    crate::{
        map::{Shell, says, stop},
        tool::{Place, launch},
    },
    serde_json::Value,
    std::{
        fs::{self, Permissions},
        os::unix::fs::{PermissionsExt, symlink},
        path::Path,
        process::{Command, Stdio},
    },
    testkit::{Namespace, Process, or_skip, seconds, until, without_key},
};

const KEY: &str = "MOSAIK_NETWORK_KEY";
const KEY_FILE: &str = "MOSAIK_NETWORK_KEY_FILE";
const HOW_TO_SHARE: &str = "mosaik key create";

/// Creates a key file, and returns the key.
fn create(shell: &Shell, name: &str) -> String {
    shell.output(&format!("key create {name}"));
    let text = fs::read_to_string(shell.0.file(name)).unwrap();
    text.trim().to_owned()
}

/// Replaces a file in one step.
fn save(shell: &Shell, name: &str, text: &str, mode: u32) {
    let staged = shell.0.file("staged");
    fs::write(&staged, text).unwrap();
    fs::set_permissions(&staged, Permissions::from_mode(mode)).unwrap();
    fs::rename(staged, shell.0.file(name)).unwrap();
}

/// Waits for the exit code, and returns all that the tool has written.
#[track_caller]
fn ends(mut tool: Process, code: i32) -> String {
    let status = tool.wait(seconds(60));
    let text = [tool.lines(), tool.said()].concat().join("\n");
    assert_eq!(status.code(), Some(code), "{text}");
    text
}

/// Returns a machine that has only loopback, so that nothing leaves it if a guard fails.
fn offline() -> Option<Namespace> {
    let machine = Namespace::hub().and_then(|hub| hub.ip("link set lo up\n").map(|()| hub));
    or_skip("network namespaces", machine)
}

/// Starts the tool as a new user would, without a preset or a key in the environment.
fn start_on(machine: &Namespace, shell: &Shell, line: &str) -> Process {
    let mut tool = shell.command(line);
    launch(
        &mut machine.enter(),
        without_key(tool.env_remove("MOSAIK_PRESET")),
    )
}

#[test]
fn a_new_key_is_private_and_replaces_no_file() {
    let shell = Shell(Place::new());
    let said = ends(shell.start("key create | it's a.key"), 0);
    let file = shell.0.file("it's a.key");
    let key = fs::read_to_string(&file).unwrap();
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!said.contains(key.trim()) && key.trim() != create(&shell, "other"));
    let script = format!("{}; cat \"${KEY_FILE}\"", said.lines().last().unwrap());
    let shown = Command::new("sh").args(["-c", &script]).output().unwrap();
    assert_eq!(shown.stdout, key.as_bytes(), "{said}");

    symlink("absent", shell.0.file("link")).unwrap();
    for (name, code, why) in [
        ("it's a.key", 1, "was not changed"),
        ("link", 1, "was not changed"),
        ("absent/a.key", 1, "No such file"),
        ("-", 2, "only to a file"),
    ] {
        shell.fails(&format!("key create | {name}"), code, why);
    }
    assert_eq!(fs::read_to_string(file).unwrap(), key);
    assert!(!shell.0.file("absent").exists());
}

#[test]
fn bad_keys_are_refused_with_the_cause_and_never_shown() {
    let shell = Shell(Place::new());
    let good = create(&shell, "good");
    let start = |source: &str, value: &str| {
        let mut command = shell.command("peers -n shop --open");
        Process::start(if source.starts_with("--") {
            command.args([source, value])
        } else {
            command.env(source, value)
        })
    };
    let refused = |source: &str, value: &str, secret: &str, why: &str| {
        let said = ends(start(source, value), 2);
        assert!(said.contains(why), "{source}: {said}");
        assert!(
            secret.is_empty() || !said.contains(secret),
            "{source}: {said}"
        );
    };
    let files = [KEY_FILE, "--network-key-file"];
    for (text, secret, why) in [
        ("", "", "empty"),
        (" \r\n", "", "empty"),
        (&good[..31], &good[..31], "32"),
        ("${THE_KEY_OF_THE_SHOP_IN_PRODUCTION}", "", "not expanded"),
        ("$THE_KEY_OF_THE_SHOP_IN_PRODUCTION", "", "not expanded"),
        (
            "$(cat /run/secrets/the-key-of-the-shop)",
            "",
            "not expanded",
        ),
    ] {
        refused(KEY, text, secret, why);
        save(&shell, "bad", text, 0o600);
        for source in files {
            refused(source, "bad", secret, why);
        }
    }
    save(&shell, "public", &good, 0o644);
    save(&shell, "mixed", &format!("{good}\nshort\n"), 0o600);
    for source in files {
        refused(source, "public", &good, "chmod");
        refused(source, "mixed", &good, "32");
        refused(source, "absent", "", "No such file");
        refused(source, &good, &good, "not shown");
    }
    refused(KEY_FILE, "", "", "empty");
    refused("MOSAIK_OPEN", "maybe", "", "MOSAIK_OPEN");
    refused("--network-key", &good, &good, "--network-key-file");
    refused("--identity", &good, &good, "--identity-file");
}

#[test]
fn asking_for_other_machines_without_protection_fails_with_what_to_type() {
    let Some(machine) = offline() else { return };
    let shell = Shell(Place::new());
    create(&shell, "key");
    let commands = [
        "beacon",
        "call f x",
        "doctor",
        "gateway --http 127.0.0.1:0",
        "lock l --role client -- true",
        "ls",
        "map keep m",
        "peers",
        "pub s",
        "queue work q -- true",
        "serve f -- cat",
        "server --data-dir data",
        "sub s",
        "topic sub t",
    ];
    let with = |command: &str, option: &str| match command.split_once(" -- ") {
        Some((command, child)) => format!("{command} -n shop {option} -- {child}"),
        None => format!("{command} -n shop {option}"),
    };
    let lines = commands.map(|command| with(command, "--preset lan"));
    let others = [
        "peers -n shop --preset internet",
        "peers -n shop --peer 192.0.2.1:4433",
        "peers -n shop --relay https://192.0.2.1",
        "peers -n shop --external-address 192.0.2.1:4433",
        "beacon -n shop --listen 0.0.0.0:0",
        "dht -n shop",
        "inspect -n shop --remote",
        "dashboard -n shop --remote --listen 0",
    ];
    let lines = lines.iter().map(String::as_str).chain(others);
    let listeners = [
        (
            "gateway -n shop --http 0.0.0.0:0 --http-open",
            "--http-plain",
        ),
        (
            "gateway -n shop --http 0.0.0.0:0 --http-plain",
            "--http-open",
        ),
        (
            "server -n shop --data-dir http --http 0.0.0.0:0 --http-open",
            "--http-cert",
        ),
        ("relay --listen 0.0.0.0:0 --plain --any-url", "--open"),
        ("relay --listen 0.0.0.0:0 --open --any-url", "--plain"),
        ("relay --listen 0.0.0.0:0 -n shop --plain", "--url"),
    ];
    for (line, advice) in lines.map(|line| (line, HOW_TO_SHARE)).chain(listeners) {
        let said = ends(start_on(&machine, &shell, line), 2);
        assert!(said.contains(advice), "{line}: {said}");
    }

    let line = "gateway -n shop --http 0.0.0.0:0 --http-open --http-plain";
    says(&start_on(&machine, &shell, line), "the HTTP API is at");
    let line = "relay --listen 0.0.0.0:0 --open --plain --any-url";
    start_on(&machine, &shell, line).wait_lines(1);
}

#[test]
fn the_default_preset_follows_whom_the_node_admits() {
    let Some(machine) = offline() else { return };
    let shell = Shell(Place::new());
    create(&shell, "key");
    let keys = shell.output("ticket key --id 1 office.key").concat();
    save(&shell, "office.jwks", &keys, 0o644);
    for (options, multicast, dht) in [
        ("", false, false),
        (" --network-key-file key", true, true),
        (" --open", true, true),
        (" --require-network-ticket keys=office.jwks", true, false),
        (
            " --require-network-ticket keys=office.jwks --open",
            true,
            false,
        ),
        (" --network-key-file key --preset local", false, false),
    ] {
        let line = format!("doctor -n shop --json --wait 0.1{options}");
        let doctor = start_on(&machine, &shell, &line);
        let found: Value = serde_json::from_str(&doctor.wait_lines(1)[0]).unwrap();
        let is_used = |name: &str| {
            let mut steps = found["steps"].as_array().unwrap().iter();
            steps.find(|step| step["step"] == name).unwrap()["state"] != "off"
        };
        let used = [is_used("multicast DNS"), is_used("DHT")];
        assert_eq!(used, [multicast, dht], "{line}: {found}");

        // Other commands leave the machine only with a key.
        let line = format!("peers -n {} --wait 0.1{options}", mosaik::Digest::random());
        let preset = if dht && options.contains("key-file") {
            "internet"
        } else {
            "local"
        };
        says(
            &start_on(&machine, &shell, &line),
            &format!("preset `{preset}`"),
        );
    }
}

#[test]
fn a_timeout_says_how_far_the_node_has_looked() {
    let shell = Shell(Place::new());
    let commands = [
        "sub s",
        "pub s",
        "call f x",
        "map get m k",
        "topic sub t",
        "topic ls",
        "ls",
    ];
    let tools = commands.map(|command| {
        let mut tool = shell.command(&format!("{command} --timeout 0.5 -n"));
        // A network for each, so that they do not find each other.
        Process::start(tool.arg(command).stdin(Stdio::piped()))
    });
    for (command, mut tool) in commands.into_iter().zip(tools) {
        assert!(!tool.wait(seconds(60)).success(), "{command}");
        let said = tool.said().join("\n");
        assert!(said.contains(HOW_TO_SHARE), "{command}: {said}");
    }
}

#[test]
fn a_wait_without_a_timeout_says_how_far_the_node_looks() {
    let shell = Shell(Place::new());
    // The two nodes of a repeated command find each other, but no counterpart.
    let commands = [
        "sub s",
        "sub two",
        "sub two",
        "pub s",
        "topic sub t",
        "topic pub t",
    ];
    let tools = commands.map(|command| {
        let mut tool = shell.command(&format!("{command} -n"));
        Process::start(tool.arg(command).stdin(Stdio::piped()))
    });
    for (command, tool) in commands.into_iter().zip(tools) {
        tool.wait_said(command, |line| line.contains(HOW_TO_SHARE).then_some(()));
    }
}

#[test]
fn a_child_inherits_access_but_never_more_than_its_parent_has() {
    let Some(machine) = offline() else { return };
    let shell = Shell(Place::new());
    create(&shell, "key");
    let file = shell.0.file("key").canonicalize().unwrap();
    let print = format!("echo \"${KEY_FILE}|${KEY}|$MOSAIK_OPEN|$MOSAIK_PRESET\"");
    let keyed = format!("{}|||local", file.display());
    for (options, variable, expected) in [
        (
            "--network-key-file key --preset local",
            testkit::NETWORK_KEY,
            &*keyed,
        ),
        ("--network-key-file key --open --preset local", "", &keyed),
        ("--open", "", "||1|local"),
    ] {
        let line = format!("lock -n shop l {options} -- sh -c | {print}");
        let mut tool = shell.command(&line);
        without_key(tool.env_remove("MOSAIK_PRESET"));
        tool.envs((!variable.is_empty()).then_some((KEY, variable)));
        let mut tool = launch(&mut machine.enter(), &tool);
        tool.succeed(seconds(60));
        assert_eq!(tool.lines(), [expected], "{options}");
    }
}

#[test]
fn a_key_is_rotated_while_a_stream_runs() {
    let shell = Shell(Place::new());
    let [old, new] = ["old", "new"].map(|name| create(&shell, name));
    let both = format!("# being rotated\n{old}\n{new}\n");
    for name in ["producer", "consumer"] {
        save(&shell, name, &old, 0o600);
    }
    let mut producer = shell.command("pub -n shop news --network-key-file producer");
    let mut producer = Process::start(producer.stdin(Stdio::piped()));
    let consumer = shell.start("sub -n shop news --network-key-file consumer");
    // Each step gives the files' keys, and how many of the two nodes the holders of the old and the new key reach.
    let steps = [
        ([&old, &old], [2, 0]),
        ([&both, &both], [2, 2]),
        ([&new, &new], [0, 2]),
    ];
    for (step, ([first, second], reached)) in steps.into_iter().enumerate() {
        save(&shell, "producer", first, 0o600);
        save(&shell, "consumer", second, 0o600);
        for (key, count) in ["old", "new"].into_iter().zip(reached) {
            until("the nodes have reread their files", || {
                let line = format!("doctor -n shop --json --wait 1 --network-key-file {key}");
                let mut doctor = shell.start(&line);
                doctor.wait(seconds(60));
                let found: Value = serde_json::from_str(&doctor.lines().concat()).unwrap();
                let is_named = found["conclusion"].to_string().contains("network key");
                found["reached"].as_array().unwrap().len() == count && is_named == (count == 0)
            });
        }
        assert!(producer.write(&format!("{step}\n")));
        consumer.wait_lines(step + 1);
    }
    producer.close_input();
    producer.succeed(seconds(60));
    assert_eq!(consumer.lines(), ["0", "1", "2"]);
}

fn assert_nowhere_in(path: &Path, key: &str) {
    if path.is_dir() {
        for entry in path.read_dir().unwrap() {
            assert_nowhere_in(&entry.unwrap().path(), key);
        }
    } else if path.is_file() {
        let bytes = fs::read(path).unwrap();
        let has_key = String::from_utf8_lossy(&bytes).contains(key);
        assert!(!has_key, "{}", path.display());
    }
}

#[test]
fn no_log_report_or_file_has_the_key() {
    let shell = Shell(Place::keyed());
    let start = |line: &str| Process::start(shell.command(line).env("RUST_LOG", "mosaik=trace"));
    let server = start("server -n shop --data-dir data");
    says(&server, "the server is ready");
    let mut texts = vec![
        ends(start("map set -n shop --role client m k 1"), 0),
        ends(start("group backup data backup"), 0),
        ends(start("doctor -n shop"), 0),
    ];
    let report = shell.output("inspect --json").concat();
    let overview: Value = serde_json::from_str(&report).unwrap();
    let holders = mosaik::network::Audience::KeyHolders.to_string();
    assert_eq!(overview["nodes"][0]["admits"], holders);
    texts.extend([report, server.said().concat()]);
    stop(server);
    assert!(!texts.concat().contains(testkit::NETWORK_KEY));
    assert_nowhere_in(&shell.0.file(""), testkit::NETWORK_KEY);
}
