//! Tests discovery on a LAN, simulated by two network namespaces joined by a veth pair.

use {
    crate::{
        map::{Shell, says},
        tool::{Place, launch},
    },
    testkit::{Namespace, Process, or_skip, seconds, until_some},
};

/// Creates two connected network namespaces.
fn machines() -> Result<[Namespace; 2], String> {
    Namespace::hub()?.lan("10.78.0")
}

#[test]
fn machines_of_one_local_network_find_each_other_by_name_and_key() {
    let Some(machines) = or_skip("network namespaces", machines()) else {
        return;
    };
    meet(&machines);
}

#[test]
fn machines_without_ipv4_find_each_other_by_name_and_key() {
    let Some(machines) = or_skip("network namespaces", machines()) else {
        return;
    };
    for (machine, host) in machines.iter().zip(1..) {
        machine
            .ip(&format!(
                "addr del 10.78.0.{host}/24 dev eth0\naddr add fd78::{host}/64 dev eth0 nodad\n"
            ))
            .unwrap();
    }
    meet(&machines);
}

#[test]
fn machines_find_each_other_on_an_interface_without_the_default_route() {
    let beside_a_vpn = "link add vpn type veth peer name beyond\naddr add 10.79.0.1/24 dev vpn\n\
        link set vpn up\nlink set beyond up\nroute replace default dev vpn\n";
    for routing in [beside_a_vpn, "route del default\n"] {
        let Some(machines) = or_skip("network namespaces", machines()) else {
            return;
        };
        machines[0].ip(routing).unwrap();
        meet(&machines);
    }
}

#[test]
fn newcomers_with_a_wrong_key_found_nothing_and_block_nothing() {
    const WHY: &str = "no second copy is created";
    let Some(machines) = or_skip("network namespaces", machines()) else {
        return;
    };
    let shells = [Place::keyed(), Place::new()].map(Shell);
    let start = |machine: usize, line: &str| -> Process {
        let tool = shells[machine].command(&format!("{line} -n shop --preset lan"));
        launch(&mut machines[machine].enter(), &tool)
    };
    let server = start(0, "server --data-dir data");
    says(&server, "the server is ready");

    // The newcomers admit each other, which must not reassure them.
    shells[1].output("key create key");
    let newcomer = |line: &str| start(1, &format!("{line} --network-key-file key"));
    let second = newcomer("server --data-dir data");
    for line in [
        "map keep prices",
        "queue keep jobs",
        "lock keep backup --data-dir lock",
    ] {
        let mut keeper = newcomer(line);
        assert!(!keeper.wait(seconds(60)).success());
        says(&keeper, WHY);
    }
    says(&second, "another network key");
    says(&server, "another network key");
    let report = until_some("the second server says why it waits", || {
        let mut inspect = shells[1].start("inspect --json");
        inspect.wait(seconds(60));
        Some(inspect.lines().concat()).filter(|report| report.contains(WHY))
    });
    assert!(
        !second.said().concat().contains("the server is ready"),
        "{report}"
    );
    start(0, "map set --role client prices apple 45").succeed(seconds(60));

    std::fs::write(shells[1].0.file("key"), testkit::NETWORK_KEY).unwrap();
    let get = newcomer("map get --role client prices apple");
    assert_eq!(get.wait_lines(1), ["45"]);
    says(&second, "gains no vote");
    // The remedy names the node by an id, which the command takes.
    let remedy = until_some("the remedy", || {
        let mut inspect = shells[1].start("inspect --json");
        inspect.wait(seconds(60));
        let report = inspect.lines().concat();
        Some(
            report
                .split_once("`mosaik keeper add ")?
                .1
                .split_once('`')?
                .0
                .to_owned(),
        )
    });
    assert!(
        remedy.bytes().all(|byte| byte.is_ascii_hexdigit()),
        "{remedy}"
    );
}

fn meet(machines: &[Namespace; 2]) {
    // Separate runtime directories rule out discovery through the file system.
    let places = [Place::keyed(), Place::keyed()];
    let start = |machine: usize, args: &[&str]| {
        launch(
            &mut machines[machine].enter(),
            &places[machine].command(args),
        )
    };
    let common = ["--preset", "lan", "-n", "a local network"];
    let beacon = start(0, &[&["beacon"], &common[..]].concat());
    beacon.wait_lines(6);
    let _other = start(1, &[&["peers", "--watch"], &common[..]].concat());
    beacon.wait_said("the other machine", |line| {
        (line.starts_with("mosaik: peer ") && line.ends_with(" is there")).then_some(())
    });
}
