//! Tests that commands present and require tickets, against programs that use the library.

use {
    crate::{
        inspect::{row, wait_for},
        tool::Place,
    },
    mosaik::{
        CollectionConfig, Digest, FunctionId, Network, SecretKey, StreamId,
        collections::{Error, Lock, Map, PriorityQueue},
        functions::FunctionDef,
        futures::SinkExt,
        groups::{Event, NoOp},
        network::{NetworkBuilder, Preset},
        tickets::{
            ChronoDuration, Jwt, JwtTicketBuilder, KeySet, SigningKey, Ticket, VerifyingKey,
        },
    },
    serde_json::Value,
    std::{
        fs,
        os::unix::fs::PermissionsExt,
        process::{Command, Stdio},
    },
    testkit::{Process, seconds},
    tokio::{runtime::Runtime, time::timeout},
};

const NETWORK: &str = "office";
const RULE: &str = "keys=office.jwks,issuer=office";

/// An issuer's keys, in a directory in which the tool runs.
struct Office {
    place: Place,
    runtime: Runtime,
}

impl Office {
    fn new() -> Self {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
        let place = Place::keyed();
        let office = Self { place, runtime };
        office.save("office.jwks", office.done("ticket key --id 1 office.key"));
        office
    }

    fn save(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.place.file(name), content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.place.file(name)).unwrap()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.place.command(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(self.place.file(""));
        command
    }

    fn run(&self, line: &str) -> Process {
        Process::start(self.command(line).stdin(Stdio::piped()))
    }

    /// Runs a command that must succeed, and returns its output.
    fn done(&self, line: &str) -> String {
        output(self.run(line))
    }

    /// Creates the files `NAME.id` and `NAME.jwt`, and returns the options that present them.
    fn hire(&self, name: &str, claims: &str) -> String {
        let id = self.done(&format!("id --create --identity-file {name}.id"));
        let issue = format!("ticket issue --key office.key --peer {id} {claims}");
        self.save(&format!("{name}.jwt"), self.done(&issue));
        format!("--identity-file {name}.id --ticket {name}.jwt")
    }

    fn issuer(&self) -> JwtTicketBuilder {
        let key = SigningKey::from_text(&self.read("office.key")).unwrap();
        let tickets = JwtTicketBuilder::new(key).issuer("office");
        tickets.expires_in(ChronoDuration::hours(1))
    }

    /// Returns the validator that [`RULE`] describes.
    fn validator(&self) -> Jwt {
        let keys = KeySet::new("office", &self.read("office.jwks")).unwrap();
        Jwt::with_jwks(keys).allow_issuer("office")
    }

    fn wait<T>(&self, work: impl Future<Output = T>) -> T {
        let bounded = async { timeout(seconds(30), work).await };
        self.runtime.block_on(bounded).expect("done in time")
    }

    fn node(&self, builder: NetworkBuilder) -> Network {
        self.wait(
            builder
                .with_preset(Preset::Isolated)
                .with_network_key(testkit::NETWORK_KEY)
                .build(),
        )
        .unwrap()
    }

    /// Starts a program's node with a ticket, and returns the options that join it.
    fn program(&self, builder: NetworkBuilder) -> (Network, String) {
        let network = self.node(builder);
        let (id, addr) = (network.local().id(), network.local().addr());
        network.discovery().add_ticket(self.issuer().build(&id));
        let address = addr.ip_addrs().next().unwrap();
        let join = format!("-n {NETWORK} --preset isolated --peer {id}@{address}");
        (network, join)
    }

    fn closed_program(&self) -> (Network, String) {
        self.program(Network::builder(NETWORK).require_ticket(self.validator()))
    }
}

fn output(mut tool: Process) -> String {
    tool.succeed(seconds(30));
    tool.lines().join("\n")
}

#[track_caller]
fn assert_fails(mut tool: Process, why: &str) {
    let (status, said) = (tool.wait(seconds(30)), tool.said().join("\n"));
    assert!(!status.success() && said.contains(why), "{status}: {said}");
}

fn wait_said(tool: &Process, text: &str) {
    tool.wait_said(text, |line| line.contains(text).then_some(()));
}

