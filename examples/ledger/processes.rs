//! Runs the ledger's servers as processes, kills them with SIGKILL, and damages their tables' files.

#[allow(dead_code, reason = "the tests are only clients of the ledger")]
mod books;

use {
    super::Servers,
    books::{Account, Answer, Books, Command, Query, Transfer},
    mosaik::{
        Network,
        keepers::{Cluster, Plan, PlanState},
        machines::ClientOf,
        network::control,
    },
    std::{
        env, fs,
        os::unix::fs::DirBuilderExt,
        path::{Path, PathBuf},
        process,
    },
    testkit::{Process, TempDir, piped, seconds, without_proxies},
    tokio::task::block_in_place,
};

/// The number of accounts that pay. As many others receive.
const PAYERS: u64 = 8;
/// Fewer accounts would stay in the snapshot, without a file.
const ACCOUNTS: u64 = 12_000;
/// Large numbers make large rows, so that fewer transfers fill a file.
const LARGE: u128 = 1 << 127;
const BATCH: u64 = 2_000;
const PAGE: u16 = 1_000;

fn ledger(directory: &TempDir, line: &str) -> process::Command {
    program(env!("CARGO_BIN_EXE_ledger"), directory, line)
}

/// Returns a command of a program, which finds the servers through the runtime directory.
pub(super) fn program(path: &str, directory: &TempDir, line: &str) -> process::Command {
    let mut command = process::Command::new(path);
    for (name, _) in env::vars_os() {
        if name.to_string_lossy().starts_with("MOSAIK_") {
            command.env_remove(name);
        }
    }
    command
        .args(line.split(' '))
        .current_dir(directory.path())
        .env("MOSAIK_PRESET", "local")
        .env("MOSAIK_OPEN", "1")
        .env("MOSAIK_RUNTIME_DIR", directory.file("run"))
        .env("XDG_STATE_HOME", directory.file("state"))
        .env_remove("RUST_LOG");
    command
}

fn one_of_three(directory: &TempDir) -> process::Command {
    ledger(directory, "server -n ledger --role server:3")
}

fn single(directory: &TempDir) -> process::Command {
    ledger(directory, "server -n ledger --role server:1")
}

fn backed_up(directory: &TempDir) -> process::Command {
    let mut command = single(directory);
    command.args(["--backup-to=backups", "--backup-every=1s"]);
    command
}

fn account(number: u64) -> u128 {
    LARGE + u128::from(number)
}

fn transfer(number: u64) -> Transfer {
    Transfer {
        id: LARGE + u128::from(number),
        debit: account(number % PAYERS),
        credit: account(PAYERS + number % 7),
        amount: (1 << 100) + u128::from(number),
        note: u128::MAX - u128::from(number),
        time: u64::MAX - number,
        code: u16::MAX,
    }
}

struct Site {
    servers: Servers,
    ledger: ClientOf<Books>,
    /// The number of transfers that were acknowledged.
    count: u64,
}

impl Site {
    /// Starts `count` servers, and opens the accounts.
    async fn start(count: usize, command: fn(&TempDir) -> process::Command) -> Self {
        let mut servers = Servers::new(Network::builder("ledger").open(), command).await;
        for name in ["run", "backups"] {
            let path = servers.directory.file(name);
            fs::DirBuilder::new().mode(0o700).create(path).unwrap();
        }
        (0..count).for_each(|number| servers.start(number));
        let ledger = ClientOf::<Books>::new(&servers.client, "ledger").with_timeout(seconds(120));
        let open = Command::Open((0..ACCOUNTS).map(account).collect());
        assert_eq!(ledger.execute(open).await, Ok(vec![]));
        Self {
            servers,
            ledger,
            count: 0,
        }
    }

    async fn send(&mut self, count: u64) {
        let batch = (self.count..self.count + count).map(transfer).collect();
        let outcome = self.ledger.execute(Command::Transfer(batch)).await;
        assert_eq!(outcome, Ok(vec![]));
        self.count += count;
    }

    /// Reads every row of the accounts and the transfers, and the payers' half of the index.
    async fn check_rows(&self) {
        let mut sums = [Account::default(); 2 * PAYERS as usize];
        for made in (0..self.count).map(transfer) {
            sums[(made.debit - LARGE) as usize].debits += made.amount;
            sums[(made.credit - LARGE) as usize].credits += made.amount;
        }
        for (number, expected) in (0..).zip(sums) {
            let answer = self.ledger.query(Query::Balance(account(number))).await;
            assert_eq!(answer, Ok(Answer::Balance(Some(expected))));
        }
        for payer in 0..PAYERS {
            let numbers = (0..self.count).filter(|number| number % PAYERS == payer);
            let numbers: Vec<_> = numbers.rev().collect();
            let mut before = None;
            for page in numbers.chunks(PAGE.into()) {
                let query = Query::Transfers {
                    account: account(payer),
                    before,
                    limit: PAGE,
                };
                let answer = self.ledger.query(query).await.unwrap();
                let expected = page.iter().map(|number| (*number, transfer(*number)));
                assert!(
                    answer == Answer::Transfers(expected.collect()),
                    "account {payer} has other transfers before {before:?}"
                );
                before = page.last().copied();
            }
        }
    }

