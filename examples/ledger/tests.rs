//! Checks the ledger's rules, and runs it under faults, in virtual time.

use {
    super::books::{Account, Answer, Books, Command, Query, Refusal, Transfer},
    mosaik::machines::{
        Machine,
        simulation::{Failure, Random, Simulation},
    },
    std::{collections::BTreeMap, time::Duration},
};

fn transfer(id: u128, debit: u128, credit: u128, amount: u128) -> Transfer {
    Transfer {
        id,
        debit,
        credit,
        amount,
        note: 0,
        time: 0,
        code: 1,
    }
}

fn with_accounts(count: u128) -> Books {
    let mut books = Books::default();
    (0..count).for_each(|id| books.open(id).unwrap());
    books
}

/// Checks that each account has the sums of its transfers, so that the debits equal the credits.
fn audit(books: &Books) -> Result<(), String> {
    let mut sums = BTreeMap::<u128, Account>::new();
    for (_, transfer) in &books.transfers {
        sums.entry(transfer.debit).or_default().debits += transfer.amount;
        sums.entry(transfer.credit).or_default().credits += transfer.amount;
    }
    for (id, account) in &books.accounts {
        let expected = sums.remove(&id).unwrap_or_default();
        if account != expected {
            return Err(format!("account {id} has {account:?}, not {expected:?}"));
        }
    }
    if !sums.is_empty() {
        return Err(format!("unknown accounts have transfers: {sums:?}"));
    }
    match books.by_account.len() {
        count if count == 2 * books.transfers.len() => Ok(()),
        count => Err(format!("the index has {count} entries")),
    }
}

#[test]
fn a_refused_transfer_has_its_reason_and_changes_nothing() {
    let mut books = with_accounts(3);
    assert_eq!(books.transfer(&transfer(1, 0, 1, u128::MAX)), Ok(()));
    assert_eq!(books.open(0), Err(Refusal::Repeated));
    for (refused, reason) in [
        (transfer(1, 1, 2, 1), Refusal::Repeated),
        (transfer(2, 2, 2, 1), Refusal::SameAccount),
        (transfer(2, 3, 2, 1), Refusal::UnknownAccount),
        (transfer(2, 2, 3, 1), Refusal::UnknownAccount),
        (transfer(2, 0, 2, 1), Refusal::Overflow),
        (transfer(2, 2, 1, 1), Refusal::Overflow),
    ] {
        assert_eq!(books.transfer(&refused), Err(reason));
        assert_eq!((audit(&books), books.transfers.len()), (Ok(()), 1));
    }
}

#[test]
fn pages_have_an_accounts_transfers_from_the_latest_to_the_first() {
    let mut books = with_accounts(3);
    let made = [(9, 0, 1), (3, 0, 2), (5, 1, 2), (4, 2, 1)];
    let made = made.map(|(id, debit, credit)| transfer(id, debit, credit, 1));
    for transfer in &made {
        books.transfer(transfer).unwrap();
    }
    for (before, numbers) in [(None, vec![3, 2]), (Some(2), vec![0]), (Some(0), vec![])] {
        let page = books.query(Query::Transfers {
            account: 1,
            before,
            limit: 2,
        });
        let entry = |number: &u64| (*number, made[*number as usize].clone());
        assert_eq!(page, Answer::Transfers(numbers.iter().map(entry).collect()));
    }
}

fn account(random: &mut Random) -> u128 {
    random.below(6).into()
}

fn batch(random: &mut Random) -> Command {
    let transfers = (0..random.below(5)).map(|_| {
        let (id, debit, credit) = (random.below(300), account(random), account(random));
        let amount = match random.below(20) {
            0 => u128::MAX / 2,
            amount => amount.into(),
        };
        transfer(id.into(), debit, credit, amount)
    });
    Command::Transfer(transfers.collect())
}

#[test]
fn no_money_appears_or_vanishes_through_faults() -> Result<(), Failure> {
    let report = Simulation::<Books>::new()
        // The last account stays unknown.
        .commands(|random| Command::Open(vec![random.below(5).into()]))
        .commands(batch)
        .invariant(audit)
        .with_duration(Duration::from_secs(5))
        .run_seeds(0..8)?;
    assert!(report.commands > 100, "{report:?}");
    Ok(())
}
