//! The child process: a group member with its own clients.
//!
//! The child is this test binary, run with [`ROLE`] set. It reads orders from standard input and
//! writes reports to standard output.

use {
    super::{
        history::{Call, Id, Note},
        machine::{Answer, Command, Query, RegisterMachine, Replayed, Snapshotted},
    },
    core::{
        sync::atomic::{AtomicBool, AtomicU64, Ordering},
        time::Duration,
    },
    mosaik::{
        Group, GroupKey, Network, SecretKey, Strong, Weak, discovery,
        groups::{ConsensusConfig, Role},
        iroh::EndpointAddr,
        network::{DamagedData, Preset},
    },
    mosaik_primitives::prng::Prng,
    serde::{Deserialize, Serialize},
    std::{
        io::BufRead,
        path::PathBuf,
        sync::Arc,
        time::{SystemTime, UNIX_EPOCH},
    },
    testkit::router,
    tokio::{
        sync::{Semaphore, mpsc, watch},
        task::JoinHandle,
    },
};

/// The environment variable that holds the member's [`Identity`] as JSON.
pub(crate) const ROLE: &str = "MOSAIK_TEST_MEMBER";
/// The environment variable that names a directory for the members' log files. File names
/// do not include the test's name, so tests overwrite each other's logs.
const LOG: &str = "MOSAIK_TEST_LOG";
pub(crate) const REPORT_PREFIX: &str = "@ ";

const CLIENTS: u64 = 4;
const KEYS: u64 = 5;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) network: String,
    /// The seed from which the keys of all members are derived.
    pub(crate) keys: u128,
    pub(crate) number: u8,
    pub(crate) members: u32,
    /// The number of earlier starts of this member.
    pub(crate) incarnation: u64,
    pub(crate) data: Option<PathBuf>,
    /// Whether the test corrupted the data on purpose. If `false`, the member fails to start
    /// when it finds corrupt data.
    pub(crate) damaged: bool,
    /// Whether members run in separate namespaces, and bootstrap from each other's addresses.
    pub(crate) routed: bool,
    /// Whether the state machine has snapshots, which enables log compaction.
    pub(crate) compacts: bool,
    /// How long each client pauses between operations, except during a [burst](Order::Burst).
    pub(crate) pause: Duration,
    /// The host to run on if this process is a copy of a member. A copy runs no clients.
    pub(crate) copy_on: Option<usize>,
}

/// A message from a member to the test.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Report {
    Online(bool),
    /// The member became a voter, or ceased to be one.
    Votes(bool),
    /// The member moved its corrupt data aside.
    SetAside,
    /// Another process uses the same key. The value is true if that process started first.
    SharesKey(bool),
    Halted(String),
    /// The log has a snapshot. Reported once per process.
    Compacted,
    Leads(bool),
    Noted(Note),
    /// A client's operation failed or has an unknown outcome.
    Failed,
    Stopped,
    /// A page of applied command ids, in order. An empty page ends the list.
    Held(Vec<Id>),
}

/// A message from the test to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Start this many operations without a pause.
    Burst(usize),
    Stop,
    /// Report all applied commands.
    Show,
    /// Transfer leadership to the member with this number.
    Transfer(u8),
    /// Force the group to continue from this member although a majority of its voters is gone.
    Recover,
    /// Shut down gracefully.
    Quit,
}

fn report(said: &Report) {
    let line = serde_json::to_string(said).expect("it encodes");
    println!("{REPORT_PREFIX}{line}");
}

fn consensus(members: u32) -> ConsensusConfig {
    ConsensusConfig::builder()
        .with_heartbeat_interval(Duration::from_millis(100))
        .with_heartbeat_jitter(Duration::from_millis(30))
        .with_max_missed_heartbeats(15)
        .with_election_timeout(Duration::from_millis(500))
        .with_election_timeout_jitter(Duration::from_millis(300))
        .with_bootstrap_delay(Duration::from_secs(1))
        .with_forward_timeout(Duration::from_secs(2))
        .with_query_timeout(Duration::from_secs(2))
        // Require a majority, so that members on a slow machine cannot form two separate groups.
        .with_min_voters(members / 2 + 1)
        .build()
        .expect("the configuration is valid")
}

/// The child's entry point. Does nothing when run as an ordinary test.
#[test]
fn member() {
    let Ok(role) = std::env::var(ROLE) else {
        return;
    };
    let identity: Identity = serde_json::from_str(&role).expect("an identity");
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    // Have the kernel kill this process when the test exits. SIGKILL works even if it is paused.
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
        .expect("it is asked for");
    log(&identity);
    if identity.compacts {
        runtime.block_on(live::<Snapshotted>(identity));
    } else {
        runtime.block_on(live::<Replayed>(identity));
    }
}

