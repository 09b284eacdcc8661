//! The tool founds no cluster, collection or lock that may exist.

use {
    crate::{
        map::{Shell, says, stop},
        tool::{Place, launch},
    },
    std::fs,
    testkit::{Namespace, Process, or_skip, seconds},
};

const READY: &str = "the server is ready";
const GET: &str = "map get --role client MAP apple";

/// A machine whose runtime directory ends with a reboot, unlike its state directory.
struct Machine(Shell);

impl Machine {
    fn new() -> Self {
        Self(Shell(Place::new()))
    }

    fn start(&self, line: &str) -> Process {
        let mut command = self.0.command(line);
        Process::start(command.env("XDG_STATE_HOME", self.0.0.file("state")))
    }

    fn server(&self, args: &str) -> Process {
        self.start(&format!("server -n shop --data-dir {args}"))
    }

    fn reboot(&self, running: Process) {
        stop(running);
        fs::remove_dir_all(self.0.0.file("run")).unwrap();
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.0.0.file(from), self.0.0.file(to)).unwrap();
    }
}

fn assert_waits(process: &Process, why: &str) {
    says(process, why);
    let said = process.said().concat();
    assert!(
        !said.contains(READY) && !said.contains("can be used"),
        "{said}"
    );
}

// Guarantees: H5
#[test]
fn a_blank_server_waits_for_the_cluster_that_its_machine_knows_of() {
    let machine = Machine::new();
    let server = machine.server("data");
    machine.0.output("map set --role client MAP apple 45");
    machine.reboot(server);

    let elsewhere = machine.server("elsewhere");
    assert_waits(&elsewhere, "data holds a cluster of this network");
    machine.reboot(elsewhere);

    machine.rename("data", "volume");
    let unmounted = machine.server("data");
    assert_waits(&unmounted, "is now blank");
    machine.reboot(unmounted);

    fs::remove_dir_all(machine.0.0.file("data")).unwrap();
    machine.rename("volume", "data");
    let mut forced = machine.server("data --new-cluster");
    assert!(!forced.wait(seconds(60)).success());
    says(&forced, "only for a blank data directory");
    let _server = machine.server("data");
    assert_eq!(machine.0.output(GET), ["45"]);
}

#[test]
fn throwaway_clusters_leave_no_obstacle() {
    let machine = Machine::new();
    let found = |args: &str| {
        let server = machine.server(args);
        machine
            .0
            .output("map set --role client MAP apple 45 --if-absent");
        stop(server);
    };
    let remove = |directory| fs::remove_dir_all(machine.0.0.file(directory)).unwrap();
    found("first");
    remove("first");
    found("second");
    remove("second");
    found("second --new-cluster");
    machine.start("keeper forget -n shop").succeed(seconds(60));
    found("third");

    let pinned = machine.server("fourth --new-cluster --cluster 0123456789abcdef");
    assert_waits(&pinned, "waits for cluster 0123456789abcdef");
}

// Guarantees: H5
#[test]
fn a_stopped_keepers_names_outlast_a_reboot() {
    let machine = Machine::new();
    let keep = |kind: &str, more: &str| machine.start(&format!("{kind} keep -n shop it{more}"));
    let kinds = ["map", "queue"];
    let [map, queue] = kinds.map(|kind| keep(kind, &format!(" --data-dir {kind}")));
    machine.0.output("map set -n shop it apple 45");
    machine.0.output("queue push -n shop it job");
    stop(map);
    machine.reboot(queue);

    let waiting = kinds.map(|kind| keep(kind, ""));
    let _server = machine.server("server");
    let mut client = machine.start("map set --role client -n shop it apple 1 --timeout 10");
    for (kind, keeper) in kinds.iter().zip(&waiting) {
        assert_waits(keeper, &format!("{kind} holds this name"));
    }
    assert!(!client.wait(seconds(60)).success());
}

// Guarantees: H5
#[test]
fn a_server_founds_no_cluster_while_its_seeds_are_silent() {
    let machine = Machine::new();
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let server = machine.server(&format!("data --peer {}", silent.local_addr().unwrap()));
    assert_waits(&server, "only 0 of 1 seeds answer");
}

// Guarantees: H5
#[test]
fn across_machines_only_a_declared_founder_founds_a_lock() {
    let machines = Namespace::hub().and_then(|hub| hub.lan("10.78.0"));
    let Some(machines) = or_skip("network namespaces", machines) else {
        return;
    };
    let shells = [(); 2].map(|()| Shell(Place::keyed()));
    let start = |machine: usize, line: &str| {
        let tool = shells[machine].command(&line.replace("LOCK", "-n shop backup --preset lan"));
        launch(&mut machines[machine].enter(), &tool)
    };
    let keepers = [0, 1].map(|machine| start(machine, "lock keep LOCK --data-dir joiner"));
    for keeper in &keepers {
        assert_waits(keeper, "another machine could do so too");
    }
    let mut forgetful = start(0, "lock keep LOCK --min-voters 1");
    assert_eq!(forgetful.wait(seconds(60)).code(), Some(2));
    says(&forgetful, "needs --data-dir");
    let _founder = start(0, "lock keep LOCK --min-voters 1 --data-dir founder");
    for keeper in &keepers {
        says(keeper, "the lock can be used");
    }
    start(1, "lock LOCK -- true").succeed(seconds(60));
}
