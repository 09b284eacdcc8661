//! The part of the auction that follows the chain.
//!
//! The contract is the source of truth, and the auction's ledger only caches it. A state machine
//! cannot do I/O, so a relayer reads the chain and commits the results ([`Reading`]). The relayer
//! also commits each transaction before sending it, so that any other relayer can find out what
//! became of it ([`Submission`]).
//!
//! An auction from [`Auction::new`] keeps its own books until its first reading. Stored logs from
//! before that point therefore replay with the results that they had.

mod cache;
mod overtaking;
mod reading;
mod reputation;
mod submissions;

use {
    super::{Auction, Config, Event, index::Index},
    crate::{
        transaction::SignedTransaction,
        types::{AccountId, Hash},
        verified::Verified,
    },
    cache::Cache,
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

pub use {
    reading::{AccountFacts, AccountNeeds, Needs, Parameters, Reading},
    reputation::{Penalties, Reputation},
    submissions::{Conclusion, Sent, Submission},
};

/// A command about the chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ChainCommand {
    /// Asks a relayer to read the chain. This only produces [`Event::Wanted`].
    Want {
        /// A random id, which the answer repeats.
        id: Hash,
        /// The facts to read.
        needs: Needs,
    },
    /// Updates the ledger from the chain.
    Read {
        /// The id of the [`Self::Want`] command that the reading answers.
        answers: Option<Hash>,
        /// The facts.
        reading: Reading,
    },
    /// Reports why a relayer cannot use the chain. The next reading clears the report.
    Trouble(String),
    /// Records a transaction for a settlement, before it is sent.
    Record {
        /// The settlement's id.
        settlement: Hash,
        /// The settlement's latest transaction. The command has no effect if another relayer has
        /// recorded a newer one.
        replaces: Option<Hash>,
        /// The account that signed the transaction.
        sender: AccountId,
        /// The transaction.
        transaction: SignedTransaction,
    },
    /// Ends a settlement.
    Conclude {
        /// The settlement's id.
        settlement: Hash,
        /// The reporting relayer. The command has no effect if another one has taken the lease
        /// since, because a simulated chain in that relayer's process would lack the outcome.
        relayer: Hash,
        /// The outcome on the chain.
        conclusion: Conclusion,
    },
}

/// The rules of an auction that follows the chain. They have to be the same on every member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChainConfig {
    /// When solvers are suspended.
    pub penalties: Penalties,
    /// Whether the ledger forgets accounts that have been idle for an hour. Leave this off if a
    /// simulated chain starts from the ledger.
    pub forgets_idle: bool,
    /// Whether quote windows keep their end after an outage. Set this if quotes are sealed until
    /// then, or bidding would go on after they have become readable.
    pub fixed_windows: bool,
}

/// The state of the connection to the chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChainStatus {
    /// The highest final block that the auction has heard of, or 0 before the first reading.
    pub height: u64,
    /// Why a relayer could not use the chain since the latest reading.
    pub trouble: Option<String>,
}

/// The replicated state that an auction gains when it begins to follow the chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Chain {
    status: ChainStatus,
    /// The block from which the ledger's fee and salts were read.
    parameters_height: u64,
    cache: Cache,
    /// The settlements that are not final, by index.
    submissions: BTreeMap<u64, Submission>,
    /// The indices of the submissions that have a transaction.
    sent: BTreeSet<u64>,
    solvers: BTreeMap<AccountId, Reputation>,
    /// All messages of each pending batch in execution order, by the hash of its main intent.
    pub(super) batches: BTreeMap<Hash, Vec<Verified>>,
}

/// The longest report of trouble that is kept, in bytes.
const MAX_TROUBLE: usize = 400;

impl Auction {
    /// Creates an auction that follows the chain from the start. The fee, collector and salt in
    /// `config` apply only until the first reading.
    pub fn on_chain(config: Config, chain: ChainConfig) -> Self {
        let mut auction = Self::new(config);
        auction.chain_config = chain;
        auction.state.chain = Some(Chain::default());
        auction
    }

    /// Returns the state of the connection to the chain, or `None` if the auction still keeps its
    /// own books.
    pub fn chain(&self) -> Option<&ChainStatus> {
        self.state.chain.as_ref().map(|chain| &chain.status)
    }

