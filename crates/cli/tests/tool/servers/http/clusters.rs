//! Gateways and servers beside the servers of another cluster.

use {
    super::{Api, gateway, server, single},
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    serde_json::json,
    std::thread,
    testkit::{Process, until, until_some},
};

#[test]
fn servers_of_another_cluster_are_unavailable_for_open_and_new_objects() {
    let (shell, mut first, _) = single();
    let (_gateway, api) = gateway(&shell, "");
    for line in [
        "PUT /maps/a/entries/k",
        "PUT /queues/a/jobs/k",
        "POST /topics/a/items",
    ] {
        api.send(line, 1).ok();
    }
    first.kill();
    let _stranger = server(&shell, "b", 1, "--new-cluster");
    thread::scope(|scope| {
        for line in [
            "GET /maps/a/entries",
            "GET /maps/b/entries",
            "GET /queues/a/jobs/k",
            "GET /topics/a/items",
        ] {
            let api = &api;
            scope.spawn(move || {
                until("the cause is named", || {
                    api.ask(line)
                        .refused(503, "")
                        .to_string()
                        .contains("wrong cluster")
                });
            });
        }
    });
}

// Guarantees: W1
#[test]
fn a_server_that_starts_beside_another_cluster_serves_only_its_own_data() {
    let shell = Shell(Place::new());
    let kinds = [
        ("PUT /maps/a/entries/k", "GET /maps/a/entries/k", ""),
        ("PUT /queues/a/jobs/k", "GET /queues/a/jobs/k", ""),
        (
            "POST /topics/a/items",
            "GET /topics/a/items",
            "/items/0/value",
        ),
    ];
    let found = |name| {
        let (process, api) = server(&shell, name, 1, "--new-cluster");
        says(&process, "the server is ready");
        for (write, ..) in kinds {
            api.send(write, json!(name)).ok();
        }
        process
    };
    found("old").kill();
    let mut stranger = found("young");
    // Each of them restarts while the other one answers.
    for name in ["old", "young"] {
        let (process, api) = server(&shell, name, 1, "");
        for (_, read, pointer) in kinds {
            let response = until_some("the server answers", || {
                Some(api.ask(read)).filter(|it| it.status != 503)
            });
            assert_eq!(response.ok().pointer(pointer), Some(&json!(name)), "{read}");
        }
        core::mem::replace(&mut stranger, process).kill();
    }
}

#[test]
fn an_idle_gateway_stays_with_the_first_cluster() {
    let shell = Shell(Place::new());
    let mut command = shell.command("gateway -n shop --http 127.0.0.1:0");
    let gateway = Process::start(command.env("RUST_LOG", "mosaik_http=info"));
    let api = Api::of(&gateway);
    let (mut first, _) = server(&shell, "a", 1, "");
    says(&gateway, "has chosen its cluster");
    first.kill();
    let (stranger, _) = server(&shell, "b", 1, "--new-cluster");
    says(&stranger, "the server is ready");
    until("the cause is named", || {
        let problem = api.send("PUT /maps/a/entries/k", 1).refused(503, "");
        problem.to_string().contains("wrong cluster")
    });
}
