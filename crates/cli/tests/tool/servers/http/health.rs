//! A gateway's probes and metrics, its way to stop, and its choice of handlers.

use {
    super::{
        super::{get, wait_kept},
        Api, Response,
        access::secured,
        free_address, gateway, server, single,
    },
    crate::{map::Shell, tool::Place},
    std::{collections::BTreeSet, net::TcpStream},
    testkit::{Process, seconds, until},
};

const HEALTH: &str = "--health 127.0.0.1:0";

#[track_caller]
fn wait_ready(gateway: &Process, status: &str) {
    until(&format!("/readyz gives {status}"), || {
        get(gateway, "/readyz")[9..].starts_with(status)
    });
    assert!(get(gateway, "/livez").contains(" 200 "));
}

#[test]
fn a_gateway_is_ready_only_while_its_servers_have_a_majority() {
    let shell = Shell(Place::new());
    let (gateway, _) = gateway(&shell, HEALTH);
    until("the gateway has looked for servers", || {
        !get(&gateway, "/readyz").contains("starting")
    });
    assert!(get(&gateway, "/readyz").contains(" 503 "));
    let mut servers = ["a", "b", "c"].map(|name| server(&shell, name, 3, "").0);
    wait_kept(&shell, &servers, 1);
    wait_ready(&gateway, "200");
    servers[0].kill();
    servers[1].kill();
    wait_ready(&gateway, "503");
    let _back = server(&shell, "a", 3, "");
    wait_ready(&gateway, "200");
}

#[test]
fn a_gateway_needs_no_grant_to_be_ready_but_must_be_admitted() {
    let (shell, mut server, _) = secured();
    super::super::credentials::save(
        &shell,
        "gateway",
        "credentials issue root --service gateway",
    );
    let (admitted, _) = gateway(&shell, &format!("{HEALTH} --credentials gateway"));
    let (stranger, _) = gateway(&shell, HEALTH);
    wait_ready(&admitted, "200");
    until("the gateway has asked", || {
        !get(&stranger, "/readyz").contains("starting")
    });
    assert!(get(&stranger, "/readyz").contains(" 503 "));
    server.kill();
    wait_ready(&admitted, "503");
}

#[test]
fn a_stopping_gateway_is_not_ready_but_serves_and_then_finishes_its_calls() {
    let (shell, _server, _) = single();
    let metrics = free_address();
    let (draining, api) = gateway(&shell, &format!("{HEALTH} --drain 1h --metrics {metrics}"));
    wait_ready(&draining, "200");
    draining.terminate();
    until("the gateway is stopping", || {
        get(&draining, "/readyz").contains("stopping")
    });
    wait_ready(&draining, "503");
    api.send("PUT /maps/m/entries/k", 1).ok();
    api.ask("GET /map/entry?name=m&key=absent")
        .refused(404, "no key");
    let mut events = api.follow("/maps/m/events");
    events.news("reset");
    let exporter = Api {
        address: metrics,
        ..api
    };
    let page = exporter.ask("GET /metrics").ok();
    for (name, labels, value) in [
        ("requests", r#"route="putEntry",status="204""#, " 1"),
        ("requests", r#"route="getEntry",status="404""#, " 1"),
        ("request_seconds_count", r#"route="watchMap""#, " 1"),
        ("problems", r#"type="not-found""#, " 1"),
        ("streams", "network=", " 1"),
        ("connections", "network=", ""),
    ] {
        let start = format!("mosaik_http_{name}{{");
        let mut lines = page.as_str().unwrap().lines();
        assert!(
            lines.any(|it| it.starts_with(&start) && it.contains(labels) && it.ends_with(value)),
            "{name} {labels}: {page}"
        );
    }

    let _handler = shell.start("serve -n shop slow -- sh -c | touch started; until [ -e stopped ]; do sleep 0.1; done; sleep 4; cat");
    let (mut stopping, api) = gateway(&shell, "");
    until("the gateway knows the function", || {
        api.ask("GET /openapi.json").json["paths"]
            .get("/functions/slow/calls")
            .is_some()
    });
    let (call, mut events) = (
        api.begin("POST /functions/slow/calls", b"\"tea\""),
        api.follow("/maps/m/events"),
    );
    until("the call runs", || shell.0.file("started").exists());
    stopping.terminate();
    until("the gateway has stopped listening", || {
        TcpStream::connect(&api.address).is_err()
    });
    while events.try_next().is_some() {}
    std::fs::write(shell.0.file("stopped"), "").unwrap();
    assert_eq!(Response::read(call).ok(), "tea");
    stopping.succeed(seconds(30));
}

#[test]
fn calls_without_a_key_are_spread_over_busy_handlers() {
    let (shell, _server, api) = single();
    let names = ["a", "b", "c"];
    let _handlers = names.map(|name| {
        shell.start(&format!("serve -n shop busy -- sh -c | touch {name}.ran; until [ -e done ]; do sleep 0.1; done; printf {name}"))
    });
    until("the gateway knows the function", || {
        api.ask("GET /openapi.json").json["paths"]
            .get("/functions/busy/calls")
            .is_some()
    });
    // By default, a caller turns to a second handler only after 64 calls.
    let mut calls = Vec::new();
    let is_spread = || {
        names
            .iter()
            .all(|it| shell.0.file(&format!("{it}.ran")).exists())
    };
    while !is_spread() {
        assert!(calls.len() < 30, "a handler has got no call");
        calls.push(api.begin("POST /functions/busy/calls?timeout_ms=600000", b"\"\""));
        testkit::poll(seconds(0.5), 20, || is_spread().then_some(()));
    }
    std::fs::write(shell.0.file("done"), "").unwrap();
    let answers: BTreeSet<_> = calls
        .into_iter()
        .map(|it| Response::read(it).ok().to_string())
        .collect();
    assert_eq!(answers.len(), names.len());
}
