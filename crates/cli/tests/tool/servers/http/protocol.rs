//! The rules of HTTP that clients and proxies rely on.

use {
    super::{Api, Response, Shop, gateway, shared::Shared, single},
    crate::map::Shell,
    rustls::{
        ClientConfig, ClientConnection, RootCertStore, StreamOwned, pki_types::CertificateDer,
    },
    serde_json::json,
    std::{
        fs,
        io::{BufRead, BufReader, ErrorKind, Read, Write},
        net::TcpStream,
        sync::Arc,
    },
};

pub(super) fn reads_take_conditions_and_head_and_tags_survive_compression(
    Shared { api, .. }: &Shared,
) {
    let [put, get, head] = ["PUT", "GET", "HEAD"].map(|it| format!("{it} /maps/tags/entries/k"));
    api.send(&put, 100).ok();
    for (spelling, value) in [
        "\"@\"",
        "W/\"@\"",
        "\"@-gzip\"",
        "W/\"@-zstd\"",
        "\"other\", @",
    ]
    .into_iter()
    .zip(101..)
    {
        let response = api.ask(&head);
        assert_eq!(
            (
                response.status,
                response.header("content-length"),
                &response.json
            ),
            (200, Some("3"), &json!(""))
        );
        let own = response.header("etag").unwrap();
        let tag = spelling.replace('@', own.trim_matches('"'));
        let [matching, other] =
            ["If-Match", "If-None-Match"].map(|it| api.with(&format!("{it}: {tag}")));
        let unchanged = other.ask(&get);
        assert_eq!(
            (unchanged.status, unchanged.header("etag")),
            (304, Some(own))
        );
        assert_eq!(matching.ask(&get).ok(), value - 1);
        matching.send(&put, value).ok();
        matching.send(&put, 0).refused(412, "another ETag");
        matching.ask(&get).refused(412, "another ETag");
        assert_eq!(other.ask(&get).ok(), value);
    }
    assert_eq!(api.ask("HEAD /maps/tags/events").ok(), "");
    assert_eq!(api.ask("HEAD /maps/tags/entries/absent").status, 404);
}

pub(super) fn an_item_gets_its_headers_from_the_query_and_its_whole_trace_context(
    Shared { api, .. }: &Shared,
) {
    let parent = "00-11111111111111111111111111111111-2222222222222222-01";
    let traced = api
        .with(&format!("traceparent: {parent}"))
        .with("tracestate: a=1")
        .with("tracestate: b=2");
    let publish = "POST /topic/items?name=headers";
    let query = "&header=city:%E6%9D%B1%E4%BA%AC&header=App.Version:1&header=app.version:2:3";
    traced
        .with("baggage: user=7")
        .with("Mosaik-Header-city: Bern")
        .send(&format!("{publish}{query}"), 1)
        .ok();
    traced
        .with(&format!(
            "baggage: {}",
            "x".repeat(mosaik::topics::MAX_HEADER_BYTES - 20)
        ))
        .send(publish, 2)
        .ok();
    for wrong in ["city", ":1", "a=b:1", "%C3%BC:1"] {
        api.send(&format!("{publish}&header={wrong}"), 3)
            .refused(400, "NAME:VALUE");
    }
    let page = api.ask("GET /topic/items?name=headers").ok();
    let headers: Vec<_> = page["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["headers"].clone())
        .collect();
    assert_eq!(
        headers,
        [
            json!({ "traceparent": parent, "tracestate": "a=1,b=2", "baggage": "user=7", "city": "東京", "app.version": "2:3" }),
            json!({ "traceparent": parent, "tracestate": "a=1,b=2" }),
        ]
    );
}

pub(super) fn a_call_passes_its_trace_context_on(Shared { api, server, .. }: &Shared) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let network = super::program(&runtime, server);
    let _handler = super::succeeds(&runtime, async {
        let handler = network.functions().handler::<u8, String, ()>();
        handler
            .with_function_id("traced")
            .serve(|_, context| async move {
                let trace = context.trace().map_or_default(ToString::to_string);
                let state = context.trace_state().unwrap_or_default();
                Ok(format!("{trace:.7} {state}"))
            })
    });
    api.wait_for_function("traced");
    let stateful = api.with("tracestate: a=1").with("tracestate: b=2");
    let parent = "traceparent: 00-11111111111111111111111111111111-2222222222222222-01";
    for (api, seen) in [
        (stateful.with(parent), "00-1111 a=1,b=2"),
        (api.with(parent), "00-1111 "),
        (stateful, " "),
    ] {
        assert_eq!(api.send("POST /functions/traced/calls", 1).ok(), seen);
    }
}

