//! Compares the auction's ledger with the chain, for the demo's accounts and the funded ones.

use {
    super::Relayer,
    crate::{Failure, market::Asset},
    near_intents_core::{
        AccountId, Amounts, Ledger,
        auction::{Needs, Reading},
    },
};

/// Reads the balances of `accounts` and the fee collector.
async fn read(relayer: &Relayer, accounts: &[AccountId]) -> Result<Option<Reading>, Failure> {
    let Some(link) = &relayer.link else {
        return Ok(None);
    };
    let ledger = relayer.council.settled_ledger().await?;
    let mut needs = Needs::default();
    for account in accounts.iter().chain([ledger.collector()]) {
        let assets = relayer.council.market.assets.iter();
        needs.account(account).tokens = assets.map(Asset::token).collect();
    }
    link.read(needs).await.map(Some)
}

fn sum(ledger: &Ledger, accounts: &[AccountId]) -> Result<Amounts, Failure> {
    let mut sum = Amounts::default();
    for account in accounts.iter().chain([ledger.collector()]) {
        for (token, amount) in ledger.balances(account).iter() {
            sum.add(token, amount).ok_or("an amount is too large")?;
        }
    }
    Ok(sum)
}

/// Brings the accounts into the auction's ledger, and returns the sum of their balances.
pub(super) async fn supply(relayer: &Relayer, accounts: &[AccountId]) -> Result<Amounts, Failure> {
    if let (Some(link), Some(reading)) = (&relayer.link, read(relayer, accounts).await?) {
        link.commit(None, reading).await?;
    }
    sum(&relayer.council.settled_ledger().await?, accounts)
}

/// Fails unless the auction and the chain agree on every balance, and the sum is as `before`.
pub(super) async fn compare(
    relayer: &Relayer,
    accounts: &[AccountId],
    before: &Amounts,
) -> Result<(), Failure> {
    let reading = read(relayer, accounts).await?.ok_or("no chain runs")?;
    let ledger = relayer.council.settled_ledger().await?;
    for (account, facts) in &reading.accounts {
        let differs = |(token, amount): (_, &u128)| ledger.balance(account, token) != *amount;
        if facts.balances.iter().any(differs) {
            return Err(format!("auction and verifier balances differ for {account}").into());
        }
    }
    let after = sum(&ledger, accounts)?;
    if after != *before || !relayer.council.adds_up().await? {
        return Err(format!("the balances add up to {after:?} instead of {before:?}").into());
    }
    println!("all balances add up");
    Ok(())
}
