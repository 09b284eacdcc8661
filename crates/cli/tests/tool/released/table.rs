//! Opens the directories, backups and exports of every release, after a first start that is killed.
//!
//! A start takes these steps, as far as the data needs them: it raises the store's format, begins the
//! first epoch, raises the feature level, and moves topics to the shared log. Each step ends with a sync,
//! so a kill at a sync falls between two steps, or into one.

use {
    super::{
        checks::{
            self, Opened,
            Source::{self, Backup, Directories, Export},
        },
        pass_as_original, program, reserve, unpack,
    },
    crate::map::{Shell, says},
    mosaik::network::control,
    std::{process::Command, thread},
    testkit::{Process, all_variations, bad_disk::BadDisk, until},
    tokio::runtime::Runtime,
};

const CLIENT: &str = "-n shop --role client";
const THREE: Source = Directories(&["a", "b", "c"]);

/// How the nodes of a fixture run.
#[derive(Clone, Copy)]
enum Node {
    /// The tool, with these arguments.
    Tool(&'static str),
    /// One of the programs in `program.rs`.
    Program(&'static str),
}

struct Fixture {
    archive: &'static str,
    node: Node,
    /// The options of a client.
    client: &'static str,
    check: fn(&mut Opened<'_>),
}

impl Fixture {
    fn has_servers(&self) -> bool {
        match self.node {
            Node::Tool(line) => line.starts_with("server"),
            Node::Program(name) => name == "greeter",
        }
    }

    /// Returns whether the nodes have taken all steps of a start.
    fn has_settled(&self, shell: &Shell, source: Source, directories: &[&str]) -> bool {
        // No topic moves while one of its servers is missing.
        let lacks_servers = self.archive == LEVEL_1.archive && matches!(source, Backup(_));
        lacks_servers || have_topics_moved(shell, directories)
    }

    fn ready_text(&self) -> &'static str {
        match self.node {
            Node::Tool(_) if self.has_servers() => "the server is ready",
            Node::Tool(_) | Node::Program(_) => "can be used",
        }
    }

    fn command(&self, shell: &Shell, directory: &str) -> Command {
        match self.node {
            Node::Tool(line) => {
                let line = line.replace('*', directory);
                shell.command(&format!("{line} --data-dir {directory}"))
            }
            Node::Program(name) => program::command(shell, name, directory),
        }
    }

    /// Unpacks the fixture, and returns the data directories for `source`.
    fn prepare(&self, source: Source) -> (Shell, &'static [&'static str]) {
        let shell = unpack(self.archive);
        let directories = match source {
            Directories(names) => {
                for name in names {
                    pass_as_original(&shell.0.file(name));
                }
                names
            }
            Backup(name) => {
                shell.output(&format!("group restore {name} restored --recover"));
                &["restored"]
            }
            Export => &["empty"],
        };
        (shell, directories)
    }

    /// Starts all nodes, and kills them when one begins its sync of this number. Returns `false` if the
    /// start ended before that sync.
    fn kill_start(&self, shell: &Shell, source: Source, directories: &[&str], sync: usize) -> bool {
        let (disk, victim) = (BadDisk::build(), sync % directories.len());
        let start = |(index, directory): (usize, &&str)| {
            let mut command = self.command(shell, directory);
            if index == victim {
                disk.kill_at_sync(&mut command, sync);
            }
            Process::start(&mut command)
        };
        let nodes: Vec<_> = directories.iter().enumerate().map(start).collect();
        let is_ready = |node: &Process| node.said().concat().contains(self.ready_text());
        until("the start ends", || {
            BadDisk::has_killed(&nodes[victim])
                || nodes.iter().all(is_ready) && self.has_settled(shell, source, directories)
        });
        BadDisk::has_killed(&nodes[victim])
    }

    /// Starts all nodes, checks the data, writes to it, and kills the nodes.
    fn check(&self, shell: &Shell, source: Source, directories: &[&str], round: usize) {
        let start = |directory: &&str| Process::start(&mut self.command(shell, directory));
        let nodes: Vec<_> = directories.iter().map(start).collect();
        for node in &nodes {
            says(node, self.ready_text());
        }
        let client = self.client;
        if self.archive == SECURED.archive && matches!(source, Backup(_)) && round == 0 {
            shell.output("grants --confirm -n shop --credentials test-only-keys/server");
        }
        if source == Export && round == 0 {
            shell.output(&format!("import {client} export"));
        }
        if self.has_servers() {
            let status = shell.output(&format!("cluster status {client}"));
            assert_eq!(status[0], "feature level 3 of 3");
            until("the topics have moved", || {
                self.has_settled(shell, source, directories)
            });
        }
        (self.check)(&mut Opened {
            shell,
            nodes,
            source,
            client,
            round,
        });
    }

    /// Kills the first start at `sync`, and checks the data in this number of further starts. Returns
    /// whether the first start reached that sync.
    fn open(&self, source: Source, sync: usize, rounds: usize) -> bool {
        let _reserved = reserve(self.archive);
        let run = || {
            let (shell, directories) = self.prepare(source);
            let is_killed = source != Export && self.kill_start(&shell, source, directories, sync);
            for round in 0..rounds {
                self.check(&shell, source, directories, round);
            }
            is_killed
        };
        // The thread's name identifies the case in a panic's message.
        let name = format!("{}, {source:?}, sync {sync}", self.archive);
        println!("{name}");
        thread::scope(|scope| {
            let case = thread::Builder::new().name(name).spawn_scoped(scope, run);
            case.unwrap().join().expect("the data is whole")
        })
    }

    /// Kills the first start at `sync` and restarts twice. With all variations, also does [`Self::sweep`].
    fn sample(&self, source: Source, sync: usize) {
        self.open(source, sync, 2);
        self.sweep(source, |sync| 2 * sync + 1);
    }

    /// With all variations, kills the first start of one copy after another, each at the `next` sync.
    fn sweep(&self, source: Source, next: fn(usize) -> usize) {
        let mut sync = 1;
        while all_variations() && self.open(source, sync, if sync == 1 { 2 } else { 1 }) {
            sync = next(sync);
        }
    }
}

/// Returns whether no topic has a group of its own. The nodes must have started, or this would lock their stores.
fn have_topics_moved(shell: &Shell, directories: &[&str]) -> bool {
    let runtime = Runtime::new().unwrap();
    let is_topic = |name: &str| name == "big" || name.contains("orders");
    directories.iter().all(|directory| {
        let status = runtime.block_on(control::status(&shell.0.file(directory)));
        status.is_ok_and(|node| !node.groups.iter().any(|group| is_topic(&group.name)))
    })
}

/// Checks a server that was restored alone. After its restart, replaces the other two, which lets the topics move.
fn check_and_replace_servers(opened: &mut Opened<'_>) {
    let shell = opened.shell;
    if opened.round == 1 {
        for lost in ["b", "c"] {
            let spare = shell.start(&format!(
                "server -n shop --role keeper:3 --data-dir new-{lost} --node-name new-{lost}"
            ));
            says(&spare, "not one of the");
            shell.output(&format!("keeper replace {lost} new-{lost}"));
            opened.nodes.push(spare);
        }
        until("the topics have moved", || {
            have_topics_moved(shell, &["restored", "new-b", "new-c"])
        });
    }
    checks::shop_without_ids(opened);
}

const FORMAT_1: Fixture = Fixture {
    archive: "../../../mosaik/tests/fixtures/format-1",
    node: Node::Program("counter"),
    client: "",
    check: checks::by_program,
};
const MAPS: Fixture = Fixture {
    archive: "maps-bc0eff1",
    node: Node::Tool("map keep -n lifecycles prices"),
    client: "-n lifecycles",
    check: checks::maps,
};
const LOCK: Fixture = Fixture {
    archive: "../../../mosaik/tests/fixtures/leases-e3556a92",
    node: Node::Tool("lock keep -n leases it"),
    client: "-n leases",
    check: checks::lock,
};
const QUEUE: Fixture = Fixture {
    node: Node::Tool("queue keep -n leases jobs"),
    check: checks::queue,
    ..LOCK
};
const SERVER: Fixture = Fixture {
    archive: "server-95a27974",
    node: Node::Tool("server -n shop --role keeper:1"),
    client: CLIENT,
    check: checks::server,
};
const TOPICS: Fixture = Fixture {
    archive: "topics-a4585e67",
    check: checks::topics,
    ..SERVER
};
const SECURED: Fixture = Fixture {
    archive: "secured-a4585e67",
    node: Node::Tool("server -n shop --credentials test-only-keys/server"),
    client: "-n shop --credentials test-only-keys/admin",
    check: checks::secured,
};
const ALONE: Fixture = Fixture {
    archive: "alone-10f796e5",
    node: Node::Program("readings"),
    ..FORMAT_1
};
const LEVEL_1: Fixture = Fixture {
    archive: "level-1-10f796e5",
    node: Node::Tool("server -n shop --role keeper:3"),
    client: CLIENT,
    check: checks::shop_without_ids,
};
const RESTORED_LEVEL_1: Fixture = Fixture {
    check: check_and_replace_servers,
    ..LEVEL_1
};
const MOVING: Fixture = Fixture {
    archive: "moving-10f796e5",
    ..LEVEL_1
};
const SPLITTING: Fixture = Fixture {
    archive: "splitting-10f796e5",
    node: Node::Tool("server -n shop --role server:1 --tag *"),
    client: CLIENT,
    check: checks::shop,
};
const SPREAD: Fixture = Fixture {
    archive: "spread-10f796e5",
    node: Node::Program("greeter"),
    client: CLIENT,
    check: checks::spread,
};

// Guarantees: G6
#[test]
fn collections_without_servers_open_whole() {
    program::run_if_child();
    ALONE.sample(Directories(&["a"]), 2);
    MAPS.sample(Directories(&["single"]), 3);
    MAPS.sample(Directories(&["first", "second"]), 4);
    MAPS.sample(Backup("backup"), 5);
    for (fixture, source) in [
        (FORMAT_1, Directories(&["."])),
        (LOCK, Directories(&["lock"])),
        (QUEUE, Directories(&["queue"])),
        (ALONE, Backup("backup")),
    ] {
        fixture.sweep(source, |sync| sync + 1);
    }
}

/// Only the data of 0.6.0 needs all steps, so its start is killed at every sync.
// Guarantees: G6
#[test]
fn servers_of_0_6_and_0_7_open_whole() {
    SERVER.open(Directories(&["data"]), 12, 2);
    SERVER.sweep(Directories(&["data"]), |sync| sync + 1);
    for (fixture, source) in [
        (SERVER, Backup("backup")),
        (TOPICS, Directories(&["a"])),
        (SECURED, Directories(&["data"])),
        (SECURED, Backup("backup")),
        (SECURED, Export),
    ] {
        fixture.sweep(source, |sync| 2 * sync + 1);
    }
}

#[test]
fn a_cluster_at_level_1_opens_whole() {
    LEVEL_1.sample(THREE, 20);
}

#[test]
fn a_backup_at_level_1_opens_whole() {
    RESTORED_LEVEL_1.sample(Backup("backup"), 20);
}

#[test]
fn servers_that_were_killed_during_a_move_open_whole() {
    MOVING.sample(THREE, 10);
}

#[test]
fn servers_that_were_killed_during_a_split_open_whole() {
    SPLITTING.sample(THREE, 10);
}

// Guarantees: G6, M6
#[test]
fn a_spread_cluster_with_undelivered_commands_opens_whole() {
    SPREAD.sample(THREE, 6);
}

#[test]
fn the_backup_and_the_export_of_a_spread_cluster_open_whole() {
    SPREAD.sample(Backup("backup"), 10);
    SPREAD.open(Export, 0, 2);
}
