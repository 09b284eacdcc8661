//! The feature level: of new clusters, of one that 0.7.0 has founded, and of a rolling upgrade.

use {
    super::{CLIENT, churn::wait_ready, program, server, server_command, succeeds, wait_kept},
    crate::{
        map::{Shell, says, stop},
        released::unpack,
        tool::Place,
    },
    mosaik::{
        Network,
        collections::{self, Map},
        topics::{Start, Topic},
    },
    serde::{Deserialize, Serialize},
    std::{process::Stdio, time::Duration},
    testkit::{Process, seconds, until},
    tokio::{runtime::Runtime, sync::watch},
};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The keys of `fixtures/write-keys.rs`.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Location {
    Shelf { number: u64 },
    Floor { number: i64 },
}

fn level(shell: &Shell) -> String {
    shell.output("cluster status -n shop").remove(0)
}

#[test]
fn a_new_cluster_starts_at_the_newest_level() {
    let shell = Shell(Place::keyed());
    let servers = ["a", "b", "c"].map(|name| server(&shell, name, 3));
    wait_kept(&shell, &servers, 1);
    assert_eq!(level(&shell), "feature level 3 of 3");
    shell.fails("cluster upgrade -n shop", 0, "already has feature level 3");
}

#[test]
fn a_released_cluster_raises_its_level_and_keeps_corrected_keys() {
    let (shell, runtime) = (unpack("keys-a4585e67"), Runtime::new().unwrap());
    let start = || {
        let keeper = shell.start("server -n shop --data-dir a");
        says(&keeper, "the server is ready");
        assert_eq!(level(&shell), "feature level 3 of 3");
        keeper
    };
    let keeper = start();
    shell.fails("cluster upgrade -n shop", 0, "already has feature level 3");
    let node = program(&runtime, &keeper);
    let stored = succeeds(&runtime, async {
        Map::<Location, i64>::client(&node, "stock")
            .get(&Location::Floor { number: -1 })
            .await
    });
    assert_eq!(stored, Some(-1));
    runtime.block_on(node.close());
    let first_floor = || {
        shell.output(&format!(
            r#"map get {CLIENT} stock {{"Floor":{{"number":1}}}}"#
        ))
    };
    assert_eq!(first_floor(), ["1"]);

    // Only the registry outlasts this.
    drop(keeper);
    let _keeper = start();
    assert_eq!(first_floor(), ["1"]);
}

