//! The ledger's state and its rules.

use {
    mosaik::machines::{Context, Machine, Table, Tables},
    serde::{Deserialize, Serialize},
};

/// The most transfers on a page, whatever limit a query has.
const MAX_PAGE: u16 = 1_000;
const FITS: &str = "a few numbers are far below the limit of a row";

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Books {
    pub(crate) accounts: Table<u128, Account>,
    pub(crate) transfers: Table<u128, Transfer>,
    /// The ids of transfers, by either account and by the number of earlier transfers.
    pub(crate) by_account: Table<(u128, u64), u128>,
}

/// The sums of an account's transfers. Either may be the greater one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) debits: u128,
    pub(crate) credits: u128,
}

/// The ledger stores `note`, `time` and `code`, and leaves their meaning to its clients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) id: u128,
    pub(crate) debit: u128,
    pub(crate) credit: u128,
    pub(crate) amount: u128,
    pub(crate) note: u128,
    pub(crate) time: u64,
    pub(crate) code: u16,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Open(Vec<u128>),
    Transfer(Vec<Transfer>),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    Repeated,
    UnknownAccount,
    SameAccount,
    Overflow,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Query {
    Balance(u128),
    /// The latest first. For the next page, `before` is the last number of the previous one.
    Transfers {
        account: u128,
        before: Option<u64>,
        limit: u16,
    },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Balance(Option<Account>),
    /// Each transfer follows its number.
    Transfers(Vec<(u64, Transfer)>),
}

impl Books {
    pub(crate) fn open(&mut self, id: u128) -> Result<(), Refusal> {
        if self.accounts.contains_key(&id) {
            return Err(Refusal::Repeated);
        }
        self.accounts.insert(&id, &Account::default()).expect(FITS);
        Ok(())
    }

    /// Nothing is undone after a refusal, so all checks come before the first change.
    pub(crate) fn transfer(&mut self, transfer: &Transfer) -> Result<(), Refusal> {
        let (id, debit, credit) = (transfer.id, transfer.debit, transfer.credit);
        if self.transfers.contains_key(&id) {
            return Err(Refusal::Repeated);
        }
        if debit == credit {
            return Err(Refusal::SameAccount);
        }
        let mut payer = self.accounts.get(&debit).ok_or(Refusal::UnknownAccount)?;
        let mut payee = self.accounts.get(&credit).ok_or(Refusal::UnknownAccount)?;
        let add = |sum: u128| sum.checked_add(transfer.amount).ok_or(Refusal::Overflow);
        payer.debits = add(payer.debits)?;
        payee.credits = add(payee.credits)?;

        let number = self.transfers.len();
        self.transfers.insert_new(&id, transfer).expect(FITS);
        for (account, sums) in [(debit, payer), (credit, payee)] {
            self.accounts.insert(&account, &sums).expect(FITS);
            let entry = (account, number);
            self.by_account.insert_new(&entry, &id).expect(FITS);
        }
        Ok(())
    }

    fn page(&self, account: u128, before: u64, limit: u16) -> Vec<(u64, Transfer)> {
        let entries = self.by_account.range((account, 0)..(account, before));
        let latest = entries.rev().take(limit.min(MAX_PAGE).into());
        let find = |id| self.transfers.get(&id).expect("the index has no other ids");
        latest.map(|((_, number), id)| (number, find(id))).collect()
    }
}

impl Machine for Books {
    type Command = Command;
    /// The positions in the batch that were refused, and why. The others have taken effect.
    type Outcome = Vec<(u32, Refusal)>;
    type Query = Query;
    type Answer = Answer;
    type Output = ();

    fn tables(&mut self, all: &mut Tables<'_>) {
        all.add("accounts", &mut self.accounts);
        all.add("transfers", &mut self.transfers);
        all.add("by_account", &mut self.by_account);
    }

    fn apply(&mut self, command: Command, _: &mut Context<'_, Self>) -> Self::Outcome {
        let results: Vec<_> = match command {
            Command::Open(ids) => ids.into_iter().map(|id| self.open(id)).collect(),
            Command::Transfer(batch) => batch.iter().map(|next| self.transfer(next)).collect(),
        };
        (0..)
            .zip(results)
            .filter_map(|(position, result)| Some((position, result.err()?)))
            .collect()
    }

    fn query(&self, query: Query) -> Answer {
        match query {
            Query::Balance(account) => Answer::Balance(self.accounts.get(&account)),
            Query::Transfers {
                account,
                before,
                limit,
            } => Answer::Transfers(self.page(account, before.unwrap_or(u64::MAX), limit)),
        }
    }
}
