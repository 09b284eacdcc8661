//! Tests `mosaik map`.

use {
    crate::tool::{Place, open},
    serde_json::Value,
    std::{
        fs, io,
        os::unix::fs::PermissionsExt,
        process::Command,
        thread,
        time::{Duration, Instant},
    },
    testkit::{Process, piped, seconds, test_command},
};

/// Runs command lines in a temporary directory. `MAP` expands to the network and map arguments.
pub(crate) struct Shell(pub(crate) Place);

impl Shell {
    /// Splits `line` at spaces, except that everything after ` | ` is one argument.
    pub(crate) fn command(&self, line: &str) -> Command {
        let line = line.replace("MAP", "-n shop prices");
        let mut parts = line.splitn(2, " | ");
        let words = parts.next().unwrap_or_default().split(' ');
        let mut command = self.0.command(&words.chain(parts).collect::<Vec<_>>());
        command.current_dir(self.0.file(""));
        command
    }

    pub(crate) fn start(&self, line: &str) -> Process {
        Process::start(&mut self.command(line))
    }

    /// Runs the tool with `input` on its standard input, and returns it when it has exited with `code`.
    pub(crate) fn feed(&self, line: &str, input: impl AsRef<[u8]>, code: i32) -> Process {
        let path = self.0.file("input");
        fs::write(&path, input).expect("a file");
        let mut tool = Process::start(self.command(line).stdin(open(&path)));
        let status = tool.wait(seconds(60));
        assert_eq!(status.code(), Some(code), "{line}: {:#?}", tool.said());
        tool
    }

    pub(crate) fn output(&self, line: &str) -> Vec<String> {
        let mut tool = self.start(line);
        tool.succeed(seconds(60));
        tool.lines()
    }

    pub(crate) fn fails(&self, line: &str, code: i32, text: &str) {
        let mut tool = self.start(line);
        assert_eq!(
            tool.wait(seconds(60)).code(),
            Some(code),
            "{line}: {:#?}",
            tool.said()
        );
        says(&tool, text);
    }

    fn keeper(&self, args: &str) -> Process {
        let keeper = self.start(&format!("map keep {args}"));
        says(&keeper, "the map can be used");
        keeper
    }

    fn status(&self, args: &str) -> Vec<Value> {
        let lines = self.output(&format!("group status --json {args}"));
        lines
            .iter()
            .map(|line| serde_json::from_str(line).expect("JSON"))
            .collect()
    }

    fn wait_voters(&self, count: usize) {
        let deadline = Instant::now() + seconds(60);
        let agrees = |node: &Value| {
            let members = node["groups"][0]["members"]
                .as_array()
                .into_iter()
                .flatten();
            members
                .filter(|member| member["standing"] == "voter")
                .count()
                == count
        };
        while !self.status("-n shop").iter().all(agrees) {
            assert!(Instant::now() < deadline, "{:#?}", self.status("-n shop"));
            thread::sleep(Duration::from_millis(100));
        }
    }

    /// Returns an `env` command that restores the default handling of SIGHUP. If the test
    /// runner ignores that signal, the child process would otherwise ignore it too.
    fn env(&self) -> Command {
        let mut command = Command::new("env");
        piped(&mut command)
            .arg("--default-signal=HUP")
            .env("MOSAIK_RUNTIME_DIR", self.0.file("run"))
            .env_remove("MOSAIK_PRESET");
        command
    }
}

pub(crate) fn says(tool: &Process, text: &str) -> String {
    tool.wait_said(text, |line| line.contains(text).then(|| line.to_owned()))
}

pub(crate) fn stop(mut tool: Process) {
    tool.terminate();
    tool.succeed(seconds(30));
}

/// Waits for a stall message, and returns the arguments of the recovery command that it suggests.
fn recovery_args(tool: &Process) -> String {
    let stall = says(tool, "the map is stalled");
    let command = stall
        .split('`')
        .find(|part| part.starts_with("mosaik group recover"));
    command.expect("a command").replace("mosaik ", "")
}

