//! What operators and clients see of a machine that is stuck, has panicked or has been restored.
#![cfg(unix)]

use {
    super::{Running, Site, launch, machines::lists, problem, ready, topics::one_server},
    crate::support::{ends, succeeds, until, within},
    core::{
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    mosaik::{
        groups,
        keepers::{Cluster, Server},
        machines::{ClientOf, Config, Context, Error, Machine, Member},
        network::control,
    },
    serde::{Deserialize, Serialize},
    std::thread,
    testkit::seconds,
};

const SECRET: &str = "ada's balance";

static IS_RELEASED: AtomicBool = AtomicBool::new(false);

#[derive(Default, Serialize, Deserialize)]
struct Vault(Vec<String>);

#[derive(Serialize, Deserialize)]
enum Command {
    Store(String),
    /// Returns once [`IS_RELEASED`] is set.
    Wait,
    Hang,
    Panic,
    /// Sets a timer that panics after this many seconds.
    PanicIn(u64),
}

impl Machine for Vault {
    type Answer = ();
    type Command = Command;
    type Outcome = ();
    type Output = ();
    type Query = ();

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) {
        match command {
            Command::Store(document) => self.0.push(document),
            Command::Wait => {
                while !IS_RELEASED.load(Ordering::Relaxed) {
                    thread::sleep(Duration::from_millis(10));
                }
            }
            Command::Hang => loop {
                thread::park();
            },
            Command::Panic => panic!("{SECRET}"),
            Command::PanicIn(delay) => {
                cx.at(
                    cx.time() + Duration::from_secs(delay),
                    "panic",
                    &Command::Panic,
                );
            }
        }
    }

    fn query(&self, (): ()) {}

    fn gauges(&self) -> Vec<(&'static str, f64)> {
        vec![("documents", self.0.len() as f64)]
    }
}

async fn open(server: &Running, shards: u32) -> Member<Vault> {
    let config = Config::default().with_shards(shards);
    let member = Member::with_config(&server.node, "vault", &config).unwrap();
    succeeds("online", member.online()).await;
    member
}

/// Waits until both a client and the readiness check are refused with `text`, and checks that
/// neither learns the message of a panic.
async fn is_refused(server: &Running, vault: &ClientOf<Vault>, text: &str) {
    let impatient = vault.with_timeout(seconds(1));
    within(text, async {
        loop {
            let refusal = impatient.query(()).await.unwrap_err().to_string();
            let readiness = Server::check_ready(&server.node).err();
            let told = [refusal, readiness.map_or_default(|why| why.to_string())];
            assert!(!told.concat().contains(SECRET), "{told:?}");
            if told.iter().all(|why| why.contains(text)) {
                return;
            }
        }
    })
    .await;
}

/// Never answers a query, which runs on a frozen copy.
#[derive(Default, Serialize, Deserialize)]
struct Oracle(u8);

impl Machine for Oracle {
    type Answer = ();
    type Command = ();
    type Outcome = ();
    type Output = ();
    type Query = ();

