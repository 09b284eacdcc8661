//! The ledgers that are measured. Each does the baseline's work, and keeps more or less of the result.

use {
    mosaik::machines::{Client, Context, Machine, Migration, Table, Tables},
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

pub(super) const NAME: &str = "ledger";
const FITS: &str = "a few numbers are far below the limit of a row";

mosaik::machine!(pub(super) OnlyBalances = Balances, NAME);
mosaik::machine!(pub(super) Kept = Books<false>, NAME);
mosaik::machine!(pub(super) Forgetful = Books<false>, NAME, history_bytes: 0);
mosaik::machine!(pub(super) Migrated = Journal, NAME);
mosaik::machine!(pub(super) Indexed = Books<true>, NAME);

/// A client of any of them. An outcome has the positions of the refused transfers, and an answer is
/// the number of all accepted ones.
pub(super) type Ledger = Client<Vec<Transfer>, Vec<u32>, (), u64>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Transfer {
    pub(super) id: u128,
    pub(super) debit: u128,
    pub(super) credit: u128,
    pub(super) amount: u128,
    pub(super) note: u128,
    pub(super) time: u64,
    pub(super) code: u16,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Account {
    debits: u128,
    credits: u128,
}

/// Has no tables, and forgets each transfer.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Balances {
    accounts: BTreeMap<u128, Account>,
    count: u64,
}

impl Machine for Balances {
    type Command = Vec<Transfer>;
    type Outcome = Vec<u32>;
    type Query = ();
    type Answer = u64;
    type Output = ();

    fn apply(&mut self, batch: Vec<Transfer>, _: &mut Context<'_, Self>) -> Vec<u32> {
        let mut refused = Vec::new();
        for (position, transfer) in (0..).zip(batch) {
            if transfer.debit == transfer.credit {
                refused.push(position);
                continue;
            }
            self.accounts.entry(transfer.debit).or_default().debits += transfer.amount;
            self.accounts.entry(transfer.credit).or_default().credits += transfer.amount;
            self.count += 1;
        }
        refused
    }

    fn query(&self, (): ()) -> u64 {
        self.count
    }

    fn freeze(&self) -> Option<Self> {
        Some(self.clone())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Books<const IS_INDEXED: bool> {
    accounts: Table<u128, Account>,
    transfers: Table<u128, Transfer>,
    /// The keys are an account and the id of one of its transfers.
    by_account: Table<(u128, u128), ()>,
}

impl<const IS_INDEXED: bool> Books<IS_INDEXED> {
    fn keep(&mut self, transfer: &Transfer) {
        let (id, amount) = (transfer.id, transfer.amount);
        self.transfers.insert_new(&id, transfer).expect(FITS);
        let debit = |row: &mut Option<Account>| row.get_or_insert_default().debits += amount;
        self.accounts.update(&transfer.debit, debit).expect(FITS);
        let credit = |row: &mut Option<Account>| row.get_or_insert_default().credits += amount;
        self.accounts.update(&transfer.credit, credit).expect(FITS);
        if IS_INDEXED {
            for account in [transfer.debit, transfer.credit] {
                self.by_account.insert_new(&(account, id), &()).expect(FITS);
            }
        }
    }
}

impl<const IS_INDEXED: bool> Machine for Books<IS_INDEXED> {
    type Command = Vec<Transfer>;
    type Outcome = Vec<u32>;
    type Query = ();
    type Answer = u64;
    type Output = ();

    fn tables(&mut self, all: &mut Tables<'_>) {
        all.add("accounts", &mut self.accounts);
        all.add("transfers", &mut self.transfers);
        all.add("by_account", &mut self.by_account);
    }

    fn apply(&mut self, batch: Vec<Transfer>, _: &mut Context<'_, Self>) -> Vec<u32> {
        let mut refused = Vec::new();
        for (position, transfer) in (0..).zip(&batch) {
            if transfer.debit == transfer.credit || self.transfers.contains_key(&transfer.id) {
                refused.push(position);
            } else {
                self.keep(transfer);
            }
        }
        refused
    }

    fn query(&self, (): ()) -> u64 {
        self.transfers.len()
    }
}

/// The version after [`Books`], which has only the transfers' accounts and amounts.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Journal {
    transfers: Table<u128, [u128; 3]>,
}

const fn essence(transfer: &Transfer) -> [u128; 3] {
    [transfer.debit, transfer.credit, transfer.amount]
}

impl Machine for Journal {
    type Command = Vec<Transfer>;
    type Outcome = Vec<u32>;
    type Query = ();
    type Answer = u64;
    type Output = ();

    const VERSION: u32 = 2;

    fn migration() -> Option<Migration<Self>> {
        let migration = Migration::new(|_: Books<false>| Self::default());
        Some(migration.table("transfers", |transfer| essence(&transfer)))
    }

    fn tables(&mut self, all: &mut Tables<'_>) {
        all.add("transfers", &mut self.transfers);
    }

    fn apply(&mut self, batch: Vec<Transfer>, _: &mut Context<'_, Self>) -> Vec<u32> {
        for transfer in &batch {
            self.transfers
                .insert(&transfer.id, &essence(transfer))
                .expect(FITS);
        }
        Vec::new()
    }

    fn query(&self, (): ()) -> u64 {
        self.transfers.len()
    }
}
