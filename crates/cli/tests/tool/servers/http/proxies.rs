//! The API behind nginx and Caddy, with the manual's settings and with careless ones.

use {
    super::{Api, access::as_holder, free_address, gateway, machines::Host, single},
    crate::map::Shell,
    serde_json::{Value, json},
    std::{
        collections::BTreeSet,
        fmt::Write as _,
        fs,
        io::{self, Read},
        net::{Shutdown, TcpListener, TcpStream},
        process::Command,
        sync::mpsc,
        thread,
    },
    testkit::{Process, all_variations, piped, programs::has, until, without_proxies},
};

/// Returns the manual's block of code in this language.
pub(super) fn manual(language: &str) -> &'static str {
    let page = include_str!("../../../../../../docs/http.md");
    let (_, rest) = page.split_once(&format!("```{language}\n")).unwrap();
    rest.split_once("```").unwrap().0
}

/// The manual's settings, but with the `proxy_pass` that most people write. nginx then decodes and tidies paths.
pub(super) fn careless() -> String {
    let settings = manual("nginx").replace("http://mosaik$mosaik_uri;", "http://mosaik/;");
    assert_ne!(settings, manual("nginx"));
    settings
}

fn start(
    shell: &Shell,
    command: &mut Command,
    file: &str,
    settings: &str,
    gateways: [&Api; 2],
) -> (Process, Api) {
    let address = free_address();
    let settings = settings
        .replace(":8080", ":@0")
        .replace("127.0.0.1:8081", "@1")
        .replace("127.0.0.1:8082", &gateways[1].address)
        .replace("@1", &gateways[0].address)
        .replace("@0", address.rsplit(':').next().unwrap());
    fs::write(shell.0.file(file), settings).unwrap();
    let proxy = Process::start(piped(without_proxies(
        command.current_dir(shell.0.file("")),
    )));
    until("the proxy listens", || TcpStream::connect(&address).is_ok());
    (
        proxy,
        Api {
            address,
            prefix: "/api",
            ..gateways[1].clone()
        },
    )
}

pub(super) fn nginx(shell: &Shell, settings: &str, gateways: [&Api; 2]) -> (Process, Api) {
    let files = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|it| format!("{it}_temp_path {it};"))
        .concat();
    let whole = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}} http {{ access_log off; {files}\n{settings} }}"
    );
    let mut command = Command::new("nginx");
    command
        .args(["-e", "stderr", "-c", "nginx.conf", "-p"])
        .arg(shell.0.file(""));
    start(shell, &mut command, "nginx.conf", &whole, gateways)
}

fn caddy(shell: &Shell, gateways: [&Api; 2]) -> (Process, Api) {
    let whole = format!("{{\nadmin off\n}}\n{}", manual("caddyfile"));
    let mut command = Command::new("caddy");
    command.args(["run", "--config", "Caddyfile"]);
    command.envs(["HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME"].map(|it| (it, shell.0.file(""))));
    start(shell, &mut command, "Caddyfile", &whole, gateways)
}

