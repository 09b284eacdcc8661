//! Runs the tool as `deploy/` does: as process 1, set up by variables, and given only a DNS name.

mod cluster;
mod dns;
mod variables;

use {
    crate::map::says,
    cluster::{Cluster, children, stop},
    std::fs,
    testkit::{Process, or_skip, seconds, until},
};

/// Returns the variable for this holder's credentials, if the test has issued them.
fn credentials(cluster: &Cluster, holder: &str) -> Option<String> {
    let is_issued = cluster.shell.0.file(holder).exists();
    is_issued.then(|| format!("CREDENTIALS_FILE={holder}"))
}

/// Servers with credentials are set up as in `deploy/`. The others are keepers, which need their identities to replace a volume.
fn settings(cluster: &Cluster, server: usize) -> String {
    let role = credentials(cluster, "server").map_or_else(
        || format!("ROLE=keeper:3 IDENTITY=secret-{server}"),
        |file| format!("ROLE=server:3 {file}"),
    );
    format!("PORT=4433 DATA_DIR=data-{server} {role}")
}

fn server(cluster: &Cluster, number: usize, host: usize) -> Process {
    cluster.start(
        host,
        &format!("s{number}"),
        &settings(cluster, number),
        "server -n shop",
    )
}

fn ready(server: &Process) {
    let said = server.said_within(seconds(90), |line| {
        line.ends_with("the server is ready").then_some(())
    });
    assert!(said.is_some(), "{:#?}", server.said());
}

fn survives_new_addresses(cluster: &Cluster, order: [usize; 3]) {
    // The job runs the tool, which must not inherit the worker's port and identity.
    let job = "queue work -n shop jobs -- sh -c | read -r job; \"$TOOL\" map set -n shop done $job 1 && echo $job";
    let file = credentials(cluster, "worker");
    let role = file.as_deref().unwrap_or("ROLE=client");
    let start_worker = || cluster.start(5, "w", &format!("{role} PORT=4433 IDENTITY=worker"), job);
    let mut worker = start_worker();
    says(&worker, "cannot resolve servers:4433");
    let mut servers = Vec::new();
    for (number, host) in order.into_iter().enumerate() {
        servers.push(server(cluster, number, host));
        says(&servers[number], "join with");
        cluster.publish(&order[..=number]);
    }
    servers.iter().for_each(ready);

    // These commands run beside server 0, with its variables.
    let exec = |host, line: &str| cluster.output(host, "s0", &settings(cluster, 0), line);
    if file.is_some() {
        assert!(!worker.wait(seconds(90)).success());
        says(&worker, "`mosaik grant worker --work jobs");
        exec(order[0], "grant -n shop worker --work jobs --write done");
        worker = start_worker();
    }

    let mut done = Vec::new();
    let mut work = |hosts: [usize; 3]| {
        let job = done.len().to_string();
        exec(hosts[0], &format!("queue push -n shop jobs {job}"));
        let ran = worker.wait_written(|lines| lines.contains(&job).then_some(()));
        assert!(ran.is_some(), "job {job}: {:#?}", worker.said());
        done.push(format!("{job}\t1"));
        assert_eq!(exec(hosts[0], "map ls -n shop done"), done);
    };
    let (mut hosts, mut free) = (order, 3);
    work(hosts);

    // Each server takes the address that the one before has left, and one loses its volume.
    for number in 0..3 {
        assert!(stop(&mut servers[number], "TERM"));
        if number == 1 {
            fs::remove_dir_all(cluster.shell.0.file("data-1")).unwrap();
        }
        std::mem::swap(&mut hosts[number], &mut free);
        servers[number] = server(cluster, number, hosts[number]);
        ready(&servers[number]);
        cluster.publish(&hosts);
        work(hosts);
    }

    // All addresses change at once, while the name still has the old ones.
    for server in &mut servers {
        stop(server, "KILL");
    }
    hosts = [4, free, hosts[0]];
    servers = (0..3)
        .map(|number| server(cluster, number, hosts[number]))
        .collect();
    for server in &servers {
        says(server, "join with");
    }
    cluster.publish(&hosts);
    servers.iter().for_each(ready);
    work(hosts);
}

// Guarantees: D1, K2
#[test]
fn servers_of_one_name_lose_nothing_when_every_address_changes() {
    if let Some(cluster) = Cluster::new(
        "servers_of_one_name_lose_nothing_when_every_address_changes",
        false,
    ) {
        survives_new_addresses(&cluster, [0, 1, 2]);
    }
}

#[test]
fn servers_of_one_name_need_no_ipv4() {
    if let Some(cluster) = Cluster::new("servers_of_one_name_need_no_ipv4", true) {
        survives_new_addresses(&cluster, [2, 0, 1]);
    }
}

// Guarantees: R5
#[test]
fn servers_with_credentials_keep_their_grants_when_every_address_changes() {
    let Some(cluster) = Cluster::new(
        "servers_with_credentials_keep_their_grants_when_every_address_changes",
        false,
    ) else {
        return;
    };
    let shell = &cluster.shell;
    shell.output("credentials init root");
    for (file, holder) in [("server", "--server"), ("worker", "--service worker")] {
        let issued = shell.output(&format!("credentials issue root {holder}"));
        fs::write(shell.0.file(file), issued.join("\n")).unwrap();
    }
    survives_new_addresses(&cluster, [1, 2, 0]);
}

