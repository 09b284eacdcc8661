//! Commands create no private copy beside servers, and report the servers' health as it is.

use {
    super::{CLIENT, server, server_command, wait_kept},
    crate::{
        map::{Shell, says, stop},
        tool::Place,
    },
    std::fs,
    testkit::{Process, seconds, until},
};

const FORGET: &str = "mosaik keeper forget";

fn peer(server: &Process) -> String {
    let line = says(server, "join with --peer");
    format!("--peer {}", line.rsplit(' ').next().unwrap())
}

/// Checks that no command creates a collection called `kept`, or recommends `keep`.
fn assert_no_private_copy(shell: &Shell, why: &str) {
    let lines = [
        "lock -n shop kept --timeout 5 -- true",
        "map set -n shop kept tea 2 --timeout 5",
        "queue push -n shop kept job --timeout 5",
    ];
    for (line, mut tool) in lines.map(|line| (line, shell.start(line))) {
        assert!(!tool.wait(seconds(60)).success(), "{line}");
        let said = tool.said().join("\n");
        assert!(
            said.contains(why) && said.contains(FORGET) && !said.contains(" keep`"),
            "{line}: {said}"
        );
    }
    for keeper in
        ["lock", "map", "queue"].map(|kind| shell.start(&format!("{kind} keep -n shop kept")))
    {
        assert!(says(&keeper, "no private copy is created").contains(why));
        assert!(!keeper.said().concat().contains("can be used"));
        stop(keeper);
    }
}

#[test]
fn a_stopped_servers_names_stay_reserved_until_they_are_dropped_erased_or_forgotten() {
    let [shell, client, cron] = [(); 3].map(|()| Shell(Place::keyed()));
    let running = server(&shell, "a", 1);
    let peer = peer(&running);
    client.output(&format!("lock {CLIENT} {peer} dropped -- true"));
    shell.output("drop -n shop dropped --yes");
    client.output(&format!("map set {CLIENT} {peer} kept tea 1 --type u64"));
    client.output(&format!("queue push {CLIENT} {peer} kept job"));
    client.output(&format!("lock {CLIENT} {peer} kept -- true"));
    cron.output(&format!("lock -n shop {peer} kept -- true"));
    shell.fails("keeper forget -n shop", 1, "stop it first");
    stop(running);

    shell.fails("keeper forget", 2, "needs --network");
    shell.output("keeper forget -n other");
    assert_no_private_copy(&shell, "servers keep this name");
    shell.output("lock -n shop dropped -- true");
    for machine in [&client, &cron] {
        machine.fails("lock -n shop kept --timeout 1 -- true", 124, FORGET);
        machine.output("keeper forget -n shop");
        machine.output("lock -n shop kept -- true");
    }

    let mut waiting = shell.start("lock -n shop kept -- true");
    says(&waiting, FORGET);
    let running = server(&shell, "a", 1);
    waiting.succeed(seconds(60));
    stop(running);
    fs::remove_dir_all(shell.0.file("a")).unwrap();
    shell.output("lock -n shop kept -- true");
}

#[test]
fn a_node_that_the_servers_refuse_creates_no_private_copy() {
    let shell = Shell(Place::new());
    shell.output("credentials init root");
    let file = shell.output("credentials issue root --server").join("\n");
    fs::write(shell.0.file("server"), file).unwrap();
    let server = shell.start("server -n shop --data-dir data --credentials server");
    says(&server, "the server is ready");
    assert_no_private_copy(&shell, "the servers refuse this node");
}

#[test]
fn a_starting_server_of_any_role_passes_no_check_before_it_is_ready() {
    for role in ["keeper:1", "server:1"] {
        let shell = Shell(Place::new());
        let server = shell.start(&format!(
            "server -n shop --role {role} --data-dir data --health 127.0.0.1:0"
        ));
        says(&server, "readiness is at");
        until("the check passes", || {
            let mut check = shell.start("inspect --check -n shop");
            check.wait(seconds(60)).success()
        });
        assert!(
            super::get(&server, "/readyz").starts_with("HTTP/1.1 200"),
            "{role}"
        );
    }
}

#[test]
fn a_strict_check_fails_unless_it_has_seen_a_server() {
    let [shell, container] = [(); 2].map(|()| Shell(Place::keyed()));
    let servers = [server(&shell, "a", 1)];
    wait_kept(&shell, &servers, 1);
    let peer = peer(&servers[0]);
    let _service = container.start(&format!("serve -n shop {peer} echo -- cat"));
    for options in ["-n shop".to_owned(), format!("-n shop --remote {peer}")] {
        until("the check passes with a warning", || {
            let mut check = container.start(&format!("inspect --check {options}"));
            check.wait(seconds(60)).success()
                && check.lines().concat().contains("uninspected servers")
        });
        container.fails(
            &format!("inspect --check --strict {options}"),
            1,
            "1 warning",
        );
    }
    shell.output("inspect --check --strict");
}

#[test]
fn a_late_server_is_reported_as_lost_only_once_it_is_disconnected() {
    const FEWER: &str = "fewer voter failures";
    let shell = Shell(Place::new());
    let servers = ["a", "b", "c"].map(|name| {
        Process::start(
            server_command(&shell, name, 3)
                .env("RUST_LOG", "warn,mosaik::transport::links::liveness=debug"),
        )
    });
    wait_kept(&shell, &servers, 1);
    let status = |name: &str| shell.output(&format!("group status {name}")).concat();
    let leads = |name: &&str| {
        shell
            .output(&format!("group status --json {name}"))
            .concat()
            .contains(r#""role":"leader""#)
    };
    let (leader, name) = ["a", "b", "c"]
        .into_iter()
        .enumerate()
        .find(|(_, name)| leads(name))
        .unwrap();
    let late = (leader + 1) % 3;
    until("all voters answer", || {
        status(name).contains("can lose 1 voter")
    });
    let warns = || {
        let mut list = shell.start(&format!("keeper list --data-dir {name}"));
        list.wait(seconds(60)).success() && list.said().concat().contains("warning: server")
    };
    assert!(!warns());

    // A registry at rest sends no heartbeats, so give it work.
    shell.output(&format!("map set {CLIENT} prices tea 1"));
    servers[late].signal("STOP");
    shell.output(&format!("map set {CLIENT} stock tea 1"));
    says(&servers[leader], FEWER);
    let said = servers[leader].said().join("\n");
    let (earlier, _) = said.rsplit_once(FEWER).unwrap();
    assert!(earlier.contains("link lost"), "{said}");
    until("the list warns", warns);
}