    /// Leaves only one server, which must then answer for all rows.
    async fn check_rows_of(&mut self, server: usize) {
        self.servers.processes.clear();
        control::order_recovery(&self.data(server)).unwrap();
        self.servers.start(server);
        self.check_rows().await;
    }

    /// Purges, so that each server has its accounts in a file that a snapshot lists.
    async fn store_files(&self) {
        let is_purged = async |cluster: Cluster| {
            let erasure = cluster.purge().await;
            erasure.is_ok_and(|erasure| erasure.pending.is_empty())
        };
        self.servers.wait("all have purged", is_purged).await;
        let are_stored = async |_: Cluster| self.all_have_files(1);
        self.servers.wait("all have files", are_stored).await;
    }

    fn data(&self, server: usize) -> PathBuf {
        self.servers.directory.file(server.to_string())
    }

    /// Returns the finished files of a server's tables.
    fn files(&self, server: usize) -> Vec<PathBuf> {
        // A directory may not exist yet.
        let list = |directory: PathBuf| {
            let entries = fs::read_dir(directory).into_iter().flatten();
            entries.map(|entry| entry.unwrap().path())
        };
        let is_finished = |file: &PathBuf| file.file_name().is_some_and(|name| name.len() == 65);
        let groups = list(self.data(server).join("tables"));
        groups.flat_map(list).filter(is_finished).collect()
    }

    fn all_have_files(&self, count: usize) -> bool {
        let mut servers = self.servers.processes.keys();
        servers.all(|server| self.files(*server).len() >= count)
    }

    /// Kills a server, and returns the path and the bytes of its largest file.
    fn kill_for_file(&mut self, server: usize) -> (PathBuf, Vec<u8>) {
        self.servers.processes.remove(&server).unwrap().kill();
        let read = |file: PathBuf| {
            let bytes = fs::read(&file).unwrap();
            (file, bytes)
        };
        let files = self.files(server).into_iter().map(read);
        files.max_by_key(|(_, bytes)| bytes.len()).unwrap()
    }

    /// Runs a command of the tool. Returns whether the command has succeeded, and all its output.
    fn run(&self, line: &str) -> (bool, String) {
        let mut command = ledger(&self.servers.directory, line);
        let mut run = Process::start(piped(without_proxies(&mut command)));
        let status = block_in_place(|| run.wait(seconds(60)));
        let output = [run.lines(), run.said()].concat().join("\n");
        (status.success(), output)
    }

    fn output(&self, line: &str) -> String {
        let (has_succeeded, output) = self.run(line);
        assert!(has_succeeded, "{line}: {output}");
        output
    }

    async fn wait_healthy(&self) {
        let line = format!("inspect --check --expect {}", self.servers.processes.len());
        let is_healthy = async |_: Cluster| self.run(&line).0;
        self.servers.wait("all are healthy", is_healthy).await;
    }
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    FlippedBit,
    Truncated,
    Missing,
}