    pub(super) fn apply_chain(&mut self, command: ChainCommand) {
        if matches!(command, ChainCommand::Read { .. }) && self.state.chain.is_none() {
            self.begin_to_follow();
        }
        let Some(chain) = &mut self.state.chain else {
            return;
        };
        match command {
            ChainCommand::Want { id, needs } => self.events.push(Event::Wanted { id, needs }),
            ChainCommand::Read { answers, reading } => {
                self.read(&reading);
                self.events.extend(answers.map(Event::Answered));
            }
            ChainCommand::Trouble(mut why) => {
                why.truncate(why.floor_char_boundary(MAX_TROUBLE));
                chain.status.trouble = Some(why);
            }
            ChainCommand::Record {
                settlement,
                replaces,
                sender,
                transaction,
            } => self.record(settlement, replaces, sender, transaction),
            ChainCommand::Conclude {
                settlement,
                relayer,
                conclusion,
            } => {
                if self.last_relayer().is_none_or(|last| last == relayer) {
                    self.conclude(settlement, conclusion);
                }
            }
        }
    }

    /// Takes the auction's own books as the first contents of the cache.
    fn begin_to_follow(&mut self) {
        let mut chain = Chain::default();
        let state = &mut self.state;
        let mut unheld = state.ledger.clone();
        for held in (state.settlements.values()).filter_map(|one| one.held.as_ref()) {
            unheld.cancel(held.clone());
        }
        chain.cache.fill(&unheld, state.now_ms);
        for settlement in state.settlements.values() {
            if settlement.held.is_some() {
                chain.open(settlement, Vec::new(), state.now_ms);
            }
        }
        state.chain = Some(chain);
    }

    fn read(&mut self, reading: &Reading) {
        let state = &mut self.state;
        let chain = state.chain.as_mut().expect("checked by the caller");
        chain.status = ChainStatus {
            height: chain.status.height.max(reading.height),
            trouble: None,
        };
        let updated = chain.cache.read(reading, &mut state.ledger, state.now_ms);
        chain.note_executed(reading, &updated, &state.settlements);
        for holding in &updated {
            chain.cache.publish(holding, &mut state.ledger);
        }
        let is_newest = reading.height >= chain.parameters_height;
        if let Some(parameters) = reading.parameters.as_ref().filter(|_| is_newest) {
            chain.parameters_height = reading.height;
            let fee = state.ledger.fee();
            parameters.apply(&mut state.ledger);
            if fee != parameters.fee {
                self.reprice();
            }
        }
    }

    /// Recomputes what counterparties must offset, after the fee has changed.
    fn reprice(&mut self) {
        let fee = self.state.ledger.fee();
        let hashes: Vec<_> = self.state.pending.keys().copied().collect();
        for hash in hashes {
            // An imbalance that overflows now stays as it was. The ledger refuses to match it.
            if let Some(imbalance) = super::imbalance(fee, self.messages(hash)) {
                let pending = self.state.pending.get_mut(&hash).expect("listed above");
                pending.imbalance = imbalance;
            }
        }
        let hashes: Vec<_> = self.state.quotes.keys().copied().collect();
        for hash in hashes {
            let route = self.state.route(&self.state.quotes[&hash].signed);
            if let Some(imbalance) = super::imbalance(fee, route) {
                let quote = self.state.quotes.get_mut(&hash).expect("listed above");
                quote.imbalance = imbalance;
            }
        }
        self.index = Index::of(&self.state);
    }

    /// Bounds the cache, by removing what the chain can tell again.
    pub(super) fn sweep_cache(&mut self) {
        let state = &mut self.state;
        let Some(chain) = &mut state.chain else {
            return;
        };
        let forgets_idle = self.chain_config.forgets_idle;
        let is_pending = |account: &AccountId| self.index.intents_of(account) > 0;
        let idle = (chain.cache).remove_idle(state.now_ms, forgets_idle, is_pending);
        if !forgets_idle {
            return;
        }
        for account in &idle {
            state.ledger.forget(account);
        }
        if state.ledger.trim_nonces() {
            let open = chain.submissions.keys().map(|at| &state.settlements[at]);
            for payload in open.flat_map(|one| &one.members).map(Verified::payload) {
                state.ledger.use_nonce(&payload.signer_id, payload.nonce);
            }
        }
    }
}

impl Chain {
    pub(super) fn is_locked(&self, account: &AccountId) -> bool {
        self.cache.is_locked(account)
    }

    /// Validates the references of a restored state.
    pub(super) fn is_consistent(&self, state: &super::State) -> bool {
        let open = state.settlements.values().filter(|one| one.held.is_some());
        let has_main = |(hash, messages): (&Hash, &Vec<Verified>)| {
            state.pending.contains_key(hash) && messages.iter().any(|one| one.hash() == *hash)
        };
        open.map(|one| &one.index).eq(self.submissions.keys())
            && self.sent.iter().all(|at| self.submissions.contains_key(at))
            && self.batches.iter().all(has_main)
    }
}
