//! Runs the programs whose data the tool cannot open, as child processes.

use {
    super::shop::{self, Readings},
    crate::map::Shell,
    mosaik::{
        Network, Strong, UniqueId,
        groups::{ApplyContext, ConsensusConfig, LogReplaySync, StateMachine},
        network::NetworkBuilder,
    },
    std::{
        env, io,
        process::{Command, Stdio},
        time::Duration,
    },
    testkit::{piped, test_command},
    tokio::runtime::Runtime,
};

const VARIABLE: &str = "MOSAIK_TEST_PROGRAM";
/// The test that calls [`run_if_child`].
const TEST: &str = "released::table::collections_without_servers_open_whole";

/// Returns the command that runs the program `name` on a data directory.
pub(super) fn command(shell: &Shell, name: &str, directory: &str) -> Command {
    let mut command = test_command(None, TEST);
    piped(shell.0.settle(&mut command))
        .stdin(Stdio::piped())
        .current_dir(shell.0.file(""))
        .env(VARIABLE, name)
        .env("MOSAIK_DATA_DIR", directory);
    if name == "greeter" {
        command.env("MOSAIK_ROLE", "server:1");
    }
    command
}

/// In a process that [`command`] has started, runs the program, and never returns.
pub(super) fn run_if_child() {
    let Ok(name) = env::var(VARIABLE) else { return };
    Runtime::new().unwrap().block_on(async {
        match &*name {
            "greeter" => shop::serve(&env::var("MOSAIK_DATA_DIR").unwrap()).await,
            "readings" => {
                let node = node("shop").await;
                let readings = Readings::open(&node).await;
                assert!(!readings.map.status().snapshot.is_zero());
                // The fixture has two rounds.
                check_on_request(async |round| readings.add(3 + round).await).await;
            }
            "counter" => count(&node("format-1").await).await,
            _ => panic!("unknown program {name}"),
        }
    });
    std::process::exit(0);
}

async fn node(network: &str) -> Network {
    let builder = NetworkBuilder::from_env(network).unwrap();
    builder.build().await.unwrap()
}

/// Runs `check` with each round's number on standard input.
async fn check_on_request(check: impl AsyncFn(i64)) {
    eprintln!("the data can be used");
    for line in io::stdin().lines() {
        check(line.unwrap().parse().unwrap()).await;
        eprintln!("the round is checked");
    }
}

/// The sum and the number of the commands, as in the program that wrote `format-1.tgz`.
#[derive(Default)]
struct Counter(i64, i64);

impl StateMachine for Counter {
    type Command = i64;
    type Query = ();
    type QueryResult = (i64, i64);
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        "counter".into()
    }

    fn apply(&mut self, summand: i64, _: &dyn ApplyContext) {
        *self = Self(self.0 + summand, self.1 + 1);
    }

    fn query(&self, (): ()) -> (i64, i64) {
        (self.0, self.1)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

async fn count(node: &Network) {
    // The group's id depends on these settings.
    let consensus = ConsensusConfig::builder()
        .with_heartbeat_interval(Duration::from_millis(100))
        .with_heartbeat_jitter(Duration::from_millis(20))
        .with_election_timeout(Duration::from_millis(400))
        .with_election_timeout_jitter(Duration::from_millis(200))
        .with_bootstrap_delay(Duration::from_millis(500))
        .with_forward_timeout(Duration::from_secs(10))
        .with_query_timeout(Duration::from_secs(10));
    let counter = node
        .groups()
        .with_key("counter")
        .with_state_machine(Counter::default())
        .with_consensus_config(consensus.build().unwrap())
        .join();
    counter.when().online().await;
    check_on_request(async |round| {
        let answer = counter.query((), Strong).await.unwrap();
        assert_eq!(*answer.result(), (210 + round, 20 + round));
        counter.execute(1).await.unwrap();
    })
    .await;
}
