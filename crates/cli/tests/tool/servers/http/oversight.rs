//! What an operator can see and undo at a secured gateway: who answers calls, refusals, adoption, and single tokens.

use {
    super::{
        super::credentials::{ADMIN, save},
        Api,
        access::{as_holder, secured},
        gateway, server,
    },
    crate::{
        map::{Shell, says, stop},
        tool::Place,
    },
    std::{
        collections::BTreeSet, fs, net::TcpListener, os::unix::process::CommandExt,
        process::Command,
    },
    testkit::{Process, until},
};

const PUT: &str = "PUT /maps/prices/entries/tea";

fn issue(shell: &Shell, service: &str) {
    save(
        shell,
        service,
        &format!("credentials issue root --service {service}"),
    );
}

fn with_files(mode: &str) -> Shell {
    let shell = Shell(Place::new());
    shell.output("credentials init root");
    save(
        &shell,
        "server",
        format!("credentials issue root --server {mode}").trim(),
    );
    save(&shell, "admin", "credentials issue root --admin");
    issue(&shell, "web");
    shell
}

fn ready(shell: &Shell, options: &str) -> (Process, Api) {
    let (server, api) = server(shell, "a", 1, &format!("--credentials server {options}"));
    says(&server, "the server is ready");
    (server, api)
}

fn shows(shell: &Shell, section: &str, text: &str) -> bool {
    shell
        .output(&format!("inspect {section}"))
        .concat()
        .contains(text)
}

#[test]
fn calls_reach_only_the_named_services_and_rivals_are_reported_otherwise() {
    let shell = with_files("");
    let (_server, strict) = ready(&shell, "--require-service Billing");
    let (process, open) = gateway(&shell, "--credentials web");
    let [strict, open] = [strict, open].map(|api| as_holder(&api, &shell, "web"));
    shell.output(&format!("grant {ADMIN} web --write charge"));
    let serve = |service: &str| {
        issue(&shell, service);
        shell.output(&format!("grant {ADMIN} {service} --work charge"));
        shell.start(&format!(
            "serve -n shop --credentials {service} charge -- echo {service}"
        ))
    };
    let call = |api: &Api, query: &str| {
        api.send(&format!("POST /functions/charge/calls?{query}"), "\"card\"")
    };
    let wait =
        |api: &Api, query: &str| until("the handler answers", || call(api, query).status == 200);

    let other = serve("other");
    wait(&open, "require_service=other");
    call(&strict, "").refused(404, "of the service billing");
    let _billing = serve("billing");
    for (api, query, expected) in [
        (&strict, "", "billing"),
        (&strict, "require_service=other,billing", "billing"),
        (&open, "require_service=Billing,+absent", "billing"),
        (&open, "require_service=other", "other"),
    ] {
        wait(api, query);
        // Keys spread the calls over all handlers.
        for nth in 0..16 {
            let key = format!("{nth}-{query}");
            let answer = call(&api.with(&format!("Idempotency-Key: {key}")), query).ok();
            assert_eq!(answer.as_str().unwrap().trim(), expected, "{query}");
        }
    }
    call(&strict, "require_service=other").refused(403, "--require-service");
    call(&open, "require_service=").refused(400, "not a valid name");
    call(&open, "require_service=absent").refused(404, "of the service absent");

    let is_reported = || shows(&shell, "problems", "contested function");
    assert!(!is_reported());
    call(&open, "").ok();
    says(
        &process,
        r#"service "billing" and service "other" serve "charge""#,
    );
    until("the rivals are reported", is_reported);
    stop(other);
    until("the report ends", || !is_reported());
}

#[test]
fn a_service_cannot_be_required_without_credentials() {
    let shell = Shell(Place::new());
    for (name, why) in [
        ("billing", "needs --credentials"),
        ("a,b", "not a valid name"),
    ] {
        shell.fails(
            &format!("gateway -n shop --http 127.0.0.1:0 --require-service {name}"),
            2,
            why,
        );
    }
    let (_gateway, api) = gateway(&shell, "");
    api.send("POST /functions/charge/calls?require_service=billing", 1)
        .refused(403, "--credentials");
}

#[test]
fn report_only_serves_local_callers_without_a_token_until_the_line_is_removed() {
    let shell = with_files("--report-only");
    let (server, local) = ready(&shell, "");
    save(
        &shell,
        "gateway",
        "credentials issue root --service gateway --report-only",
    );
    let (_gateway, open) = gateway(&shell, "--credentials gateway --http-open");
    let [foreign, open] = [&local, &open].map(|api| api.with("Host: shop.example"));
    let admin = as_holder(&foreign, &shell, "admin");
    for api in [&local, &open, &admin] {
        api.send(PUT, 1).ok();
    }
    says(&server, "would refuse: a gateway's caller");
    foreign.send(PUT, 2).refused(401, "--http-open");
    // Only root can start a process as another user.
    if rustix::process::geteuid().is_root() && testkit::programs::has("curl") {
        for (api, status) in [(&local, "401"), (&open, "200")] {
            let mut curl = Command::new("curl");
            curl.args([
                "-qs",
                "--noproxy",
                "*",
                "-o",
                "/dev/null",
                "-w",
                "%{http_code}",
            ])
            .arg(format!("http://{}/maps/prices/entries/tea", api.address));
            let output = curl.uid(65_534).current_dir("/").output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), status);
        }
    }
    local
        .with("Authorization: Bearer wrong")
        .send(PUT, 2)
        .refused(401, "malformed");

    let mut events = local.follow("/maps/prices/events");
    events.expect("ready");
    for (file, api) in [("gateway", &open), ("server", &local)] {
        let path = shell.0.file(file);
        let enforced = fs::read_to_string(&path)
            .unwrap()
            .replace("report-only", "");
        fs::write(path, enforced).unwrap();
        until("a token is needed", || {
            api.ask("GET /maps/prices/entries/tea").status == 401
        });
    }
    let last = core::iter::from_fn(|| events.try_next()).last().unwrap();
    assert_eq!(last.1["status"], 401);
    admin.send(PUT, 3).ok();
}

