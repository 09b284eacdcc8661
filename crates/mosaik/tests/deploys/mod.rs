//! Takes a small service through a rolling deploy and a rollback while a client keeps it busy.

mod service;
mod versions;

use {
    crate::support::{
        data_dirs, isolated, named_consumer, network_id, start_node, succeeds, until, within,
    },
    futures::StreamExt,
    mosaik::{
        Network,
        collections::{Map, PriorityQueue},
    },
    parking_lot::Mutex,
    service::{ACCOUNTS, Answer, READY, SETTINGS, STATEMENT_BYTES, Settings},
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
    testkit::{Process, TempDir, piped, seconds, test_command},
    tokio::task::{JoinSet, block_in_place},
    tokio_util::sync::CancellationToken,
    versions::{new, old},
};

const CALLERS: u64 = 4;
/// How many calls must be answered between two steps of the deploy.
const CALLS_PER_STEP: usize = 40;

/// What the client has seen.
#[derive(Default)]
struct Seen {
    /// The answered deposits, and whether the new version handled each.
    answers: BTreeMap<u64, bool>,
    failures: Vec<String>,
    /// The deposits whose job was reported as finished.
    finished: BTreeSet<u64>,
}

impl Seen {
    /// Returns the unfinished jobs that the old version can read, or those that it cannot.
    fn unfinished(&self, is_bonus: bool) -> Vec<u64> {
        let open = self.answers.iter().filter(|(deposit, is_new)| {
            !self.finished.contains(deposit)
                && is_bonus == (**is_new && new::earns_bonus(**deposit))
        });
        open.map(|(deposit, _)| *deposit).collect()
    }
}

/// Starts the callers. They do not retry, so every lost answer shows as a failure.
fn call(client: &Network, seen: &Arc<Mutex<Seen>>, stop: &CancellationToken) -> JoinSet<()> {
    let mut callers = JoinSet::new();
    for number in 0..CALLERS {
        let caller = client.functions().caller::<u64, Answer, String>();
        let caller = caller
            .with_function_id("deposit")
            .with_call_timeout(seconds(60));
        let caller = caller
            .prefer(mosaik::functions::Preference::RoundRobin)
            .build();
        let (seen, stop) = (Arc::clone(seen), stop.clone());
        callers.spawn(async move {
            for deposit in (number << 32..).take_while(|_| !stop.is_cancelled()) {
                match caller.call(deposit).await {
                    Ok(answer) => {
                        assert_eq!(
                            (answer.deposit, answer.statement.len()),
                            (deposit, STATEMENT_BYTES)
                        );
                        seen.lock().answers.insert(deposit, answer.is_new);
                    }
                    Err(error) => seen.lock().failures.push(format!("{deposit}: {error}")),
                }
            }
        });
    }
    callers
}

// Guarantees: G1, F1, S1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_deploy_and_a_rollback_lose_no_write_job_or_answer() {
    let id = network_id();
    let client = start_node(isolated(id).with_network_key(testkit::NETWORK_KEY)).await;
    let (directories, runtime) = (data_dirs::<3>(), TempDir::new("run"));
    let start = |replica: usize, is_new| {
        let settings = Settings {
            network: id.to_string(),
            client: client.local().addr(),
            data: directories[replica].path().to_owned(),
            is_new,
        };
        let mut command = test_command(None, "deploys::service::replica");
        piped(&mut command)
            .env(SETTINGS, serde_json::to_string(&settings).expect("JSON"))
            .env("MOSAIK_RUNTIME_DIR", runtime.path());
        let process = Process::start(&mut command);
        block_in_place(|| process.wait_said(READY, |line| line.contains(READY).then_some(())));
        process
    };
    let replace = |replicas: &mut [Process; 3], replica: usize, is_new| {
        replicas[replica].terminate();
        block_in_place(|| replicas[replica].succeed(seconds(60)));
        replicas[replica] = start(replica, is_new);
    };

    let seen = Arc::<Mutex<Seen>>::default();
    let (mut events, listening) = (
        named_consumer::<old::Event>(&client, "events"),
        Arc::clone(&seen),
    );
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            listening.lock().finished.insert(event.deposit);
        }
    });
    let mut replicas = [0, 1, 2].map(|replica| start(replica, false));
    let stop = CancellationToken::new();
    let callers = call(&client, &seen, &stop);
    let progress = async || {
        let goal = seen.lock().answers.len() + CALLS_PER_STEP;
        until("calls are answered", || {
            let seen = seen.lock();
            assert!(seen.failures.is_empty(), "{:#?}", seen.failures);
            seen.answers.len() >= goal
        })
        .await;
    };
    for is_new in [true, false] {
        for replica in 0..3 {
            progress().await;
            replace(&mut replicas, replica, is_new);
        }
    }
    progress().await;
    stop.cancel();
    within("the last answers", callers.join_all()).await;
    assert_eq!(seen.lock().failures, [""; 0]);

    // Jobs that only the new version can read block no others, and wait for its return.
    until("the old version finishes its jobs", || {
        seen.lock().unfinished(false).is_empty()
    })
    .await;
    replace(&mut replicas, 0, true);
    until("the new version finishes the rest", || {
        seen.lock().unfinished(true).is_empty()
    })
    .await;
    let jobs = PriorityQueue::<u8, u64, new::Job>::reader(&client, "jobs");
    within("online", jobs.when().online()).await;
    succeeds("the jobs", jobs.refreshed()).await;
    until("the queue is empty", || jobs.is_empty()).await;

    let mut expected = BTreeMap::<u64, new::Account>::new();
    for (deposit, is_new) in &seen.lock().answers {
        let account = expected.entry(deposit % ACCOUNTS).or_default();
        account.balance += 1;
        account.points += u64::from(*is_new);
    }
    assert!(expected.values().any(|account| account.points > 0));
    let accounts = Map::<u64, new::Account>::reader(&client, "accounts");
    within("online", accounts.when().online()).await;
    succeeds("the accounts", accounts.refreshed()).await;
    assert_eq!(accounts.iter().collect::<BTreeMap<_, _>>(), expected);
}
