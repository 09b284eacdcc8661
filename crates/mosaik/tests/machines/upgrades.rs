//! Servers that are killed, and started again as another build.

use {
    super::{
        NAME,
        bank::{Bank, Command, NewBank, NewCommand, Receipt},
        quick,
    },
    crate::support::{isolated, knowing, network_id, start_node, succeeds},
    core::{pin::pin, time::Duration},
    mosaik::{
        Digest, Network,
        inspect::GroupReport,
        iroh::EndpointAddr,
        keepers::{Role, Server},
        machines::{ClientOf, Error, Machine, Member, Outputs},
    },
    serde::{Deserialize, Serialize},
    std::{path::PathBuf, process::Stdio},
    testkit::{Process, TempDir, seconds, test_command},
    tokio::{task::block_in_place, time::timeout},
};

const SETTINGS: &str = "MOSAIK_TEST_BANK";

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Build {
    First,
    Second,
    /// The second version, without the first.
    Later,
    UnversionedFee,
    EarlyField,
}

/// The child's entry point. Does nothing when run as an ordinary test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server() {
    let Ok(settings) = std::env::var(SETTINGS) else {
        return;
    };
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL)).unwrap();
    let (network, beacon, directory, build): (Digest, EndpointAddr, PathBuf, Build) =
        serde_json::from_str(&settings).unwrap();
    let name = directory.file_name().unwrap().to_str().unwrap().to_owned();
    let builder = knowing(network, beacon).with_role(Role::Server { copies: 3 });
    let node = start_node(builder.with_name(&name).with_data_dir(directory)).await;
    let member = async {
        match build {
            Build::First => run::<Bank>(&node).await,
            Build::Second => run::<NewBank>(&node).await,
            Build::Later => run::<NewBank<2>>(&node).await,
            Build::UnversionedFee => run::<Bank<1>>(&node).await,
            Build::EarlyField => run::<NewBank<1, true>>(&node).await,
        }
    };
    let (failed, (), ()) = tokio::join!(Server::new().run(&node), member, report_copies(&node));
    panic!("{failed:?}");
}

/// Says when all three servers vote for the topic of outputs, which may have begun while one was down.
async fn report_copies(node: &Network) {
    let is_whole = |group: &GroupReport| {
        let voters = group
            .members
            .iter()
            .filter(|member| member.standing == "voter");
        group.topic.is_some() && voters.count() == 3
    };
    while !node.inspect().groups.iter().any(is_whole) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    eprintln!("bank: the outputs have three copies");
}

async fn run<M: Machine>(node: &Network) {
    let member = Member::<M>::with_config(node, NAME, &quick()).unwrap();
    if member.online().await.is_ok() {
        eprintln!("bank: online");
    }
    let why = member.stopped().await;
    assert!(Server::check_ready(node).is_err());
    eprintln!("bank: stopped: {why}");
    core::future::pending::<()>().await;
}

struct Cluster {
    servers: Vec<Process>,
    client: Network,
    directory: TempDir,
}

impl Cluster {
    async fn start() -> Self {
        let mut cluster = Self {
            servers: Vec::new(),
            client: start_node(isolated(network_id()).with_role(Role::Client)).await,
            directory: TempDir::new("bank"),
        };
        cluster.servers = (0..3).map(|nth| cluster.spawn(nth, Build::First)).collect();
        (0..3).for_each(|nth| cluster.expect(nth, "online"));
        cluster
    }

    fn data(&self, nth: usize) -> PathBuf {
        self.directory.file(format!("server-{nth}"))
    }

    fn spawn(&self, nth: usize, build: Build) -> Process {
        let node = &self.client;
        let settings = (
            node.network_id(),
            node.local().addr(),
            self.data(nth),
            build,
        );
        let mut command = test_command(None, "machines::upgrades::server");
        command.env(SETTINGS, serde_json::to_string(&settings).unwrap());
        Process::start(command.stdout(Stdio::null()).stderr(Stdio::piped()))
    }

    fn restart(&mut self, nth: usize, build: Build) {
        self.servers[nth].kill();
        self.servers[nth] = self.spawn(nth, build);
    }

    fn expect(&self, nth: usize, text: &str) {
        let server = &self.servers[nth];
        let is_it = |line: &str| (line.starts_with("bank: ") && line.contains(text)).then_some(());
        let said = block_in_place(|| server.said_within(seconds(60), is_it));
        assert!(said.is_some(), "{nth}: no {text:?} in {:#?}", server.said());
    }

    fn replace(&mut self, nth: usize, build: Build) {
        self.restart(nth, build);
        self.expect(nth, "online");
    }

    fn client<M: Machine>(&self) -> ClientOf<M> {
        ClientOf::<M>::new(&self.client, NAME).with_timeout(seconds(60))
    }

    async fn deposit(&self, expected: u64) {
        let deposit = Command::Deposit("ada".into(), 10);
        let balance = self.client::<Bank>().execute(deposit).await;
        assert_eq!(balance, Ok(Some(expected)));
    }

