//! Tests of the overview that all views share, through `mosaik inspect --json`.

use {
    crate::{
        map::{Shell, says, stop},
        planted::{HOSTILE, NETWORK, PAYLOAD, PROBLEMS, Planted},
        servers::server,
        tool::Place,
    },
    mosaik::{
        Network, SecretKey,
        network::Preset,
        tickets::{ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder},
    },
    serde_json::Value,
    testkit::{Process, seconds},
};

/// Starts `mosaik inspect --json --watch`.
pub(crate) fn watch(place: &Place, args: &[&str]) -> Process {
    place.run(&[&["inspect", "--json", "--watch"], args].concat())
}

/// Waits for an overview that satisfies `is_wanted`.
pub(crate) fn wait_for(watch: &Process, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let latest = |lines: &[String]| serde_json::from_str(lines.last()?).ok();
    let found = watch.written_within(seconds(60), |lines| latest(lines).filter(&is_wanted));
    found.unwrap_or_else(|| panic!("{:?} {:?}", watch.lines().last(), watch.said()))
}

/// Finds the row of a section whose `field` is `value`. Returns `null` if there is none.
pub(crate) fn row<'v>(overview: &'v Value, section: &str, field: &str, value: &str) -> &'v Value {
    let rows = overview[section].as_array().expect("a section");
    let found = rows.iter().find(|row| row[field] == value);
    found.unwrap_or(&Value::Null)
}

fn check(place: &Place, network: &str) -> (Option<i32>, String) {
    let mut check = place.run(&["inspect", "--check", "-n", network]);
    (check.wait(seconds(30)).code(), check.lines().join("\n"))
}

// Guarantees: I1
#[test]
fn planted_problems_are_reported_by_name_and_without_payloads() {
    Planted::run_if_asked();
    let place = Place::new();
    let _planted = Planted::start(&place);
    let watch = watch(&place, &["-n", NETWORK]);
    let overview = wait_for(&watch, |overview| {
        PROBLEMS.iter().all(|(kind, subject)| {
            let problem = row(overview, "problems", "kind", kind);
            problem["subject"] == *subject && problem["severity"] == "error"
        })
    });
    let problem = |kind| row(&overview, "problems", "kind", kind);
    for (kind, node) in [
        ("slow consumer", "warehouse"),
        ("lost majority", "shop"),
        ("expired ticket", "billing"),
        ("type mismatch", "warehouse"),
        ("hung handler", "billing"),
    ] {
        assert_eq!(problem(kind)["nodes"][0], node, "{overview}");
    }
    let detail = problem("type mismatch")["detail"].to_string();
    assert!(detail.contains("celsius"), "{detail}");
    let orders = row(&overview, "streams", "name", "orders");
    assert!(orders["lag"].as_u64() > Some(10), "{orders}");
    assert!(orders["items_per_s"].as_f64() > Some(1.0), "{orders}");
    assert_eq!(orders["flows"][0]["to"], "warehouse");
    let checkout = row(&overview, "functions", "name", "checkout");
    assert!(checkout["errors"].as_u64() >= Some(2), "{checkout}");
    assert!(checkout["p50_ms"].as_f64() > Some(1_000.0), "{checkout}");
    let prices = row(&overview, "groups", "name", "prices");
    assert!(
        prices["leader"].is_null() && prices["voters"] == 3,
        "{prices}"
    );
    let refusal = row(&overview, "refusals", "peer", "warehouse");
    assert_eq!(refusal["subject"], "stream readings");
    let wait = row(&overview, "waits", "node", "warehouse");
    assert_eq!(wait["subject"], "producers of readings");
    let hostile = row(
        &overview,
        "nodes",
        "name",
        &HOSTILE.escape_debug().to_string(),
    );
    assert_eq!(hostile["tags"][0], hostile["name"], "{overview}");
    let text = watch.lines().concat();
    // A JWT starts with `eyJ`.
    assert!(!text.contains(PAYLOAD) && !text.contains("eyJ"), "{text}");
    assert_eq!(check(&place, NETWORK).0, Some(1));
}

