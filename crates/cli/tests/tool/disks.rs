//! One table of bad disks, under every kind of work.

use {
    crate::{
        map::{Shell, says},
        servers::{get, losses, program, server, server_command, succeeds, wait_kept},
        tool::Place,
    },
    core::time::Duration,
    mosaik::{
        Network,
        collections::{self, Lock, Map, PriorityQueue},
        topics::{self, Config, Start, Topic},
    },
    serde_json::Value,
    std::{env, fs, process::Command},
    testkit::{
        Process,
        bad_disk::{BadDisk, Syncs},
        small_disk, until,
    },
    tokio::runtime::Runtime,
};

const NAMES: [&str; 3] = ["a", "b", "c"];
/// The registry, a map, a queue, a lock, a topic and its dead letters, and their shared log.
const GROUPS: usize = 7;

/// Returns whether this process may mount file systems. Otherwise runs `test` in one that may.
fn may_mount(test: &str) -> bool {
    const INSIDE: &str = "MOSAIK_TEST_SMALL_DISK";
    let is_inside = env::var_os(INSIDE).is_some();
    if !is_inside {
        small_disk::run_test(&format!("disks::{test}"), 2_048, (INSIDE, "1"));
    }
    is_inside
}

fn mount(shell: &Shell, name: &str, options: &str) {
    fs::create_dir(shell.0.file(name)).unwrap();
    let mut mount = Command::new("mount");
    assert!(
        mount
            .args(options.split(' '))
            .arg("none")
            .arg(shell.0.file(name))
            .status()
            .unwrap()
            .success()
    );
}

fn leave_free(shell: &Shell, name: &str, mebibytes: u64) {
    let filler = shell.0.file(name).join("filler");
    small_disk::fill(&filler);
    small_disk::free(&filler, mebibytes << 20);
}

fn led_by_a(shell: &Shell) -> Vec<String> {
    let status: Value = shell
        .output("group status --json a")
        .concat()
        .parse()
        .unwrap();
    let led = status["groups"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["role"] == "leader");
    led.map(|it| it["name"].as_str().unwrap().to_owned())
        .collect()
}

fn shows(shell: &Shell, kind: &str) -> bool {
    shell.output("inspect problems").concat().contains(kind)
}

/// Repeats a write that was in flight when its server failed. No other error may reach the program.
async fn surely<T>(
    write: impl AsyncFn() -> Result<T, collections::Error<()>>,
) -> Result<T, collections::Error<()>> {
    loop {
        match write().await {
            Err(collections::Error::Unknown(())) => {}
            outcome => return outcome,
        }
    }
}

