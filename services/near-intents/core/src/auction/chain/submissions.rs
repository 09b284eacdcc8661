//! [`Submission`]: the way of a settlement from its match to a final block.

use {
    super::{Chain, Needs, Reading, cache::Holding},
    crate::{
        auction::{Auction, Progress, Settlement, Status},
        ledger::{Effects, Ledger},
        transaction::SignedTransaction,
        types::{AccountId, Hash},
        verified::Verified,
    },
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

/// What relayers have done for a settlement that is not final yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Submission {
    /// The highest block known at the match. An older block may lack the funds or keys.
    pub height: u64,
    /// Every transaction recorded for the settlement, oldest first. Any of them may execute, but
    /// the contract's nonces let only one succeed.
    pub sent: Vec<Sent>,
    /// The latest transaction, which any relayer may send again.
    pub latest: Option<SignedTransaction>,
    /// The hashes of the members that are solvers' quotes.
    quotes: Vec<Hash>,
    /// The balances whose latest reading includes this settlement's execution.
    included: BTreeSet<Holding>,
}

/// A recorded transaction, with the details that the RPC method `tx` needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sent {
    /// The transaction's hash.
    pub hash: Hash,
    /// The account that signed the transaction.
    pub sender: AccountId,
    /// When the transaction was recorded, in milliseconds since the Unix epoch.
    pub recorded_ms: u64,
}

/// The outcome of a settlement on the chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Conclusion {
    /// A transaction executed the settlement.
    Executed {
        /// The transaction's hash.
        transaction: Hash,
        /// The final block that contains the execution.
        height: u64,
    },
    /// The contract refuses the settlement, and no recorded transaction can execute it.
    Failed {
        /// The contract's reason.
        why: String,
        /// The latest transaction that the relayer has checked. The conclusion has no effect if
        /// another relayer has recorded a newer one.
        latest: Option<Hash>,
        /// The members' accounts after the failure, which show who caused it.
        reading: Reading,
    },
}

impl Submission {
    /// The most transactions that are recorded for one settlement.
    pub const MAX_SENT: usize = 32;

    /// Returns the hash of the latest transaction.
    pub fn latest_hash(&self) -> Option<Hash> {
        self.sent.last().map(|sent| sent.hash)
    }
}

impl Chain {
    /// Begins to track a settlement whose funds the ledger holds.
    pub(in crate::auction) fn open(&mut self, new: &Settlement, quotes: Vec<Hash>, now_ms: u64) {
        let held = new.held.as_ref().expect("the settlement is open");
        self.cache.hold(held, now_ms);
        let submission = Submission {
            height: self.status.height,
            sent: Vec::new(),
            latest: None,
            quotes,
            included: BTreeSet::new(),
        };
        self.submissions.insert(new.index, submission);
    }

    /// Stops reserving the debits that the `updated` balances already include.
    ///
    /// A settlement is atomic, so the nonce of its first member shows whether it has executed.
    pub(super) fn note_executed(
        &mut self,
        reading: &Reading,
        updated: &BTreeSet<Holding>,
        settlements: &BTreeMap<u64, Settlement>,
    ) {
        for index in &self.sent {
            let settlement = &settlements[index];
            let submission = self.submissions.get_mut(index).expect("sent ones are open");
            let is_executed = reading.has_used(settlement.members[0].payload());
            let changes = settlement.held.iter().flat_map(Effects::changes);
            for (holding, _, debit) in changes.filter(|(one, ..)| updated.contains(one)) {
                if is_executed && submission.included.insert(holding.clone()) {
                    self.cache.unreserve(holding, debit);
                } else if !is_executed && submission.included.remove(holding) {
                    self.cache.reserve(holding, debit);
                }
            }
        }
    }
}

impl Auction {
    /// Returns the ids of the settlements that are not final, oldest first.
    pub fn unsettled(&self) -> impl Iterator<Item = Hash> {
        let chain = self.state.chain.iter();
        let open = chain.flat_map(|chain| chain.submissions.keys());
        open.map(|index| self.state.settlements[index].id)
    }

    /// Returns what relayers have done for a settlement, unless it is final or unknown.
    pub fn submission(&self, id: &Hash) -> Option<&Submission> {
        let chain = self.state.chain.as_ref()?;
        chain.submissions.get(&self.index.settlement(id)?)
    }

