//! Tests discovery on a LAN, simulated by two network namespaces joined by a veth pair.

use {
    crate::tool::Place,
    testkit::{Namespace, Process, or_skip, piped},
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

fn meet(machines: &[Namespace; 2]) {
    // Separate runtime directories rule out discovery through the file system.
    let places = [Place::keyed(), Place::keyed()];
    let start = |machine: usize, args: &[&str]| {
        let tool = places[machine].command(args);
        let mut command = machines[machine].enter();
        command.arg(tool.get_program()).args(tool.get_args());
        for (name, value) in tool.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        Process::start(piped(&mut command))
    };
    let common = ["--preset", "lan", "-n", "a local network"];
    let beacon = start(0, &[&["beacon"], &common[..]].concat());
    beacon.wait_lines(6);
    let _other = start(1, &[&["peers", "--watch"], &common[..]].concat());
    beacon.wait_said("the other machine", |line| {
        (line.starts_with("mosaik: peer ") && line.ends_with(" is there")).then_some(())
    });
}
