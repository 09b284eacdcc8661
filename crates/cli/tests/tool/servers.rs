//! Tests `mosaik server` and `mosaik keeper`.

mod churn;
mod credentials;
mod http;
mod levels;
pub(crate) mod losses;
mod many;
mod moves;
mod objects;
mod offsite;
mod one_truth;
mod oversight;
#[cfg(unix)]
mod placement;
mod platforms;
mod restored;
mod spread_backups;
mod steering;
mod surroundings;

use {
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    mosaik::{
        CollectionConfig, Network,
        collections::{Lock, Map},
        iroh::EndpointAddr,
        keepers::Role,
        network::Preset,
    },
    serde_json::Value,
    std::{
        fs,
        io::{Read, Write},
        net::TcpStream,
        process::Command,
    },
    testkit::{Process, seconds, until},
    tokio::{runtime::Runtime, time::timeout},
};

const CLIENT: &str = "-n shop --role client";

pub(crate) fn server(shell: &Shell, name: &str, of: usize) -> Process {
    Process::start(&mut server_command(shell, name, of))
}

pub(crate) fn server_command(shell: &Shell, name: &str, of: usize) -> Command {
    // A node's port derives from its identity, so tests that shared identities would meet.
    let secret = mosaik::Digest::hash(shell.0.file(name).as_os_str().as_encoded_bytes());
    let identity = shell.0.identity(&format!("secret-{secret}"));
    shell.command(&format!("server -n shop --role keeper:{of} --data-dir {name} --node-name {name} --identity-file {identity} \
         --health 127.0.0.1:0"
    ))
}