pub(super) fn names_in_the_query_are_all_required(Shared { api, .. }: &Shared) {
    for (line, text) in [
        ("DELETE /map/entry?name=m", "needs the parameter key"),
        ("DELETE /queue/job?key=k", "needs the parameter name"),
        ("POST /topic/claims?name=t", "needs the parameter group"),
        ("DELETE /map/entry?name=m&key=a&key=b", "one value"),
        // A proxy's rule for a path must keep its meaning.
        ("DELETE /maps/m/entries/k?name=other", "unknown parameter"),
    ] {
        api.ask(line).refused(400, text);
    }
}

/// Reads one response from a connection that stays open.
fn next_head(stream: &mut BufReader<TcpStream>) -> String {
    let lines = stream.by_ref().lines().map(Result::unwrap);
    let head: Vec<_> = lines.take_while(|it| !it.is_empty()).collect();
    let length = head
        .iter()
        .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
    stream
        .read_exact(&mut vec![0; length.unwrap_or_default()])
        .unwrap();
    head.join("\n")
}

pub(super) fn a_refusal_keeps_its_connection_or_says_that_it_closes(Shared { api, .. }: &Shared) {
    let refused = [
        "POST /topics/refusals/items?misspelled=1",
        "POST /nowhere",
        "PATCH /leases/done",
    ];
    let framings = [
        ("Content-Length: 1\r\n\r\n1", false),
        ("Content-Length: 1\r\n\r\n", true),
        ("Content-Length: 1\r\nExpect: 100-continue\r\n\r\n", true),
        ("Content-Length: 1000000\r\n\r\n1", true),
        ("Transfer-Encoding: chunked\r\n\r\n", true),
    ];
    for line in refused {
        for (rest, closes) in framings {
            let mut stream = BufReader::new(api.connect());
            let request = format!("{line} HTTP/1.1\r\nHost: localhost\r\n{rest}");
            stream.get_mut().write_all(request.as_bytes()).unwrap();
            let head = next_head(&mut stream);
            assert!(head.starts_with("HTTP/1.1 40"), "{head}");
            assert_eq!(head.contains("connection: close"), closes, "{request}");
            if !closes {
                let next = "POST /topics/refusals/items HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n1\r\n0\r\n\r\n";
                stream.get_mut().write_all(next.as_bytes()).unwrap();
                let head = next_head(&mut stream);
                assert!(head.contains("200 OK") && !head.contains("close"), "{head}");
            }
        }
    }
}

pub(super) fn the_limit_on_a_head_is_exact(Shared { api, .. }: &Shared) {
    for (bytes, status) in [(32_000, 404), (33_000, 431)] {
        let padded = api.with(&format!("Cookie: {}", "x".repeat(bytes)));
        assert_eq!(padded.ask("GET /nowhere").status, status);
    }
}

pub(super) fn one_key_settles_several_leases(Shared { api, .. }: &Shared) {
    api.send("PUT /queues/settled/jobs/k", 1).ok();
    api.send("POST /topics/settled/items", 1).ok();
    let keyed = api.with("Idempotency-Key: 1");
    for claim in ["queues/settled", "topics/settled/groups/g", "locks/settled"] {
        let job = api.ask(&format!("POST /{claim}/claims")).ok();
        for _ in 0..2 {
            keyed.settle("done", &job).ok();
        }
        keyed.settle("renew", &job).refused(409, "settled");
        api.settle("done", &job).refused(409, "settled");
    }
}

/// Writes the files `cert` and `key`.
pub(super) fn certificate(shell: &Shell) -> CertificateDer<'static> {
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    for (file, label, der) in [
        ("cert", "CERTIFICATE", &issued.cert.der()[..]),
        ("key", "PRIVATE KEY", &issued.signing_key.serialize_der()),
    ] {
        let text = data_encoding::BASE64.encode(der);
        fs::write(
            shell.0.file(file),
            format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n"),
        )
        .unwrap();
    }
    issued.cert.der().clone()
}

type Tls = StreamOwned<ClientConnection, TcpStream>;

