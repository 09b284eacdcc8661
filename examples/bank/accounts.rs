//! The rules of one shard of the bank.

use {
    mosaik::machines::{Context, Machine},
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// What a new account has.
pub(crate) const GIFT: u64 = 1_000;
const MAX_NAME_BYTES: usize = 64;

/// The balances of the accounts that this shard owns.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Accounts(pub(crate) BTreeMap<String, u64>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) amount: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Open(String),
    /// Goes to the sender's shard, which takes the amount.
    Pay(Transfer),
    /// Goes from the sender's shard to the receiver's.
    Credit(Transfer),
    /// Goes back if the receiver has no account.
    Refund(Transfer),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Query {
    Balance(String),
    /// The sum of this shard's balances.
    Total,
}

impl Machine for Accounts {
    type Answer = u64;
    type Command = Command;
    type Outcome = Result<(), String>;
    type Output = ();
    type Query = Query;

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> Self::Outcome {
        match command {
            Command::Open(name) | Command::Pay(Transfer { to: name, .. })
                if name.len() > MAX_NAME_BYTES =>
            {
                return Err("the name is too long".into());
            }
            Command::Open(name) if !cx.owns(&name) => return Err("wrong shard".into()),
            Command::Open(name) => drop(self.0.entry(name).or_insert(GIFT)),
            Command::Pay(transfer) => {
                let balance = self.0.get_mut(&transfer.from).ok_or("no such sender")?;
                let left = balance.checked_sub(transfer.amount).ok_or("too poor")?;
                let sent = cx.send(&transfer.to, &Command::Credit(transfer.clone()));
                sent.map_err(|error| error.to_string())?;
                *balance = left;
            }
            _ if !cx.is_from_shard() => return Err("only the bank moves money".into()),
            Command::Credit(transfer) => match self.0.get_mut(&transfer.to) {
                Some(balance) => *balance += transfer.amount,
                // The refund is no larger than the credit, so sending it cannot fail.
                None => drop(cx.send(&transfer.from, &Command::Refund(transfer.clone()))),
            },
            Command::Refund(transfer) => {
                *self.0.entry(transfer.from).or_default() += transfer.amount;
            }
        }
        Ok(())
    }

    fn query(&self, query: Query) -> u64 {
        match query {
            Query::Balance(name) => self.0.get(&name).copied().unwrap_or(0),
            Query::Total => self.0.values().sum(),
        }
    }
}
