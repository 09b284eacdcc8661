//! Runs the parties as processes, and makes three swaps.

use {
    crate::{
        party::{Failure, PAUSE, Party, create_issuer, retry},
        services::{CURRENCIES, Ledger},
    },
    mosaik::{Digest, deployments::Deployment},
    std::{
        env, fs,
        io::{BufRead, BufReader, Write},
        path::{Path, PathBuf},
        process::{Child, ChildStdout, Command, Stdio},
        time::Duration,
    },
    tokio::{task::block_in_place, time::timeout},
};

/// A party's process, which is killed on drop.
struct Process {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Process {
    fn start(directory: &Path, role: &[&str]) -> Result<Self, Failure> {
        let mut command = Command::new(env::current_exe()?);
        command.arg(directory).args(role);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(child.stdout.take().expect("the output is piped"));
        Ok(Self { child, output })
    }

    fn order(&mut self, order: &str) -> Result<(), Failure> {
        let input = self.child.stdin.as_mut().expect("the input is piped");
        Ok(writeln!(input, "{order}")?)
    }

    /// Shows the next line that contains `marker`, and checks that it starts with `expected`.
    fn expect(&mut self, marker: &str, expected: &str) -> Result<(), Failure> {
        let mut lines = (&mut self.output).lines();
        let is_last =
            |line: &Result<String, _>| line.as_ref().map_or(true, |it| it.contains(marker));
        let line = block_in_place(|| lines.find(is_last)).ok_or("a party has exited")??;
        println!("{line}");
        if !line.starts_with(expected) {
            return Err(format!("expected `{expected}`").into());
        }
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!("failed to kill a party: {error}");
        }
    }
}

/// A directory that is removed on drop.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("failed to remove {}: {error}", self.0.display());
        }
    }
}

/// Prints each ledger's money, and checks it against Alice's balance, Bob's, and the sum held.
async fn audit(auditor: &Party, expected: [[u64; 3]; 2]) -> Result<(), Failure> {
    for (position, config) in auditor.configs.ledgers.iter().enumerate() {
        let ledger = retry("bind", || Ledger::bind(&auditor.network, config));
        let ledger = timeout(Duration::from_secs(30), ledger).await?;
        let money = ledger.statement().call(()).await?;
        let (alice, bob) = (money.balances["alice"], money.balances["bob"]);
        let held = money.holds.values().map(|hold| hold.amount).sum();
        let currency = CURRENCIES[position];
        println!("  {currency:>7}: alice {alice:>4}, bob {bob:>4}, held {held:>3}");
        if [alice, bob, held] != expected[position] {
            return Err(format!("expected {:?}", expected[position]).into());
        }
    }
    Ok(())
}

pub(crate) async fn run() -> Result<(), Failure> {
    let directory = env::temp_dir().join(format!("swap-{:.8}", Digest::random().to_string()));
    fs::create_dir(&directory)?;
    let directory = &Temporary(directory);
    create_issuer(&directory.0)?;
    let start = |role: &[&str]| Process::start(&directory.0, role);
    let _ledgers = [start(&["euros"])?, start(&["dollars"])?];
    let mut coordinator = start(&["coordinator", "30000"])?;
    let mut user = start(&["user"])?;
    let auditor = Party::start(&directory.0, "auditor").await?;

    println!("Alice swaps 100 euros for 110 of Bob's dollars.");
    user.order("first 100 110")?;
    user.expect(" = ", "first = Committed")?;
    audit(&auditor, [[900, 1_100, 0], [1_110, 890, 0]]).await?;

    println!("\nShe asks for more dollars than Bob has, so she keeps her euros.");
    user.order("second 900 990")?;
    user.expect(" = ", "second = Aborted")?;
    audit(&auditor, [[900, 1_100, 0], [1_110, 890, 0]]).await?;

    println!("\nThe coordinator is killed between the phases of a swap. The money stays held.");
    let step = "third: coordinator: decision logged";
    fs::write(directory.0.join(PAUSE), step)?;
    user.order("third 200 220")?;
    coordinator.expect(step, step)?;
    drop(coordinator);
    fs::remove_file(directory.0.join(PAUSE))?;
    audit(&auditor, [[700, 1_100, 200], [1_110, 670, 220]]).await?;

    println!("\nThe coordinator restarts and finishes what its log says.");
    let _coordinator = start(&["coordinator", "30000"])?;
    user.expect(" = ", "third = Committed")?;
    audit(&auditor, [[700, 1_300, 0], [1_330, 670, 0]]).await?;
    auditor.network.close().await;
    Ok(())
}