fn connect(api: &Api, certificate: &CertificateDer<'static>, protocol: &str) -> Tls {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    #[allow(deprecated, reason = "the gateway uses `ring` too")]
    let builder =
        ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let mut config = builder
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    let client = ClientConnection::new(Arc::new(config), "127.0.0.1".try_into().unwrap());
    StreamOwned::new(client.unwrap(), api.connect())
}

/// Sends one GET over HTTP/2, and allows `window` bytes for the response's body. Acknowledges nothing.
fn get_over_http2(mut stream: Tls, host: &str, path: &str, window: u8) -> Tls {
    let frame = |kind: u8, flags: u8, id: u8, payload: &[u8]| {
        [
            &[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, id],
            payload,
        ]
        .concat()
    };
    // RFC 7541, appendix A, has the numbers of `:method: GET`, `:scheme: https`, `:path` and `:authority`.
    let head = [
        &[0x82, 0x87, 4, path.len() as u8],
        path.as_bytes(),
        &[1, host.len() as u8],
        host.as_bytes(),
    ]
    .concat();
    let (settings, headers) = (
        frame(4, 0, 0, &[0, 4, 0, 0, 0, window]),
        frame(1, 5, 1, &head),
    );
    stream
        .write_all(
            &[
                &b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..],
                &settings,
                &headers,
            ]
            .concat(),
        )
        .unwrap();
    stream
}

/// Returns all that the gateway sends before it closes the connection.
#[track_caller]
fn until_closed(mut stream: Tls) -> String {
    let mut bytes = Vec::new();
    if let Err(error) = stream.read_to_end(&mut bytes) {
        assert!(
            matches!(
                error.kind(),
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset
            ),
            "{error}"
        );
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[test]
fn http2_checks_the_host_and_closes_idle_and_stalled_connections() {
    let (shell, _server, direct) = single();
    direct
        .send("PUT /maps/m/entries/k", json!("the value"))
        .ok();
    let certificate = certificate(&shell);
    shell.fails("gateway -n shop --http 0 --http-idle 0", 2, "from 1s");
    // The default of 90 s is beyond the tests' patience.
    let (_gateway, api) = gateway(&shell, "--http-cert cert --http-key key --http-idle 5s");
    let get =
        |host, path, window| get_over_http2(connect(&api, &certificate, "h2"), host, path, window);
    let entry = "/maps/m/entries/k";
    let (idle, foreign) = (
        get("localhost", entry, 255),
        get("shop.example", entry, 255),
    );
    let stalled = [
        get("localhost", entry, 0),
        get("localhost", "/maps/m/events", 0),
        get("localhost", "/maps/m/events", 20),
    ];
    let mut first = connect(&api, &certificate, "http/1.1");
    first
        .write_all(format!("GET {entry} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes())
        .unwrap();

    assert_eq!(
        Response::read(until_closed(first).as_bytes()).ok(),
        "the value"
    );
    assert!(until_closed(idle).contains("the value"));
    assert!(until_closed(foreign).contains("the Host header must be"));
    for stream in stalled {
        assert!(!until_closed(stream).contains("the value"));
    }
}

#[test]
fn the_document_has_the_headers_of_every_request_and_the_nulls_of_every_response() {
    let (_shell, server, api) = single();
    let _shop = Shop::start(&server);
    let document = api.ask("GET /openapi.json").ok();
    let publish = document["paths"]["/topic/items"]["post"]["parameters"]
        .as_array()
        .unwrap();
    for name in [
        "name",
        "header",
        "traceparent",
        "tracestate",
        "Mosaik-Ticket",
    ] {
        assert!(publish.iter().any(|it| it["name"] == name), "{name}");
    }
    let entry = &document["paths"]["/maps/orders/entries/{key}"];
    for (body, name, float) in [
        (
            &entry["put"]["requestBody"],
            "MapsOrders.Value",
            json!("number"),
        ),
        (
            &entry["get"]["responses"]["200"],
            "MapsOrders.StoredValue",
            json!(["number", "null"]),
        ),
    ] {
        assert_eq!(
            body["content"]["application/json"]["schema"]["$ref"],
            format!("#/components/schemas/{name}")
        );
        let parts = document["components"]["schemas"]
            .as_object()
            .unwrap()
            .iter();
        let rate = parts
            .filter(|it| it.0.starts_with(name))
            .find_map(|it| it.1.pointer("/properties/rate/type"));
        assert_eq!(rate, Some(&float));
    }
}