    fn apply(&mut self, (): (), _: &mut Context<'_, Self>) {}

    fn query(&self, (): ()) {
        loop {
            thread::park();
        }
    }

    fn freeze(&self) -> Option<Self> {
        Some(Self(self.0))
    }
}

async fn impatient_server(site: &Site) -> Running {
    let config = groups::Config::builder().with_stuck_timeout(Duration::from_secs(1));
    Running::start(site.keeper("a", 1).with_groups(config), Server::new()).await
}

#[tokio::test]
async fn a_stuck_query_on_a_frozen_copy_is_reported_and_never_blocks_closing() {
    let site = Site::new().await;
    let server = impatient_server(&site).await;
    let member = Member::<Oracle>::new(&server.node, "oracle").unwrap();
    succeeds("online", member.online()).await;
    tokio::select! {
        answer = member.query_local(()) => panic!("{answer:?}"),
        stuck = problem(&server.node, "one call of the state machine") => assert!(stuck.is_error),
    }
    until("the server is not ready", || {
        Server::check_ready(&server.node).is_err()
    })
    .await;
    within("closed", server.stop()).await;
}

/// The runtime has one thread, and is dropped while a command still runs.
#[tokio::test]
async fn a_stuck_command_makes_its_server_unready_until_it_returns_and_never_blocks_closing() {
    let site = Site::new().await;
    let server = impatient_server(&site).await;
    let (_member, client) = (open(&server, 1).await, site.client().await);
    let vault = ClientOf::<Vault>::new(&client, "vault").with_timeout(seconds(60));
    let text = "the command at vault/0:";
    let operator = async {
        let stuck = problem(&server.node, text).await;
        assert!(stuck.is_error && stuck.kind == "stuck state machine");
        is_refused(&server, &vault, text).await;
        lists(&client, &["vault unavailable "]).await;
        IS_RELEASED.store(true, Ordering::Relaxed);
    };
    let (outcome, ()) = tokio::join!(async { vault.execute(Command::Wait).await }, operator);
    assert_eq!(outcome, Ok(()));
    ends(&server.node, "stuck state machine").await;
    ready(&server.node).await;

    tokio::select! {
        outcome = async { vault.execute(Command::Hang).await } => panic!("{outcome:?}"),
        _ = problem(&server.node, text) => {}
    }
    within("closed", server.stop()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panics_message_reaches_operators_in_one_line_for_all_shards_but_no_client() {
    let (site, server, client) = one_server().await;
    let _member = open(&server, 2).await;
    let vault = ClientOf::<Vault>::new(&client, "vault");
    let shards = succeeds("the shards", vault.shards()).await;
    for shard in &shards {
        let error = shard.execute(Command::Panic).await.unwrap_err();
        assert!(matches!(error, Error::Skipped { .. }), "{error}");
        assert!(!error.to_string().contains(SECRET), "{error}");
    }
    let skipped = problem(&server.node, "; shard 1: the command at vault/1:").await;
    assert_eq!(
        (&*skipped.kind, &*skipped.subject.name, skipped.is_error),
        ("skipped command", "vault", false)
    );
    assert!(skipped.detail.contains("health.rs") && skipped.panic_message == SECRET);
    ready(&server.node).await;

    assert_eq!(shards[1].execute(Command::PanicIn(0)).await, Ok(()));
    let paused = problem(&server.node, "has no caller").await;
    assert!(paused.is_error && paused.kind == "paused shard");
    assert!(paused.remedy.contains("--skip vault/1:") && paused.panic_message == SECRET);
    is_refused(&server, &shards[1], "has no caller").await;

    let (_, order) = paused.remedy.split_once("--skip vault/1:").unwrap();
    let position = order.split(|symbol: char| !symbol.is_ascii_digit()).next();
    let config = Config::default().with_shards(2);
    let config = config.with_skipped_command(1, position.unwrap().parse().unwrap());
    server.stop().await;
    let server = launch(site.keeper("a", 1)).await;
    let member = Member::<Vault>::with_config(&server.node, "vault", &config).unwrap();
    succeeds("online after the skip", member.online()).await;
    ready(&server.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_machine_is_unhealthy_until_it_is_resumed_but_its_server_is_ready() {
    let (site, server, _client) = one_server().await;
    let member = open(&server, 1).await;
    assert_eq!(member.execute(Command::PanicIn(86_400)).await, Ok(()));
    site.back_up("a", "backup").await;
    server.stop().await;

    site.restore("backup", "restored").await;
    control::order_recovery(&site.directory.file("restored")).unwrap();
    let server = launch(site.keeper("restored", 1)).await;
    let member = open(&server, 1).await;
    let held = problem(&server.node, "its timers and its leader's tasks").await;
    assert!(held.is_error && held.remedy.contains("mosaik machine resume vault"));
    ready(&server.node).await;
    assert_eq!(member.resume().await, Ok(1));
    ends(&server.node, "restored machine").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machines_size_and_load_are_listed_and_its_gauges_are_only_reported() {
    let (_site, server, client) = one_server().await;
    let member = open(&server, 1).await;
    for command in [
        Command::PanicIn(86_400),
        Command::Store("x".repeat(100_000)),
    ] {
        assert_eq!(member.execute(command).await, Ok(()));
    }
    let cluster = Cluster::new(&client);
    let listed = within("the size", async {
        loop {
            let mut objects = cluster.list("vault").await.unwrap().objects.into_iter();
            let sized = objects.find(|object| matches!(object.bytes, Some(100_000..400_000)));
            if let Some(machine) = sized.and_then(|object| object.machine) {
                return machine;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    assert_eq!(
        (listed.timers, listed.skips, listed.gauges.len()),
        (1, 0, 0)
    );
    assert!(listed.longest_apply_us > 0);
    until("the gauge", || {
        let groups = server.node.inspect().groups.into_iter();
        let mut gauges = groups
            .filter_map(|group| group.machine)
            .flat_map(|machine| machine.gauges);
        gauges.any(|gauge| gauge.name == "documents" && gauge.value > 0.0)
    })
    .await;
}
