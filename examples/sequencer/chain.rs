//! The chain's state and rules. Version 2 charges a fee for each transfer.

use {
    mosaik::machines::{Context, Machine},
    mosaik::{Digest, primitives::encoding::try_serialize},
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, time::SystemTime},
};

const FAUCET: u64 = 1_000_000;
const MAX_NAME_BYTES: usize = 64;
/// With `MAX_NAME_BYTES`, this keeps a block below the limit of an output.
const MAX_PENDING: usize = 5_000;

/// A real chain would also carry the sender's signature.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) amount: u64,
    pub(crate) nonce: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Opens an account with some coins.
    Open(String),
    Submit(Transfer),
    Seal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    BadAccount,
    WrongNonce,
    TooPoor,
    Busy,
    NotLeader,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) balance: u64,
    pub(crate) nonce: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Block {
    pub(crate) height: u64,
    pub(crate) parent: Digest,
    pub(crate) time: SystemTime,
    pub(crate) transfers: Vec<Transfer>,
}

/// A program has one `VERSION`. This one is a parameter, so that the example can play both builds.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Chain<const VERSION: u32> {
    pub(crate) accounts: BTreeMap<String, Account>,
    pending: Vec<Transfer>,
    height: u64,
    head: Option<Digest>,
    /// New in version 2. Version 1's snapshots lack the field, so it needs a default.
    #[serde(default)]
    pub(crate) fees: u64,
}

impl<const VERSION: u32> Chain<VERSION> {
    fn submit(&mut self, transfer: Transfer, fee: u64) -> Result<(), Refusal> {
        if self.pending.len() >= MAX_PENDING {
            return Err(Refusal::Busy);
        }
        self.accounts.get(&transfer.to).ok_or(Refusal::BadAccount)?;
        let from = self.accounts.get_mut(&transfer.from);
        let from = from.ok_or(Refusal::BadAccount)?;
        if from.nonce != transfer.nonce {
            return Err(Refusal::WrongNonce);
        }
        let left = from
            .balance
            .checked_sub(transfer.amount.saturating_add(fee));
        (from.balance, from.nonce) = (left.ok_or(Refusal::TooPoor)?, from.nonce + 1);
        self.accounts
            .entry(transfer.to.clone())
            .or_default()
            .balance += transfer.amount;
        self.fees += fee;
        self.pending.push(transfer);
        Ok(())
    }

    fn seal(&mut self, cx: &mut Context<'_, Self>) -> Result<(), Refusal> {
        let block = Block {
            height: self.height + 1,
            parent: self.head.unwrap_or(Digest::zero()),
            time: cx.time(),
            transfers: self.pending.clone(),
        };
        let bytes = try_serialize(&block).map_err(|_| Refusal::Busy)?;
        cx.emit(&block).map_err(|_| Refusal::Busy)?;
        (self.height, self.head) = (block.height, Some(Digest::hash(&bytes)));
        self.pending.clear();
        Ok(())
    }
}

impl<const VERSION: u32> Machine for Chain<VERSION> {
    const VERSION: u32 = VERSION;
    type Command = Command;
    /// The height of the block that will have a transfer.
    type Outcome = Result<u64, Refusal>;
    type Query = String;
    type Answer = Option<Account>;
    type Output = Block;

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> Self::Outcome {
        match command {
            Command::Open(name) if name.len() > MAX_NAME_BYTES => return Err(Refusal::BadAccount),
            Command::Open(name) => {
                let (balance, nonce) = (FAUCET, 0);
                self.accounts
                    .entry(name)
                    .or_insert(Account { balance, nonce });
            }
            // The active version decides, so a replay of old blocks charges no fee.
            Command::Submit(transfer) => self.submit(transfer, u64::from(cx.version() >= 2))?,
            Command::Seal if cx.is_from_leader() => self.seal(cx)?,
            Command::Seal => return Err(Refusal::NotLeader),
        }
        Ok(self.height + 1)
    }

    fn query(&self, name: String) -> Option<Account> {
        self.accounts.get(&name).copied()
    }
}