/// Opens handles at today's leaders, and returns a round of work that needs every duty of a leader.
fn work<'r>(runtime: &'r Runtime, node: &Network) -> impl FnMut() + use<'r> {
    const LEASE: Duration = Duration::from_secs(8);
    let _entered = runtime.enter();
    let map = Map::<u8, String>::client(node, "map");
    let queue = PriorityQueue::<u8, u8, u8>::client(node, "queue");
    let lock = Lock::client(node, "lock");
    // Small segments are soon synced.
    let topic =
        Topic::<String>::with_config(node, "topic", Config::default().with_max_bytes(64 << 10));
    let (publisher, mut worker) = (topic.publisher(), topic.worker("g"));
    let mut letters = topic.dead_letters().reader(Start::First);
    move || {
        succeeds(runtime, async {
            surely(async || {
                map.insert_with_ttl(0, "x".repeat(300_000), Duration::from_millis(200))
                    .await
            })
            .await?;
            while map.contains_key(&0).await? {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            surely(async || queue.insert(0, 0, 0).await).await?;
            drop(queue.claim_next(LEASE).await?);
            drop(lock.acquire().await?);
            let offset = publisher.publish("x".repeat(3_000)).await?;
            worker.next().await?.unwrap().reject("a test").await?;
            while letters.next().await?.unwrap().dead_letter().unwrap().offset < offset {}
            Ok::<_, Box<dyn std::error::Error>>(())
        });
    }
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// Affects the files whose path contains the text.
    Sync(Syncs, &'static str),
    MebibytesFree(u64),
}

/// Gives the leader of all groups each fault. With it come the groups to hand over, the problems, and a text in the log.
fn survives(shell: &Shell, faults: &[(Fault, &[&str], &[&str], &str)]) {
    let (disk, runtime) = (BadDisk::build(), Runtime::new().unwrap());
    let start = |name| Process::start(disk.under(&mut server_command(shell, name, 3)));
    let mut servers = NAMES.map(start);
    let node = program(&runtime, &servers[1]);
    work(&runtime, &node)();
    wait_kept(shell, &servers, GROUPS);
    for &(fault, moved, problems, logged) in faults {
        println!("{fault:?}");
        until("a backup makes a the leader", || {
            shell.output("group backup a backup");
            fs::remove_dir_all(shell.0.file("backup")).unwrap();
            led_by_a(shell).len() == GROUPS
        });
        let mut round = work(&runtime, &node);
        round();
        match fault {
            Fault::Sync(syncs, part) => disk.begin(syncs, part),
            Fault::MebibytesFree(free) => leave_free(shell, "a", free),
        }
        until("the others lead, and the fault is reported", || {
            round();
            (moved.is_empty() || led_by_a(shell).iter().all(|it| !moved.contains(&&**it)))
                && problems.iter().all(|it| shows(shell, it))
        });
        round();
        let logs = |server: &Process, what| {
            server.wait_said(what, |it| {
                (it.contains(what) && it.contains(logged)).then_some(())
            });
        };
        if !logged.is_empty() {
            logs(&servers[0], "not ready");
        }
        let needs_restart = matches!(fault, Fault::Sync(Syncs::Failing, _));
        assert_eq!(
            get(&servers[0], "/livez").starts_with("HTTP/1.1 503"),
            needs_restart
        );
        match fault {
            Fault::Sync(syncs, _) => disk.end(syncs),
            Fault::MebibytesFree(_) => fs::remove_file(shell.0.file("a/filler")).unwrap(),
        }
        if needs_restart {
            servers[0].kill();
            servers[0] = start("a");
        } else if !logged.is_empty() {
            logs(&servers[0], "has ended");
        }
        wait_kept(shell, &servers, GROUPS);
        until("the problems end", || {
            !problems.iter().any(|it| shows(shell, it))
        });
    }
}

const ALL: &[&str] = &["map", "queue", "lock", "topic", "topic.dead"];

// Guarantees: K6
#[test]
fn work_goes_on_while_the_leaders_syncs_hang_take_long_or_fail() {
    survives(
        &Shell(Place::keyed()),
        &[
            (
                Fault::Sync(Syncs::Hung, "/a/"),
                ALL,
                &["stalled disk", "voter not storing"],
                "stopped completing writes",
            ),
            (Fault::Sync(Syncs::Slow, "/a/"), ALL, &[], ""),
            (
                Fault::Sync(Syncs::Hung, "/a/topics/"),
                &["topic"],
                &["no room for items"],
                "takes more than",
            ),
            (
                Fault::Sync(Syncs::Failing, "/a/topics/"),
                &["topic"],
                &["failed disk"],
                "a sync has failed",
            ),
            (
                Fault::Sync(Syncs::Failing, "/a/"),
                // A store that has failed cannot be listed.
                &[],
                &["halted group"],
                "storage failed",
            ),
        ],
    );
}

/// The server's tasks share one future, so one that spins on the stopped registry silences the rest.
#[test]
fn a_server_whose_registry_has_stopped_says_why() {
    let (shell, disk) = (Shell(Place::keyed()), BadDisk::build());
    let runtime = Runtime::new().unwrap();
    let server = Process::start(disk.under(&mut server_command(&shell, "a", 1)));
    let (_entered, node) = (runtime.enter(), program(&runtime, &server));
    let publish = |name| Topic::<u64>::new(&node, name).publisher().publish(1).send();
    succeeds(&runtime, publish("first"));
    disk.begin(Syncs::Failing, "/a/");
    // A new topic writes to the registry.
    let _second = runtime.spawn(publish("second"));
    says(&server, "the server is not ready");
    assert!(get(&server, "/livez").starts_with("HTTP/1.1 503"));
}

// Guarantees: K6
#[test]
fn work_goes_on_while_the_leaders_disk_is_low_or_full() {
    if may_mount("work_goes_on_while_the_leaders_disk_is_low_or_full") {
        let shell = Shell(Place::keyed());
        mount(&shell, "a", "-t tmpfs -o size=300m,mode=700");
        // This file system reports no size.
        mount(&shell, "b", "-t ramfs -o mode=700");
        survives(
            &shell,
            &[
                (
                    Fault::MebibytesFree(100),
                    &["topic", "topic.dead"],
                    &["no room for items"],
                    "less than 128 MiB",
                ),
                (Fault::MebibytesFree(0), ALL, &["full disk"], "is full"),
            ],
        );
    }
}

// Guarantees: K6
#[test]
fn items_need_a_majority_with_room_and_clients_learn_why() {
    if !may_mount("items_need_a_majority_with_room_and_clients_learn_why") {
        return;
    }
    let (shell, runtime) = (Shell(Place::keyed()), Runtime::new().unwrap());
    for name in NAMES {
        mount(&shell, name, "-t tmpfs -o size=300m,mode=700");
    }
    let servers = NAMES.map(|name| server(&shell, name, 3));
    let (node, _entered) = (program(&runtime, &servers[2]), runtime.enter());
    let (topic, map) = (
        Topic::<String>::new(&node, "topic"),
        Map::<u8, String>::client(&node, "map"),
    );
    let (publisher, large) = (topic.publisher(), || "x".repeat(500_000));
    succeeds(&runtime, map.online());
    succeeds(&runtime, publisher.publish(large()).send());
    wait_kept(&shell, &servers, 4);
    leave_free(&shell, "a", 130);
    leave_free(&shell, "b", 130);
    let refusal = (0..100).find_map(|_| runtime.block_on(publisher.publish(large()).send()).err());
    assert!(
        matches!(refusal, Some(topics::Error::DiskFull(_))),
        "{refusal:?}"
    );
    succeeds(&runtime, map.insert(0, large()));
    succeeds(&runtime, topic.delete());

    for name in NAMES {
        leave_free(&shell, name, 0);
    }
    until("the client has a server's reason", || {
        matches!(
            runtime.block_on(map.insert(0, large())),
            Err(collections::Error::Offline(()))
        ) && node
            .inspect()
            .problems
            .iter()
            .any(|it| it.detail.contains("is full"))
    });
    says(&servers[2], "is full");
    for name in NAMES {
        fs::remove_file(shell.0.file(name).join("filler")).unwrap();
    }
    until("the problem ends", || node.inspect().is_healthy());
}

// Guarantees: R7
#[test]
fn empty_servers_take_over_from_servers_that_are_all_full() {
    if !may_mount("empty_servers_take_over_from_servers_that_are_all_full") {
        return;
    }
    let shell = Shell(Place::new());
    let start = |name| losses::start(&shell, name, "--role server:2 --replace-after 2s");
    let full = ["a", "b"].map(|name| {
        mount(&shell, name, "-t tmpfs -o size=300m,mode=700");
        start(name)
    });
    let set = |value: &str| {
        let line = format!("map set -n shop --role client --timeout 3 prices {value} {value}");
        shell.start(&line).wait(testkit::seconds(60)).success()
    };
    until("the servers take a write", || set("tea"));
    for name in ["a", "b"] {
        leave_free(&shell, name, 0);
    }
    // A store notices only when it needs more room.
    let mut count = 0;
    until("the servers refuse writes", || {
        count += 1;
        !set(&format!("{count}{}", "x".repeat(60_000)))
    });
    for server in &full {
        says(server, "is full");
    }
    let _empty = ["c", "d"].map(start);
    until("the new servers take a write", || set("milk"));
    assert_eq!(
        shell.output("map get -n shop --role client prices tea"),
        ["\"tea\""]
    );
}
