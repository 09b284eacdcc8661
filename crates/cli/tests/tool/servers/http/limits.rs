//! Oversized, nested, slow, malformed and too frequent requests.

use {
    super::{
        Api, Response,
        access::{as_holder, secured},
        single,
    },
    serde_json::json,
    std::{io::Write, net::TcpStream, process::Command, thread},
    testkit::{Process, piped, until, until_some},
};

#[test]
fn bad_input_is_refused_with_its_status_and_cause_on_every_route_with_a_body() {
    let (_shell, _server, api) = single();
    let cases = [
        (json!("x".repeat(4 << 20)).to_string(), 413, "4194304 bytes"),
        (format!("[{}0]", "0,".repeat(1_500_000)), 413, "elements"),
        ("[".repeat(100_000), 400, "nested more than 128"),
        ("{\"a\": 1, \"a\": 2}".to_owned(), 400, "twice"),
        ("a=1&b=2".to_owned(), 400, "invalid JSON"),
    ];
    let lines = [
        "PUT /maps/m/entries/k",
        "PUT /queues/q/jobs/k",
        "POST /topics/t/items",
        "POST /functions/f/calls",
        "POST /leases/done",
        "POST /machines/m/commands",
        "POST /machines/m/queries",
    ];
    for line in lines {
        for (body, status, text) in &cases {
            api.send(line, body).refused(*status, text);
        }
        Response::read(api.begin(line, b"\"\xe9\"")).refused(400, "UTF-8");
        api.with("Content-Encoding: gzip")
            .send(line, 1)
            .refused(415, "Content-Encoding");
        api.send(&format!("{line}?ttl=1"), 1)
            .refused(400, "unknown parameter \"ttl\"");
    }
    assert_eq!(
        api.ask("GET /openapi.json").ok()["paths"].get("/maps/m/entries"),
        None
    );
    api.send(lines[2], json!("x".repeat(2 << 20)))
        .refused(413, "limit");
    api.ask(lines[0]).refused(400, "empty");
    api.send("POST /locks/l/claims", json!({ "lease_ms": 1 }))
        .refused(400, "no body");
    api.ask("POST /locks/l/claims?lease_ms=1")
        .refused(400, "from 1000");
    api.ask("POST /locks/l/claims?key=a&key=b")
        .refused(400, "one value");
    assert_eq!(
        api.ask("PATCH /maps/m/entries/k").header("allow"),
        Some("GET, PUT, DELETE")
    );
    assert_eq!(
        api.with(&format!("Cookie: {}", "x".repeat(100_000)))
            .ask("GET /openapi.json")
            .status,
        431
    );

    let utf16: Vec<_> = "\u{feff}\"é\"\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for saved in ["\u{feff}\r\n\"é\"\r\n".as_bytes(), &utf16] {
        Response::read(api.begin(lines[0], saved)).ok();
        assert_eq!(api.ask("GET /maps/m/entries/k").ok(), "é");
    }
}

#[test]
fn slow_and_endless_requests_are_cut_off() {
    let (_shell, _server, api) = single();
    let head = "PUT /maps/m/entries/k HTTP/1.1\r\nHost: localhost\r\n";
    let chunks = format!("100000\r\n{}\r\n", " ".repeat(1 << 20)).repeat(5);
    thread::scope(|scope| {
        for (sent, status, text) in [
            (head.to_owned(), 408, "head"),
            (format!("{head}Content-Length: 2\r\n\r\n1"), 408, "body"),
            (
                format!("{head}Content-Length: 99999999999\r\n\r\n"),
                413,
                "bytes",
            ),
            (
                format!("{head}Transfer-Encoding: chunked\r\n\r\n{chunks}"),
                413,
                "bytes",
            ),
        ] {
            let mut stream = api.connect();
            scope.spawn(move || {
                stream.write_all(sent.as_bytes()).unwrap();
                Response::read(stream).refused(status, text);
            });
        }
    });
    api.ask("GET /maps/m/entries/k").refused(404, "no map");
}