#[test]
fn a_seed_is_followed_to_another_address_and_identity() {
    let Some(cluster) = Cluster::new("a_seed_is_followed_to_another_address_and_identity", false)
    else {
        return;
    };
    let id = cluster
        .shell
        .output("id --create --identity-file seed.id")
        .remove(0);
    let pinned = cluster.start(
        4,
        "p",
        &format!("PEERS={id}@servers:4433"),
        "beacon -n pinned",
    );
    let open = cluster.start(5, "o", "", "beacon -n open");
    until("a node that is cut off is unhealthy", || {
        let mut check = cluster.start(5, "o", "", "inspect --check");
        !check.wait(seconds(60)).success() && check.lines().concat().contains("unreachable seed")
    });
    for (follower, line) in [
        (pinned, "beacon -n pinned --identity-file seed.id"),
        (open, "beacon -n open"),
    ] {
        for host in 0..2 {
            let mut seed = cluster.start(host, "s", "PEERS= PORT=4433", line);
            cluster.publish(&[host]);
            says(&seed, "is there");
            says(&follower, "is there");
            assert!(stop(&mut seed, "TERM"));
        }
    }
}

#[test]
fn doctor_reaches_a_published_port_only_if_it_is_announced() {
    let Some(cluster) = Cluster::new(
        "doctor_reaches_a_published_port_only_if_it_is_announced",
        false,
    ) else {
        return;
    };
    // Host 2 reaches host 1 only through a port of the router, and cannot be dialled by it.
    let rules = "table ip t {
        chain p { type nat hook prerouting priority -100; udp dport 5000 dnat to 10.79.1.2:4433; }
        chain f { type filter hook forward priority 0; ct status dnat accept; iif != port0 oif != port0 drop; }
    }";
    if or_skip("a firewall", cluster.router.nft(rules)).is_none() {
        return;
    }
    cluster.publish(&[0]);
    let seed = cluster.start(0, "s", "PORT=4433", "beacon -n shop");
    for (name, external, wait) in [("hidden", "", 5), ("shown", "10.79.2.1:5000", 60)] {
        let file = cluster.shell.0.identity(name);
        let id = cluster
            .shell
            .output(&format!("id --identity-file {file}"))
            .remove(0);
        let mut peer = cluster.start(
            1,
            "p",
            &format!("PORT=4433 IDENTITY={name} EXTERNAL_ADDRESS={external}"),
            "beacon -n shop",
        );
        says(&seed, &format!("{id} is there"));
        let mut doctor = cluster.start(
            2,
            "d",
            "",
            &format!("doctor -n shop -p servers:4433 -p {id} --wait {wait}"),
        );
        let is_healthy = doctor.wait(seconds(90)).success();
        let is_reached = doctor
            .lines()
            .concat()
            .contains(&format!("{id} is reachable"));
        assert_eq!(
            [is_healthy, is_reached],
            [name == "shown"; 2],
            "{:#?}",
            doctor.lines()
        );
        assert!(stop(&mut peer, "TERM"));
    }
}

#[test]
fn a_seed_that_is_a_load_balancer_is_named_until_it_is_replaced() {
    let Some(cluster) = Cluster::new(
        "a_seed_that_is_a_load_balancer_is_named_until_it_is_replaced",
        false,
    ) else {
        return;
    };
    // The node's own flow always reaches host 3, while its probes reach the others in turn.
    let rules = "table ip t { chain p { type nat hook prerouting priority -100;
        ip daddr 10.79.5.2 udp sport 4433 dnat to 10.79.3.2;
        ip daddr 10.79.5.2 dnat to numgen inc mod 2 map { 0 : 10.79.1.2, 1 : 10.79.2.2 };
    }; }";
    if or_skip("a firewall", cluster.router.nft(rules)).is_none() {
        return;
    }
    cluster.publish(&[5]);
    let _seeds = [1, 2, 3].map(|host| {
        cluster.start(
            host,
            &host.to_string(),
            "PEERS= PORT=4433",
            "beacon -n shop",
        )
    });
    let node = cluster.start(4, "n", "PORT=4433", "beacon -n shop");
    says(&node, "load balancer");
    let problems = || cluster.output(4, "n", "", "inspect problems").concat();
    until("the problem is shown", || {
        problems().contains("unreachable seed")
    });
    cluster.publish(&[3]);
    until("the problem ends", || {
        !problems().contains("unreachable seed")
    });
}

#[test]
fn process_1_reaps_orphans_and_keeps_the_exit_codes_of_its_jobs() {
    let Some(cluster) = Cluster::new(
        "process_1_reaps_orphans_and_keeps_the_exit_codes_of_its_jobs",
        false,
    ) else {
        return;
    };
    cluster.publish(&[0]);
    let _server = cluster.start(
        0,
        "s",
        "PORT=4433 ROLE=keeper:1 DATA_DIR=data",
        "server -n shop",
    );
    let client = |line: &str| cluster.output(1, "c", "ROLE=client", line);
    client(&format!("queue push -n shop jobs{}", " 0 1".repeat(10)));
    let job = "queue work -n shop jobs --at-once 4 --max-attempts 1 -- sh -c | read -r code; (true & true &); exit $code";
    let mut worker = cluster.start(2, "w", "ROLE=client", job);
    until("only the failed jobs are left", || {
        let dead = client("queue dead -n shop jobs");
        dead.len() == 10
            && client("queue ls -n shop jobs")
                .iter()
                .all(|job| dead.contains(job))
    });
    until("no orphan is left", || {
        children(children(worker.id())[0]).is_empty()
    });
    assert!(stop(&mut worker, "TERM"));
}
