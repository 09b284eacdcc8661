//! Machines through the tool and a gateway. The test's own process is their server.

use {
    super::{
        super::{
            credentials::{READ, WRITE, save},
            succeeds,
        },
        Api,
        access::as_holder,
        gateway,
    },
    crate::{
        map::{Shell, says},
        tool::Place,
    },
    mosaik::{
        Network,
        keepers::{Role, Server},
        machines::{Config, Context, Machine, Member},
        network::Preset,
    },
    serde::{Deserialize, Serialize},
    serde_json::{Value, json},
    std::{collections::BTreeSet, sync::Arc},
    testkit::{Process, seconds, until, until_some},
    tokio::runtime::Runtime,
};

#[derive(Serialize, Deserialize)]
enum Change {
    Add { amount: u64 },
    Clear,
}

#[derive(Default, Serialize, Deserialize)]
struct Sum(u64);

impl Machine for Sum {
    type Answer = u64;
    type Command = Change;
    type Outcome = u64;
    type Output = ();
    type Query = ();

    fn apply(&mut self, change: Change, _: &mut Context<'_, Self>) -> u64 {
        self.0 = match change {
            Change::Add { amount } => self.0.saturating_add(amount),
            Change::Clear => 0,
        };
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

#[derive(Serialize, Deserialize)]
enum NewChange {
    Double,
    Add { amount: u64 },
    Clear,
}

/// The next build of [`Sum`].
#[derive(Default, Serialize, Deserialize)]
struct NewSum(u64);

impl Machine for NewSum {
    type Answer = u64;
    type Command = NewChange;
    type Outcome = u64;
    type Output = ();
    type Query = ();

    const VERSION: u32 = 2;

    fn apply(&mut self, change: NewChange, _: &mut Context<'_, Self>) -> u64 {
        self.0 = match change {
            NewChange::Double => self.0.saturating_mul(2),
            NewChange::Add { amount } => self.0.saturating_add(amount),
            NewChange::Clear => 0,
        };
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

/// Counts the commands of a shard, each of which is its own key. It panics at `boom`.
#[derive(Default, Serialize, Deserialize)]
struct Visits(u64);

impl Machine for Visits {
    type Answer = u64;
    type Command = String;
    type Outcome = u64;
    type Output = ();
    type Query = String;

    fn key(city: &String) -> Option<&str> {
        Some(city)
    }

    fn query_key(city: &String) -> Option<&str> {
        Some(city)
    }

    fn apply(&mut self, city: String, cx: &mut Context<'_, Self>) -> u64 {
        self.0 += 1;
        if city == "fuse" {
            cx.at(cx.time(), "fuse", &"boom".to_owned());
        }
        assert!(city != "boom", "a secret");
        self.0
    }

    fn query(&self, _: String) -> u64 {
        self.0
    }
}

/// A secured server with a member of the machine `sum`, and a gateway that has every right.
pub(super) struct Host {
    member: Option<Member<Sum>>,
    pub(super) api: Api,
    _gateway: Process,
    /// The option with which the tool finds the server.
    seed: String,
    network: Arc<Network>,
    runtime: Runtime,
    pub(super) shell: Shell,
}

impl Host {
    pub(super) fn start() -> Self {
        let (shell, runtime) = (Shell(Place::keyed()), Runtime::new().unwrap());
        shell.output("credentials init root");
        save(&shell, "server", "credentials issue root --server");
        save(&shell, "admin", "credentials issue root --admin Ada");
        let node = Network::builder("shop")
            .with_name("host")
            .with_preset(Preset::Isolated)
            .with_network_key(testkit::NETWORK_KEY)
            .with_addresses(BTreeSet::from(["127.0.0.1:0".parse().unwrap()]))
            .with_role(Role::Keeper { of: 1 })
            .with_data_dir(shell.0.file("data"))
            .with_credentials_file(shell.0.file("server"));
        let network = Arc::new(succeeds(&runtime, node.build()));
        let local = network.local().addr();
        let seed = format!("--peer {}@{}", local.id, local.ip_addrs().next().unwrap());
        let (gateway, api) = gateway(&shell, &format!("{seed} --credentials admin"));
        let member = runtime.block_on(async { Member::new(&network, "sum") });
        let member = member.unwrap();
        let serving = Arc::clone(&network);
        runtime.spawn(async move { Server::new().run(&serving).await });
        succeeds(&runtime, member.online());
        let admin = as_holder(&api, &shell, "admin");
        until("the gateway knows the machine", || {
            admin.ask("GET /machines/sum").status == 200
        });
        Self {
            member: Some(member),
            api,
            _gateway: gateway,
            seed,
            network,
            runtime,
            shell,
        }
    }

    /// Returns the tool's arguments, in which `%` stands for those that join the network.
    pub(super) fn line(&self, holder: &str, line: &str) -> String {
        let options = format!("-n shop {} --credentials {holder}", self.seed);
        line.replace('%', &options)
    }

    fn output(&self, line: &str) -> String {
        self.shell.output(&self.line("admin", line)).join("\n")
    }

    fn fails(&self, line: &str, code: i32, text: &str) {
        self.shell.fails(&self.line("admin", line), code, text);
    }
}

#[test]
fn the_tool_and_a_gateway_use_a_machine_through_its_upgrade() {
    let mut host = Host::start();
    let api = as_holder(&host.api, &host.shell, "admin");
    let (execute, query) = ("POST /machines/sum/commands", "POST /machines/sum/queries");
    let add = |amount: Value| json!({ "Add": { "amount": amount } });

    // The tool and the gateway share the ids of one holder.
    let first = format!("machine execute % sum --id first {}", add(json!(2)));
    assert_eq!(host.output(&first), "2");
    let keyed = api.with("Idempotency-Key: first");
    assert_eq!(keyed.send(execute, add(json!(2))).ok(), 2);
    keyed.send(execute, add(json!(3))).refused(409, "id");
    host.fails("machine execute % sum --id first Clear", 1, "has not run");
    host.fails("machine execute % sum Clear --id |  ", 2, "blank");
    assert_eq!(host.output("machine query % sum"), "2");
    let large = json!(u64::MAX.to_string());
    assert_eq!(api.send(execute, add(large.clone())).ok(), large);
    assert_eq!(api.ask(query).ok(), large);
    let piped = host.line("admin", "machine execute % sum");
    let typed = host.shell.feed(&piped, "\u{feff} Clear\r\n", 0);
    assert_eq!(typed.lines(), ["0"]);
    says(&host.shell.feed(&piped, "", 2), "it is empty");

    let misfit = api.send(execute, add(json!(-1))).refused(422, "u64");
    assert_eq!(misfit["field"], "Add.amount");
    api.ask("GET /machines/other").refused(404, "no running");
    host.fails("machine show % other --timeout 1", 124, "unavailable");
    host.fails(
        "machine show % other",
        124,
        "waiting for the machine: no server has a member",
    );
    let document = api.ask("GET /openapi.json").ok();
    let schema = &document["paths"]["/machines/sum/commands"]["post"]["requestBody"];
    assert!(schema.to_string().contains("MachinesSum.Value"), "{schema}");
    host.fails("machine activate % sum 2 --timeout 1", 4, "host");

    host.member = None;
    let _entered = host.runtime.enter();
    let upgraded = until_some("the old member has stopped", || {
        Member::<NewSum>::new(&host.network, "sum").ok()
    });
    succeeds(&host.runtime, upgraded.online());
    let groups = host.output("inspect groups %");
    assert!(
        groups.contains("1  1 of 1 can run 2") && groups.contains("  1-2"),
        "{groups}"
    );
    host.fails("machine execute % sum Double", 2, "was not sent");
    api.send(execute, json!("Double")).refused(422, "Double");
    host.output("machine activate % sum 2");
    assert_eq!(api.send(execute, json!("Double")).ok(), 0);
    let shown: Value = serde_json::from_str(&host.output("machine show % sum --json")).unwrap();
    assert_eq!(shown["version"], 2);
    assert_eq!(api.ask("GET /machines/sum").ok(), shown);
}

#[test]
fn a_key_chooses_the_same_shard_in_rust_the_tool_and_a_gateway() {
    let host = Host::start();
    let api = as_holder(&host.api, &host.shell, "admin");
    let _entered = host.runtime.enter();
    let config = Config::default().with_shards(16);
    let member = Member::<Sum>::with_config(&host.network, "sums", &config).unwrap();
    succeeds(&host.runtime, member.online());
    until("the gateway knows the machine", || {
        api.ask("GET /machines/sums").status == 200
    });
    let add = json!({ "Add": { "amount": 2 } });
    assert_eq!(
        host.output(&format!("machine execute % sums --key Zürich {add}")),
        "2"
    );
    assert_eq!(
        api.send("POST /machines/sums/commands?key=Z%C3%BCrich", &add)
            .ok(),
        4
    );
    assert_eq!(host.output("machine query % sums --key Zürich"), "4");
    assert_eq!(api.ask("POST /machine/queries?name=sums&key=Bern").ok(), 0);
    let shard = succeeds(&host.runtime, member.shard("Zürich"));
    assert_eq!(succeeds(&host.runtime, shard.query(())), 4);

    host.fails(
        "machine execute % sums Clear",
        2,
        "has 16 shards; name a key",
    );
    host.fails("machine query % sums", 2, "name a key");
    api.send("POST /machines/sums/commands", &add)
        .refused(409, "name a key");
    api.ask("POST /machines/sums/queries")
        .refused(409, "name a key");
    // Every key belongs to a machine without shards.
    assert_eq!(host.output("machine query % sum --key any"), "0");
    assert_eq!(api.ask("POST /machines/sum/queries?key=any").ok(), 0);
    host.output("machine activate % sums 1");
}

#[test]
fn the_tool_and_a_gateway_follow_a_machines_keys_and_report_a_skipped_command() {
    let host = Host::start();
    let api = as_holder(&host.api, &host.shell, "admin");
    let _entered = host.runtime.enter();
    let config = Config::default().with_shards(16);
    let member = Member::<Visits>::with_config(&host.network, "visits", &config).unwrap();
    succeeds(&host.runtime, member.online());
    until("the gateway knows the machine", || {
        api.ask("GET /machines/visits").status == 200
    });
    let (execute, query) = (
        "POST /machines/visits/commands",
        "POST /machines/visits/queries",
    );
    assert_eq!(host.output("machine execute % visits Zürich"), "1");
    assert_eq!(api.send(execute, json!("Zürich")).ok(), 2);
    assert_eq!(host.output("machine query % visits Zürich"), "2");
    assert_eq!(host.output("machine query % visits Bern"), "0");
    assert_eq!(api.send(query, json!("Zürich")).ok(), 2);

    host.fails(
        "machine execute % visits --key Bern Zürich",
        2,
        "has not run",
    );
    let wrong = api.send(&format!("{execute}?key=Bern"), json!("Zürich"));
    assert_eq!(
        wrong.refused(409, "Zürich")["type"],
        "urn:mosaik:wrong-shard"
    );

    // A caller whose command has panicked is throttled, so the tool acts for another one.
    save(
        &host.shell,
        "guide",
        "credentials issue root --service guide",
    );
    host.output("grant % guide --write visits");
    let before = api.send(query, json!("boom")).ok();
    let panics = host.line("guide", "machine execute % visits boom");
    host.shell.fails(&panics, 1, "and had no effect");
    assert_eq!(api.send(query, json!("boom")).ok(), before);
    let skipped = api.send(execute, json!("boom")).refused(422, "machines.rs");
    assert_eq!(skipped["type"], "urn:mosaik:skipped");
    assert_eq!(skipped["has_run"], false);
    assert!(!skipped.to_string().contains("a secret"), "{skipped}");

    // A timer's panic pauses its shard. The tool has no timeout, so it must say why it waits.
    host.output("machine execute % visits fuse");
    until("the shard pauses", || {
        let problems = host.network.inspect().problems;
        problems
            .iter()
            .any(|problem| problem.kind == "paused shard")
    });
    for verb in ["execute", "query"] {
        let line = host.line("admin", &format!("machine {verb} % visits fuse"));
        let waiting = host.shell.start(&line);
        waiting.wait_said("the cause", |line| {
            line.contains("has no caller").then_some(())
        });
    }
}

// Guarantees: M10
#[test]
fn the_tool_and_a_gateway_read_filter_and_follow_the_history_until_it_is_purged() {
    let host = Host::start();
    let api = as_holder(&host.api, &host.shell, "admin");
    save(&host.shell, "till", "credentials issue root --service till");
    host.output("grant % till --write sum");
    let followed = host
        .shell
        .start(&host.line("admin", "machine history % sum --follow"));
    api.send(
        "POST /machines/sum/commands",
        json!({ "Add": { "amount": 7_654_321 } }),
    )
    .ok();
    host.shell
        .output(&host.line("till", "machine execute % sum Clear"));
    until("both commands are printed", || followed.lines().len() == 2);

    let page = api.ask("GET /machines/sum/history").ok();
    let [add, clear] = [0, 1].map(|nth| &page["commands"][nth]);
    assert_eq!(
        (&add["outcome"], &clear["sender"]),
        (&json!(7_654_321), &json!("till"))
    );
    let from_index = [
        format!("--from {}", clear["index"]),
        format!("from={}", clear["index"]),
    ];
    for [option, parameter] in [
        ["--sender till", "sender=till"],
        ["--named Clear", "named=Clear"],
        from_index.each_ref().map(String::as_str),
    ] {
        assert_eq!(
            host.output(&format!("machine history % sum {option}")),
            followed.lines()[1]
        );
        let filtered = api
            .ask(&format!("GET /machines/sum/history?{parameter}"))
            .ok();
        assert_eq!(filtered["commands"], json!([clear]), "{parameter}");
    }
    let rest = format!(
        "GET /machines/sum/history?from={}",
        page["next"].as_str().unwrap()
    );
    assert_eq!(api.ask(&rest).ok()["commands"], json!([]));
    api.ask("GET /machines/sum/history?shard=1")
        .refused(400, "from 0 to 0");
    host.fails("machine history % sum --shard 1", 2, "from 0 to 0");
    host.fails(
        "machine history % sum --named clear",
        2,
        "only {\"Add\", \"Clear\"}",
    );
    drop(followed);

    let purge = |options| {
        let mut purge = host
            .shell
            .start(&host.line("admin", &format!("purge % --yes{options}")));
        assert!(purge.wait(seconds(60)).success(), "{:?}", purge.said());
        purge.said().concat().contains("keeps its commands")
    };
    assert!(purge("") && host.output("machine history % sum").lines().count() == 2);
    host.fails("purge % --yes --history other", 2, "no machine");
    assert!(!purge(" --history sum") && host.output("machine history % sum").is_empty());
    host.fails("machine history % sum --from 1h", 1, "begins after index");
    api.ask("GET /machines/sum/history?from_ms=0")
        .refused(409, "begins after index");
}

// Guarantees: R5, W2
#[test]
fn every_command_and_route_of_a_machine_takes_its_right() {
    let host = Host::start();
    let (reach, audit) = (&*format!("{READ} audit"), "audit manage");
    // `work` allows nothing on a machine.
    for service in ["read", "write", "work", "audit", "manage"] {
        let issue = format!("credentials issue root --service {service}");
        save(&host.shell, service, &issue);
        host.output(&format!("grant % {service} --{service} sum"));
        for (line, rights) in [
            ("machine show % sum", reach),
            ("machine history % sum", audit),
            (&format!("machine export % sum {service}.jsonl"), audit),
            ("machine query % sum", READ),
            ("machine execute % sum Clear", WRITE),
            ("machine activate % sum 1", "manage"),
            ("machine accept-loss % sum", "manage"),
            ("machine resume % sum", "manage"),
        ] {
            let mut tool = host.shell.start(&host.line(service, line));
            let has_run = tool.wait(seconds(60)).success();
            let said = tool.said().concat();
            assert!(
                has_run == rights.contains(service) && (has_run || said.contains("`mosaik grant ")),
                "{service}: {line}: {said}"
            );
        }
        let api = as_holder(&host.api, &host.shell, service);
        for (line, body, rights) in [
            ("GET /machines/sum", "", reach),
            ("GET /machines/sum/history", "", audit),
            ("POST /machines/sum/queries", "", READ),
            ("POST /machines/sum/commands", "\"Clear\"", WRITE),
        ] {
            let response = api.send(line, body);
            if rights.contains(service) {
                response.ok();
            } else {
                response.refused(403, "`mosaik grant ");
            }
        }
        let paths = api.ask("GET /openapi.json").ok()["paths"].take();
        assert_eq!(
            paths.get("/machines/sum").is_some(),
            reach.contains(service)
        );
    }
}