/// Each operation, in an order in which all succeed: its method, its body, and a part of its response with what that must be.
/// `@` stands for the name that serves as the object's, the key and the consumer group, and `LEASE` for the latest claim's lease.
const ROWS: [(&str, &str, &str, &str, &str); 30] = [
    ("putEntry", "PUT", "@", "", "\"\""),
    ("getEntry", "GET", "", "", "@"),
    ("listEntries", "GET", "", "/entries/0/key", "@"),
    ("watchMap", "GET", "", "/entries/0/key", "@"),
    ("deleteEntry", "DELETE", "", "", "\"\""),
    ("publish", "POST", "@", "/offset", "0"),
    ("listItems", "GET", "", "/items/0/value", "@"),
    ("followTopic", "GET", "", "/value", "@"),
    ("claimItem", "POST", "", "/value", "@"),
    ("done", "POST", r#"{"lease": LEASE}"#, "", "\"\""),
    ("putJob", "PUT", "@", "", "\"\""),
    ("getJob", "GET", "", "", "@"),
    ("deleteJob", "DELETE", "", "", "\"\""),
    ("putJob", "PUT", "@", "", "\"\""),
    ("claimJob", "POST", "", "/key", "@"),
    (
        "retry",
        "POST",
        r#"{"lease": LEASE, "delay_ms": 0}"#,
        "",
        "\"\"",
    ),
    ("claimJob", "POST", "", "/attempt", "2"),
    (
        "reject",
        "POST",
        r#"{"lease": LEASE, "error": @}"#,
        "",
        "\"\"",
    ),
    ("acquireLock", "POST", "", "/status", "null"),
    ("renew", "POST", r#"{"lease": LEASE}"#, "/status", "null"),
    ("release", "POST", r#"{"lease": LEASE}"#, "", "\"\""),
    ("acquireLock", "POST", "", "/status", "null"),
    ("release", "POST", r#"{"lease": LEASE}"#, "", "\"\""),
    ("call", "POST", "@", "", "@"),
    ("getMachine", "GET", "", "/outcome", "\"u64\""),
    ("execute", "POST", "\"Clear\"", "", "0"),
    ("execute", "POST", r#"{"Add": {"amount": 7}}"#, "", "7"),
    ("query", "POST", "", "", "7"),
    ("readHistory", "GET", "", "/commands/0/command", "\"Clear\""),
    ("describe", "GET", "", "/info/title", "\"mosaik\""),
];

/// The first is CI's sample. Each proxy and form of path appends to them.
const NAMES: [&str; 7] = [
    "/docs/../a b+c;d%2F?é",
    "invoices/open",
    ";note",
    "a//b",
    "../up",
    "a&b=c#d",
    "back\\slash\"東京",
];

fn encoded(name: &str) -> String {
    name.bytes().fold(String::new(), |mut all, byte| {
        if byte.is_ascii_alphanumeric() || byte == b'.' {
            all.push(byte.into());
        } else {
            write!(all, "%{byte:02X}").unwrap();
        }
        all
    })
}

/// Returns the request's target for an operation of the document.
fn target(
    document: &Value,
    operation: &str,
    method: &str,
    name: &str,
    is_in_query: bool,
) -> String {
    let (method, paths) = (
        method.to_ascii_lowercase(),
        document["paths"].as_object().unwrap(),
    );
    let find = |id: &str| paths.iter().find(|it| it.1[&method]["operationId"] == id);
    let (path, item) = find(&format!("{operation}ByQuery"))
        .filter(|_| is_in_query)
        .or_else(|| find(operation))
        .unwrap();
    let mut target = format!("{path}?");
    for parameter in item[&method]["parameters"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["required"] == true)
    {
        let part = parameter["name"].as_str().unwrap();
        let value = encoded(match part {
            "name" if path.starts_with("/function") => "tools/echo",
            "name" if path.starts_with("/machine") => "sum",
            _ => name,
        });
        if parameter["in"] == "path" {
            target = target.replace(&format!("{{{part}}}"), &value);
        } else {
            write!(target, "{part}={value}&").unwrap();
        }
    }
    target
        + match operation {
            "followTopic" => "from=first",
            "claimItem" | "claimJob" => "wait_ms=30000",
            "describe" => "prefix=none",
            _ => "",
        }
}

fn run_table(proxy: &Api, direct: &Api, document: &Value, name: &str, is_in_query: bool) {
    let (quoted, mut lease) = (json!(name).to_string(), Value::Null);
    for (operation, method, body, part, expected) in ROWS {
        let target = target(document, operation, method, name, is_in_query);
        let body = body
            .replace("LEASE", &lease.to_string())
            .replace('@', &quoted);
        let response = match operation {
            "followTopic" => proxy.follow(&target).news("item"),
            "watchMap" => {
                let mut events = proxy.follow(&target);
                events.news("reset");
                events.news("entries")
            }
            _ => proxy.send(&format!("{method} {target}"), body).ok(),
        };
        let found = response.pointer(part).unwrap_or(&Value::Null);
        assert_eq!(
            found.to_string(),
            expected.replace('@', &quoted),
            "{method} {target}: {response}"
        );
        lease = response.get("lease").cloned().unwrap_or(lease);
    }
    // A proxy that alters a name would do so for every request alike.
    let name = encoded(name);
    for line in ["GET /map/entries", "GET /topic/items"] {
        direct.ask(&format!("{line}?name={name}")).ok();
    }
}

fn large_bodies_and_odd_headers_arrive(proxy: &Api, topic: &str) {
    let padded = format!("1{}", " ".repeat((4 << 20) - 1));
    let marked = proxy
        .with("Mosaik-Header-tenant_id: 7")
        .with("Mosaik-Header-app.version: 2");
    marked
        .send(&format!("POST /topics/{topic}/items"), padded)
        .ok();
    let page = proxy.ask(&format!("GET /topics/{topic}/items")).ok();
    assert_eq!(
        page["items"][0]["headers"],
        json!({ "tenant_id": "7", "app.version": "2" })
    );
}

#[test]
fn every_route_works_behind_nginx_and_caddy() {
    if !has("nginx") || !has("caddy") {
        return;
    }
    let host = Host::start();
    let shell = &host.shell;
    let _handler = shell.start(&host.line("admin", "serve % tools/echo -- cat"));
    let direct = &as_holder(&host.api, shell, "admin");
    direct.wait_for_function("tools%2Fecho");
    let document = direct.ask("GET /openapi.json?prefix=none").ok();
    let items = document["paths"]
        .as_object()
        .unwrap()
        .values()
        .flat_map(|it| it.as_object().unwrap().values());
    let operations = items.map(|it| {
        it["operationId"]
            .as_str()
            .unwrap()
            .trim_end_matches("ByQuery")
    });
    assert_eq!(
        operations.collect::<BTreeSet<_>>(),
        ROWS.iter().map(|it| it.0).collect()
    );

    let names = &NAMES[..if all_variations() { NAMES.len() } else { 1 }];
    for (label, forms) in [
        ("nginx", &[true, false][..]),
        ("careless", &[true]),
        ("caddy", &[true, false]),
    ] {
        let (_process, proxy) = match label {
            "nginx" => nginx(shell, manual("nginx"), [direct; 2]),
            "careless" => nginx(shell, &careless(), [direct; 2]),
            _ => caddy(shell, [direct; 2]),
        };
        for is_in_query in forms {
            for name in names {
                run_table(
                    &proxy,
                    direct,
                    &document,
                    &format!("{name} {label} {is_in_query}"),
                    *is_in_query,
                );
            }
        }
        large_bodies_and_odd_headers_arrive(&proxy, label);
    }
}

/// Stands in for a gateway that dies after each request has run. Reports each lost response.
fn dying(api: &Api) -> (Api, mpsc::Receiver<()>) {
    let (listener, (lost, losses)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::channel());
    let (address, api) = (listener.local_addr().unwrap().to_string(), api.clone());
    let relay = Api {
        address,
        ..api.clone()
    };
    thread::spawn(move || {
        for client in listener.incoming().map(Result::unwrap) {
            let upstream = api.connect();
            thread::scope(|scope| {
                scope.spawn(|| io::copy(&mut &client, &mut &upstream));
                (&upstream).read_exact(&mut [0]).unwrap();
                lost.send(()).unwrap();
                client.shutdown(Shutdown::Both).unwrap();
            });
        }
    });
    (relay, losses)
}

// Guarantees: W1
#[test]
fn a_write_with_a_key_runs_once_and_succeeds_although_nginx_repeats_it() {
    if !has("nginx") {
        return;
    }
    let (shell, _server, direct) = single();
    let ((_gateway, second), (first, losses)) = (gateway(&shell, ""), dying(&direct));
    let settings = manual("nginx")
        .replace("next_upstream off", "next_upstream error non_idempotent")
        .replace("8082 ", "8082 backup ");
    let (_nginx, proxy) = nginx(&shell, &settings, [&first, &second]);
    let (entry, job) = ("/map/entry?name=m&key=k", "/queue/job?name=q&key=k");
    let writes = [
        ("PUT", entry, "If-None-Match: *", "1"),
        ("PUT", entry, "If-Match: TAG", "2"),
        ("DELETE", entry, "If-Match: TAG", ""),
        ("PUT", entry, "Accept: */*", "3"),
        ("DELETE", entry, "Accept: */*", ""),
        ("PUT", job, "If-None-Match: *", "4"),
        ("DELETE", job, "Accept: */*", ""),
        (
            "PUT",
            "/queue/job?name=q&key=later&delay_ms=600000",
            "Accept: */*",
            "5",
        ),
        ("POST", "/topic/items?name=t", "Accept: */*", "6"),
    ];
    for (nth, (method, target, header, body)) in writes.into_iter().enumerate() {
        let read = direct.ask(&format!("GET {entry}"));
        let keyed = proxy.with(&format!("Idempotency-Key: {nth}"));
        let keyed = keyed.with(&header.replace("TAG", read.header("etag").unwrap_or_default()));
        keyed.send(&format!("{method} {target}"), body).ok();
        assert_eq!(losses.try_iter().count(), 1, "{method} {target}");
    }
    for target in [entry, job] {
        direct.ask(&format!("GET {target}")).refused(404, "has no");
    }
    let items = direct.ask("GET /topic/items?name=t").ok()["items"].take();
    assert_eq!(items.as_array().unwrap().len(), 1);
}
