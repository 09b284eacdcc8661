//! Tests `mosaik group` against running members. Each member is this test binary, started as a
//! child process with [`ROLE`] set.

use {
    crate::tool::Place,
    mosaik::{
        Network, Strong, UniqueId,
        groups::{ApplyContext, ConsensusConfig, LogReplaySync, StateMachine},
        network::Preset,
    },
    serde_json::Value,
    std::{
        fs,
        path::PathBuf,
        thread,
        time::{Duration, Instant},
    },
    testkit::{Process, piped, seconds, test_command},
};

const ROLE: &str = "MOSAIK_TOOL_TEST_MEMBER";
const WRITES: &str = "MOSAIK_TOOL_TEST_WRITES";

/// A state machine that appends each command to a list.
#[derive(Default)]
struct Numbers(Vec<u64>);

impl StateMachine for Numbers {
    type Command = u64;
    type Query = ();
    type QueryResult = Vec<u64>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("numbers")
    }

    fn apply(&mut self, number: u64, _: &dyn ApplyContext) {
        self.0.push(number);
    }

    fn query(&self, (): ()) -> Vec<u64> {
        self.0.clone()
    }

    fn start_over(&mut self) -> bool {
        self.0.clear();
        true
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

/// Entry point of a member's child process. Does nothing unless [`ROLE`] is set.
#[test]
fn member() {
    let Some(directory) = std::env::var_os(ROLE) else {
        return;
    };
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
        .expect("it ends with the test");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(live(directory.into()));
}

/// Runs a member until it is killed. If `WRITES` is set, the member prints the group's
/// state, then keeps appending numbers and prints each one.
async fn live(directory: PathBuf) {
    let network = Network::builder("operators")
        .with_preset(Preset::Local)
        .with_data_dir(directory);
    let network = network.build().await.expect("a node");
    let consensus = ConsensusConfig::builder()
        .with_heartbeat_interval(Duration::from_millis(100))
        .with_heartbeat_jitter(Duration::from_millis(30))
        .with_election_timeout(Duration::from_millis(500))
        .with_election_timeout_jitter(Duration::from_millis(300))
        .with_bootstrap_delay(Duration::from_secs(1))
        .with_min_voters(3);
    let group = network
        .groups()
        .with_key("operators")
        .with_state_machine(Numbers::default())
        .with_consensus_config(consensus.build().expect("the configuration is valid"))
        .join();
    if std::env::var_os(WRITES).is_none() {
        group.ended().await;
    }
    loop {
        group.when().online().await;
        let Ok(answer) = group.query((), Strong).await else {
            continue;
        };
        let held: Vec<u64> = answer.into();
        println!("@ holds {}", serde_json::to_string(&held).expect("numbers"));
        for number in held.len() as u64.. {
            if group.execute(number).await.is_err() {
                // The outcome is unknown, so query the state again before continuing.
                break;
            }
            println!("@ wrote {number}");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

/// Three members of a group, of which the first one writes.
struct Members {
    place: Place,
    directories: [PathBuf; 3],
    running: Vec<Process>,
}

impl Members {
    /// Starts the members, and waits until the group can tolerate one failure.
    fn start() -> Self {
        let place = Place::new();
        // Test a data directory whose path is too long for a Unix socket address.
        let deep = format!("{}/{}", "d".repeat(100), "e".repeat(100));
        let directories = ["node 0", "node 1", &deep].map(|name| place.file(name));
        let mut members = Self {
            place,
            directories,
            running: Vec::new(),
        };
        members.run();
        members
    }

    fn run(&mut self) {
        for (number, directory) in self.directories.iter().enumerate() {
            let mut command = test_command(None, "groups::member");
            command
                .env(ROLE, directory)
                .env("MOSAIK_RUNTIME_DIR", self.place.file("run"))
                .env_remove("MOSAIK_PRESET");
            if number == 0 {
                command.env(WRITES, "");
            }
            self.running.push(Process::start(piped(&mut command)));
        }
        for number in 0..3 {
            self.wait_status(number, "all three vote", |node| {
                node["groups"][0]["can_lose"] == 1
            });
        }
    }

    /// Runs `mosaik group` in the test's directory and asserts its exit code. Returns stdout
    /// followed by stderr.
    fn group(&self, args: &[&str], code: i32) -> String {
        let mut command = self.place.command(&[&["group"], args].concat());
        let mut tool = Process::start(command.current_dir(self.place.file("")));
        let status = tool.wait(seconds(60));
        let said = [tool.lines(), tool.said()].concat().join("\n");
        assert_eq!(status.code(), Some(code), "{args:?}: {said}");
        said
    }

    fn path(&self, number: usize) -> &str {
        self.directories[number].to_str().expect("text")
    }

    fn status(&self, directory: &str) -> Value {
        let json = self.group(&["status", directory, "--json"], 0);
        serde_json::from_str(&json).expect("JSON")
    }

    fn wait_status(&self, number: usize, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let deadline = Instant::now() + seconds(60);
        loop {
            // Ignore the exit code, because the command fails until the node has started.
            let args = ["group", "status", self.path(number), "--json"];
            let mut tool = self.place.run(&args);
            tool.wait(seconds(30));
            let said = tool.lines().concat();
            let node = serde_json::from_str(&said).unwrap_or_default();
            if holds(&node) {
                return node;
            }
            if Instant::now() >= deadline {
                let errors = tool.said();
                let members = self.running.iter();
                let members: Vec<_> = members.map(|one| (one.lines(), one.said())).collect();
                panic!("{what}: {said} {errors:#?} {members:#?}");
            }
            thread::sleep(Duration::from_millis(100));
        }
    }

    /// Waits until the writer has committed a number above `before`, and returns the latest one.
    fn wrote(&self, before: Option<u64>) -> u64 {
        let last = |lines: &[String]| {
            let mut numbers = lines
                .iter()
                .rev()
                .filter_map(|line| line.split_once("@ wrote "));
            numbers
                .next()
                .map(|(_, number)| number.parse().expect("a number"))
        };
        let written =
            self.running[0].wait_written(|lines| last(lines).filter(|now| Some(*now) > before));
        written.expect("the group works")
    }

    fn kill(&mut self) {
        for mut member in self.running.drain(..) {
            member.kill();
        }
    }
}

// Guarantees: G6
#[test]
fn a_group_is_restored_from_live_backups_after_total_data_loss() {
    let mut members = Members::start();
    let acknowledged = members.wrote(None);
    // Use a relative path with a trailing slash, as shell completion produces.
    members.group(&["backup", "node 0/", "backup 0"], 0);
    let meanwhile = members.wrote(Some(acknowledged));
    members.wrote(Some(meanwhile));
    for number in [1, 2] {
        members.group(
            &["backup", members.path(number), &format!("backup {number}")],
            0,
        );
    }
    let said = members.group(&["backup", "node 1", "backup 0"], 1);
    assert!(said.contains("backup 0"), "nothing is written over: {said}");
    members.kill();
    for directory in &members.directories {
        fs::remove_dir_all(directory).expect("it was there");
    }

    for number in 0..3 {
        let backup = format!("backup {number}");
        members.group(&["restore", &backup, members.path(number)], 0);
        let said = members.group(&["restore", &backup, members.path(number)], 1);
        assert!(said.contains(&backup), "nothing is written over: {said}");
    }
    let stored = members.status("node 0");
    assert_eq!(stored["running"], false);
    assert!(stored["groups"][0]["last"].as_u64() > Some(acknowledged));
    members.run();
    let held = members.running[0].wait_written(|lines| {
        let held = lines.iter().find_map(|line| line.split_once("@ holds "));
        held.map(|(_, held)| serde_json::from_str::<Vec<u64>>(held).expect("numbers"))
    });
    let held = held.expect("the group works");
    for number in 0..=acknowledged {
        assert!(
            held.contains(&number),
            "{number} was acknowledged before the backup"
        );
    }
    members.wrote(None);
}

// Guarantees: G6
#[test]
fn recovery_from_a_lost_majority_requires_confirmation() {
    let mut members = Members::start();
    let node = members.status("node 0");
    let id = &node["groups"][0]["id"].as_str().expect("an id")[..10];
    let said = members.group(&["recover", "node 0", id, "--yes"], 1);
    assert!(said.contains("has a leader"), "{said}");

    for mut lost in members.running.drain(1..) {
        lost.kill();
    }
    members.wait_status(0, "two voters are silent for long", |node| {
        let voters = node["groups"][0]["members"]
            .as_array()
            .into_iter()
            .flatten();
        let silent = voters.filter(|voter| voter["silent_seconds"].as_u64() >= Some(10));
        node["groups"][0]["leader"].is_null() && silent.count() == 2
    });
    // Without a terminal, the command cannot ask for confirmation.
    let said = members.group(&["recover", "node 0", id], 2);
    assert!(
        said.contains("silent for") && said.contains("--yes"),
        "{said}"
    );
    let said = members.group(&["status", "node 0"], 0);
    assert!(said.contains("no leader") && said.contains(id), "{said}");
    let before = members.wrote(None);
    members.group(&["recover", "node 0", id, "--yes"], 0);
    members.wrote(Some(before));

    members.kill();
    let said = members.group(&["status", "node 0"], 0);
    assert!(
        said.starts_with("not running") && said.contains(id),
        "{said}"
    );
    let said = members.group(&["recover", "node 0", id, "--yes"], 1);
    assert!(said.contains("no program uses node 0"), "{said}");
}

#[test]
fn an_invalid_data_directory_is_reported_with_its_path() {
    let place = Place::new();
    fs::write(place.file("file"), "text").expect("written");
    fs::create_dir(place.file("empty")).expect("made");
    for (name, what) in [
        ("missing", "does not exist"),
        ("file", "is a file"),
        ("empty", "no store"),
    ] {
        let path = place.file(name);
        let path = path.to_str().expect("text");
        let target = place.file("target");
        let target = target.to_str().expect("text");
        for args in [
            &["group", "status", path][..],
            &["group", "backup", path, target],
            &["group", "restore", path, target],
        ] {
            let mut tool = place.run(args);
            assert_eq!(tool.wait(seconds(30)).code(), Some(1), "{args:?}");
            let said = tool.said().join("\n");
            assert!(
                said.contains(path) && said.contains(what),
                "{args:?}: {said}"
            );
            assert!(!place.file("target").exists(), "{args:?} leaves nothing");
        }
    }
    let left = fs::read_dir(place.file("empty")).expect("it is there");
    assert_eq!(left.count(), 0, "looking changes nothing");
}
