//! Runs two shards of the bank under faults, in virtual time. `BANK_SEEDS=a..b` chooses the seeds.

use {
    super::accounts::{Accounts, Command, GIFT, Payment},
    mosaik::machines::simulation::{Failure, Random, Simulation},
    std::time::Duration,
};

fn name(random: &mut Random) -> String {
    random.below(6).to_string()
}

fn open(random: &mut Random) -> Command {
    let (name, pays_out) = (name(random), random.chance(0.3));
    Command::Open { name, pays_out }
}

fn payment(random: &mut Random) -> Payment {
    Payment {
        id: random.below(20),
        from: name(random),
        to: match random.below(100) {
            0 => "too long for a timer".repeat(14_000),
            1..20 => "nobody".to_owned(),
            _ => name(random),
        },
        amount: random.below(100),
        delay_seconds: *random.pick(&[0, 0, 1, 86_400]),
    }
}

fn other(random: &mut Random) -> Command {
    let (from, id) = (name(random), random.below(20));
    match random.below(4) {
        0 => Command::Credit(payment(random)),
        1 => Command::Cancel { from, id },
        _ => open(random),
    }
}

fn build<const VERSION: u32>() -> Simulation<Accounts<VERSION>> {
    Simulation::<Accounts<VERSION>>::new()
        .commands_from("wallet", |random| Command::Hold(payment(random)))
        .commands_from("wallet", other)
        .queries(Some("stranger"), name, |name, account| match account {
            Some(_) => Err(format!("a stranger sees the account {name}")),
            None => Ok(()),
        })
        .final_invariant(|shards| {
            let accounts = || shards.iter().flat_map(|shard| shard.0.values());
            let amounts = accounts().map(|account| {
                account.balance + account.paid_out + account.holds.values().sum::<u64>()
            });
            match amounts.sum::<u64>() {
                total if total == GIFT * accounts().count() as u64 => Ok(()),
                total => Err(format!("the accounts have {total}")),
            }
        })
}

// Guarantees: M6, M7, M8
#[test]
fn no_money_appears_or_vanishes_through_faults_panics_and_an_upgrade() -> Result<(), Failure> {
    let seeds = std::env::var("BANK_SEEDS").map_or(0..20, |text| {
        let (first, end) = text.split_once("..").expect("seeds look like 0..100");
        first.parse().unwrap()..end.parse().unwrap()
    });
    let report = build::<1>()
        .upgrade_to(build::<2>())
        .with_shards(2)
        .with_panics()
        .with_duration(Duration::from_secs(5))
        .with_rate(40)
        .run_seeds(seeds)?;
    println!("{report:?}");
    assert!(report.shard_commands > 100, "{report:?}");
    let counts = [report.skips, report.outputs];
    assert!(!counts.contains(&0), "{report:?}");
    Ok(())
}