#[test]
fn scripts_share_a_map_through_a_keeper() {
    let place = Place::new();
    let data = place.file("data");
    let data = data.to_str().expect("a path");
    let run = |args: &[&str]| place.run(&[&["map"], args, &["-n", "shop", "prices"]].concat());
    let on = |command: &str, rest: &[&str]| {
        let args = [&["map", command, "-n", "shop", "prices"], rest].concat();
        let mut tool = place.run(&args);
        let status = tool.wait(seconds(60));
        (status.code(), tool.lines())
    };
    let done = |lines: &[&str]| (Some(0), lines.iter().map(ToString::to_string).collect());
    for round in 0..2 {
        let mut keeper = run(&["keep", "--data-dir", data]);
        let watcher = run(&["watch"]);
        if round == 1 {
            assert_eq!(
                watcher.wait_lines(2),
                ["set\tapple\t45", "set\tpear\t\"sold out\""]
            );
            assert_eq!(on("rm", &["pear"]), done(&[]));
            assert_eq!(watcher.wait_lines(3)[2], "rm\tpear");
            assert_eq!(on("rm", &["pear"]).0, Some(1), "it is gone");
            assert_eq!(on("get", &["pear"]).0, Some(1), "it is gone");
            assert_eq!(on("set", &["fig", "7", "--ttl", "200ms"]), done(&[]));
            assert_eq!(watcher.wait_lines(5)[3..], ["set\tfig\t7", "rm\tfig"]);
            assert_eq!(on("set", &["fig", "7", "--ttl", "0"]).0, Some(2));
            // A number must read back exactly as it was written, or else be rejected by `set`.
            let number = "94.52706955539223";
            assert_eq!(on("set", &["fig", number]), done(&[]));
            assert_eq!(on("get", &["fig"]), done(&[number]));
            assert_eq!(on("set", &["fig", "18446744073709551616"]).0, Some(2));
        } else {
            assert_eq!(on("set", &["apple", "45"]), done(&[]));
            assert_eq!(on("set", &["pear", "sold out"]), done(&[]));
            assert_eq!(on("get", &["pear"]), done(&["\"sold out\""]));
            assert_eq!(on("ls", &[]), done(&["apple\t45", "pear\t\"sold out\""]));
            assert_eq!(watcher.wait_lines(2)[0], "set\tapple\t45");
        }
        // Stop the process that hosts the map. When restarted, it must restore the map from disk.
        keeper.terminate();
        keeper.succeed(seconds(30));
    }
    let nobody = on("get", &["apple", "--timeout", "1"]);
    assert_eq!(nobody.0, Some(124));
}

#[test]
fn a_map_waits_for_min_keepers_before_bootstrapping() {
    let place = Place::new();
    let on = |command: &str, rest: &[&str]| {
        let args = ["map", command, "-n", "two", "prices", "--min-voters", "2"];
        place.run(&[&args[..], rest].concat())
    };
    let _first = on("keep", &[]);
    let mut alone = on("set", &["apple", "45", "--timeout", "5"]);
    assert_eq!(alone.wait(seconds(60)).code(), Some(124));
    let _second = on("keep", &[]);
    on("set", &["apple", "45"]).succeed(seconds(60));
    let mut got = on("get", &["apple"]);
    got.succeed(seconds(60));
    assert_eq!(got.lines(), ["45"]);
}

#[test]
fn a_hangup_stops_a_keeper_cleanly_unless_it_runs_under_nohup() {
    let shell = Shell(Place::new());
    let keep = [
        env!("CARGO_BIN_EXE_mosaik"),
        "map",
        "keep",
        "-n",
        "shop",
        "prices",
    ];
    let stays = Process::start(shell.env().arg("nohup").args(keep));
    says(&stays, "can be used");
    let mut goes = Process::start(shell.env().args(keep));
    shell.wait_voters(2);
    stays.signal("HUP");
    goes.signal("HUP");
    goes.succeed(seconds(30));
    shell.output("map set MAP apple 45");
    stop(stays);
    let sockets = shell.0.file("run/mosaik/control");
    let mode = fs::metadata(&sockets)
        .expect("a directory")
        .permissions()
        .mode();
    assert_eq!(mode & 0o077, 0);
    assert_eq!(fs::read_dir(sockets).expect("a directory").count(), 0);
}