/// Encodes a line as PowerShell's `>` does.
fn utf16(line: &str) -> Vec<u8> {
    let text = format!("\u{feff}{line}\r\n");
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn text(ticket: &Ticket) -> &str {
    str::from_utf8(ticket.data()).unwrap()
}

fn upper() -> FunctionDef<String, String, String> {
    FunctionDef::with_function_id(FunctionId::from("upper"))
}

#[test]
fn an_identity_has_the_same_id_from_every_source() {
    let office = Office::new();
    let id = office.done("id --create --identity-file a.id");
    let mode = fs::metadata(office.place.file("a.id"))
        .unwrap()
        .permissions();
    assert_eq!(mode.mode() & 0o777, 0o600);
    let secret = office.read("a.id");
    office.save("windows.id", utf16(&secret.trim().to_uppercase()));
    for line in [
        "id --create --identity-file a.id",
        "id --identity-file windows.id",
    ] {
        assert_eq!(office.done(line), id, "{line}");
    }
    for variable in [
        ("MOSAIK_IDENTITY", &*secret),
        ("MOSAIK_IDENTITY_FILE", "a.id"),
    ] {
        let tool = Process::start(office.command("id").envs([variable]));
        assert_eq!(output(tool), id, "{variable:?}");
    }
    assert_fails(office.run("id"), "--identity-file");
    assert_fails(office.run("id --identity-file b.id"), "--create");
}

#[test]
fn a_data_directory_keeps_its_identity_and_takes_a_ticket() {
    let office = Office::new();
    assert_fails(office.run("id --data-dir data"), "--create");
    let id = office.done("id --create --data-dir data");
    let ticket = office.issuer().build(&id.parse().unwrap());
    office.save("data.jwt", text(&ticket));
    let mut keep = office.command("map keep -n office prices --data-dir data --ticket data.jwt");
    let mut keeper = Process::start(keep.env("MOSAIK_IDENTITY", "meant for other commands"));
    office.done("map set -n office prices apple 1 --timeout 30");
    assert_eq!(office.done("id --data-dir data"), id, "while it runs");
    keeper.terminate();
    keeper.succeed(seconds(30));
    assert_eq!(office.done("id --data-dir data"), id, "after it has run");
}

#[test]
fn useless_tickets_and_rules_are_refused_at_startup() {
    let office = Office::new();
    office.hire("a", "--issuer office");
    let id = office.done("id --identity-file a.id");
    let expired = office.issuer().expires_in(ChronoDuration::minutes(-5));
    office.save("old.jwt", text(&expired.build(&id.parse().unwrap())));
    office.save("empty", "\n");
    office.save("other.id", "other");
    let other = format!("is for the peer {id}, but this node is");
    for (options, why) in [
        ("--ticket a.jwt", "new identity at each start"),
        ("--ticket a.jwt --identity-file other.id", &other),
        ("--ticket old.jwt --identity-file a.id", "expired at"),
        ("--ticket a.id --identity-file a.id", "a.id: not a ticket"),
        ("--ticket empty", "empty: the file is empty"),
        ("--ticket absent", "absent: No such file"),
        ("--identity-file a.jwt", "a ticket, not an identity"),
        ("--identity-file office.jwks", "one line with a secret"),
        ("--identity-file empty", "cannot be empty"),
    ] {
        assert_fails(office.run(&format!("peers -n office {options}")), why);
    }
    for (rule, why) in [
        ("issuer=office", "needs keys"),
        ("", "needs keys"),
        ("keys=absent", "absent: No such file"),
        ("keys=a.jwt", "a.jwt: "),
        ("keys=office.jwks,revocations=absent", "absent: No such"),
        ("keys=office.jwks,isuer=office", "cannot use `isuer`"),
        ("keys=office.jwks,issuer=", "`issuer` is empty"),
        ("keys=office.jwks,issuer=\"a,subject=b", "not closed"),
        ("keys=office.jwks,subject=a,subject=b", "given twice"),
        ("keys=office.jwks,allow-bearers=false", "takes no value"),
    ] {
        let line = format!("peers -n office --require-network-ticket={rule}");
        assert_fails(office.run(&line), why);
    }
}

#[test]
fn a_peer_claim_needs_a_rule_for_accounts_or_a_waiver() {
    let office = Office::new();
    let id = office.done("id --create --identity-file a.id");
    let token = office.done(&format!(
        "ticket issue --key office.key --peer {id} --audience shop --claim node={id} --claim team=1"
    ));
    let peers = "peers -n office --wait 0 --require-network-ticket keys=office.jwks,peer-claim=";
    let verify = format!("ticket verify --keys office.jwks {token} --peer-claim ");
    let relay = "relay --listen 127.0.0.1:0 --tickets office.jwks --peer-claim ";
    for (command, refused, accepted) in [
        (
            peers,
            ["node", "node,issuer=office", "aud,audience=shop"],
            [
                "node,audience=shop",
                "aud,claim=team=1",
                "node,allow-any-account",
            ],
        ),
        (
            &verify,
            ["node", "node --issuer office", "aud --audience shop"],
            [
                "node --audience shop",
                "node --claim team=1",
                "node --allow-any-account",
            ],
        ),
        (
            relay,
            ["node", "node --claim iss=office", "aud -n shop"],
            [
                "node -n shop",
                "aud --claim team=1",
                "node --allow-any-account",
            ],
        ),
    ] {
        for rest in refused {
            let mut tool = office.run(&format!("{command}{rest}"));
            let (status, said) = (tool.wait(seconds(30)), tool.said().join("\n"));
            assert!(
                status.code() == Some(2) && said.contains("allow-any-account"),
                "{rest}: {status}: {said}"
            );
        }
        for rest in accepted {
            let mut tool = office.run(&format!("{command}{rest}"));
            if command == relay {
                assert!(tool.wait_lines(1)[0].starts_with("listening"));
                tool.kill();
            } else {
                tool.succeed(seconds(30));
            }
        }
    }
}

#[test]
fn a_refused_command_says_why_and_continues_once_its_ticket_is_renewed() {
    let office = Office::new();
    let (network, join) = office.closed_program();
    let producer = network.streams().producer::<String>();
    let _runtime = office.runtime.enter();
    let mut producer = producer.with_stream_id("news").build().unwrap();
    let stranger = office.run(&format!("sub {join} news"));
    let guest = office.hire("a", "--issuer elsewhere");
    let subscriber = office.run(&format!("sub {join} news --count 1 {guest}"));
    wait_said(&stranger, "requires a ticket; present one with --ticket");
    wait_said(&subscriber, "accepts none of this node's tickets");

    office.save("a.jwt", "half a tick");
    wait_said(&subscriber, "keeping the previous version");
    let id = office.done("id --identity-file a.id").parse().unwrap();
    let ticket = office.issuer().build(&id);
    office.save("a.jwt", utf16(&format!("Bearer {}", text(&ticket))));
    assert!(office.wait(producer.send("hello".to_owned())).is_ok());
    assert_eq!(output(subscriber), "hello");
    assert_eq!(stranger.lines(), [""; 0]);
}

#[test]
fn a_command_that_requires_tickets_drops_a_revoked_peer() {
    let office = Office::new();
    office.save("revoked", "");
    let rule = format!("{RULE},revocations=revoked");
    let mut watch = office.command("peers -n office --watch --wait 0");
    let watch = Process::start(watch.env("MOSAIK_REQUIRE_NETWORK_TICKET", rule));
    let stranger = office.run("beacon -n office");
    wait_said(&stranger, "requires a ticket");
    office.hire("a", "--issuer office");
    let variables = [
        ("MOSAIK_IDENTITY_FILE", "a.id"),
        ("MOSAIK_TICKET_FILE", "a.jwt"),
    ];
    let _member = Process::start(office.command("beacon -n office").envs(variables));
    let id = office.done("id --identity-file a.id");
    watch.wait_lines(1);
    office.save("revoked", format!("peer {id}"));
    let left = format!("left  {id}");
    let has_left = watch.wait_written(|lines| lines.contains(&left).then_some(()));
    let lines = watch.lines();
    assert!(has_left.is_some(), "{lines:#?}");
    assert!(lines.iter().all(|line| line.contains(&id)), "{lines:#?}");
}

#[test]
fn a_second_command_with_the_same_identity_waits_and_then_fails() {
    let office = Office::new();
    let alice = office.hire("alice", "--issuer office");
    let mut first = office.run(&format!("beacon -n office {alice}"));
    first.wait_lines(1);
    let second = office.run(&format!("peers -n office --wait 0 {alice}"));
    office.done(&format!("peers -n elsewhere --wait 0 {alice}"));
    assert_fails(second, "with the same identity");
    let third = office.run(&format!("peers -n office --wait 0 {alice}"));
    wait_said(&third, "waiting for another process");
    first.kill();
    output(third);
}

#[test]
fn a_rule_builds_the_same_validator_as_a_program() {
    let office = Office::new();
    let key = VerifyingKey::from_text(&office.read("office.jwks")).unwrap();
    let keys = KeySet::new("staff", &office.read("office.jwks")).unwrap();
    let callers = Jwt::with_jwks(keys)
        .add_key(key.clone())
        .allow_issuer("office")
        .allow_issuer("Acme,Inc.")
        .allow_audience("shop")
        .require_subject("till")
        .with_peer_claim("node")
        .require_claim("roles", vec!["a", "b"])
        .max_lifetime(ChronoDuration::days(1))
        .max_age(ChronoDuration::hours(2))
        .allow_non_expiring()
        .allow_bearers();
    let rule = "keys=office.jwks,name=staff,key=office.jwks,issuer=office,issuer=\"Acme,Inc.\",\
                audience=shop,subject=till,peer-claim=node,claim=roles=[\"a\",\"b\"],\
                max-lifetime=1d,max-age=2h,allow-non-expiring,Allow-Bearers,allow-any-account";
    let (network, join) = office.program(Network::builder(NETWORK));
    let handler = office.hire("handler", "--issuer office");
    let _server = office.run(&format!(
        "serve {join} upper {handler} --require-ticket {RULE} --require-caller-ticket {rule} \
         --require-handler-ticket key=office.jwks -- tr a-z A-Z"
    ));
    let _runtime = office.runtime.enter();
    let caller = network.functions().caller_of(upper());
    let caller = caller
        .require_ticket(office.validator())
        .require_caller_ticket(callers)
        .require_handler_ticket(Jwt::with_key(key))
        .build();
    let refused = office.wait(caller.call("a".to_owned())).unwrap_err();
    assert!(refused.to_string().contains("NotAllowed"), "{refused}");
    let id = network.local().id();
    let ticket = office.issuer().audience("shop").subject("till");
    let ticket = ticket.claim("node", id.to_string());
    let ticket = ticket.claim("roles", vec!["a", "b"]).build(&id);
    network.discovery().add_ticket(ticket);
    assert_eq!(office.wait(caller.call("a".to_owned())).unwrap(), "A");
}

#[test]
fn a_stream_that_requires_tickets_reaches_only_their_holders() {
    let office = Office::new();
    let (network, join) = office.program(Network::builder(NETWORK));
    let _runtime = office.runtime.enter();
    let producer = network.streams().producer::<String>();
    let producer = producer.with_stream_id(StreamId::from("news"));
    let mut producer = producer.require_ticket(office.validator()).build().unwrap();
    let sub = |options: &str| office.run(&format!("sub {join} news --count 1 {options}"));
    let stranger = sub("--json");
    wait_said(&stranger, "requires a ticket");
    let picky = office.hire("picky", "--issuer office");
    let picky = sub(&format!(
        "{picky} --require-ticket {RULE},claim=role=editor"
    ));
    wait_said(&picky, "role");
    let holder = office.hire("holder", "--issuer office");
    let holder = sub(&format!("{holder} --require-ticket {RULE}"));
    assert!(office.wait(producer.send("hello".to_owned())).is_ok());
    assert_eq!(output(holder), "hello");
    assert_eq!([stranger.lines(), picky.lines()].concat(), [""; 0]);
}

#[test]
fn commands_reach_the_functions_and_collections_that_a_program_restricts() {
    let office = Office::new();
    let _runtime = office.runtime.enter();
    let (network, join) = office.program(Network::builder(NETWORK));
    let editor = office.issuer().claim("role", "editor");
    network
        .discovery()
        .add_ticket(editor.build(&network.local().id()));
    let handler = network.functions().handler_of(upper());
    let handler = handler.require_caller_ticket(office.validator());
    let _handler = handler
        .serve(async |text, _| Ok(text.to_uppercase()))
        .unwrap();
    let config = || {
        let members = CollectionConfig::default().require_ticket(office.validator());
        members.require_writer_ticket(office.validator().require_claim("role", "editor"))
    };
    let prices = Map::<String, Value>::writer_with_config(&network, "prices", config());
    let jobs = PriorityQueue::<i64, String, String>::writer_with_config(&network, "jobs", config());
    let lock = Lock::new_with_config(&network, "backup", config());
    office.wait(prices.when().online());
    let _held = office.wait(lock.acquire()).unwrap();
    let reader = office.hire("reader", "--issuer office");
    let editor = office.hire("editor", "--issuer office --claim role=editor");

    let call = format!("call {join} upper a --require-caller-ticket {RULE}");
    let stranger = office.run(&call);
    assert_eq!(office.done(&format!("{call} {reader}")), "A");
    assert_fails(stranger, "NotAllowed");

    let rules = format!("--require-ticket {RULE} --require-writer-ticket {RULE},claim=role=editor");
    let open = format!("{join} {rules} --timeout 30");
    office.done(&format!("map set {open} {editor} prices apple 45"));
    assert_eq!(
        office.done(&format!("map get {open} {reader} prices apple")),
        "45"
    );
    assert_fails(
        office.run(&format!("map set {open} {reader} prices apple 0")),
        "ticket",
    );
    assert_fails(
        office.run(&format!("map get {open} prices apple")),
        "ticket",
    );
    assert_eq!(prices.get("apple"), Some(45.into()));

    office.done(&format!("queue push {open} {editor} jobs develop"));
    assert_eq!(jobs.len(), 1);
    let mut second = office.run(&format!(
        "lock {join} {rules} {editor} --nonblock backup -- true"
    ));
    assert_eq!(
        second.wait(seconds(30)).code(),
        Some(4),
        "{:?}",
        second.said()
    );
}

#[test]
fn a_call_right_after_adding_a_ticket_is_not_refused() {
    let office = Office::new();
    let _runtime = office.runtime.enter();
    let (keeper, _) = office.program(Network::builder(NETWORK));
    let config = || CollectionConfig::default().require_ticket(office.validator());
    let kept = Map::<String, Value>::writer_with_config(&keeper, "prices", config());
    office.wait(kept.when().online());
    let node = office.node(Network::builder(NETWORK));
    let met = node.discovery().sync_with(keeper.local().addr());
    office.wait(met).unwrap();
    let map = Map::<String, Value>::writer_with_config(&node, "prices", config().without_vote());
    let write = || office.wait(map.insert("apple".to_owned(), 1.into()));
    for round in 0..5 {
        node.discovery().remove_tickets_of(Jwt::CLASS);
        office.wait(map.when().refused());
        // A useless ticket is refused in its turn.
        let (id, useless) = (node.local().id(), office.issuer().issuer("elsewhere"));
        node.discovery().add_ticket(useless.build(&id));
        office.wait(map.when().refused());
        let refused = write();
        assert!(matches!(refused, Err(Error::NotAllowed(_))), "{refused:?}");
        node.discovery().add_ticket(office.issuer().build(&id));
        let written = write();
        assert!(written.is_ok(), "round {round}: {written:?}");
    }
}

#[test]
fn a_member_fetches_the_current_entry_before_it_refuses_a_peer() {
    let office = Office::new();
    let _runtime = office.runtime.enter();
    let join = |node: &Network| {
        let group = node.groups().with_key("members").with_state_machine(NoOp);
        group.require_ticket(office.validator()).join()
    };
    let (member, _) = office.program(Network::builder(NETWORK));
    let group = join(&member);
    office.wait(group.when().online());
    for _ in 0..5 {
        let node = office.node(Network::builder(NETWORK));
        let met = node.discovery().sync_with(member.local().addr());
        office.wait(met).unwrap();
        let (id, mut events) = (node.local().id(), group.events());
        node.discovery().add_ticket(office.issuer().build(&id));
        let _joined = join(&node);
        loop {
            match office.wait(events.recv()).unwrap() {
                Event::Bonded(peer) if peer == id => break,
                Event::Refused { peer, reason, .. } if peer == id => panic!("{reason}"),
                _ => {}
            }
        }
        office.wait(node.close());
    }
}

#[test]
fn a_command_is_inspected_from_elsewhere_only_with_the_ticket_that_it_allows() {
    let (office, elsewhere) = (Office::new(), Place::keyed());
    let allow = format!("--allow-inspection {RULE},claim=role=operator");
    let beacon = office.run(&format!("beacon -n office --node-name gate {allow}"));
    let lines = beacon.wait_lines(7);
    let join = lines[6].strip_prefix("join with ").unwrap();
    let _subscriber = office.run(&format!("sub -n office news {allow}"));
    let inspect = |name, claims| {
        let ticket = office.hire(name, claims);
        let line = format!("inspect --json --watch -n office {join} {ticket}");
        let mut command = office.command(&line);
        Process::start(command.env("MOSAIK_RUNTIME_DIR", elsewhere.file("run")))
    };
    let operator = inspect("operator", "--issuer office --claim role=operator");
    let clerk = inspect("clerk", "--issuer office --claim role=clerk");
    let shows = |overview: &Value, name| !row(overview, "nodes", "name", name).is_null();
    wait_for(&operator, |all| {
        shows(all, "gate") && shows(all, "mosaik sub")
    });
    let id = &join["--peer ".len()..][..64];
    let overview = wait_for(&clerk, |all| all.to_string().contains(id));
    assert!(!shows(&overview, "gate"), "{overview}");
}

#[test]
fn every_command_works_in_a_network_that_requires_tickets() {
    let office = Office::new();
    let _runtime = office.runtime.enter();
    let builder = Network::builder(NETWORK).with_name("program");
    let builder = builder.require_ticket(office.validator());
    let (network, join) = office.program(builder.allow_inspection(office.validator()));
    let id = network.local().id().to_string();
    let start = |name: &str, line: &str| {
        let key = SecretKey::from_bytes(Digest::from(name).as_bytes());
        office.save(name, text(&office.issuer().build(&key.public())));
        let identity = office.place.identity(name);
        let options = format!(
            "{join} --identity-file {identity} --ticket {name} --require-network-ticket {RULE}"
        );
        office.run(&line.replace("JOIN", &options))
    };
    let news = network
        .streams()
        .producer::<String>()
        .with_stream_id("news");
    let mut news = news.build().unwrap();
    let inbox = network.streams().consumer::<String>();
    let mut inbox = inbox.with_stream_id("inbox").build();
    let echo = FunctionDef::<String, String, String>::with_function_id(FunctionId::from("echo"));
    let echo = network.functions().handler_of(echo);
    let _echo = echo.serve(async |request, _| Ok(request)).unwrap();
    let prices = Map::<String, Value>::writer(&network, "prices");
    let _lock = Lock::new(&network, "backup");
    let jobs = PriorityQueue::<i64, String, String>::writer(&network, "jobs");
    office.wait(jobs.when().online());
    office
        .wait(jobs.insert(0, "1".to_owned(), "develop".to_owned()))
        .unwrap();
    office.wait(prices.when().online());
    office
        .wait(prices.insert("apple".to_owned(), 45.into()))
        .unwrap();

    let _server = start("server", "serve JOIN upper -- tr a-z A-Z");
    let caller = network.functions().caller_of(upper()).build();
    assert_eq!(office.wait(caller.call("a".to_owned())).unwrap(), "A");
    let subscriber = start("subscriber", "sub JOIN news --count 1");
    assert!(office.wait(news.send("hello".to_owned())).is_ok());
    assert_eq!(output(subscriber), "hello");
    let mut publisher = start("publisher", "pub JOIN inbox");
    publisher.write("hello\n");
    assert_eq!(office.wait(inbox.recv()).unwrap(), "hello");

    let table = [
        ("peers JOIN --watch --wait 0", &*id),
        ("doctor JOIN --json", &id),
        ("call JOIN echo hello", "hello"),
        ("map get JOIN prices apple", "45"),
        ("lock JOIN backup -- echo locked", "locked"),
        ("queue work JOIN jobs -- cat", "develop"),
        ("inspect JOIN nodes --watch", "program"),
    ];
    let tools = table.iter().enumerate();
    let tools: Vec<_> = tools
        .map(|(at, (line, _))| start(&format!("n{at}"), line))
        .collect();
    for (tool, (line, wanted)) in tools.iter().zip(table) {
        let shown = tool.wait_written(|lines| lines.concat().contains(wanted).then_some(()));
        assert!(
            shown.is_some(),
            "{line}: {:?} {:?}",
            tool.lines(),
            tool.said()
        );
    }
    // These show nothing of a peer. The program's catalog shows that they are admitted.
    for line in [
        "beacon JOIN",
        "deployments JOIN --wait 1h",
        "dashboard JOIN --listen 0",
    ] {
        let name = line.split(' ').next().unwrap();
        let _tool = start(name, line);
        let peer = SecretKey::from_bytes(Digest::from(name).as_bytes()).public();
        let mut catalog = network.discovery().catalog_watch();
        office
            .wait(catalog.wait_for(|all| all.get(&peer).is_some()))
            .map(drop)
            .unwrap();
    }
}