fn log(identity: &Identity) {
    let Ok(directory) = std::env::var(LOG) else {
        return;
    };
    let Identity {
        number,
        incarnation,
        ..
    } = identity;
    let name = PathBuf::from(directory).join(format!("member-{}-{incarnation}.log", number - 1));
    let file = std::fs::File::create(name).expect("a file");
    tracing_subscriber::fmt()
        .with_env_filter("mosaik=debug")
        .with_ansi(false)
        .with_writer(std::sync::Mutex::new(file))
        .init();
}

impl Identity {
    fn key(&self, number: u8) -> SecretKey {
        let mut bytes = [number; 32];
        for (byte, seed) in bytes.iter_mut().zip(self.keys.to_le_bytes()) {
            *byte ^= seed;
        }
        SecretKey::from_bytes(&bytes)
    }
}

async fn live<M: RegisterMachine>(identity: Identity) {
    let mut builder = Network::builder(identity.network.as_str())
        .with_preset(Preset::Local)
        .with_secret_key(identity.key(identity.number));
    if identity.routed {
        let all = (1..).take(identity.members as usize);
        let others = all.filter(|number| *number != identity.number);
        let known = others.map(|number| {
            let address = router::address(usize::from(number) - 1);
            EndpointAddr::new(identity.key(number).public()).with_ip_addr(address)
        });
        let host = usize::from(identity.number) - 1;
        let own = router::address(identity.copy_on.unwrap_or(host));
        builder = builder
            .with_preset(Preset::Isolated)
            .with_addresses([own])
            .with_discovery(discovery::Config::builder().with_bootstrap(known.collect::<Vec<_>>()));
    }
    if let Some(data) = &identity.data {
        builder = builder.with_data_dir(data);
        if identity.damaged {
            builder = builder.with_damaged_data(DamagedData::SetAside);
        }
    }
    let network = builder.build().await.expect("a node starts");
    if network.set_aside().is_some() {
        report(&Report::SetAside);
    }
    let group = network
        .groups()
        .with_key(GroupKey::from_secret(identity.network.as_str()))
        .with_state_machine(M::default())
        .with_consensus_config(consensus(identity.members))
        .join();
    let watching = [
        tokio::spawn(watch_key(network.discovery().shared_key())),
        tokio::spawn(watch(group.clone(), network.local().id())),
        tokio::spawn(watch_online(group.clone())),
    ];
    work(&identity, &group, &mut orders()).await;
    for task in watching {
        task.abort();
    }
    drop(group);
    network.close().await;
}

/// Starts the clients once the group is online, and executes the test's orders until
/// `Quit`. An order may arrive before the clients have started, because a separate task
/// tells the test that the group is online.
async fn work<M: RegisterMachine>(
    identity: &Identity,
    group: &Group<M>,
    orders: &mut mpsc::Receiver<Order>,
) {
    let stop = Arc::new(AtomicBool::new(false));
    let burst = Arc::new(Semaphore::new(0));
    let mut clients = None;
    loop {
        let order = tokio::select! {
            () = group.when().online(), if clients.is_none() && identity.copy_on.is_none() => {
                clients = Some(start_clients(identity, group, &stop, &burst));
                continue;
            }
            order = orders.recv() => order,
        };
        match order {
            Some(Order::Burst(operations)) => {
                burst.add_permits(operations.saturating_sub(burst.available_permits()));
            }
            Some(Order::Stop) => {
                stop.store(true, Ordering::Relaxed);
                for client in clients.replace(Vec::new()).unwrap_or_default() {
                    client.await.expect("a client ends");
                }
                report(&Report::Stopped);
            }
            Some(Order::Show) => show(group).await,
            Some(Order::Transfer(number)) => {
                group.transfer_leadership(Some(identity.key(number).public()));
            }
            Some(Order::Recover) => group.recover(),
            Some(Order::Quit) | None => break,
        }
    }
    stop.store(true, Ordering::Relaxed);
}

/// Reads orders from standard input until it closes.
fn orders() -> mpsc::Receiver<Order> {
    let (sender, orders) = mpsc::channel(16);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines() {
            let order = serde_json::from_str(&line.expect("a line")).expect("an order");
            if sender.blocking_send(order).is_err() {
                return;
            }
        }
    });
    orders
}