/// Writes each number to a map and a topic, and reports the next one, until `written` is closed.
async fn write_numbers(node: Network, written: watch::Sender<u64>) -> (Network, u64) {
    let map = Map::<u64, u64>::client(&node, "numbers");
    let topic = Topic::<u64>::new(&node, "log").with_timeout(seconds(60));
    let (publisher, mut number) = (topic.publisher(), 0);
    while written.send(number).is_ok() {
        // Only a write that was in flight when its server stopped may fail.
        while let Err(error) = map.insert(number, number).await {
            assert!(matches!(error, collections::Error::Unknown(())), "{error}");
        }
        assert_eq!(publisher.publish(number).send().await.unwrap(), number);
        number += 1;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    (node, number)
}

// Guarantees: R6, L1
#[test]
fn the_next_level_rolls_out_and_back_under_load_until_it_is_raised() {
    let (shell, runtime) = (Shell(Place::keyed()), Runtime::new().unwrap());
    let _entered = runtime.enter();
    let start = |name: &str, level: &str| {
        Process::start(server_command(&shell, name, 3).env("MOSAIK_PRETEND_LEVEL", level))
    };
    let mut servers = NAMES.map(|name| start(name, "3"));
    servers.iter().for_each(wait_ready);
    let (sender, mut written) = watch::channel(0);
    let load = runtime.spawn(write_numbers(program(&runtime, &servers[0]), sender));
    let mut await_writes = || {
        let count = *written.borrow() + 3;
        succeeds(&runtime, written.wait_for(|now| *now >= count));
    };
    await_writes();

    for (round, next) in ["4", "3", "4"].into_iter().enumerate() {
        for (index, (server, name)) in servers.iter_mut().zip(NAMES).enumerate() {
            server.terminate();
            server.succeed(seconds(60));
            await_writes();
            if (round, index) == (1, 0) {
                // The stopped server may return with the older release, as it now does.
                assert!(!upgrades(&shell));
            }
            *server = start(name, next);
            wait_ready(server);
            await_writes();
            shell.fails("cluster pretend -n shop", 1, "mosaik cluster upgrade");
            if index == 1 {
                shell.fails("cluster upgrade -n shop", 1, "runs an older release");
                assert_eq!(level(&shell), "feature level 3 of 4");
            }
        }
    }
    until("the level is raised", || upgrades(&shell));
    assert_eq!(level(&shell), "feature level 4 of 4");
    shell.output("cluster pretend -n shop");
    await_writes();

    // There is no way back now, but the attempt does no harm.
    let [first, second, _third] = servers;
    stop(first);
    let mut outdated = start("a", "3");
    assert!(!outdated.wait(seconds(60)).success());
    says(&outdated, "supports only level 3");
    let first = start("a", "4");
    wait_ready(&first);
    stop(second);
    await_writes();

    drop(written);
    let (node, count) = succeeds(&runtime, load);
    let map = Map::<u64, u64>::client(&node, "numbers");
    let mut items = Topic::<u64>::new(&node, "log")
        .reader(Start::First)
        .until_end();
    for number in 0..count {
        assert_eq!(succeeds(&runtime, map.get(&number)), Some(number));
        assert_eq!(*succeeds(&runtime, items.next()).unwrap(), number);
    }
    assert!(succeeds(&runtime, items.next()).is_none());
}

fn upgrades(shell: &Shell) -> bool {
    let mut upgrade = shell.start("cluster upgrade -n shop");
    upgrade.wait(seconds(60)).success()
}

#[test]
fn keepers_become_servers_that_repair_themselves_beside_running_clients() {
    let shell = Shell(Place::new());
    let start = |name: &str, role: &str| {
        shell.start(&format!(
            "server -n shop --data-dir {name} --health 127.0.0.1:0 --role {role}"
        ))
    };
    let start_server = |name: &str| start(name, "server:3 --replace-after 2s");
    let mut servers = NAMES.map(|name| start(name, "keeper:3"));
    servers.iter().for_each(wait_ready);
    shell.output(&format!("map set {CLIENT} prices tea 1"));
    let mut publisher = shell.command(&format!("topic pub {CLIENT} log"));
    let mut publisher = Process::start(publisher.stdin(Stdio::piped()));
    let reader = shell.start(&format!("topic sub {CLIENT} log"));
    let mut items = Vec::new();
    let mut publish = |item: &'static str| {
        assert!(publisher.write(&format!("{item}\n")));
        items.push(item);
        assert_eq!(reader.wait_lines(items.len()), items);
    };
    publish("first");

    for (server, name) in servers.iter_mut().zip(NAMES) {
        server.terminate();
        server.succeed(seconds(60));
        *server = start_server(name);
        wait_ready(server);
        publish(name);
    }
    until("the planner has taken over", || {
        shell
            .output("keeper list")
            .concat()
            .contains("every group has all its copies")
    });
    for (server, name) in servers.iter_mut().zip(["d", "e"]) {
        server.kill();
        *server = start_server(name);
        wait_ready(server);
        publish(name);
    }
    servers[2].kill();
    publish("last");
    assert_eq!(
        shell.output(&format!("topic sub {CLIENT} log --until-end")),
        items
    );
    assert_eq!(shell.output(&format!("map get {CLIENT} prices tea")), ["1"]);
    shell.output(&format!("lock {CLIENT} report -- true"));
}
