//! Tokens, every route against every right, ticket rules, origins and TLS.

use {
    super::{
        super::credentials::{ADMIN, ANY, READ, SERVICES, WRITE, save},
        Api, gateway, server, single,
    },
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    mosaik::{SecretKey, credentials::Credentials},
    serde_json::{Value, json},
    std::{fs, process::Command, time::Duration},
    testkit::{Process, piped, seconds, until, without_proxies},
};

const WORK: &str = "work manage";
const CALLERS: &str = "write";
/// The document, which is checked by its content, and the routes whose rows are in `machines.rs`.
const OTHERS: [&str; 5] = ["describe", "getMachine", "execute", "query", "readHistory"];

/// Each route as the document has it, a request in which `@` is the service's name, and the services that may send it.
/// A body that is itself a request stands for the lease that an admin gets with it.
const ROWS: [(&str, &str, &str, &str); 26] = [
    ("listEntries", "GET /maps/@%2Fm/entries", "", READ),
    ("getEntry", "GET /maps/@%2Fm/entries/a", "", READ),
    ("watchMap", "GET /maps/@%2Fm/events", "", READ),
    ("putEntry", "PUT /maps/@%2Fm/entries/b", "2", WRITE),
    ("putEntry", "PUT /maps/@%2Fnew/entries/b", "2", WRITE),
    ("deleteEntry", "DELETE /maps/@%2Fm/entries/a", "", WRITE),
    ("publish", "POST /topics/@%2Ft/items", "2", WRITE),
    ("listItems", "GET /topics/@%2Ft/items", "", "read manage"),
    (
        "followTopic",
        "GET /topics/@%2Ft/events?from=first",
        "",
        "read manage",
    ),
    ("claimItem", "POST /topics/@%2Ft/groups/@/claims", "", WORK),
    (
        "claimItem",
        "POST /topics/@%2Ft/groups/others/claims",
        "",
        "manage",
    ),
    ("getJob", "GET /queues/@%2Fq/jobs/a", "", ANY),
    ("putJob", "PUT /queues/@%2Fq/jobs/b", "2", WRITE),
    ("deleteJob", "DELETE /queues/@%2Fq/jobs/a", "", WRITE),
    ("claimJob", "POST /queues/@%2Fq/claims", "", WORK),
    ("claimJob", "POST /queues/@%2Fabsent/claims", "", ANY),
    ("acquireLock", "POST /locks/@%2Fl/claims", "", WRITE),
    ("acquireLock", "POST /locks/@%2Fl/claims?key=k", "", WRITE),
    (
        "renew",
        "POST /leases/renew",
        "POST /locks/@%2Fheld/claims",
        WRITE,
    ),
    (
        "renew",
        "POST /leases/renew",
        "POST /queues/@%2Fq/claims",
        WORK,
    ),
    (
        "renew",
        "POST /leases/renew",
        "POST /topics/@%2Ft/groups/@/claims",
        WORK,
    ),
    (
        "done",
        "POST /leases/done",
        "POST /queues/@%2Fq/claims",
        WORK,
    ),
    (
        "retry",
        "POST /leases/retry",
        "POST /topics/@%2Ft/groups/@/claims",
        WORK,
    ),
    (
        "release",
        "POST /leases/release",
        "POST /locks/@%2Fheld/claims?key=k",
        WRITE,
    ),
    (
        "reject",
        "POST /leases/reject",
        "POST /queues/@%2Fq/claims",
        WORK,
    ),
    ("call", "POST /functions/echo/calls", "\"tea\"", CALLERS),
];

pub(super) fn secured() -> (Shell, Process, Api) {
    let shell = Shell(Place::new());
    shell.output("credentials init root");
    save(&shell, "server", "credentials issue root --server");
    save(&shell, "admin", "credentials issue root --admin Ada");
    let (server, api) = server(&shell, "a", 1, "--credentials server");
    says(&server, "the server is ready");
    (shell, server, api)
}

pub(super) fn as_holder(api: &Api, shell: &Shell, arguments: &str) -> Api {
    let token = shell
        .output(&format!("credentials token {arguments}"))
        .concat();
    api.with(&format!("Authorization: Bearer {token}"))
}

pub(super) fn service(shell: &Shell, name: &str, grant: &str) {
    save(
        shell,
        name,
        &format!("credentials issue root --service {name}"),
    );
    shell.output(&format!("grant {ADMIN} {name} {grant}"));
}

