//! The bank's history, its continuous backup, and restores to its last and an earlier moment.

use {
    super::{
        Bank, Payouts, Servers,
        accounts::{Command, Payment},
        execute,
        ledger::program,
        name,
    },
    mosaik::{Network, keepers::Cluster, topics::Start},
    serde_json::{Value, json},
    std::{fs, os::unix::fs::DirBuilderExt, path::PathBuf, process},
    testkit::{Process, TempDir, piped, seconds, without_proxies},
    tokio::{task::block_in_place, time::timeout},
};

fn bank(directory: &TempDir, line: &str) -> process::Command {
    program(env!("CARGO_BIN_EXE_bank"), directory, line)
}

fn server(directory: &TempDir) -> process::Command {
    let mut command = bank(
        directory,
        "server -n bank --role server:1 --backup-to backups",
    );
    let key = fs::read_to_string(directory.file("public")).unwrap();
    command.args(["--backup-public-key", &key]);
    command
}

impl Servers {
    /// Returns a command's output if it succeeds, and what it has said.
    fn run(&self, line: &str) -> (Option<Vec<String>>, String) {
        let mut command = bank(&self.directory, line);
        let mut run = Process::start(piped(without_proxies(&mut command)));
        let status = block_in_place(|| run.wait(seconds(120)));
        (status.success().then(|| run.lines()), run.said().join("\n"))
    }

    fn json(&self, line: &str) -> Vec<Value> {
        let (lines, said) = self.run(line);
        let lines = lines.unwrap_or_else(|| panic!("{line}: {said}"));
        lines.iter().map(|line| line.parse().unwrap()).collect()
    }

    fn refuses(&self, options: &str, cause: &str) {
        let line = format!("backup restore backups refused --key-file key {options}");
        let (output, said) = self.run(line.trim());
        assert!(
            output.is_none() && said.contains(cause),
            "{options}: {said}"
        );
        assert!(!self.directory.file("refused/groups.redb").exists());
    }

    /// Restores into a new directory, and returns what the payer has there.
    fn restored_balance(&self, directory: &str, options: &str) -> Option<Value> {
        let line = format!("backup restore backups {directory} --key-file key {options}");
        self.run(line.trim()).0?;
        let (answer, _) = self.run(&format!("backup query {directory} bank payer"));
        Some(answer?[0].parse::<Value>().unwrap()["balance"].take())
    }

    /// Returns the pieces of the histories at the location, the newest last.
    fn pieces(&self) -> Vec<PathBuf> {
        let list = |path: PathBuf| {
            fs::read_dir(path)
                .into_iter()
                .flatten()
                .map(|entry| entry.unwrap().path())
        };
        let shards =
            list(self.directory.file("backups")).flat_map(|epoch| list(epoch.join("history")));
        let mut pieces: Vec<_> = shards.flat_map(list).collect();
        pieces.sort_by_key(|piece| piece.metadata().unwrap().modified().unwrap());
        pieces
    }
}

