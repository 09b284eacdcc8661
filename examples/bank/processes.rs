//! Runs the bank's servers as processes. Three grow to six and shrink to four, and are killed with
//! SIGKILL while their shards move. The tests of the ledger share this binary.

#[allow(dead_code, reason = "the test is only a client of the bank")]
mod accounts;
#[cfg(unix)]
#[path = "../ledger/processes.rs"]
mod ledger;
#[cfg(unix)]
mod past;

use {
    accounts::{Accounts, Command, GIFT, Payment},
    mosaik::{
        Digest, Network,
        futures::future::join_all,
        keepers::{Cluster, Plan, PlanState, Role, Selection},
        machines::ClientOf,
        network::{NetworkBuilder, Preset},
        topics::Start,
    },
    std::{
        cell::{Cell, RefCell},
        collections::{BTreeMap, BTreeSet},
        time::Duration,
    },
    testkit::{Process, TempDir, piped, seconds, without_proxies},
    tokio::time::{sleep, timeout},
};

mosaik::machine!(Bank = Accounts<1>, "bank", shards: 16);
mosaik::topic!(Payouts = Payment, "bank.payouts");

const ACCOUNTS: u64 = 32;
const PAUSE: Duration = Duration::from_millis(100);

struct Servers {
    processes: BTreeMap<usize, Process>,
    client: Network,
    directory: TempDir,
    /// Given the directory, returns a server's command without its seed and its data directory.
    command: fn(&TempDir) -> std::process::Command,
}

fn bank_server(_: &TempDir) -> std::process::Command {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_bank"));
    command
        .args(["server", "-n", "bank"])
        .env("MOSAIK_PRESET", "isolated")
        .env("MOSAIK_ROLE", "server:3");
    command
}

impl Servers {
    /// Starts only the client.
    async fn new(client: NetworkBuilder, command: fn(&TempDir) -> std::process::Command) -> Self {
        let builder = client.with_preset(Preset::Isolated);
        Self {
            processes: BTreeMap::new(),
            client: builder.with_role(Role::Client).build().await.unwrap(),
            directory: TempDir::new("servers"),
            command,
        }
    }

    /// Starts a server, which finds the others through the client.
    fn start(&mut self, number: usize) {
        let address = self.client.local().addr();
        let seed = address.ip_addrs().find(|address| address.is_ipv4());
        let mut command = (self.command)(&self.directory);
        command
            .env("MOSAIK_PEERS", seed.unwrap().to_string())
            .env("MOSAIK_DATA_DIR", self.directory.file(number.to_string()));
        let process = Process::start(piped(without_proxies(&mut command)));
        self.processes.insert(number, process);
    }

    fn kill_and_restart(&mut self, number: usize) {
        self.processes.remove(&number).unwrap().kill();
        self.start(number);
    }

    async fn wait(&self, what: &str, holds: impl AsyncFn(Cluster) -> bool) {
        let found = timeout(seconds(60), async {
            while !holds(Cluster::new(&self.client)).await {
                sleep(PAUSE).await;
            }
        });
        if found.await.is_err() {
            let logs: Vec<_> = self.processes.values().map(Process::said).collect();
            let plan = Cluster::new(&self.client).plan().await;
            panic!("timed out: {what}: {plan:#?} {logs:#?}");
        }
    }

    async fn wait_for_a_move(&self) {
        self.wait("a shard moves", async |cluster| {
            let listing = cluster.list(Selection::all()).await;
            listing.is_ok_and(|listing| listing.objects.iter().any(|object| object.is_moving))
        })
        .await;
    }

    async fn wait_for_holders(&self, count: usize) {
        self.wait("the shards are at rest", async |cluster| {
            let plan = cluster.plan().await;
            plan.is_ok_and(|plan| plan.state == PlanState::Steady && holders(&plan).len() == count)
        })
        .await;
    }
}

fn holders(plan: &Plan) -> Vec<Digest> {
    let holders = plan.servers.iter().filter(|server| server.is_holder);
    holders.map(|server| server.id).collect()
}

fn name(account: u64) -> String {
    format!("account {account}")
}

async fn execute(bank: &ClientOf<Accounts<1>>, command: Command) {
    assert_eq!(bank.execute(command).await, Ok(Ok(())));
}

/// Returns what each account has, or has paid out.
async fn balances(bank: &ClientOf<Accounts<1>>) -> Vec<u64> {
    let balances = (0..ACCOUNTS).map(async |account| {
        let account = bank.query(name(account)).await.unwrap().unwrap();
        account.balance + account.paid_out
    });
    join_all(balances).await
}

// Guarantees: M6, M8, R10
#[tokio::test]
async fn every_balance_is_exact_after_kills_and_moves() {
    let mut servers = Servers::new(Network::builder("bank"), bank_server).await;
    let bank = Bank::client(&servers.client).with_timeout(seconds(120));
    (0..3).for_each(|number| servers.start(number));
    let open = |account| Command::Open {
        name: name(account),
        pays_out: account % 4 == 0,
    };
    join_all((0..ACCOUNTS).map(|account| execute(&bank, open(account)))).await;

    let (expected, is_done) = (
        RefCell::new(vec![GIFT; ACCOUNTS as usize]),
        Cell::new(false),
    );
    let payout_count = Cell::new(0);
    let payers = (0..4).map(async |payer| {
        for turn in (payer..).step_by(4).take_while(|_| !is_done.get()) {
            // One receiver does not exist, so its money comes back.
            let (from, to) = (turn % ACCOUNTS, turn * 7 % (ACCOUNTS + 1));
            let transfer = Payment {
                id: turn,
                delay_seconds: u32::from(turn % 5 == 0),
                from: name(from),
                to: name(to),
                amount: 1 + turn % 3,
            };
            execute(&bank, Command::Hold(transfer.clone())).await;
            if to < ACCOUNTS {
                payout_count.update(|count| count + u32::from(to % 4 == 0));
                expected.borrow_mut()[from as usize] -= transfer.amount;
                expected.borrow_mut()[to as usize] += transfer.amount;
            }
            sleep(PAUSE).await;
        }
    });
    let changes = async {
        (3..6).for_each(|number| servers.start(number));
        // One that gives shards away, and one that gets them.
        servers.wait_for_a_move().await;
        servers.kill_and_restart(0);
        servers.kill_and_restart(4);
        servers.wait_for_holders(6).await;

        let cluster = Cluster::new(&servers.client);
        for server in &holders(&cluster.plan().await.unwrap())[..2] {
            cluster.retire_server(*server).await.unwrap();
        }
        servers.wait_for_a_move().await;
        (0..6).for_each(|number| servers.kill_and_restart(number));
        servers.wait_for_holders(4).await;
        is_done.set(true);
    };
    tokio::join!(join_all(payers), changes);

    let expected = expected.into_inner();
    assert!(expected.iter().any(|balance| *balance != GIFT));
    servers
        .wait("all transfers have arrived, each once", async |_| {
            balances(&bank).await == expected
        })
        .await;
    let mut payouts = Payouts::reader(&servers.client, Start::First);
    let mut paid = BTreeSet::new();
    for _ in 0..payout_count.get() {
        let payout = timeout(seconds(60), payouts.next()).await.unwrap();
        assert!(
            paid.insert(payout.unwrap().unwrap().id),
            "a payout is repeated"
        );
    }
    let has_paid = |process: &Process| {
        process
            .lines()
            .iter()
            .any(|line| line.starts_with("paying "))
    };
    servers
        .wait("a worker pays out", async |_| {
            servers.processes.values().any(has_paid)
        })
        .await;
}
