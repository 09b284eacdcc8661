//! Runs the parties as processes, and makes three swaps.

use {
    crate::{
        party::{Failure, PAUSE, Party, create_issuer, retry},
        processes::{Process, Temporary},
        services::{CURRENCIES, Ledger},
    },
    mosaik::deployments::Deployment,
    std::{fs, time::Duration},
    tokio::time::timeout,
};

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
    let directory = &Temporary::new("swap")?;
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