    async fn history(&self, count: usize) -> Vec<u64> {
        let (mut receipts, mut balances) =
            (Outputs::<Receipt>::new(&self.client, NAME), Vec::new());
        for number in 1..=count as u64 {
            let receipt = succeeds("a receipt", receipts.next()).await;
            assert_eq!(receipt.number, number);
            balances.push(receipt.balance);
        }
        balances
    }
}

// Guarantees: M1, M2, M4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_version_rolls_out_and_back_and_leaves_the_history_unchanged() {
    let mut cluster = Cluster::start().await;
    let new = cluster.client::<NewBank>();
    cluster.deposit(10).await;
    cluster.replace(0, Build::Second);
    cluster.replace(1, Build::Second);
    cluster.deposit(20).await;

    let burn = || new.execute(NewCommand::Burn("nobody".into()));
    assert!(matches!(
        burn().await,
        Err(Error::NotInVersion { active: 1, .. })
    ));
    let impatient = new.with_timeout(Duration::from_secs(1));
    let Err(Error::VotersLackVersion { voters, .. }) = impatient.activate(2).await else {
        panic!("the version was activated without its third voter");
    };
    let names_it = |voter: &String| voter.contains("server-2") && voter.ends_with("only version 1");
    assert!(voters.iter().any(names_it), "{voters:?}");

    cluster.replace(0, Build::First);
    cluster.deposit(30).await;
    cluster.replace(0, Build::Second);
    cluster.replace(2, Build::Second);
    let last = || {
        new.execute(NewCommand::Deposit("ada".into(), 10))
            .id("last")
    };
    assert_eq!(last().await, Ok(Some(40)));
    let stale = cluster.client::<NewBank>();
    assert_eq!(stale.types().await.unwrap().version(), 1);
    new.activate(2).await.unwrap();

    assert_eq!(last().await, Ok(Some(40)), "an id outlasts the activation");
    assert_eq!(
        stale.execute(NewCommand::Burn("nobody".into())).await,
        Ok(None)
    );
    cluster.deposit(49).await;
    assert_eq!(new.query("fees".into()).await, Ok(101));
    assert!(matches!(new.activate(1).await, Err(Error::Invalid(_))));

    // Only then may a server lose its data (R7).
    (0..3).for_each(|nth| cluster.expect(nth, "three copies"));
    cluster.restart(2, Build::First);
    cluster.expect(2, "needs version 2, but this build runs only version 1");
    // The others have compacted their logs, so a new member never meets version 1.
    cluster.servers[2].kill();
    std::fs::remove_dir_all(cluster.data(2)).unwrap();
    cluster.replace(2, Build::Later);
    cluster.deposit(58).await;
    assert_eq!(cluster.history(6).await, [10, 20, 30, 40, 49, 58]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unanswered_attempt_changes_no_result_whether_or_not_the_version_has_the_command() {
    let cluster = Cluster::start().await;
    let new = cluster.client::<NewBank>();
    let signal_all = |name| {
        for server in &cluster.servers {
            block_in_place(|| server.signal(name));
        }
    };
    let execute_during_silence = async |command: NewCommand| {
        signal_all("STOP");
        let mut outcome = pin!(new.execute(command).into_future());
        // A client's first attempt lasts one second.
        assert!(timeout(Duration::from_secs(2), &mut outcome).await.is_err());
        signal_all("CONT");
        outcome.await
    };
    let deposit = || NewCommand::Deposit("ada".into(), 10);
    assert_eq!(new.execute(deposit()).await, Ok(Some(10)));
    let refused = execute_during_silence(NewCommand::Burn("ada".into())).await;
    assert!(
        matches!(refused, Err(Error::NotInVersion { active: 1, .. })),
        "{refused:?}"
    );
    assert_eq!(execute_during_silence(deposit()).await, Ok(Some(20)));
    cluster.deposit(30).await;
}

// Guarantees: M1, M2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_build_stops_with_its_cause_even_as_a_majority() {
    let mut cluster = Cluster::start().await;
    cluster.deposit(10).await;
    let differs = "differs in its outcomes and outputs from the majority's record";
    for (build, cause) in [
        (Build::UnversionedFee, differs),
        (
            Build::EarlyField,
            "the new field \"fees\" does not have its default",
        ),
        (
            Build::Later,
            "needs version 1, but this build runs only version 2",
        ),
    ] {
        cluster.restart(2, build);
        cluster.expect(2, cause);
    }
    cluster.deposit(20).await;

    for nth in [1, 2] {
        cluster.restart(nth, Build::UnversionedFee);
        cluster.expect(nth, differs);
        assert!(
            !cluster.servers[nth]
                .said()
                .contains(&"bank: online".to_owned())
        );
    }
    cluster.replace(1, Build::First);
    cluster.replace(2, Build::First);
    cluster.deposit(30).await;
    assert_eq!(cluster.history(3).await, [10, 20, 30]);
    assert!(
        cluster.servers[0]
            .said()
            .iter()
            .all(|line| !line.contains("stopped"))
    );
}
