//! Runs the chain and its upgrade under faults, in virtual time.

use {
    super::{
        chain::{Chain, Command, Transfer},
        seal,
    },
    mosaik::machines::simulation::{Failure, Random, Simulation},
};

fn name(random: &mut Random) -> String {
    (*random.pick(&["ada", "bob", "cy"])).to_owned()
}

fn build<const VERSION: u32>() -> Simulation<Chain<VERSION>> {
    let transfer = |random: &mut Random| Transfer {
        from: name(random),
        to: name(random),
        amount: random.below(1_000),
        nonce: random.below(30),
    };
    Simulation::new()
        .while_leading(seal::<VERSION>)
        .commands(|random| Command::Open(name(random)))
        .commands(move |random| Command::Submit(transfer(random)))
        .invariant(|chain| {
            let balances = chain.accounts.values().map(|account| account.balance);
            match balances.sum::<u64>() + chain.fees {
                coins if coins == 1_000_000 * chain.accounts.len() as u64 => Ok(()),
                coins => Err(format!("there are {coins} coins")),
            }
        })
}

#[test]
fn no_coin_appears_or_vanishes_through_faults_and_the_upgrade() -> Result<(), Failure> {
    let report = build::<1>().upgrade_to(build::<2>()).run_seeds(0..10)?;
    assert_eq!(report.activations, 10, "{report:?}");
    Ok(())
}
