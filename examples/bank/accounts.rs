//! The rules of one shard of the bank.

use {
    mosaik::machines::{Context, Machine, Skipped},
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, time::Duration},
};

/// What a new account has.
pub(crate) const GIFT: u64 = 1_000;

/// The accounts that this shard owns. The parameter is the build's version.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Accounts<const VERSION: u32>(pub(crate) BTreeMap<String, Account>);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Account {
    /// The service that has opened the account.
    owner: Option<String>,
    /// Whether money that arrives is paid out, instead of staying in the account.
    pays_out: bool,
    pub(crate) balance: u64,
    /// The amounts of the payments that can still be cancelled, by their ids.
    pub(crate) holds: BTreeMap<u64, u64>,
    pub(crate) paid_out: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Payment {
    pub(crate) id: u64,
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) amount: u64,
    pub(crate) delay_seconds: u32,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Open {
        name: String,
        pays_out: bool,
    },
    /// Reserves the amount, and settles the payment after its delay.
    Hold(Payment),
    Cancel {
        from: String,
        id: u64,
    },
    /// From the payment's timer.
    Settle(Payment),
    /// From the payer's shard to the payee's.
    Credit(Payment),
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    NameTaken,
    NoSuchAccount,
    NoSuchHold,
    IdInUse,
    TooPoor,
    Internal,
}

fn timer(from: &str, id: u64) -> String {
    format!("{id} of {from}")
}

impl<const VERSION: u32> Accounts<VERSION> {
    fn owned(&mut self, name: &str, sender: Option<&str>) -> Result<&mut Account, Refusal> {
        let account = self.0.get_mut(name);
        let account = account.filter(|account| account.owner.as_deref() == sender);
        account.ok_or(Refusal::NoSuchAccount)
    }

    fn payer(&mut self, payment: &Payment) -> &mut Account {
        self.0.get_mut(&payment.from).expect("accounts stay")
    }
}

impl<const VERSION: u32> Machine for Accounts<VERSION> {
    type Answer = Option<Account>;
    type Command = Command;
    type Outcome = Result<(), Refusal>;
    type Output = Payment;
    type Query = String;

    const OUTPUTS: &'static [&'static str] = &["payouts"];
    const VERSION: u32 = VERSION;

    fn key(command: &Command) -> Option<&str> {
        Some(match command {
            Command::Open { name, .. } | Command::Cancel { from: name, .. } => name,
            Command::Hold(payment) | Command::Settle(payment) => &payment.from,
            Command::Credit(payment) => &payment.to,
        })
    }

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> Self::Outcome {
        match command {
            Command::Open { name, .. } if self.0.contains_key(&name) => {
                return Err(Refusal::NameTaken);
            }
            Command::Open { name, pays_out } => {
                let account = self.0.entry(name).or_default();
                account.owner = cx.sender().map(str::to_owned);
                (account.pays_out, account.balance) = (pays_out, GIFT);
            }
            Command::Hold(payment) => {
                let account = self.owned(&payment.from, cx.sender())?;
                if account.holds.contains_key(&payment.id) {
                    return Err(Refusal::IdInUse);
                }
                let left = account.balance.checked_sub(payment.amount);
                account.balance = left.ok_or(Refusal::TooPoor)?;
                account.holds.insert(payment.id, payment.amount);
                // Version 2 leaves at least a second to cancel.
                let seconds = payment.delay_seconds.max(u32::from(cx.version() >= 2));
                let due = cx.time() + Duration::from_secs(seconds.into());
                // An enormous name panics here. The members then undo the lines above.
                cx.at(
                    due,
                    timer(&payment.from, payment.id),
                    &Command::Settle(payment),
                );
            }
            Command::Cancel { from, id } => {
                let account = self.owned(&from, cx.sender())?;
                account.balance += account.holds.remove(&id).ok_or(Refusal::NoSuchHold)?;
                cx.cancel(timer(&from, id));
            }
            _ if cx.is_from_client() => return Err(Refusal::Internal),
            Command::Settle(payment) => {
                self.payer(&payment).holds.remove(&payment.id);
                cx.call(&Command::Credit(payment));
            }
            Command::Credit(payment) => {
                let account = self.0.get_mut(&payment.to).ok_or(Refusal::NoSuchAccount)?;
                if account.pays_out {
                    account.paid_out += payment.amount;
                    cx.emit_to("payouts", &payment.to, &payment);
                } else {
                    account.balance += payment.amount;
                }
            }
        }
        Ok(())
    }

    fn replied(
        &mut self,
        sent: Command,
        reply: Result<Self::Outcome, Skipped>,
        _: &mut Context<'_, Self>,
    ) {
        if let (Command::Credit(payment), Ok(Err(_)) | Err(_)) = (sent, reply) {
            self.payer(&payment).balance += payment.amount;
        }
    }

    fn query_key(name: &String) -> Option<&str> {
        Some(name)
    }

    fn query(&self, name: String) -> Option<Account> {
        self.0.get(&name).cloned()
    }

    /// Admins see every account, and a service sees its own.
    fn query_from(&self, name: String, sender: Option<&str>) -> Option<Account> {
        let account = self.query(name);
        account.filter(|account| sender.is_none() || account.owner.as_deref() == sender)
    }
}
