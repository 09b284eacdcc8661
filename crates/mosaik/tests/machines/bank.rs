//! The builds of a bank: its first version, its second, and attempts at the second that are wrong.

use {
    mosaik::machines::{Context, Machine},
    serde::{Deserialize, Serialize},
    std::collections::HashMap,
};

/// The output of every command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub number: u64,
    pub balance: u64,
    pub sender: Option<String>,
    pub is_from_leader: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    Deposit(String, u64),
    /// Emits a receipt with a sender's name of this length.
    Shout(usize),
}

/// Version 1. A `FEE` changes its rule without a new version.
#[derive(Default, Serialize, Deserialize)]
pub struct Bank<const FEE: u64 = 0> {
    balances: HashMap<String, u64>,
    receipts: u64,
}

impl<const FEE: u64> Bank<FEE> {
    fn deposit<M>(&mut self, name: String, amount: u64, cx: &mut Context<'_, M>) -> Option<u64>
    where
        M: Machine<Output = Receipt>,
    {
        let balance = self.balances.entry(name).or_default();
        *balance += amount;
        let (balance, sender) = (*balance, cx.sender().map(str::to_owned));
        self.emit(balance, sender, cx)
    }

    fn emit<M>(
        &mut self,
        balance: u64,
        sender: Option<String>,
        cx: &mut Context<'_, M>,
    ) -> Option<u64>
    where
        M: Machine<Output = Receipt>,
    {
        let receipt = Receipt {
            number: self.receipts + 1,
            balance,
            sender,
            is_from_leader: cx.is_from_leader(),
        };
        cx.emit(&receipt).ok()?;
        self.receipts += 1;
        Some(balance)
    }
}

impl<const FEE: u64> Machine for Bank<FEE> {
    type Command = Command;
    type Outcome = Option<u64>;
    type Query = String;
    type Answer = u64;
    type Output = Receipt;

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> Option<u64> {
        match command {
            Command::Deposit(name, amount) => self.deposit(name, amount - FEE, cx),
            Command::Shout(length) => self.emit(0, Some("a".repeat(length)), cx),
        }
    }

    fn query(&self, name: String) -> u64 {
        assert_ne!(name, "panic");
        self.balances.get(&name).copied().unwrap_or_default()
    }
}

/// The new variant is first, so every position has changed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum NewCommand {
    Burn(String),
    Shout(usize),
    Deposit(String, u64),
}

/// Version 2 charges a fee. If it `IS_EARLY`, it counts the fees before it is active.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct NewBank<const OLDEST: u32 = 1, const IS_EARLY: bool = false> {
    #[serde(default)]
    fees: u64,
    receipts: u64,
    balances: HashMap<String, u64>,
}

impl<const OLDEST: u32, const IS_EARLY: bool> Machine for NewBank<OLDEST, IS_EARLY> {
    const VERSION: u32 = 2;
    const OLDEST: u32 = OLDEST;
    type Command = NewCommand;
    type Outcome = Option<u64>;
    type Query = String;
    type Answer = u64;
    type Output = Receipt;

    fn apply(&mut self, command: NewCommand, cx: &mut Context<'_, Self>) -> Option<u64> {
        let mut bank = Bank::<0> {
            balances: core::mem::take(&mut self.balances),
            receipts: self.receipts,
        };
        let fee = u64::from(cx.version() >= 2);
        let outcome = match command {
            NewCommand::Burn(name) => bank.balances.remove(&name),
            NewCommand::Shout(length) => bank.emit(0, Some("a".repeat(length)), cx),
            NewCommand::Deposit(name, amount) => {
                self.fees += fee.max(IS_EARLY.into());
                bank.deposit(name, amount - fee, cx)
            }
        };
        (self.balances, self.receipts) = (bank.balances, bank.receipts);
        outcome
    }

    fn query(&self, name: String) -> u64 {
        self.balances.get(&name).copied().unwrap_or(self.fees)
    }

    fn upgrade(&mut self, to: u32) {
        self.fees += 50 * u64::from(to);
    }

    fn freeze(&self) -> Option<Self> {
        Some(self.clone())
    }
}