// Guarantees: M10, M11
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destroyed_bank_comes_back_to_its_last_payment_or_to_the_moment_before_another() {
    let mut servers = Servers::new(Network::builder("bank").open(), server).await;
    for folder in ["run", "backups"] {
        fs::DirBuilder::new()
            .mode(0o700)
            .create(servers.directory.file(folder))
            .unwrap();
    }
    let public = servers.run("backup keygen key").0.unwrap().concat();
    fs::write(servers.directory.file("public"), public).unwrap();
    servers.start(0);
    let client = Bank::client(&servers.client).with_timeout(seconds(120));
    for (name, pays_out) in [("payer".to_owned(), false), (name(1), true)] {
        execute(&client, Command::Open { name, pays_out }).await;
    }
    let mut attempts = 0..;
    let mut has_balance = |servers: &Servers, balance: u64| {
        servers.restored_balance(&format!("attempt{}", attempts.next().unwrap()), "")
            == Some(json!(balance))
    };
    testkit::until("a backup has all shards", || has_balance(&servers, 1_000));

    let mut payouts = Payouts::reader(&servers.client, Start::First);
    for id in 1..=3 {
        let (from, to) = ("payer".to_owned(), name(1));
        let payment = Payment {
            id,
            from,
            to,
            amount: 10 * id,
            delay_seconds: 0,
        };
        execute(&client, Command::Hold(payment)).await;
        timeout(seconds(60), payouts.next()).await.unwrap().unwrap();
    }
    let holds = servers.json("machine history -n bank bank --named Hold");
    let amounts = holds.iter().map(|hold| &hold["command"]["Hold"]["amount"]);
    assert!(amounts.eq(&[json!(10), json!(20), json!(30)]), "{holds:?}");
    assert_eq!(
        (&holds[0]["cause"], &holds[0]["outcome"]),
        (&json!("client"), &json!({ "Ok": null }))
    );
    servers.json("machine export -n bank bank live.jsonl");
    let has_all_payouts = |servers: &Servers, directory: &str| {
        let (exported, _) =
            servers.run(&format!("backup export {directory} bank {directory}.jsonl"));
        let text =
            || fs::read_to_string(servers.directory.file(format!("{directory}.jsonl"))).unwrap();
        exported.is_some() && text().contains(r#""paid_out":60"#)
    };
    let mut attempts = (0..).map(|number| format!("late{number}"));
    testkit::until("the location has the last payment", || {
        let directory = attempts.next().unwrap();
        servers.restored_balance(&directory, "") == Some(json!(940))
            && has_all_payouts(&servers, &directory)
    });
    servers.processes.clear();
    fs::remove_dir_all(servers.directory.file("0")).unwrap();

    let second = &holds[1];
    let before = format!("--before bank/{}:{}", second["shard"], second["index"]);
    let at = format!("--at {}", second["time"].as_str().unwrap());
    assert_eq!(
        servers.restored_balance("before", &before),
        Some(json!(990))
    );
    assert_eq!(servers.restored_balance("at", &at), Some(json!(970)));
    servers.refuses("--at 2020-01-01T00:00:00Z", "no backup had ended");
    servers.refuses("--at 2999-01-01T00:00:00Z", "knows nothing after");
    servers.refuses("--before bank/0:999999", "lacks the index");
    servers.refuses("--before bank:7", "after a slash");
    let newest = servers.pieces().pop().unwrap();
    let intact = fs::read(&newest).unwrap();
    fs::write(
        &newest,
        [&intact[..intact.len() - 1], &[!intact[intact.len() - 1]]].concat(),
    )
    .unwrap();
    servers.refuses("", "is damaged");
    fs::write(&newest, intact).unwrap();
    // With one backup's name, a restore has later commands only if it is told so.
    let backup = servers.json("backup list backups --json").remove(0)["name"].take();
    let named = format!("--backup {}", backup.as_str().unwrap());
    let with_history = servers.restored_balance("named", &format!("{named} --at now"));
    assert_eq!(with_history, Some(json!(940)));
    let (_, said) = servers.run(&format!(
        "backup restore backups only --key-file key {named}"
    ));
    assert!(said.contains("restore with --at now"), "{said}");

    assert_eq!(servers.restored_balance("1", ""), Some(json!(940)));
    servers.client = Servers::new(Network::builder("bank").open(), server)
        .await
        .client;
    servers.start(1);
    let has_holds = async |_: Cluster| {
        let (lines, _) = servers.run("machine history -n bank bank --named Hold --timeout 5");
        lines.is_some_and(|lines| {
            lines
                .iter()
                .map(|line| line.parse::<Value>().unwrap())
                .eq(holds.clone())
        })
    };
    servers.wait("the history is back", has_holds).await;
    let mut payouts = Payouts::reader(&servers.client, Start::First);
    for id in 1..=3 {
        let payout = timeout(seconds(60), payouts.next()).await.unwrap();
        assert_eq!(payout.unwrap().unwrap().id, id);
    }
    let live = fs::read_to_string(servers.directory.file("live.jsonl")).unwrap();
    assert!(
        live.lines().count() == 16 && live.contains(r#""balance":940"#),
        "{live}"
    );
}
