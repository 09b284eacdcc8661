//! Tests the `demo`, `peers` and `beacon` commands, and invalid arguments.

use {
    crate::{
        dashboard::Dashboard,
        inspect::row,
        tool::{Place, create, wait_id},
    },
    std::{fs, process::Stdio},
    testkit::{Process, seconds},
};

/// Starts the demo with `temporary` as the place for its servers' data.
fn start_demo(place: &Place, args: &[&str]) -> Process {
    Process::start(place.command(args).env("TMPDIR", place.file("temporary")))
}

fn temporary_entries(place: &Place) -> usize {
    let entries = fs::read_dir(place.file("temporary"));
    entries.expect("a directory").count()
}

#[test]
fn demo_loses_nothing_despite_a_killed_leader_and_destroyed_servers() {
    let place = Place::new();
    let args = ["demo", "--nodes", "5", "--seconds", "3", "--rate", "2000"];
    fs::create_dir(place.file("temporary")).expect("a directory");
    let mut demo = start_demo(&place, &args);
    demo.succeed(seconds(180));
    assert_eq!(temporary_entries(&place), 0);
    let said = demo.said().join("\n");
    assert!(!said.contains("ERROR"), "{said}");
    assert!(!said.contains("state ends with this node"), "{said}");
    let lines = demo.lines();
    let complete = lines
        .iter()
        .filter(|line| line.contains("all ") && line.ends_with("in order"));
    assert_eq!(complete.count(), 3, "{lines:#?}");
    let killed = lines.iter().filter(|line| line.contains("  killed after "));
    assert_eq!(killed.count(), 1, "{lines:#?}");
    let group = lines.iter().find(|line| line.starts_with("group  "));
    let group = group.expect("a line about the group");
    assert!(
        group.contains("took over after") && group.ends_with("no count lost"),
        "{group}"
    );
    let map = lines.iter().find(|line| line.starts_with("map  "));
    let map = map.expect("a line about the map");
    assert!(
        map.ends_with("the same on all 3 nodes that read it"),
        "{map}"
    );
    assert!(
        lines.iter().any(|line| line.contains("20/20 acquainted")),
        "{lines:#?}"
    );
    // The final report has a line for each consumer, the group, the map and the summary.
    let before_report = &lines[..lines.len() - 7];
    for step in [
        "repair  server-4 replaced server-1 after ",
        "repair  server-2 was destroyed too; server-3 and server-4 accept writes, and have all ",
    ] {
        let is_told = before_report.iter().any(|line| line.starts_with(step));
        assert!(is_told, "{step}: {lines:#?}");
    }
    let end = lines.last().expect("a last line");
    assert!(
        end.starts_with("5 nodes, 20 of 20 pairs knew each other"),
        "{end}"
    );
}

#[test]
fn an_interrupted_demo_deletes_its_servers_data() {
    let place = Place::new();
    fs::create_dir(place.file("temporary")).expect("a directory");
    let args = ["demo", "--nodes", "2", "--seconds", "600", "--rate", "20"];
    let mut demo = start_demo(&place, &args);
    // The demo fails if it is stopped before it has sent anything.
    let has_begun = |lines: Vec<String>| {
        let is_sending = |line: &String| line.contains("  sent ") && !line.contains("  sent 0 ");
        lines.iter().any(is_sending)
            && lines
                .iter()
                .any(|line| line.starts_with("repair  3 servers "))
    };
    assert!((1..10_000).any(|count| has_begun(demo.wait_lines(count))));
    demo.signal("INT");
    demo.succeed(seconds(60));
    assert_eq!(temporary_entries(&place), 0);
}

#[test]
fn demo_needs_no_writable_directory() {
    let place = Place::new();
    let args = ["demo", "--nodes", "2", "--seconds", "1", "--rate", "20"];
    let mut demo = start_demo(&place, &args);
    demo.succeed(seconds(60));
    let lines = demo.lines();
    let is_skipped = |line: &String| line.starts_with("repair  skipped: cannot write to ");
    assert!(lines.iter().any(is_skipped), "{lines:#?}");
}

#[test]
fn demo_with_a_dashboard_shows_the_killed_leader_and_runs_until_interrupted() {
    let place = Place::new();
    let args = ["demo", "--dashboard", "--nodes", "4", "--rate", "20"];
    let mut demo = Dashboard::start(&place, &args);
    let killed = demo.wait_for(|overview| {
        // The demo ends a node by stopping its runtime, and the process lives on.
        let dead = row(overview, "nodes", "state", "stopped")["name"].as_str()?;
        let group = row(overview, "groups", "name", "demo.counts");
        let is_missing = row(group, "members", "node", dead)["is_missing"] == true;
        (is_missing && group["leader"].as_str()? != dead).then(|| dead.to_owned())
    });
    demo.process.terminate();
    demo.process.succeed(seconds(60));
    let lines = demo.process.lines();
    let verdict = format!("{killed}  killed after ");
    assert!(
        lines.iter().any(|line| line.starts_with(&verdict)),
        "{verdict}: {lines:#?}"
    );
}