impl Damage {
    fn inflict(self, file: &Path, intact: &[u8]) {
        let (mut bytes, middle) = (intact.to_vec(), intact.len() / 2);
        match self {
            Self::FlippedBit => bytes[middle] ^= 1,
            Self::Truncated => bytes.truncate(middle),
            Self::Missing => return fs::remove_file(file).unwrap(),
        }
        fs::write(file, bytes).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_transfer_survives_a_kill_of_all_servers_and_reaches_a_blank_one() {
    let mut site = Site::start(3, one_of_three).await;
    while !site.all_have_files(1) {
        assert!(site.count < 200_000, "the transfers have filled no file");
        site.send(BATCH).await;
    }
    site.store_files().await;
    assert!(site.all_have_files(2));
    // These are only in the log.
    site.send(100).await;
    site.servers.processes.clear();
    (0..3).for_each(|number| site.servers.start(number));
    site.send(100).await;

    let listed = |plan: &Plan| -> Vec<_> {
        let listed = plan.servers.iter().filter(|server| server.is_listed);
        listed.map(|server| server.id).collect()
    };
    site.wait_healthy().await;
    let before = listed(&Cluster::new(&site.servers.client).plan().await.unwrap());
    site.servers.processes.remove(&0).unwrap().kill();
    fs::remove_dir_all(site.data(0)).unwrap();
    site.servers.start(3);
    let is_replaced = async |cluster: Cluster| {
        cluster.plan().await.is_ok_and(|plan| {
            let now = listed(&plan);
            let has_newcomer = now.iter().any(|server| !before.contains(server));
            plan.state == PlanState::Steady && now.len() == 3 && has_newcomer
        })
    };
    site.servers.wait("a replacement", is_replaced).await;
    assert!(!site.files(3).is_empty());
    site.check_rows_of(3).await;
}

async fn check_repair(damage: Damage) {
    let mut site = Site::start(3, one_of_three).await;
    site.send(100).await;
    site.wait_healthy().await;
    site.store_files().await;
    let (file, intact) = site.kill_for_file(2);
    let earlier = site.files(2);
    damage.inflict(&file, &intact);
    site.servers.start(2);

    // The server gets the same file, or another server's files instead.
    let is_repaired = async |_: Cluster| match fs::read(&file) {
        Ok(bytes) => bytes == intact,
        Err(_) => site.files(2).iter().any(|file| !earlier.contains(file)),
    };
    site.servers.wait("a repair", is_repaired).await;
    site.wait_healthy().await;
    site.check_rows_of(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_bit_is_repaired_from_another_server() {
    check_repair(Damage::FlippedBit).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncated_file_is_repaired_from_another_server() {
    check_repair(Damage::Truncated).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_file_is_repaired_from_another_server() {
    check_repair(Damage::Missing).await;
}

// Guarantees: M9
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_server_refuses_requests_until_its_damaged_file_is_put_back() {
    let mut site = Site::start(1, single).await;
    site.send(100).await;
    site.store_files().await;
    let (file, intact) = site.kill_for_file(0);
    for damage in [Damage::FlippedBit, Damage::Truncated, Damage::Missing] {
        damage.inflict(&file, &intact);
        site.servers.start(0);
        let is_reported = async |_: Cluster| {
            let (_, report) = site.run("inspect --json");
            report.contains("damaged table") && report.contains("backup restore")
        };
        let what = format!("a problem for {damage:?}");
        site.servers.wait(&what, is_reported).await;
        let impatient = site.ledger.with_timeout(seconds(2));
        let answer = impatient.query(Query::Balance(account(0))).await;
        assert!(answer.is_err(), "{damage:?}: {answer:?}");
        let (is_healthy, problems) = site.run("inspect --check");
        assert!(
            !is_healthy && problems.contains("damaged table"),
            "{damage:?}: {problems}"
        );
        site.servers.processes.clear();
    }
    fs::write(&file, intact).unwrap();
    site.servers.start(0);
    site.check_rows().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_restored_with_the_rows_of_its_files_and_of_its_log() {
    let mut site = Site::start(1, backed_up).await;
    site.send(100).await;
    site.store_files().await;
    site.send(100).await;
    let epochs = || -> Vec<String> {
        let epoch = |line: &String| {
            let (epoch, _) = line.split_once("backed up ")?.1.split_once('/')?;
            Some(epoch.to_owned())
        };
        let lines = site.servers.processes[&0].said();
        lines.iter().filter_map(epoch).collect()
    };
    // The next backup may have begun before the last transfers.
    let wanted = epochs().len() + 2;
    let are_made = async |_: Cluster| epochs().len() >= wanted;
    site.servers.wait("two backups", are_made).await;
    let epoch = epochs().remove(0);
    site.servers.processes.clear();
    fs::remove_dir_all(site.data(0)).unwrap();

    site.output(&format!("backup restore backups 1 --backup {epoch}"));
    site.servers.start(1);
    site.check_rows().await;
    assert!(!site.files(1).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tool_sends_and_reads_transfers_as_json() {
    let site = Site::start(1, single).await;
    let ask = |verb: &str, json: &str| {
        let output = site.output(&format!("machine {verb} -n ledger ledger {json}"));
        output.split_whitespace().collect::<String>()
    };
    let transfer = r#"{"id":7,"debit":1,"credit":2,"amount":54321,"note":0,"time":0,"code":1}"#;
    ask("execute", r#"{"Open":[1,2]}"#);
    let batch = format!(r#"{{"Transfer":[{transfer},{transfer}]}}"#);
    let refused = ask("execute", &batch);
    assert!(refused.contains(r#"[[1,"Repeated"]]"#), "{refused}");
    for query in [
        r#"{"Balance":2}"#,
        r#"{"Transfers":{"account":2,"before":null,"limit":10}}"#,
    ] {
        let answer = ask("query", query);
        assert!(answer.contains("54321"), "{answer}");
    }
    ask("export", "books.jsonl");
    let export = fs::read_to_string(site.servers.directory.file("books.jsonl")).unwrap();
    let row = format!(r#"{{"shard":0,"table":"transfers","key":7,"value":{transfer}}}"#);
    assert_eq!(export.lines().last(), Some(&*row));
    // The state, the accounts, the index and the transfer.
    assert_eq!(export.lines().count() as u64, 1 + (ACCOUNTS + 2) + 2 + 1);
    let (has_succeeded, said) = site.run("machine export -n ledger ledger books.jsonl");
    assert!(!has_succeeded && said.contains("exists"), "{said}");
}