#[tokio::test]
async fn printing_to_a_closed_output_does_not_abort_a_shutdown() {
    const CHILD: &str = "MOSAIK_TOOL_TEST_SHUTDOWN";
    if std::env::var_os(CHILD).is_some() {
        let shutdown = mosaik::shutdown_signal();
        eprintln!("listening");
        shutdown.await;
        println!("nobody reads this");
        return;
    }
    let name = "map::printing_to_a_closed_output_does_not_abort_a_shutdown";
    let (reader, writer) = io::pipe().expect("a pipe");
    let shell = Shell(Place::new());
    let mut command = test_command(Some(shell.env()), name);
    let mut child = Process::start(command.env(CHILD, "").stdout(writer));
    says(&child, "listening");
    drop(reader);
    child.signal("HUP");
    child.succeed(seconds(30));
}

// Guarantees: H1 to H4
#[test]
fn a_stall_is_reported_with_a_command_that_recovers_a_waiting_newcomer() {
    let shell = Shell(Place::new());
    let elsewhere = shell.start("map keep -n elsewhere prices");
    let mut lost = shell.keeper("MAP --data-dir lost");
    says(&elsewhere, "can be used");
    let lost_id = shell.status("lost")[0]["node"].clone();
    shell.output("map set MAP apple 45");
    let watcher = shell.start("map watch MAP");
    let timeout = seconds(5).as_secs_f64();
    let mut impatient = shell.start(&format!("map watch MAP --timeout {timeout}"));
    watcher.wait_lines(1);
    impatient.wait_lines(1);
    lost.kill();

    let recover = recovery_args(&watcher);
    shell.fails(&recover, 1, "Start a writer that votes");
    let newcomer = shell.start("map keep MAP");
    let mut get = shell.start("map get MAP apple");
    assert_eq!(recovery_args(&newcomer), recover);
    assert_eq!(recovery_args(&get), recover);
    assert_eq!(impatient.wait(seconds(30)).code(), Some(124));
    let nodes = shell.status("-n shop");
    assert_eq!(nodes.len(), 3);
    assert!(nodes.iter().all(|node| node["in_memory"] == true));
    assert!(
        nodes
            .iter()
            .any(|node| node["groups"][0]["stall"]["missing"][0] == lost_id)
    );
    assert!(shell.output("group status").concat().contains(&recover));

    let (any_network, _) = recover.split_once(" -n ").expect("a network");
    shell.fails(any_network, 1, "choose one with --network");
    shell.output(&format!("{recover} --yes"));
    get.succeed(seconds(30));
    assert_eq!(get.lines(), ["45"]);
    says(&watcher, "the map has resumed");
    says(&newcomer, "the map continues");
    shell.fails(&format!("{recover} --yes"), 1, "has a leader");
}

#[test]
fn durable_keepers_are_scaled_down_with_remove_member_leave_and_delete() {
    let shell = Shell(Place::new());
    let keeper = |name| shell.keeper(&format!("MAP --data-dir {name}"));
    let [a, b, c] = ["a", "b", "c"].map(keeper);
    shell.wait_voters(3);
    shell.output("map set MAP apple 45");
    let node = shell.status("c").remove(0);
    let [group, member] =
        [&node["groups"][0]["id"], &node["node"]].map(|id| &id.as_str().expect("an id")[..10]);
    shell.fails(
        &format!("group remove-member c {group} {member}"),
        1,
        "still running",
    );
    shell.fails(
        &format!("group remove-member {group} 0000000000"),
        1,
        "no member",
    );
    shell.fails(&format!("group remove-member {group}"), 2, "arguments");
    shell.fails("map leave MAP --data-dir c", 1, "stop it first");
    stop(c);
    shell.output(&format!("group remove-member {group} {member}"));
    shell.wait_voters(2);

    stop(b);
    shell.fails("map leave -n shop typo --data-dir b", 1, "holds no map");
    shell.output("map leave MAP --data-dir b");
    assert_eq!(shell.status("b")[0]["groups"][0], Value::Null);
    assert_eq!(shell.output("map get MAP apple"), ["45"]);

    stop(a);
    shell.fails("map leave MAP --data-dir a", 1, "last voter");
    shell.fails("map delete MAP --data-dir a", 2, "--yes");
    shell.output("map delete MAP --data-dir a --yes");
    assert_eq!(shell.status("a")[0]["groups"][0], Value::Null);
}