#[test]
fn peers_are_listed_with_what_they_offer() {
    let place = Place::new();
    let beacon = place.run(&[
        "beacon",
        "-n",
        "list",
        "-t",
        "harbour",
        "--identity-file",
        &place.identity("a lighthouse"),
    ]);
    let lines = beacon.wait_lines(6);
    let id = lines
        .iter()
        .find_map(|line| line.strip_prefix("peer id  "))
        .expect("an id");
    let mut command = place.command(&["pub", "-n", "list", "news"]);
    let publisher = Process::start(command.stdin(Stdio::piped()));
    let publisher_id = wait_id(&publisher);
    // Wait until the beacon has discovered the publisher before listing peers.
    beacon.wait_said("the publisher", |line| {
        line.contains(&publisher_id).then_some(())
    });
    let mut list = place.run(&["peers", "-n", "list", "--json", "--wait", "3"]);
    list.succeed(seconds(30));
    let peers: Vec<serde_json::Value> = list
        .lines()
        .iter()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    let find = |id: &str| peers.iter().find(|peer| peer["id"] == id);
    let beacon = find(id).expect("the beacon is listed");
    assert_eq!(beacon["tags"].as_array().map(Vec::len), Some(1));
    let publisher = find(&publisher_id).expect("the publisher is listed");
    assert_eq!(publisher["streams"].as_array().map(Vec::len), Some(1));
    assert_eq!(peers.len(), 2);
    let mut list = place.run(&["peers", "-n", "list", "--wait", "3"]);
    list.succeed(seconds(30));
    let lines = list.lines();
    for (id, offer) in [
        (&beacon["id"], "tags harbour"),
        (&publisher["id"], "streams news"),
    ] {
        let id = id.as_str().expect("a text");
        let shown = |line: &String| line.starts_with(id) && line.ends_with(offer);
        assert!(lines.iter().any(shown), "{offer} is not shown: {lines:#?}");
    }
}

#[test]
fn a_peer_given_by_address_is_enough_without_a_rendezvous() {
    let place = Place::new();
    let isolated = ["--preset", "isolated", "-n", "given"];
    let beacon = place.run(&[&["beacon"][..], &isolated].concat());
    let join = beacon.wait_lines(7);
    let peer = join
        .iter()
        .find_map(|line| line.strip_prefix("join with --peer "))
        .expect("an address");
    let options = [&isolated[..], &["--peer", peer]].concat();
    let subscribe = ["sub", "greetings", "--count", "1"];
    let mut subscriber = place.run(&[&subscribe[..], &options].concat());
    let mut command = place.command(&[&["pub", "greetings"][..], &options].concat());
    let mut publisher = Process::start(command.stdin(Stdio::piped()));
    assert!(publisher.write("hello\n"));
    publisher.close_input();
    publisher.succeed(seconds(30));
    subscriber.succeed(seconds(30));
    assert_eq!(subscriber.wait_lines(1), ["hello"]);
}

#[test]
fn a_restarted_beacon_keeps_its_id_and_address() {
    let place = Place::new();
    let port = {
        let free = std::net::UdpSocket::bind(("127.0.0.1", 0)).expect("a free port");
        free.local_addr().expect("bound").port().to_string()
    };
    let identity = place.identity("the harbour's");
    let args = [
        "beacon",
        "-n",
        "fixed",
        "--identity-file",
        identity.as_str(),
        "--port",
        port.as_str(),
    ];
    let start = || {
        let mut beacon = place.run(&args);
        let lines = beacon.wait_lines(7);
        beacon.terminate();
        beacon.succeed(seconds(10));
        lines[6].clone()
    };
    let before = start();
    assert!(
        before.starts_with("join with --peer ") && before.ends_with(&format!("@127.0.0.1:{port}")),
        "{before}"
    );
    assert_eq!(start(), before);
}

#[test]
fn bash_completions_work() {
    if !testkit::programs::has("bash") {
        return;
    }
    let place = Place::new();
    let script = place.file("script");
    let mut command = place.command(&["completions", "bash"]);
    Process::start(command.stdout(create(&script))).succeed(seconds(10));
    let mut shell = std::process::Command::new("bash");
    let listed = shell.arg("-c").arg(
        "source \"$1\" && COMP_WORDS=(mosaik sub --un) COMP_CWORD=2 && _mosaik mosaik --un sub \
         && echo \"${COMPREPLY[@]}\"",
    );
    let listed = listed.arg("bash").arg(&script).output().expect("bash runs");
    assert_eq!(
        String::from_utf8_lossy(&listed.stdout).trim(),
        "--until-end",
        "{listed:?}"
    );
}

#[test]
fn usage_errors_exit_with_code_2() {
    let place = Place::new();
    for args in [
        &["sub", "-n", "a"][..],
        &["sub", "-n", "a", "s", "--where", "n >"],
        &["pub", "-n", "a", "s", "--preset", "wan"],
        &["demo", "--nodes", "1"],
        &["frobnicate"],
        &["pub", "-n", "", "s"],
    ] {
        let mut tool = place.run(args);
        assert_eq!(tool.wait(seconds(10)).code(), Some(2), "{args:?}");
    }
}