async fn watch<M: RegisterMachine>(group: Group<M>, id: mosaik::PeerId) {
    let (mut leads, mut votes, mut cut, mut halted) = (false, false, false, false);
    loop {
        let status = group.status();
        if let Some(why) = status.halted.as_ref().filter(|_| !halted) {
            halted = true;
            report(&Report::Halted(why.to_string()));
        }
        let led = std::mem::replace(&mut leads, status.role == Role::Leader);
        if led != leads {
            report(&Report::Leads(leads));
        }
        if !cut && !status.snapshot.is_zero() {
            cut = true;
            report(&Report::Compacted);
        }
        let me = (id, status.incarnation);
        let mut voters = status.voters();
        let voted = std::mem::replace(
            &mut votes,
            voters.any(|voter| (voter.peer, voter.incarnation) == me),
        );
        if votes != voted {
            report(&Report::Votes(votes));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn watch_key(mut shared: watch::Receiver<Option<discovery::SharedKey>>) {
    let found = shared.wait_for(Option::is_some).await;
    if let Some(other) = found.ok().and_then(|shared| shared.clone()) {
        report(&Report::SharesKey(other.was_first));
    }
}

async fn watch_online<M: RegisterMachine>(group: Group<M>) {
    loop {
        group.when().online().await;
        report(&Report::Online(true));
        group.when().offline().await;
        report(&Report::Online(false));
    }
}

/// Reports all applied commands, page by page.
async fn show<M: RegisterMachine>(group: &Group<M>) {
    let mut shown = 0;
    loop {
        let answer = group.query(Query::Held(shown), Strong).await;
        match answer.map(mosaik::groups::QueryResultAt::into) {
            Ok(Answer::Held(held)) => {
                shown += held.len();
                let last = held.is_empty();
                report(&Report::Held(held));
                if last {
                    return;
                }
            }
            Ok(Answer::Value(_)) => unreachable!("it was not asked for"),
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

fn start_clients<M: RegisterMachine>(
    identity: &Identity,
    group: &Group<M>,
    stop: &Arc<AtomicBool>,
    burst: &Arc<Semaphore>,
) -> Vec<JoinHandle<()>> {
    let next = Arc::new(AtomicU64::new(1));
    let first = (u64::from(identity.number) << 56) | (identity.incarnation << 40);
    let pause = identity.pause;
    (0..CLIENTS)
        .map(|client| {
            let (group, stop, next) = (group.clone(), Arc::clone(stop), Arc::clone(&next));
            let burst = Arc::clone(burst);
            tokio::spawn(async move {
                let mut random = Prng::new(first ^ (client << 32) ^ now());
                while !stop.load(Ordering::Relaxed) {
                    let id = first + next.fetch_add(1, Ordering::Relaxed);
                    operate(&group, id, &mut random).await;
                    if let Ok(permit) = tokio::time::timeout(pause, burst.acquire()).await {
                        permit.expect("the semaphore stays open").forget();
                    }
                }
            })
        })
        .collect()
}

fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.expect("after 1970").as_nanos() as u64
}

/// Executes a random operation, and reports its start and outcome.
async fn operate<M: RegisterMachine>(group: &Group<M>, id: Id, random: &mut Prng) {
    let key = (random.next() % KEYS) as usize;
    let call = match random.next() % 5 {
        0 | 1 => Call::Read,
        2 | 3 => Call::Swap(random.next() % 10),
        _ => Call::Replace(random.next() % 10, random.next() % 10),
    };
    let command = |id, key, call| Command {
        id,
        key,
        call,
        padding: vec![7; M::PADDING],
    };
    let at = now();
    report(&Report::Noted(Note::Invoked { id, at, key, call }));
    let told = match call {
        Call::Read => match group.query(Query::Value(key), Strong).await {
            Ok(answer) => Some((Some(value(&answer)), answer.state_position())),
            Err(_) => None,
        },
        _ => match group.execute(command(id, key, call)).await {
            Ok(index) => {
                let answer = group.query(Query::Before(id), Weak).await;
                // The command has been applied locally, so the query fails only during shutdown.
                Some((answer.ok().map(|answer| value(&answer)), index))
            }
            Err(error) => {
                if error.is_surely_not_done() {
                    report(&Report::Noted(Note::Refused { id }));
                }
                None
            }
        },
    };
    if let Some((value, index)) = told {
        report(&Report::Noted(Note::Completed {
            id,
            at: now(),
            value,
            index: index.as_u64(),
        }));
    } else {
        report(&Report::Failed);
        // Back off while the group is offline.
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn value(answer: &Answer) -> u64 {
    match answer {
        Answer::Value(value) => *value,
        Answer::Held(_) => unreachable!("it was not asked for"),
    }
}
