//! Tests discovery on a LAN, simulated by two network namespaces joined by a veth pair.

use {
    crate::{
        map::{Shell, says},
        tool::{Place, launch},
    },
    serde_json::Value,
    testkit::{Namespace, Process, or_skip, seconds, until},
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
fn a_newcomer_with_a_wrong_key_founds_nothing_and_blocks_nothing() {
    let Some(machines) = or_skip("network namespaces", machines()) else {
        return;
    };
    let shells = [Place::keyed(), Place::new()].map(Shell);
    let start = |machine: usize, line: &str| -> Process {
        let tool = shells[machine].command(&format!("{line} -n shop --preset lan"));
        launch(&mut machines[machine].enter(), &tool)
    };
    let nodes = |machine: usize| {
        let mut inspect = shells[machine].start("inspect --json");
        inspect.wait(seconds(60));
        let report: Value = serde_json::from_str(&inspect.lines().concat()).unwrap();
        report["nodes"].as_array().unwrap().clone()
    };
    let server = start(0, "server --data-dir data");
    says(&server, "the server is ready");

    shells[1].output("key create key");
    let newcomers = [
        "server --data-dir data",
        "map keep prices",
        "queue keep jobs",
        "lock keep backup",
    ]
    .map(|line| start(1, &format!("{line} --network-key-file key")));
    let is_barred = |node: &Value| node.to_string().contains("no second copy is created");
    until("every newcomer says why it waits", || {
        nodes(1).iter().filter(|node| is_barred(node)).count() == newcomers.len()
    });
    for node in nodes(1) {
        let mut groups = node["groups"].as_array().unwrap().iter();
        assert!(groups.all(|group| group["leader"].is_null()), "{node}");
    }
    says(&server, "another network key");
    start(0, "map set --role client prices apple 45").succeed(seconds(60));

    std::fs::write(shells[1].0.file("key"), testkit::NETWORK_KEY).unwrap();
    let get = start(
        1,
        "map get --role client prices apple --network-key-file key",
    );
    assert_eq!(get.wait_lines(1), ["45"]);
    until("the newcomers have joined", || {
        !nodes(1).iter().any(is_barred)
    });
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