/// Returns the problem with which a request ends, if any. A stream counts as served once it has data.
fn problem(api: &Api, line: &str, body: &str) -> Option<Value> {
    if !line.contains("/events") {
        let response = api.send(line, body);
        return (response.status >= 300).then_some(response.json);
    }
    let lines = std::io::BufRead::lines(std::io::BufReader::new(api.begin(line, b"")));
    let mut all = lines.filter_map(|it| {
        serde_json::from_str::<Value>(it.unwrap().trim_start_matches("data: ")).ok()
    });
    let first = all.find(|it| *it != json!({})).unwrap();
    first.get("status").is_some().then_some(first)
}

// Guarantees: R5, W2
#[test]
fn every_route_takes_the_callers_right_and_none_of_its_gateways() {
    let (shell, _server, built_in) = secured();
    // Both gateways have every right themselves.
    let (_gateway, separate) = gateway(&shell, "--credentials admin");
    let handler = shell.start(&format!(
        "serve {ADMIN} echo --require-service {CALLERS} -- cat"
    ));
    let admin = as_holder(&built_in, &shell, "admin");
    let document = admin.ask("GET /openapi.json").ok();
    for operation in document["paths"]
        .as_object()
        .unwrap()
        .values()
        .flat_map(|it| it.as_object().unwrap().values())
    {
        // Both forms of a path have one handler.
        let id = operation["operationId"]
            .as_str()
            .unwrap()
            .trim_end_matches("ByQuery");
        assert!(
            OTHERS.contains(&id) || ROWS.iter().any(|it| it.0 == id),
            "`{id}` has no row"
        );
    }
    let mut wrong = Vec::new();
    for name in SERVICES {
        service(
            &shell,
            name,
            &if name == "nothing" {
                "--manage elsewhere/*".to_owned()
            } else {
                format!("--{name} {name}/*")
            },
        );
    }
    for (gateway, round) in [&built_in, &separate].into_iter().zip(["1", "2"]) {
        as_holder(gateway, &shell, "admin").wait_for_function("echo");
        for name in SERVICES {
            let (api, own) = (as_holder(gateway, &shell, name), |it: &str| {
                it.replace("@%2F", &format!("@%2F{round}"))
                    .replace('@', name)
            });
            for nth in ["a", "c", "d", "e", "f", "g"] {
                for line in [
                    "PUT /maps/@%2Fm/entries/#",
                    "PUT /queues/@%2Fq/jobs/#",
                    "POST /topics/@%2Ft/items",
                ] {
                    admin.send(&own(&line.replace('#', nth)), 1).ok();
                }
            }
            for (_, line, body, rights) in ROWS {
                let mut body = own(body);
                if body.starts_with("POST") {
                    let mut lease = json!({ "lease": admin.ask(&body).ok()["lease"] });
                    if line.ends_with("reject") {
                        lease["error"] = json!("no");
                    }
                    body = lease.to_string();
                }
                let problem = problem(&api, &own(line), &body);
                let is_explained = |it: &Value| {
                    it["status"] == 403
                        && (rights == CALLERS || it.to_string().contains("`mosaik grant "))
                };
                if problem.as_ref().map_or(!rights.contains(name), |it| {
                    rights.contains(name) || !is_explained(it)
                }) {
                    wrong.push(format!("{round} {name}: {line}: {problem:?}"));
                }
            }
            let paths = api.ask("GET /openapi.json").ok()["paths"].to_string();
            for (start, rights) in [
                ("/maps/@%2Fm/", READ),
                ("/queues/@%2Fq/", ANY),
                ("/topics/@%2Ft/", ANY),
                ("/functions/echo/", CALLERS),
            ] {
                assert_eq!(
                    paths.contains(&own(start)),
                    rights.contains(name),
                    "{name}: {start}"
                );
            }
            assert!(
                SERVICES
                    .iter()
                    .all(|it| *it == name || !paths.contains(&format!("/{it}%2F")))
            );
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?} {:#?}", handler.said());
}

// Guarantees: W2
#[test]
fn only_a_valid_token_counts_and_its_end_ends_streams() {
    let (shell, _server, api) = secured();
    service(&shell, "web", "--manage *");
    let token = shell.output("credentials token web").concat();
    let bearing = |token: &str| api.with(&format!("Authorization: bearer {token}"));
    let put = "PUT /maps/m/entries/k";
    bearing(&token).send(put, 1).ok();
    bearing(&token).send("POST /topics/t/items", 1).ok();

    let file: Credentials = fs::read_to_string(shell.0.file("web"))
        .unwrap()
        .parse()
        .unwrap();
    let ticket = file.ticket(&SecretKey::generate().public(), Duration::from_hours(1));
    let ticket = String::from_utf8(ticket.unwrap().data().to_vec()).unwrap();
    shell.output("credentials init other.root");
    save(
        &shell,
        "stranger",
        "credentials issue other.root --admin Eve",
    );
    let (key, own_ticket) = token.split_once('.').unwrap();
    for (token, why) in [
        (&*ticket, "Tickets are public"),
        (own_ticket, "Tickets are public"),
        (&format!("{key}.{ticket}"), "another node's"),
        (
            &format!("mosaik_{}.{own_ticket}", "1".repeat(64)),
            "another node's",
        ),
        (&token[..token.len() - 4], "invalid"),
        (key, "malformed"),
        (
            &shell.output("credentials token stranger").concat(),
            "another root",
        ),
    ] {
        bearing(token).send(put, 2).refused(401, why);
    }
    for (api, challenge) in [
        (&api, r#"Bearer realm="mosaik""#),
        (
            &bearing(key),
            r#"Bearer realm="mosaik", error="invalid_token""#,
        ),
    ] {
        assert_eq!(api.send(put, 2).header("www-authenticate"), Some(challenge));
    }
    bearing(&format!("\u{feff}{token}"))
        .ask("GET /openapi.json")
        .ok();
    api.ask("GET /openapi.json")
        .refused(401, "credentials token");
    api.with(&format!("Mosaik-Ticket: {ticket}"))
        .send(put, 2)
        .refused(401, "");
    api.send(&format!("{put}?access_token={token}"), 2)
        .refused(400, "unknown parameter");
    shell.fails("credentials token server", 1, "issue no token");
    let brief = as_holder(&api, &shell, "web --expires-in 1s");
    until("the token expires", || {
        brief.ask("GET /maps/m/entries/k").status == 401
    });

    api.ask(&format!("GET /maps/m/events?access_token={token}"))
        .refused(401, "within a day");
    let for_urls = shell
        .output("credentials token web --expires-in 1d")
        .remove(0);
    for (revocation, status) in [
        ("revoke % web --all", 403),
        ("credentials revoke % web", 401),
    ] {
        let mut streams = ["/maps/m/events", "/topics/t/events"]
            .map(|path| api.follow(&format!("{path}?access_token={for_urls}")));
        for events in &mut streams {
            events.expect("ready");
        }
        shell.output(&revocation.replace('%', ADMIN));
        for mut events in streams {
            let last = core::iter::from_fn(|| events.try_next()).last().unwrap();
            assert_eq!((&*last.0, &last.1["status"]), ("problem", &json!(status)));
        }
        bearing(&token).send(put, 2).refused(status, "");
        shell.output(&format!("grant {ADMIN} web --manage *"));
    }
    assert_eq!(
        as_holder(&api, &shell, "admin")
            .ask("GET /maps/m/entries/k")
            .ok(),
        1
    );
}

// Guarantees: W2
#[test]
fn ticket_rules_take_the_callers_ticket_and_never_the_gateways() {
    let shell = Shell(Place::new());
    shell.output("credentials init root");
    save(&shell, "keys", "ticket key --id 1 key");
    let ticket = |id: &str| {
        shell
            .output(&format!(
                "ticket issue --key key --peer {id} --issuer office"
            ))
            .concat()
    };
    for (name, holder) in [("server", "--server"), ("admin", "--admin Ada")] {
        save(&shell, name, &format!("credentials issue root {holder}"));
        let id = shell
            .output(&format!("id --create --identity-file {name}.id"))
            .concat();
        fs::write(shell.0.file(&format!("{name}.jwt")), ticket(&id)).unwrap();
    }
    let rule = "keys=keys,issuer=office";
    let own = |name: &str| {
        format!("-n shop --credentials {name} --identity-file {name}.id --ticket {name}.jwt")
    };
    let server = shell.start(&format!(
        "server {} --data-dir a --validator {rule} --http 127.0.0.1:0",
        own("server")
    ));
    let (api, admin) = (Api::of(&server), own("admin"));
    for line in [
        "map set % m k 1",
        "queue push % q --key k job",
        "lock % l -- true",
        "topic configure % t",
    ] {
        shell.output(&line.replace('%', &format!("{admin} --require-ticket {rule}")));
    }
    let _handler = shell.start(&format!(
        "serve {admin} f --require-caller-ticket {rule} -- cat"
    ));

    let mut issuing = shell.start("credentials token admin");
    issuing.succeed(seconds(60));
    let without = api.with(&format!(
        "Authorization: Bearer {}",
        issuing.lines().concat()
    ));
    let id = says(&issuing, "has the id ")
        .split("has the id ")
        .nth(1)
        .unwrap()[..64]
        .to_owned();
    let with = without.with(&format!("Mosaik-Ticket: {}", ticket(&id)));
    let borrowed = without.with(&format!(
        "Mosaik-Ticket: {}",
        fs::read_to_string(shell.0.file("server.jwt")).unwrap()
    ));
    with.wait_for_function("f");
    for (line, body) in [
        ("GET /maps/m/entries/k", ""),
        ("PUT /maps/m/entries/k", "2"),
        ("POST /queues/q/claims", ""),
        ("POST /locks/l/claims", ""),
        ("POST /topics/t/items", "1"),
        ("POST /functions/f/calls", "\"tea\""),
    ] {
        with.send(line, body).ok();
        without.send(line, body).refused(403, "");
        borrowed.send(line, body).refused(403, "");
    }
}

#[test]
fn without_credentials_only_this_machine_and_listed_pages_are_served() {
    let (shell, _server, api) = single();
    shell.fails("gateway -n shop --http 0.0.0.0:0", 2, "only on loopback");
    shell.fails(
        "server -n other --data-dir b --http 0.0.0.0:0",
        2,
        "only on loopback",
    );
    shell.fails("gateway -n shop --http 0 --http-origin *", 2, "one origin");
    let put = "PUT /maps/m/entries/k";
    api.with("Host: shop.example")
        .send(put, 1)
        .refused(403, "Host");
    api.with("Authorization: Bearer x")
        .send(put, 1)
        .refused(401, "no credentials");
    let (_gateway, open) = gateway(
        &shell,
        "--http-open --http-origin HTTPS://Shop.Example:443/",
    );
    for (api, origin) in [
        (&api, "https://shop.example"),
        (&open, "https://shop.example.evil"),
        (&open, "null"),
    ] {
        let response = api.with(&format!("Origin: {origin}")).send(put, 1);
        assert_eq!(response.header("access-control-allow-origin"), None);
        response.refused(403, "--http-origin");
    }
    let page = open
        .with("Host: shop.example")
        .with("Origin: https://shop.example");
    let asked = page
        .with("Access-Control-Request-Headers: if-match")
        .ask("OPTIONS /maps/m/entries/k");
    assert_eq!(
        asked.header("access-control-allow-headers"),
        Some("if-match")
    );
    for response in [asked, page.ask("GET /maps/m/entries/k"), page.send(put, 1)] {
        assert_eq!(
            response.header("access-control-allow-origin"),
            Some("https://shop.example")
        );
    }
}

#[test]
fn https_uses_the_certificate_from_pem_files() {
    if !testkit::programs::has("curl") {
        return;
    }
    let shell = Shell(Place::new());
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    for (file, label, der) in [
        ("cert", "CERTIFICATE", &issued.cert.der()[..]),
        ("key", "PRIVATE KEY", &issued.signing_key.serialize_der()),
    ] {
        let pem = format!(
            "\u{feff}-----BEGIN {label}-----\r\n{}\r\n-----END {label}-----\r\n",
            data_encoding::BASE64.encode(der)
        );
        let saved = match file {
            "key" => pem.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            _ => pem.clone().into_bytes(),
        };
        fs::write(shell.0.file(file), saved).unwrap();
        fs::write(
            shell.0.file(&format!("{file}.plain")),
            pem.trim_start_matches('\u{feff}'),
        )
        .unwrap();
    }
    shell.fails(
        "gateway -n shop --http 0 --http-cert key --http-key cert",
        1,
        "BEGIN CERTIFICATE",
    );
    let (server, api) = server(&shell, "a", 1, "--http-cert cert --http-key key");
    says(&server, "the server is ready");
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--show-error", "--data", "1", "--cacert"])
        .arg(shell.0.file("cert.plain"))
        .arg(format!("https://{}/topics/t/items", api.address));
    let mut curl = Process::start(piped(without_proxies(&mut curl)));
    curl.succeed(seconds(60));
    assert_eq!(curl.lines(), [r#"{"offset":0}"#]);
}

#[test]
fn a_suggested_grant_is_safe_to_copy() {
    let (shell, _server, api) = secured();
    service(&shell, "web", "--read web/*");
    let web = as_holder(&api, &shell, "web");
    web.ask("GET /map/entries?name=a*")
        .refused(403, "for every name with this prefix");
    web.ask("GET /map/entries?name=a%E2%80%AEb")
        .refused(403, "'a?b'");
}
