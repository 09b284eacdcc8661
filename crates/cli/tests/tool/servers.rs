//! Tests `mosaik server` and `mosaik keeper`.

use {
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    std::{
        fs,
        io::{Read, Write},
        net::TcpStream,
    },
    testkit::{Process, seconds, until},
};

const CLIENT: &str = "-n shop --role client";

fn server(shell: &Shell, name: &str, of: usize) -> Process {
    // A node's port derives from its identity, so tests that shared identities would meet.
    let secret = mosaik::Digest::hash(shell.0.file(name).as_os_str().as_encoded_bytes());
    shell.start(&format!(
        "server -n shop --role keeper:{of} --data-dir {name} --node-name {name} --identity secret-{secret} \
         --health 127.0.0.1:0"
    ))
}

fn get(server: &Process, path: &str) -> String {
    let line = says(server, "readiness is at");
    let mut stream = TcpStream::connect(line.split('/').nth(2).unwrap()).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: server\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// Waits until `count` groups, including the registry, have exactly the keepers as voters.
fn wait_kept(shell: &Shell, servers: &[Process], count: usize) {
    for server in servers {
        until("the server is ready", || {
            get(server, "/readyz").starts_with("HTTP/1.1 200")
        });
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

// Guarantees: K1, K2
#[test]
fn three_servers_keep_a_map_a_queue_and_a_lock_while_any_one_is_killed_or_wiped() {
    let shell = Shell(Place::new());
    shell.fails("server -n shop --data-dir a", 2, "--role keeper:N");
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
    shell.output("keeper add b");
    shell.output("keeper replace a c");
    wait_kept(&shell, &servers[1..], 3);
    servers[0].kill();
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