#[test]
fn a_keeper_cannot_leave_while_the_others_need_its_vote() {
    let shell = Shell(Place::new());
    let keeper = |name| shell.keeper(&format!("MAP --data-dir {name}"));
    let [mut a, _b, c] = ["a", "b", "c"].map(keeper);
    shell.wait_voters(3);
    shell.output("map set MAP apple 45");
    a.kill();
    stop(c);
    shell.fails(
        "map leave MAP --data-dir c --timeout 60",
        1,
        "would have no majority",
    );
    let _c = keeper("c");
    shell.output("map set MAP apple 46 --timeout 60");
}

#[test]
fn other_types_do_not_hide_a_stored_map() {
    let shell = Shell(Place::new());
    let keeper = shell.keeper("MAP --data-dir a");
    shell.output("map set MAP apple 45");
    stop(keeper);
    for option in ["--type", "--key-type"] {
        shell.fails(
            &format!("map keep MAP --data-dir a {option} u64"),
            1,
            "would open an empty map",
        );
    }
    let _keeper = shell.keeper("MAP --data-dir a");
    assert_eq!(shell.output("map get MAP apple"), ["45"]);
}

#[test]
fn a_killed_keeper_is_forgotten_once_its_directory_is_reused() {
    let shell = Shell(Place::new());
    shell.keeper("MAP --data-dir a").kill();
    std::fs::rename(shell.0.file("a"), shell.0.file("old")).expect("moved");
    let _keeper = shell.keeper("MAP --data-dir a");
    shell.output("inspect --check --strict");
}

/// The in-memory keeper hands its leadership to the durable one, which takes under a second.
#[test]
fn timed_a_keeper_reports_an_outage_but_not_a_change_of_leader() {
    let shell = Shell(Place::new());
    let in_memory = shell.keeper("MAP");
    let mut durable = shell.keeper("MAP --data-dir a");
    shell.wait_voters(2);
    shell.output("map set MAP apple 45");
    for said in [in_memory.said(), durable.said()] {
        assert!(!said.concat().contains("cannot be used"), "{said:#?}");
    }
    durable.kill();
    says(&in_memory, "the map cannot be used");
}

#[test]
fn leave_gives_up_on_a_suspended_keeper_and_warns_below_min_keepers() {
    let shell = Shell(Place::new());
    let start = |name| shell.start(&format!("map keep MAP --min-voters 2 --data-dir {name}"));
    let [a, b] = ["a", "b"].map(start);
    for keeper in [&a, &b] {
        says(keeper, "the map can be used");
    }
    shell.wait_voters(2);
    // The alias must open the same map.
    let leave = "map leave MAP --min-keepers 2 --data-dir b";

    b.signal("STOP");
    shell.fails(
        &format!("{leave} --timeout 1"),
        124,
        "did not answer within 1s",
    );
    b.signal("CONT");

    stop(b);
    shell.fails(leave, 0, "accepts writes with fewer than 2 voters");
}

#[test]
fn adding_min_keepers_later_names_the_stored_map_and_its_settings() {
    let shell = Shell(Place::new());
    let keeper = shell.keeper("MAP --data-dir a");
    shell.output("map set MAP apple 45");
    stop(keeper);
    // The first run creates a second map with the new `--min-keepers` in the data directory.
    // The second run must still warn about the original map.
    for _ in 0..2 {
        let keeper = shell.start("map keep MAP --data-dir a --min-keepers 2");
        says(&keeper, "min_voters = 1 (now 2)");
        says(&keeper, "holds the map \"prices\" with --min-keepers 1");
        stop(keeper);
    }
    let keeper = shell.keeper("MAP --data-dir a");
    assert_eq!(shell.output("map get MAP apple"), ["45"]);
    assert!(
        !keeper.said().concat().contains("holds"),
        "an empty map needs no warning"
    );
    shell.output("map delete MAP --yes");
    assert!(shell.output("map ls MAP").is_empty());
}