#[test]
fn every_refusal_is_counted_and_no_service_floods_the_log() {
    let shell = with_files("");
    let address = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let (server, api) = ready(&shell, &format!("--metrics {address}"));
    let metrics = Api {
        address: address.to_string(),
        prefix: "",
        headers: String::new(),
    };
    let count = |reason: &str| {
        let page = metrics.ask("GET /metrics").ok();
        let mut lines = page.as_str().unwrap().lines();
        let line = lines
            .find(|line| line.starts_with("mosaik_credentials_refused") && line.contains(reason));
        line.map_or(0, |line| {
            line.rsplit(' ').next().unwrap().parse::<u32>().unwrap()
        })
    };
    shell.output(&format!("grant {ADMIN} web --write prices"));
    let web = as_holder(&api, &shell, "web");
    web.send(PUT, 1).ok();
    shell.output("map set MAP --credentials web tea 2");
    assert_eq!(count(""), 0);

    for number in 0..40 {
        web.ask(&format!("GET /maps/m{}/entries/k", number / 2))
            .refused(403, "lacks the right");
        api.send(PUT, 2).refused(401, "");
    }
    assert_eq!([count("not_allowed"), count("unauthenticated")], [40, 40]);
    says(
        &server,
        "refused a request: a gateway's caller: it has no token",
    );
    let said = server.said();
    let named = said
        .iter()
        .filter(|line| line.contains(r#"refused a request: service "web""#));
    let names: BTreeSet<_> = named.map(|line| line.split('"').nth(3)).collect();
    assert!((1..=10).contains(&names.len()), "{said:#?}");

    issue(&shell, "other");
    for (command, logged) in [
        ("grant other --manage prices", "is no admin"),
        ("topic pub orders tea", r#"on "orders""#),
        ("queue push jobs tea", r#"on "jobs""#),
        ("drop prices --yes", r#"on "prices""#),
    ] {
        shell.fails(&format!("{command} -n shop --credentials other"), 1, logged);
        assert!(says(&server, logged).contains(r#"refused a request: service "other""#));
    }
    assert!(shows(&shell, "refusals", "is no admin"));
}

#[test]
fn one_token_is_revoked_by_its_file_or_its_id() {
    let (shell, _server, built_in) = secured();
    issue(&shell, "web");
    shell.output(&format!("grant {ADMIN} web --write prices"));
    let (_gateway, separate) = gateway(&shell, "--credentials web");
    let kept = as_holder(&separate, &shell, "web");
    for is_by_id in [false, true] {
        let token = shell.output("credentials token web").concat();
        fs::write(shell.0.file("cut"), &token[..token.len() - 9]).unwrap();
        shell.fails(&format!("credentials revoke {ADMIN} cut"), 1, "cut off");
        fs::write(
            shell.0.file("leaked"),
            format!("\u{feff}Bearer {token}\r\n"),
        )
        .unwrap();
        let shown = shell.output("credentials inspect leaked");
        assert_eq!(shown[0], r#"holder   service "web""#);
        assert!(!shown.concat().contains(&token[7..40]));
        let argument = if is_by_id {
            shown[1].rsplit(' ').next().unwrap()
        } else {
            "leaked"
        };
        shell.fails(
            &format!("credentials revoke -n shop --credentials web {argument}"),
            1,
            "no admin",
        );

        let callers =
            [&built_in, &separate].map(|api| api.with(&format!("Authorization: Bearer {token}")));
        callers[0].send(PUT, 1).ok();
        let mut events = callers[1].follow("/maps/prices/events");
        events.expect("ready");
        shell.output(&format!("credentials revoke {ADMIN} {argument}"));
        let last = core::iter::from_fn(|| events.try_next()).last().unwrap();
        assert_eq!(last.0, "problem");
        for api in callers {
            until("the token ends", || api.send(PUT, 2).status == 401);
            api.send(PUT, 2).refused(401, "has been revoked");
        }
        kept.send(PUT, 3).ok();
    }
}

#[test]
fn a_rotation_announces_the_end_of_tokens_and_spares_those_from_its_second_step() {
    let (shell, server, api) = secured();
    says(&shell.feed("credentials token admin", "", 0), "rotated");
    let rotate = |line: &str| {
        says(&shell.feed(line, "", 0), "warning: bearer tokens");
        save(&shell, "server", "credentials issue root --server");
    };
    let old = as_holder(&api, &shell, "admin");
    rotate("credentials rotate root");
    says(&server, "reloaded the credentials");
    save(&shell, "admin", "credentials issue root --admin");
    let new = as_holder(&api, &shell, "admin");
    old.send(PUT, 1).ok();
    rotate("credentials rotate root --finish");
    until("the old token ends", || old.send(PUT, 1).status == 401);
    until("the new token works", || new.send(PUT, 2).status == 204);
}