    /// Adds to `needs` the nonces that show whether its balances include open settlements.
    ///
    /// Choose the block to read first. A transaction that is recorded later cannot be in it.
    pub fn add_witnesses(&self, needs: &mut Needs) {
        for index in self.state.chain.iter().flat_map(|chain| &chain.sent) {
            let settlement = &self.state.settlements[index];
            let mut changes = settlement.held.iter().flat_map(Effects::changes);
            let is_needed = changes.any(|((account, token), ..)| {
                (needs.accounts.get(account)).is_some_and(|needs| needs.tokens.contains(token))
            });
            if is_needed {
                let first = settlement.members[0].payload();
                needs.account(&first.signer_id).nonces.insert(first.nonce);
            }
        }
    }

    /// Returns the ledger as it is without the open settlements, to start a simulated chain from.
    pub fn settled_ledger(&self) -> Ledger {
        let mut ledger = self.state.ledger.clone();
        let open = || (self.state.settlements.values()).filter(|one| one.held.is_some());
        let mut totals = BTreeMap::new();
        for (settlement, held) in open().filter_map(|one| Some((one, one.held.as_ref()?))) {
            ledger.cancel(held.clone());
            for (account, nonce) in &held.nonces {
                ledger.free_nonce(account, nonce);
            }
            let Some(chain) = &self.state.chain else {
                continue;
            };
            let included = &chain.submissions[&settlement.index].included;
            for (holding, credit, debit) in held.changes() {
                let total = (totals.entry(holding)).or_insert_with(|| chain.cache.total(holding));
                if included.contains(holding) {
                    *total = total.saturating_add(debit).saturating_sub(credit);
                }
            }
        }
        for ((account, token), total) in totals {
            ledger.set_balance(account, token, total);
        }
        ledger
    }

    pub(super) fn record(
        &mut self,
        id: Hash,
        replaces: Option<Hash>,
        sender: AccountId,
        transaction: SignedTransaction,
    ) {
        let (Some(index), Some(chain)) = (self.index.settlement(&id), &mut self.state.chain) else {
            return;
        };
        let Some(submission) = chain.submissions.get_mut(&index) else {
            return;
        };
        if submission.latest_hash() != replaces || submission.sent.len() >= Submission::MAX_SENT {
            return;
        }
        let hash = transaction.hash();
        submission.latest = Some(transaction);
        submission.sent.push(Sent {
            hash,
            sender,
            recorded_ms: self.state.now_ms,
        });
        chain.sent.insert(index);
        self.advance(index, &Progress::Broadcast(hash.to_string()));
    }

    pub(super) fn conclude(&mut self, id: Hash, conclusion: Conclusion) {
        let state = &mut self.state;
        let (Some(index), Some(chain)) = (self.index.settlement(&id), &mut state.chain) else {
            return;
        };
        let Some(submission) = chain.submissions.get(&index) else {
            return;
        };
        let executed = match &conclusion {
            Conclusion::Executed { height, .. } => Some(*height),
            Conclusion::Failed { latest, .. } if *latest == submission.latest_hash() => None,
            Conclusion::Failed { .. } => return,
        };
        let submission = chain.submissions.remove(&index).expect("found above");
        chain.sent.remove(&index);
        let settlement = state.settlements.get_mut(&index).expect("it is indexed");
        let held = settlement.held.take().expect("held until it is final");
        (chain.cache).release(&held, &submission.included, executed, &mut state.ledger);
        match conclusion {
            Conclusion::Executed {
                transaction,
                height,
            } => {
                chain.status.height = chain.status.height.max(height);
                self.advance(index, &Progress::Settled(transaction.to_string()));
            }
            Conclusion::Failed { why, reading, .. } => {
                let members = settlement.members.clone();
                let is_quote = |member: &&Verified| submission.quotes.contains(&member.hash());
                self.blame(members.iter().filter(is_quote), &held, &reading);
                self.read(&reading);
                self.advance(index, &Progress::Failed(why).bounded());
                for member in members.iter().filter(|it| reading.has_used(it.payload())) {
                    let status = Status::Matched {
                        settlement: id,
                        progress: Progress::Failed(Progress::OUTCOME_UNKNOWN.into()),
                    };
                    self.decide(member.hash(), status);
                }
            }
        }
    }
}