#[test]
fn conditional_writes_and_additions_are_atomic() {
    let shell = Shell(Place::new());
    let _keeper = shell.keeper("MAP");
    let race = |line: &dyn Fn(u32) -> String| {
        let tools: Vec<_> = (1..=4).map(|n| shell.start(&line(n))).collect();
        let end = |mut tool: Process| (tool.wait(seconds(60)).code(), tool.lines().concat());
        let mut outcomes: Vec<_> = tools.into_iter().map(end).collect();
        outcomes.sort();
        outcomes.into_iter().unzip::<_, _, Vec<_>, Vec<_>>()
    };
    let (codes, _) = race(&|n| format!("map set MAP owner {n} --if-absent"));
    assert_eq!(codes, [0, 4, 4, 4].map(Some));
    let (_, sums) = race(&|_| "map add MAP visits".to_owned());
    assert_eq!(sums, ["1", "2", "3", "4"]);
    assert_eq!(shell.output("map add MAP visits -4.5"), ["-0.5"]);
    shell.output("map set MAP most 18446744073709551615");
    shell.fails("map add MAP most", 1, "overflows");

    shell.output(r#"map set MAP cart {"a":1,"b":[2]}"#);
    shell.fails("map add MAP cart", 1, "is not a number");
    shell.fails(
        r#"map rm MAP cart --if-value {"a":1}"#,
        4,
        r#"{"a":1,"b":[2]}"#,
    );
    let watcher = shell.start("map watch MAP --prefix ca");
    watcher.wait_lines(1);
    shell.output(r#"map set MAP cart 7 --ttl 100ms --if-value {"b":[2],"a":1}"#);
    assert_eq!(watcher.wait_lines(3)[1..], ["set\tcart\t7", "rm\tcart"]);
}

#[test]
fn values_come_from_standard_input_and_listings_load_back() {
    let shell = Shell(Place::new());
    let _keeper = shell.keeper("MAP");
    let utf16 = "\u{feff}{\"z\": 1.0, \"a\": 1e21}\r\n".encode_utf16();
    let utf16: Vec<_> = utf16.flat_map(u16::to_le_bytes).collect();
    shell.feed("map set MAP app/json --json", utf16, 0);
    shell.feed("map set MAP app/a\tb", "two\nlines\n", 0);
    says(&shell.feed("map set MAP empty", "", 2), "input is empty");
    says(&shell.feed("map set MAP wide", "a\0b\0", 2), "UTF-16");
    for broken in [r#"{"a":1"#, "{a: 1}", "{“a”: 1}", "'[1]'"] {
        shell.fails(&format!("map set MAP x --json | {broken}"), 2, "not JSON");
    }
    shell.fails("map set MAP other --if-absnet", 0, "is not an option");
    shell.fails(r#"map set MAP x --json {"a":1,"a":2}"#, 2, "occurs twice");
    shell.output(r#"map set MAP other {"a":1,"a":2}"#);
    assert_eq!(
        shell.output("map get MAP other"),
        [r#""{\"a\":1,\"a\":2}""#]
    );
    shell.output("map set MAP other | {a: 1}");

    let listing = shell.output("map ls MAP --prefix app/");
    let json = serde_json::json!({"a": 1e21, "z": 1.0});
    let expected = [
        "\"app/a\\tb\"\t\"two\\nlines\"",
        &format!("app/json\t{json}"),
    ];
    assert_eq!(listing, expected);
    assert_eq!(shell.output("map rm MAP --prefix app/"), ["2"]);
    let refused = shell.feed("map load MAP", "fine\t1\nno tab\n", 2);
    says(&refused, "line 2");
    shell.feed(
        "map load MAP",
        format!("\u{feff}{}\r\n\r\n", listing.join("\r\n")),
        0,
    );
    let all = shell.output("map ls MAP");
    assert_eq!(all, [expected[0], expected[1], "other\t\"{a: 1}\""]);
}

#[test]
fn numbers_are_kept_exactly_or_refused() {
    let shell = Shell(Place::new());
    let _keeper = shell.keeper("MAP");
    shell.output("map set MAP k 9007199254740993");
    for line in [
        r#"map set MAP k {"wei":25000000000000000001}"#,
        "map set MAP k 0 --if-value [25000000000000000999]",
        "map rm MAP k --if-value 1.000000000000000001",
        "map add MAP k 1.000000000000000001",
        "ticket issue --claim n=[25000000000000000001]",
    ] {
        shell.fails(line, 2, "kept exactly");
    }
    says(
        &shell.feed("map load MAP", "k\t[1e-400]", 2),
        "kept exactly",
    );
    shell.fails("map add MAP k 0.5", 1, "would round");
    assert_eq!(shell.output("map get MAP k"), ["9007199254740993"]);
}