pub(crate) fn get(server: &Process, path: &str) -> String {
    let line = says(server, "readiness is at");
    let mut stream = TcpStream::connect(line.split('/').nth(2).unwrap()).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: server\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// Waits until `count` groups, including the registry and any shared log, have exactly the keepers as voters.
pub(crate) fn wait_kept(shell: &Shell, servers: &[Process], count: usize) {
    for server in servers {
        let is_ready = || get(server, "/readyz").starts_with("HTTP/1.1 200");
        if testkit::poll(seconds(60), 20, || is_ready().then_some(())).is_none() {
            let logs: Vec<_> = servers.iter().map(Process::said).collect();
            panic!("not ready: {}\n{logs:#?}", get(server, "/readyz"));
        }
    }
    until("all groups are kept", || {
        let mut list = shell.start("keeper list");
        list.wait(seconds(60)).success()
            && list
                .lines()
                .iter()
                .filter(|it| it.contains(" kept "))
                .count()
                == count
    });
}

/// Returns which of the servers `a`, `b` and `c` leads the group whose report `is_wanted`.
pub(crate) fn leader(shell: &Shell, is_wanted: impl Fn(&Value) -> bool) -> usize {
    let mut leader = None;
    until("the group has a leader", || {
        let overview = shell.output("inspect --json").concat();
        let overview: Value = serde_json::from_str(&overview).unwrap();
        let groups = overview["groups"].as_array().unwrap();
        let group = groups.iter().find(|group| is_wanted(group)).unwrap();
        let mut names = ["a", "b", "c"].into_iter();
        leader = names.position(|name| group["leader"] == name);
        leader.is_some()
    });
    leader.unwrap()
}

// Guarantees: K1, K2
#[test]
fn three_servers_keep_a_map_a_queue_and_a_lock_while_any_one_is_killed_or_wiped() {
    let shell = Shell(Place::new());
    shell.fails(
        "server -n shop --data-dir a --role client",
        2,
        "--role keeper:N",
    );
    shell.fails("map keep MAP --role keeper:3", 2, "needs a data directory");
    let mut servers = vec![server(&shell, "a", 3)];
    assert!(get(&servers[0], "/livez").starts_with("HTTP/1.1 200"));
    let unready = get(&servers[0], "/readyz");
    assert!(
        unready.starts_with("HTTP/1.1 503") && unready.contains("1 of 3"),
        "{unready}"
    );
    servers.extend(["b", "c"].map(|name| server(&shell, name, 3)));
    wait_kept(&shell, &servers, 1);
    // In the first round, two servers found the collections.
    for (at, name) in ["a", "b", "c"].into_iter().enumerate() {
        servers[at].kill();
        shell.output(&format!("map set {CLIENT} prices {name} 1"));
        shell.output(&format!("queue push {CLIENT} jobs {name}"));
        shell.output(&format!("lock {CLIENT} report -- true"));
        if name == "b" {
            fs::remove_dir_all(shell.0.file(name)).unwrap();
        }
        servers[at] = server(&shell, name, 3);
        wait_kept(&shell, &servers, 4);
    }
    assert_eq!(shell.output("map ls MAP"), ["a\t1", "b\t1", "c\t1"]);
    assert_eq!(
        shell
            .output(&format!("queue work {CLIENT} jobs --until-empty -- cat"))
            .concat(),
        "abc"
    );
    shell.fails(
        &format!("map set {CLIENT} prices a 1 --type u64"),
        1,
        "map of text to anything",
    );
    shell.fails("group recover prices --yes", 1, "has a leader");
}

#[test]
fn one_command_adds_replaces_retires_or_recovers_keepers_for_all_groups() {
    let shell = Shell(Place::new());
    let mut servers = vec![server(&shell, "a", 1)];
    for map in ["prices", "stock"] {
        shell.output(&format!("map set {CLIENT} {map} tea 1"));
    }
    shell.fails("keeper retire a", 1, "there must be 1 to 15");
    shell.fails("keeper add b", 1, "no running spare node");
    shell.fails("keeper recover --yes", 1, "no group needs recovery");
    servers.extend(["b", "c"].map(|name| server(&shell, name, 2)));
    for spare in &servers[1..] {
        says(spare, "not one of the 1 keepers");
    }
    let shows = |kind| shell.output("inspect problems").concat().contains(kind);
    shell.output("keeper add b");
    until("a has an outdated role", || shows("number of keepers"));
    shell.output("keeper replace a c");
    wait_kept(&shell, &servers[1..], 3);
    until("a is no keeper", || !shows("number of keepers"));
    servers[0].kill();
    until("the others are keepers", || !shows("further keeper"));
    shell.output("map set MAP milk 2");

    servers[1].kill();
    says(&servers[2], "the keepers' registry has no leader");
    until("the lost keeper has been silent for long enough", || {
        shell
            .start("keeper recover --yes")
            .wait(seconds(60))
            .success()
    });
    shell.output("keeper retire b");
    wait_kept(&shell, &servers[2..], 3);
    assert_eq!(shell.output("map ls MAP"), ["milk\t2", "tea\t1"]);
}

#[test]
fn one_recovery_covers_the_newest_collection_after_two_disks_are_lost() {
    let shell = Shell(Place::new());
    let start = || ["a", "b", "c"].map(|name| server(&shell, name, 3));
    let mut servers = start();
    shell.output(&format!("map set {CLIENT} prices tea 1"));
    wait_kept(&shell, &servers, 2);
    servers.iter_mut().for_each(Process::kill);
    for name in ["a", "b"] {
        fs::remove_dir_all(shell.0.file(name)).unwrap();
    }
    servers = start();
    says(&servers[2], "see `mosaik keeper recover`");
    until("the recovery is accepted", || {
        shell
            .start("keeper recover --yes --data-dir c")
            .wait(seconds(60))
            .success()
    });
    wait_kept(&shell, &servers, 2);
    assert_eq!(shell.output("map ls MAP"), ["tea\t1"]);
}

/// Starts a program's node that is a client of `server`.
pub(crate) fn program(runtime: &Runtime, server: &Process) -> Network {
    let line = says(server, "join with --peer");
    let (id, address) = line.rsplit(' ').next().unwrap().split_once('@').unwrap();
    let seed = EndpointAddr::new(id.parse().unwrap()).with_ip_addr(address.parse().unwrap());
    let node = Network::builder("shop")
        .with_preset(Preset::Isolated)
        .with_network_key(testkit::NETWORK_KEY)
        .with_role(Role::Client);
    let node = succeeds(runtime, node.build());
    runtime.block_on(async { node.discovery().dial(seed).await });
    node
}

pub(crate) fn succeeds<T, E: core::fmt::Debug>(
    runtime: &Runtime,
    work: impl Future<Output = Result<T, E>>,
) -> T {
    runtime
        .block_on(async { timeout(seconds(60), work).await })
        .unwrap()
        .unwrap()
}

#[test]
fn a_client_keeps_its_lock_although_the_leader_is_killed() {
    let (shell, runtime) = (Shell(Place::keyed()), Runtime::new().unwrap());
    let mut servers = ["a", "b", "c"].map(|name| server(&shell, name, 3));
    let (_entered, node) = (runtime.enter(), program(&runtime, &servers[0]));
    let lock = Lock::client(&node, "report").with_lease(seconds(20));
    let guard = succeeds(&runtime, lock.acquire());
    wait_kept(&shell, &servers, 2);
    servers[leader(&shell, |group| group["name"] == "report")].kill();
    succeeds(&runtime, lock.online());
    shell.fails(
        &format!("lock {CLIENT} report --nonblock -- true"),
        4,
        "is held",
    );
    assert!(guard.is_held());
}

#[test]
fn the_tool_prefers_a_programs_map_to_one_that_it_has_only_read_and_lists_groups_without_a_role() {
    let (shell, runtime) = (Shell(Place::keyed()), Runtime::new().unwrap());
    let server = server(&shell, "a", 1);
    shell.fails(&format!("map get {CLIENT} prices tea"), 1, "there is no");
    let (_entered, node) = (runtime.enter(), program(&runtime, &server));
    let prices = Map::<String, u32>::client(&node, "prices");
    succeeds(&runtime, prices.online());
    succeeds(&runtime, prices.insert("tea".to_owned(), 250));
    until("the server has compared the two", || {
        let mut get = shell.start(&format!("map get {CLIENT} prices tea"));
        get.wait(seconds(60)).success() && get.lines() == ["250"]
    });
    succeeds(&runtime, prices.clear());
    shell.output(&format!("map set {CLIENT} prices milk 90"));
    assert_eq!(succeeds(&runtime, prices.get("milk")), Some(90));

    let _keeper = shell.start("map keep -n shop forgotten");
    until("the group is listed", || {
        shell
            .output("keeper list")
            .concat()
            .matches(" no role ")
            .count()
            == 1
    });
}

#[test]
fn a_server_applies_its_rules_and_its_limit() {
    const RULE: &str = "keys=office.jwks,issuer=office";
    let shell = Shell(Place::new());
    let save = |name: &str, line: &str| {
        fs::write(shell.0.file(name), shell.output(line).concat()).unwrap();
    };
    save("office.jwks", "ticket key --id 1 office.key");
    let [(id, keeper), (other, client)] = ["keeper", "client"].map(|name| {
        let id = shell
            .output(&format!("id --create --identity-file {name}.id"))
            .concat();
        save(
            name,
            &format!(
                "ticket issue --key office.key --issuer office --claim role={name} --peer {id}"
            ),
        );
        (
            id,
            format!("-n shop --identity-file {name}.id --ticket {name}"),
        )
    });
    let by_ticket = format!("--require-keeper-ticket {RULE},claim=role=keeper");
    let line = format!(
        "server {keeper} --data-dir a {by_ticket} --validator {RULE} --max-bytes 100 --health 127.0.0.1:0"
    );
    let server = Process::start(shell.command(&line).env("MOSAIK_ROLE", " Keeper:1\r"));
    says(&server, "the server is ready");
    let set = format!("map set {client} --role client --require-ticket {RULE} prices tea");
    shell.fails(&format!("{set} 1"), 1, "would accept any node");
    says(
        &shell.start(&format!("map get {CLIENT} stock tea --keeper-id {other}")),
        "claims to be a keeper",
    );
    // Even a collection that exists is not used on a server that fails the rule.
    for command in ["map set OPTIONS stock tea 1", "lock OPTIONS report -- true"] {
        let line = |rest: &str| command.replace("OPTIONS", &format!("{CLIENT} --keeper-id {rest}"));
        shell.output(&line(&id));
        shell.fails(
            &line(&format!("{other} --timeout 3")),
            124,
            "too few keepers",
        );
    }
    shell.output(&format!("{set} 1 --keeper-id {id}"));
    shell.output(&format!("{set} {} {by_ticket}", "x".repeat(100)));
    server.wait_said("the server is full", |line| {
        line.contains("the limit of 100 bytes").then_some(())
    });
    assert!(get(&server, "/readyz").starts_with("HTTP/1.1 200"));
}

#[test]
fn the_tool_follows_a_migrated_lock() {
    let (shell, runtime) = (Shell(Place::keyed()), Runtime::new().unwrap());
    let server = server(&shell, "a", 1);
    shell.output(&format!("lock {CLIENT} report -- true"));
    let (_entered, node) = (runtime.enter(), program(&runtime, &server));
    let config = CollectionConfig::default().with_version(2);
    let config = config.migrating_from::<Lock, Lock>(CollectionConfig::default(), Ok);
    let lock = Lock::client_with_config(&node, "report", config).with_lease(seconds(600));
    let _held = succeeds(&runtime, lock.acquire());
    until("the tool finds the successor held", || {
        let mut tool = shell.start(&format!("lock {CLIENT} report --nonblock -- true"));
        let status = tool.wait(seconds(60));
        assert!(!status.success(), "the lock has two holders");
        status.code() == Some(4)
    });
}