fn first_response(streams: &[TcpStream]) -> Response {
    for stream in streams {
        stream.set_nonblocking(true).unwrap();
    }
    let first = until_some("a request is answered", || {
        streams.iter().find(|it| it.peek(&mut [0]).is_ok())
    });
    first.set_nonblocking(false).unwrap();
    Response::read(first)
}

#[test]
fn a_caller_beyond_its_share_is_refused_and_others_are_not() {
    let (shell, _server, api) = secured();
    let [api, other] = [(); 2].map(|()| as_holder(&api, &shell, "admin"));
    let lock = other.ask("POST /locks/l/claims?lease_ms=600000").ok();

    let wait = |nth| {
        api.with(&format!("Mosaik-Ticket: {}", nth % 2))
            .begin("POST /locks/l/claims?wait_ms=60000", b"")
    };
    let waiting: Vec<_> = (0..257).map(wait).collect();
    let refused = first_response(&waiting);
    assert_eq!(refused.header("retry-after"), Some("1"));
    refused.refused(429, "256 waiting requests");
    api.settle("renew", &lock).ok();
    other
        .ask("POST /locks/l/claims?wait_ms=1")
        .refused(409, "another holder");
    drop(waiting);

    let unfinished = format!(
        "PUT /maps/m/entries/k HTTP/1.1\r\nHost: localhost\r\n{}Content-Length: 4000000\r\n\r\n{}",
        api.headers,
        " ".repeat(3_999_999)
    );
    let hoarding = [(); 14].map(|()| {
        let mut stream = api.connect();
        stream.write_all(unfinished.as_bytes()).unwrap();
        stream
    });
    first_response(&hoarding).refused(429, "bytes of requests");
    other
        .send("PUT /maps/m/entries/k", json!("x".repeat(3_000_000)))
        .ok();
}

#[cfg(unix)]
#[test]
fn a_client_beyond_the_limit_on_connections_is_told_so() {
    let (shell, _server, direct) = single();
    direct.send("PUT /maps/m/entries/k", 1).ok();
    let gateway = shell.command("gateway -n shop --http 127.0.0.1:0");
    let mut limited = Command::new("sh");
    limited
        .args(["-c", r#"ulimit -n 200 && exec "$@""#, "sh"])
        .arg(gateway.get_program())
        .args(gateway.get_args());
    for (name, value) in gateway.get_envs() {
        match value {
            Some(value) => limited.env(name, value),
            None => limited.env_remove(name),
        };
    }
    let gateway = Process::start(piped(&mut limited));
    let api = Api::of(&gateway);
    let mut readers: Vec<_> = (0..100).map(|_| api.follow("/maps/m/events")).collect();
    api.ask("GET /maps/m/entries/k")
        .refused(503, "100 connections");
    readers.pop();
    until("the connection's place is free", || {
        api.ask("GET /maps/m/entries/k").json == 1
    });
}

#[test]
fn a_reader_beyond_the_limit_on_followed_objects_is_told_so_and_waits_for_a_place() {
    let (_shell, _server, api) = single();
    api.send("POST /topics/t/items?key=last", 1).ok();
    let follow = |key: &str| {
        let mut events = api.follow(&format!("/topics/t/events?from=first&key={key}"));
        events.expect("ready");
        events
    };
    let mut readers: Vec<_> = (0..512).map(|it| follow(&it.to_string())).collect();
    // A reader has its place once it has had an item.
    api.send("POST /topics/t/items?key=511", 2).ok();
    assert_eq!(readers[511].news("item")["value"], 2);
    let mut last = follow("last");
    let problem = last.expect("problem");
    assert_eq!(problem["detail"], "a caller can have 512 followed objects");
    readers.pop();
    assert_eq!(last.news("item")["value"], 1);
}
