//! Runs four shards of the bank under faults, in virtual time.

use {
    super::{Accounts, Command, GIFT, Transfer},
    mosaik::machines::simulation::{Failure, Random, Simulation},
};

// Guarantees: M6
#[test]
fn no_money_appears_or_vanishes_between_shards() -> Result<(), Failure> {
    let name = |random: &mut Random| format!("account {}", random.below(30));
    let report = Simulation::<Accounts>::new()
        .with_shards(4)
        .commands_with_keys(move |random| {
            let name = name(random);
            (name.clone(), Command::Open(name))
        })
        .commands_with_keys(move |random| {
            let (from, to, amount) = (name(random), name(random), random.below(300));
            (from.clone(), Command::Pay(Transfer { from, to, amount }))
        })
        .final_invariant(|shards| {
            let balances = || shards.iter().flat_map(|shard| shard.0.values());
            match balances().sum::<u64>() {
                total if total == GIFT * balances().count() as u64 => Ok(()),
                total => Err(format!("the accounts have {total}")),
            }
        })
        .run_seeds(0..5)?;
    assert!(report.shard_commands > 100, "{report:?}");
    Ok(())
}
