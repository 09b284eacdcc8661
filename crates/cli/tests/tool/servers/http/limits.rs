//! Oversized, nested, slow, malformed and too frequent requests.

use {
    super::{
        Api, Response,
        access::{as_holder, secured, service},
        allow_many_files, single,
    },
    crate::map::Shell,
    serde_json::json,
    std::{
        collections::BTreeSet,
        io::{BufRead, BufReader, Write},
        net::TcpStream,
        process::Command,
        thread,
    },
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
        Some("GET, HEAD, PUT, DELETE")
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
fn a_service_beyond_its_share_is_refused_and_others_are_not() {
    allow_many_files();
    let (shell, _server, api) = secured();
    service(&shell, "web", "--manage *");
    let tokens = [(); 3].map(|()| as_holder(&api, &shell, "web"));
    let (api, other) = (&tokens[0], as_holder(&api, &shell, "admin"));
    let lock = other.ask("POST /locks/l/claims?lease_ms=600000").ok();

    let wait = |nth: usize| {
        tokens[nth % 3]
            .with(&format!("Mosaik-Ticket: {}", nth % 2))
            .begin("POST /locks/l/claims?wait_ms=60000", b"")
    };
    let waiting: Vec<_> = (0..513).map(wait).collect();
    let refused = first_response(&waiting);
    assert_eq!(refused.header("retry-after"), Some("1"));
    refused.refused(429, "512 waiting requests");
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
    let hoarding = [(); 26].map(|()| {
        let mut stream = api.connect();
        stream.write_all(unfinished.as_bytes()).unwrap();
        stream
    });
    first_response(&hoarding).refused(429, "bytes of requests");
    other
        .send("PUT /maps/m/entries/k", json!("x".repeat(3_000_000)))
        .ok();
}

fn gateway_for_100_connections(shell: &Shell, options: &str) -> (Process, Api) {
    let gateway = shell.command(format!("gateway -n shop --http 127.0.0.1:0 {options}").trim());
    let mut limited = Command::new("sh");
    limited
        .args(["-c", r#"ulimit -n 200 && exec "$@""#, "sh"])
        .arg(gateway.get_program())
        .args(gateway.get_args())
        .current_dir(shell.0.file(""));
    for (name, value) in gateway.get_envs() {
        match value {
            Some(value) => limited.env(name, value),
            None => limited.env_remove(name),
        };
    }
    let gateway = Process::start(piped(&mut limited));
    let api = Api::of(&gateway);
    (gateway, api)
}

/// Checks that both kinds of stream are refused in a way that lets a browser try again.
#[track_caller]
fn browsers_return(api: &Api, status: u16, text: &str) {
    for path in ["/maps/m/events", "/topic/events?name=t"] {
        api.ask(&format!("GET {path}")).refused(status, text);
        let mut events = api.with("Accept: text/event-stream").follow(path);
        assert_eq!(events.expect("problem")["status"], status);
        assert_eq!((events.try_next(), &*events.id), (None, ""));
    }
}

#[test]
fn one_services_streams_leave_connections_to_the_others() {
    let (shell, _server, direct) = secured();
    service(&shell, "web", "--manage *");
    as_holder(&direct, &shell, "web")
        .send("PUT /maps/m/entries/k", 1)
        .ok();
    let (_gateway, api) = gateway_for_100_connections(&shell, "--credentials admin");
    let [one, two, other] = ["web", "web", "admin"].map(|it| as_holder(&api, &shell, it));
    let mut readers: Vec<_> = (0..75).map(|_| one.follow("/maps/m/events")).collect();
    browsers_return(&two, 429, "75 streams");
    two.ask("POST /queues/q/claims?wait_ms=1")
        .refused(429, "75 streams");
    assert_eq!(two.ask("GET /maps/m/entries/k").ok(), 1);
    other.follow("/maps/m/events").news("reset");
    readers.pop();
    until("the stream's place is free", || {
        two.ask("HEAD /maps/m/events").status == 200
    });
}

#[test]
fn invalid_tokens_shut_no_new_token_out() {
    let (shell, _server, api) = secured();
    let valid = as_holder(&api, &shell, "admin");
    valid.send("PUT /maps/m/entries/k", 1).ok();
    shell.output("credentials init other");
    super::super::credentials::save(&shell, "stranger", "credentials issue other --service web");
    let strangers = [
        as_holder(&api, &shell, "stranger"),
        api.with("Authorization: Bearer x"),
    ];
    thread::scope(|scope| {
        let flood = [
            (&strangers[0], 300),
            (&strangers[1], 3_000),
            (&strangers[1], 3_000),
        ]
        .map(|(api, count)| {
            scope.spawn(move || {
                for _ in 0..count {
                    api.ask("GET /maps/m/entries/k").refused(401, "token");
                }
            })
        });
        // Another ticket makes the gateway check the token anew.
        for nth in (0..1_000)
            .take_while(|nth| *nth == 0 || !flood.iter().all(thread::ScopedJoinHandle::is_finished))
        {
            let new = valid.with(&format!("Mosaik-Ticket: {nth}"));
            assert_eq!(new.ask("GET /maps/m/entries/k").ok(), 1);
        }
    });
}

#[test]
fn readers_that_connect_at_once_all_get_their_stream_and_return_at_different_times() {
    allow_many_files();
    let (shell, server, api) = single();
    api.send("POST /topics/t/items", 1).ok();
    let (_gateway, api) = super::gateway(&shell, "");
    // No stream can start before the last reader has come.
    server.signal("STOP");
    let readers: Vec<_> = (0..1_500)
        .map(|_| api.begin("GET /topics/t/events", b""))
        .collect();
    server.signal("CONT");
    let mut delays = BTreeSet::new();
    for reader in &readers {
        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        assert!(lines.next().unwrap().contains(" 200 "));
        delays.extend(lines.find_map(|it| it.strip_prefix("retry: ")?.parse::<u32>().ok()));
        assert!(lines.any(|it| it == "event: ready"));
    }
    assert!(
        delays.len() > 500 && delays.iter().all(|it| (500..2_500).contains(it)),
        "{delays:?}"
    );
}

#[test]
fn a_client_beyond_the_limit_on_connections_is_told_so() {
    let (shell, _server, direct) = single();
    direct.send("PUT /maps/m/entries/k", 1).ok();
    let (_gateway, api) = gateway_for_100_connections(&shell, "");
    let mut readers: Vec<_> = (0..100).map(|_| api.follow("/maps/m/events")).collect();
    api.ask("GET /maps/m/entries/k")
        .refused(503, "100 connections");
    browsers_return(&api, 503, "100 connections");
    // A proxy may have sent the write to another gateway first.
    for line in [
        "PUT /maps/m/entries/k",
        "DELETE /queues/q/jobs/k",
        "POST /topics/t/items",
        "POST /leases/done",
        "POST /functions/f/calls",
        "POST /machines/m/commands",
    ] {
        let response = api.with("Idempotency-Key: 1").ask(line);
        assert_eq!(
            (response.status, response.json.get("has_run")),
            (503, Some(&json!(null))),
            "{line}"
        );
    }
    readers.pop();
    until("the connection's place is free", || {
        api.ask("GET /maps/m/entries/k").json == 1
    });
}

#[test]
fn a_reader_beyond_the_limit_on_followed_objects_is_told_so_and_waits_for_a_place() {
    allow_many_files();
    let (_shell, _server, api) = single();
    api.send("POST /topics/t/items?key=last", 1).ok();
    let follow = |key: &str| {
        let mut events = api.follow(&format!("/topics/t/events?from=first&key={key}"));
        events.expect("ready");
        events
    };
    let mut readers: Vec<_> = (0..1_024).map(|it| follow(&it.to_string())).collect();
    // A reader has its place once it has had an item.
    api.send("POST /topics/t/items?key=1023", 2).ok();
    assert_eq!(readers[1_023].news("item")["value"], 2);
    let mut last = follow("last");
    let problem = last.expect("problem");
    assert_eq!(
        problem["detail"],
        "a service can have 1024 followed objects"
    );
    readers.pop();
    assert_eq!(last.news("item")["value"], 1);
}
