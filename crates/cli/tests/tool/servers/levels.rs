//! The feature level of new clusters, and of one that 0.7.0 has founded.

use {
    super::{CLIENT, churn::wait_ready, program, server, succeeds, wait_kept},
    crate::{
        backups::sh,
        map::{Shell, says},
        tool::{Place, with_program},
    },
    mosaik::collections::Map,
    serde::{Deserialize, Serialize},
    std::process::Stdio,
    testkit::{Process, seconds, until},
    tokio::runtime::Runtime,
};

const TOOL: &str = env!("CARGO_BIN_EXE_mosaik");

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
    let shell = Shell(Place::new());
    let servers = ["a", "b", "c"].map(|name| server(&shell, name, 3));
    wait_kept(&shell, &servers, 1);
    assert_eq!(level(&shell), "feature level 2 of 2");
    shell.fails("cluster upgrade -n shop", 0, "already has feature level 2");
}

// Guarantees: R6
#[test]
fn only_the_operator_raises_the_level_after_which_servers_keep_corrected_keys() {
    let (shell, runtime) = (Shell(Place::new()), Runtime::new().unwrap());
    sh(&shell, r#"tar xzf "$FIXTURES/keys-a4585e67.tgz""#);
    let keeper = shell.start("server -n shop --data-dir a --node-name a");
    says(&keeper, "the server is ready");
    says(&keeper, "finish with `mosaik cluster upgrade`");
    let open_in_program = || {
        let node = program(&runtime, &keeper);
        let stored = succeeds(&runtime, async {
            Map::<Location, i64>::client(&node, "stock")
                .get(&Location::Floor { number: -1 })
                .await
        });
        assert_eq!(stored, Some(-1));
        runtime.block_on(node.close());
    };
    let first_floor = || {
        shell.output(&format!(
            r#"map get {CLIENT} stock {{"Floor":{{"number":1}}}}"#
        ))
    };
    open_in_program();
    assert_eq!(first_floor(), ["1"]);
    shell.fails(
        &format!(r#"map rm {CLIENT} stock {{"Floor":{{"number":1}}}} --id a"#),
        1,
        "needs servers at feature level 2",
    );

    let mut others = ["b", "c"].map(|name| server(&shell, name, 3));
    for (name, spare) in ["b", "c"].iter().zip(&others) {
        says(spare, "not one of the");
        shell.output(&format!("keeper add {name}"));
    }
    wait_kept(&shell, &others, 2);
    // This server could return with an older release.
    others[1].kill();
    until("the server is missed", || {
        shell
            .output("cluster status -n shop")
            .concat()
            .contains("is not connected")
    });
    shell.fails("cluster upgrade -n shop", 1, "is not connected");
    assert_eq!(level(&shell), "feature level 1 of 2");
    others[1] = server(&shell, "c", 3);
    until("the level is raised", || {
        shell
            .start("cluster upgrade -n shop")
            .wait(seconds(60))
            .success()
    });

    open_in_program();
    // Only the registry outlasts this.
    drop((keeper, others));
    let _servers = ["b", "c"].map(|name| server(&shell, name, 3));
    assert_eq!(level(&shell), "feature level 2 of 2");
    assert_eq!(first_floor(), ["1"]);
}

#[test]
fn keepers_are_upgraded_to_servers_that_repair_themselves_beside_released_clients() {
    let (shell, old) = (Shell(Place::new()), testkit::released(TOOL));
    let start_old =
        |line: &str| Process::start(with_program(&old, &shell.command(line)).stdin(Stdio::piped()));
    let run_old = |line: &str| {
        let mut tool = start_old(line);
        tool.succeed(seconds(60));
        tool.lines()
    };
    let line = |name: &str, role: &str| {
        format!("server -n shop --data-dir {name} --health 127.0.0.1:0 --role {role}")
    };
    let start_new = |name: &str| shell.start(&line(name, "server:3 --replace-after 2s"));
    let mut servers = ["a", "b", "c"].map(|name| start_old(&line(name, "keeper:3")));
    servers.iter().for_each(wait_ready);
    run_old(&format!("map set {CLIENT} prices tea 1"));
    run_old(&format!("topic pub {CLIENT} log first"));
    let mut publisher = start_old(&format!("topic pub {CLIENT} log"));
    let reader = start_old(&format!("topic sub {CLIENT} log"));
    let mut items = vec!["first"];
    let mut publish = |item: &'static str| {
        assert!(publisher.write(&format!("{item}\n")));
        items.push(item);
        assert_eq!(reader.wait_lines(items.len()), items);
    };
    publish("second");

    for (server, name) in servers.iter_mut().zip(["a", "b", "c"]) {
        server.terminate();
        server.succeed(seconds(60));
        *server = start_new(name);
        wait_ready(server);
        publish(name);
    }
    shell.output("cluster upgrade -n shop");
    until("the planner has taken over", || {
        shell
            .output("keeper list")
            .concat()
            .contains("every group has all its copies")
    });
    for (server, name) in servers.iter_mut().zip(["d", "e"]) {
        server.kill();
        *server = start_new(name);
        wait_ready(server);
        publish(name);
    }
    servers[2].kill();
    publish("last");
    assert_eq!(
        run_old(&format!("topic sub {CLIENT} log --until-end")),
        items
    );
    assert_eq!(run_old(&format!("map get {CLIENT} prices tea")), ["1"]);
    run_old(&format!("lock {CLIENT} report -- true"));

    // This write begins the map's sessions, which a released replica cannot read.
    shell.output(&format!("map set {CLIENT} prices tea 22"));
    let replica = start_old(&format!("map watch {CLIENT} prices"));
    let shows = |value| until(value, || replica.lines().concat().contains(value));
    shows("22");
    shell.output(&format!("map set {CLIENT} prices tea 333"));
    shows("333");
}