#[test]
fn suspended_and_killed_nodes_are_marked_and_affect_only_their_network() {
    let place = Place::new();
    let start = |network| place.run(&["sub", "-n", network, "--preset", "isolated", "news"]);
    let (_healthy, mut faulty) = (start("healthy"), start("faulty"));
    let watch = watch(&place, &[]);
    let states = |overview: &Value| {
        let state = |network| row(overview, "nodes", "network", network)["state"].clone();
        [state("healthy"), state("faulty")]
    };
    wait_for(&watch, |overview| states(overview) == ["up", "up"]);
    faulty.signal("STOP");
    wait_for(&watch, |overview| states(overview) == ["up", "silent"]);
    assert_eq!(check(&place, "healthy").0, Some(0));
    let (code, text) = check(&place, "faulty");
    assert!(
        code == Some(1) && text.contains("unresponsive node"),
        "{text}"
    );
    faulty.signal("CONT");
    wait_for(&watch, |overview| states(overview) == ["up", "up"]);
    faulty.kill();
    wait_for(&watch, |overview| states(overview) == ["up", "dead"]);
    assert_eq!(check(&place, "faulty").0, Some(1), "no node answers");
}

#[test]
fn nodes_elsewhere_answer_only_to_the_right_ticket() {
    let (place, runtime) = (
        Place::keyed(),
        tokio::runtime::Runtime::new().expect("a runtime"),
    );
    let (key, other_key) = (EdDsaSigningKey::random(), EdDsaSigningKey::random());
    // These nodes do not use the tool's runtime directory, as if they ran on another machine.
    let builder = || {
        Network::builder("far")
            .with_preset(Preset::Isolated)
            .with_network_key(testkit::NETWORK_KEY)
    };
    let open = builder()
        .with_name("open")
        .allow_inspection(Jwt::with_key(key.verifying_key()));
    let open = runtime.block_on(open.build()).expect("a network");
    let closed = runtime
        .block_on(builder().with_name("closed").build())
        .expect("a network");
    let met = runtime.block_on(closed.discovery().sync_with(open.local().addr()));
    met.expect("the nodes meet");
    let address = open
        .local()
        .addr()
        .ip_addrs()
        .next()
        .copied()
        .expect("an address");
    let peer = format!("{}@{address}", open.local().id());
    let inspect = |number: u8, key: EdDsaSigningKey| {
        let tickets = JwtTicketBuilder::new(key).expires_in(ChronoDuration::hours(1));
        let ticket = tickets.build(&SecretKey::from_bytes(&[number; 32]).public());
        let (file, identity) = (
            place.file(&format!("{number}.jwt")),
            place.identity(&format!("{number:02x}").repeat(32)),
        );
        std::fs::write(&file, ticket.data()).expect("a file");
        let file = file.to_str().expect("UTF-8");
        watch(
            &place,
            &[
                "-n",
                "far",
                "--preset",
                "isolated",
                "-p",
                &peer,
                "--identity-file",
                &identity,
                "--ticket",
                file,
            ],
        )
    };
    let (operator, stranger) = (inspect(1, key), inspect(2, other_key));
    let short = |network: &Network| network.local().id().fmt_short().to_string();
    let overview = wait_for(&operator, |overview| {
        row(overview, "nodes", "name", "open")["state"] == "up"
            && row(overview, "nodes", "name", &short(&closed))["state"] == "uninspected"
            && row(overview, "refusals", "node", "open")["subject"] == "function mosaik.inspect"
    });
    let node = row(&overview, "nodes", "name", "open");
    assert_eq!(node["is_local"], false);
    assert_eq!(node["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(
        node["commit"].as_str().unwrap_or_default(),
        open.inspect().commit
    );
    wait_for(&stranger, |overview| {
        let note = &row(overview, "nodes", "name", &short(&open))["note"];
        note.as_str().is_some_and(|note| note.contains("tickets"))
    });
    assert!(!stranger.lines().concat().contains("\"open\""));
}

fn keeper(shell: &Shell, line: &str) -> Process {
    let keeper = shell.start(line);
    says(&keeper, "can be used");
    keeper
}

/// Runs a strict check that must exit with `code`, and print `text`.
#[track_caller]
fn assert_strict(shell: &Shell, options: &str, code: i32, text: &str) {
    let mut check = shell.start(format!("inspect --check --strict {options}").trim());
    let (status, output) = (check.wait(seconds(30)), check.lines().join("\n"));
    assert!(
        status.code() == Some(code) && output.contains(text),
        "{status}: {output}"
    );
}

#[test]
fn a_killed_durable_keeper_fails_the_check_whatever_else_runs() {
    const KEEP: &str = "map keep MAP --data-dir data";
    let shell = Shell(Place::new());
    let assert_missed = || assert_strict(&shell, "", 1, "no other durable voter answers");
    drop(keeper(&shell, KEEP));
    assert_missed();
    let _unrelated = keeper(&shell, "map keep -n other prices --data-dir other");
    assert_missed();
    let in_memory = shell.start("map keep MAP");
    let reader = shell.start("map watch MAP");
    wait_for(&watch(&shell.0, &[]), |overview| {
        ["mosaik map keep", "mosaik map watch"].iter().all(|name| {
            let mut nodes = overview["nodes"].as_array().into_iter().flatten();
            nodes.any(|node| {
                node["network"] == "shop"
                    && node["state"] == "up"
                    && node["name"]
                        .as_str()
                        .is_some_and(|own| own.starts_with(name))
            })
        })
    });
    assert_missed();
    drop((in_memory, reader));
    let restarted = keeper(&shell, KEEP);
    assert_strict(&shell, "--expect 2", 0, "ok");
    assert_strict(&shell, "--expect 3", 1, "missing node");
    drop(restarted);
    std::fs::rename(shell.0.file("data"), shell.0.file("retired")).expect("moved");
    assert_strict(&shell, "", 0, "ok");
}

/// Ends a server and a keeper of a map with `end`, beside a service that needs neither.
fn assert_unserved_until_restarted_or_forgotten(end: fn(Process)) {
    let shell = Shell(Place::new());
    let _service = shell.start("serve -n shop echo -- cat");
    let _other = shell.start("serve -n plain echo -- cat");
    let start = || {
        let keeper = keeper(&shell, "map keep -n plain prices --data-dir map");
        let server = server(&shell, "a", 1);
        says(&server, "the server is ready");
        [server, keeper]
    };
    let nodes = start();
    shell.output("map set MAP --role client tea 250");
    shell.output("map set -n plain prices tea 250");
    let watch = watch(&shell.0, &[]);
    let unserved = |overview: &Value| {
        let problems = overview["problems"].as_array().into_iter().flatten();
        let errors = problems
            .filter(|problem| problem["kind"] == "unserved data" && problem["severity"] == "error");
        errors.count()
    };
    watch.wait_lines(1);
    nodes.into_iter().for_each(end);
    wait_for(&watch, |overview| unserved(overview) == 2);
    for (network, directory) in [("shop", "a"), ("plain", "map")] {
        let (code, output) = check(&shell.0, network);
        assert_eq!(code, Some(1), "{output}");
        for part in [&format!("/{directory} - "), "mosaik keeper forget"] {
            assert!(output.contains(part), "{output}");
        }
        assert_eq!(
            output.matches("error   unserved data").count(),
            1,
            "{output}"
        );
        shell.fails(
            &format!("doctor -n {network}"),
            1,
            &format!("/{directory}: "),
        );
    }
    let nodes = start();
    wait_for(&watch, |overview| {
        overview["problems"] == Value::Array(Vec::new())
    });
    shell.output("doctor -n shop");
    nodes.into_iter().for_each(end);
    wait_for(&watch, |overview| unserved(overview) == 2);
    for remedy in shell.output("inspect problems") {
        if let Some(command) = remedy
            .split('`')
            .find(|part| part.starts_with("mosaik keeper forget"))
        {
            shell.output(&command.replace("mosaik ", ""));
        }
    }
    wait_for(&watch, |overview| unserved(overview) == 0);
}

#[test]
fn data_of_killed_nodes_is_an_error() {
    assert_unserved_until_restarted_or_forgotten(drop);
}

#[test]
fn data_of_stopped_nodes_is_an_error() {
    assert_unserved_until_restarted_or_forgotten(stop);
}

#[test]
fn every_view_says_that_it_has_not_seen_the_servers() {
    let [shell, container] = [(); 2].map(|()| Shell(Place::keyed()));
    let server = server(&shell, "a", 1);
    says(&server, "the server is ready");
    let invitation = says(&server, "join with --peer");
    let options = format!("-n shop --peer {}", invitation.rsplit(' ').next().unwrap());
    let _client = container.start(&format!("gateway {options} --http 127.0.0.1:0"));
    let watch = watch(&container.0, &[]);
    wait_for(&watch, |overview| {
        row(overview, "problems", "kind", "uninspected servers")["severity"] == "warning"
    });
    let diagnosis = container.output(&format!("doctor {options}")).concat();
    assert!(diagnosis.contains("their state is unknown"), "{diagnosis}");
    stop(server);
    wait_for(&watch, |overview| {
        row(overview, "problems", "kind", "no server")["severity"] == "error"
    });
    let (code, output) = check(&container.0, "shop");
    assert!(code == Some(1) && output.contains("no server"), "{output}");
    container.fails("doctor -n shop", 1, "no server has been seen");
}

#[test]
fn a_copy_that_comes_beside_a_stopped_keeper_is_an_error_until_either_is_gone() {
    let shell = Shell(Place::new());
    let ends: [(_, fn(Process)); 2] = [("map", drop), ("queue", stop)];
    for (kind, end) in ends {
        let keep = |directory| {
            keeper(
                &shell,
                &format!("{kind} keep -n shop {kind} --data-dir {kind}-{directory}"),
            )
        };
        // While the first directory is away, as if on another machine, nothing bars a second founding.
        stop(keep("new"));
        let [new, away] = ["new", "away"].map(|name| shell.0.file(&format!("{kind}-{name}")));
        std::fs::rename(&new, &away).unwrap();
        end(keep("old"));
        std::fs::rename(&away, &new).unwrap();
        let new = keep("new");
        assert_strict(&shell, "", 1, &format!("{kind}-old holds a copy"));
        let old = (kind == "map").then(|| keep("old"));
        if old.is_none() {
            std::fs::remove_dir_all(shell.0.file("queue-old")).unwrap();
        }
        testkit::until("the problem ends", || {
            !shell
                .output("inspect problems")
                .concat()
                .contains("second copy")
        });
        old.into_iter().chain([new]).for_each(stop);
    }
}

#[test]
fn a_suspended_or_stopped_keeper_is_not_called_dead() {
    let shell = Shell(Place::new());
    let keeper = keeper(&shell, "map keep MAP --data-dir data");
    shell.output("map set MAP apple 45");
    let reader = shell.start("map watch MAP");
    reader.wait_lines(1);
    let watch = watch(&shell.0, &[]);
    let remedy_while = |state| {
        let overview = wait_for(&watch, |overview| {
            !row(overview, "nodes", "state", state).is_null()
                && !row(overview, "problems", "kind", "lost majority").is_null()
        });
        row(&overview, "problems", "kind", "lost majority")["remedy"].to_string()
    };
    watch.wait_lines(1);
    keeper.signal("STOP");
    let remedy = remedy_while("silent");
    assert!(!remedy.contains("recover"), "{remedy}");
    keeper.signal("CONT");
    stop(keeper);
    remedy_while("stopped");
    assert!(!watch.lines().concat().contains("dead node"));
}

#[test]
fn jobs_and_holders_are_shown_and_jobs_under_other_settings_are_an_error() {
    const KEEP: &str = "queue keep -n shop jobs --data-dir data";
    let shell = Shell(Place::new());
    let _holder = shell.start("lock -n shop backup -- sleep 300");
    let first = keeper(&shell, KEEP);
    shell.output("queue push -n shop jobs bad");
    shell.output("queue work -n shop jobs --until-empty --max-attempts 1 -- false");
    shell.output(&format!("queue push -n shop jobs {PAYLOAD} {PAYLOAD}"));
    let watch = watch(&shell.0, &[]);
    let overview = wait_for(&watch, |overview| {
        let mut groups = overview["groups"].as_array().into_iter().flatten();
        groups.any(|group| group["locks"]["holders"][0] == "mosaik lock")
            && row(overview, "groups", "name", "jobs")["queue"]["oldest_ms"].as_u64() > Some(500)
    });
    assert!(!overview.to_string().contains(PAYLOAD));
    let shows = |line: &str, texts: &[&str]| {
        let output = shell.output(line).join("\n");
        assert!(texts.iter().all(|text| output.contains(text)), "{output}");
    };
    shows("inspect", &["DEPTH", "OLDEST", "DEAD", "HELD BY"]);
    shows(
        "group status",
        &[
            "depth 2  claimed 0  dead letters 1  oldest",
            "1 lock held by",
        ],
    );

    stop(first);
    let _second = shell.start(&format!("{KEEP} --min-voters 2"));
    wait_for(&watch, |overview| {
        row(overview, "problems", "kind", "stranded data")["severity"] == "error"
    });
    shows("group status data", &["error: stranded data"]);
    shows("group status --json data", &[r#""kind":"stranded data""#]);
}
