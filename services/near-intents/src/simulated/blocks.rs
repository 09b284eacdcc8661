//! [`Blocks`]: the transaction pool, block production and the recent history.
//!
//! Blocks have consecutive *numbers*, which are internal, and *heights*, which clients see. A
//! node that lags is described by the number of the last block that it has, its *head*.

use {
    super::{
        Genesis,
        contract::{self, At, Contract, Nonces, Trap, View},
        errors::Error,
        faults::Faults,
        gas::{self, MAX_ATTACHED, TGAS},
        payers::{self, Payers},
    },
    near_intents_core::{AccountId, Hash, PublicKey, SignedTransaction, Transaction, Verified},
    serde::Deserialize,
    serde_json::{Value, json},
    std::{
        collections::{HashMap, VecDeque},
        mem,
        sync::Arc,
    },
};

/// Heights count this many milliseconds since 1970, so they skip, and rise across restarts.
pub(super) const HEIGHT_MS: u64 = 10;
/// How many blocks must follow a block for it to be final.
pub(super) const FINALITY: u64 = 2;
/// How long the state of a final block can be queried, at least.
const STATE_MS: u64 = 30_000;
/// How many headers are kept. A transaction that refers to an older block has expired.
const MAX_HEADERS: usize = 86_400;
const MAX_POOL_BYTES: usize = 16 << 20;
/// The memory for included transactions. The oldest ones become unknown.
const MAX_INCLUDED_BYTES: usize = 256 << 20;
/// How many executions `sim_executed` lists. The oldest ones are dropped.
const MAX_EXECUTIONS: usize = 1_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) at: At,
    pub(super) hash: Hash,
    pub(super) previous: Hash,
}

impl Header {
    fn new(height: u64, time_ms: u64, previous: Hash) -> Self {
        let mut hash =
            *blake3::hash(&[&previous.0[..], &time_ms.to_le_bytes()].concat()).as_bytes();
        // Ending with the height lets a hash be looked up without an index.
        hash[24..].copy_from_slice(&height.to_le_bytes());
        Self {
            at: At { height, time_ms },
            hash: Hash(hash),
            previous,
        }
    }
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(untagged)]
pub(super) enum BlockId {
    Height(u64),
    Hash(Hash),
}

/// The state after a block. Blocks share the parts that did not change.
#[derive(Clone)]
pub(super) struct State {
    pub(super) contract: Arc<Contract>,
    pub(super) payers: Arc<Payers>,
}

/// A transaction with a valid signature.
pub(super) struct Sent {
    pub(super) hash: Hash,
    pub(super) transaction: Transaction,
    pub(super) key: PublicKey,
    pub(super) signature: [u8; 64],
    messages: Result<Vec<Verified>, Trap>,
}

impl Sent {
    /// Verifies all signatures. This is the slow part of a transaction, and needs no state.
    pub(super) fn new(signed: &SignedTransaction) -> Result<Self, Error> {
        let verified = signed.verify().zip(signed.0.last_chunk());
        let ((transaction, key), signature) =
            verified.ok_or_else(|| Error::invalid_transaction(&json!("InvalidSignature")))?;
        let call = &transaction.call;
        if call.gas > MAX_ATTACHED {
            let info = json!({ "total_prepaid_gas": call.gas, "limit": MAX_ATTACHED });
            let why = json!({ "ActionsValidation": { "TotalPrepaidGasExceeded": info } });
            return Err(Error::invalid_transaction(&why));
        }
        let messages = if call.method != "execute_intents" {
            Err(Trap::NoMethod)
        } else if call.deposit > 0 {
            Err(Trap::panic("Method execute_intents doesn't accept deposit"))
        } else {
            contract::messages(&call.arguments, call.gas)
        };
        Ok(Self {
            hash: signed.hash(),
            transaction,
            key,
            signature: *signature,
            messages,
        })
    }

    pub(super) fn gas_burnt(&self) -> u64 {
        let needed = match &self.messages {
            Ok(messages) => gas::execution(messages),
            Err(Trap::Gas) => u64::MAX,
            Err(_) => gas::work(&[]),
        };
        needed.min(self.transaction.call.gas)
    }

    /// Estimates the memory for the arguments, their parsed form and the logs.
    fn bytes(&self) -> usize {
        let call = &self.transaction.call;
        1024 + call.method.len() + 4 * call.arguments.len()
    }

    pub(super) fn access_key(&self) -> (AccountId, PublicKey) {
        (self.transaction.signer.clone(), self.key)
    }
}

/// A transaction in a block.
struct Included {
    sent: Arc<Sent>,
    number: u64,
    stage: Stage,
}

/// How far an included transaction has come.
#[derive(Clone)]
pub(super) enum Stage {
    /// Its chunk is stored, but was never applied.
    Stranded,
    /// It had this `InvalidTxError` when its chunk was applied.
    Invalid(Value),
    Queued,
    /// Its call ran in the block with this number, and wrote these logs or failed.
    Ran(u64, Result<Vec<String>, Trap>),
}

/// Totals since the first block.
#[derive(Default, serde::Serialize)]
pub(super) struct Counts {
    /// The calls of NEAR's methods, and those among them that met the rate limit.
    pub(super) calls: u64,
    pub(super) limited: u64,
    /// The transactions that paid for gas, and the gas that they attached.
    transactions: u64,
    attached_tgas: u64,
    /// The transactions that lost their nonce to another while they were in the pool.
    overtaken: u64,
    stranded: u64,
    lost: u64,
}

/// What a node knows about an included transaction.
pub(super) struct Progress {
    pub(super) sent: Arc<Sent>,
    /// How many blocks follow the one that includes it, not counting those in which it was held.
    pub(super) depth: u64,
    /// The hashes of the blocks with the transaction, its receipt and the refund of its gas.
    pub(super) blocks: Vec<Hash>,
    pub(super) stage: Stage,
}

/// A message that was executed.
#[derive(Clone, Copy, serde::Serialize)]
pub(super) struct Execution {
    intent_hash: Hash,
    tx_hash: Hash,
    block_height: u64,
}

pub(super) struct Blocks {
    pub(super) faults: Faults,
    pub(super) counts: Counts,
    block_ms: u64,
    /// The number of the latest block.
    latest: u64,
    /// The recent headers and states, which both end with the latest block.
    headers: VecDeque<Header>,
    states: VecDeque<State>,
    /// The state from which the next block is built.
    next: State,
    nonces: Nonces,
    pool: HashMap<Hash, Arc<Sent>>,
    pool_bytes: usize,
    /// The transaction that is kept from the pool.
    lost: Option<Hash>,
    /// The transactions of the latest block, whose receipts run in the next.
    receipts: Vec<Arc<Sent>>,
    /// The transactions whose unused gas returns in the next block.
    refunds: Vec<Arc<Sent>>,
    included: HashMap<Hash, Included>,
    included_order: VecDeque<Arc<Sent>>,
    included_bytes: usize,
    executions: VecDeque<Execution>,
}

impl Blocks {
    pub(super) fn new(genesis: Genesis, faults: Faults, now_ms: u64) -> Self {
        let height = now_ms / HEIGHT_MS;
        // As on NEAR, a key's nonce starts high. It stays exact as a JavaScript number.
        let payers = Payers::new(genesis.access_keys, height * 1000);
        let state = State {
            contract: Arc::new(Contract::new(genesis.ledger.clone())),
            payers: Arc::new(payers),
        };
        Self {
            faults,
            counts: Counts::default(),
            block_ms: genesis.block_ms,
            latest: 0,
            headers: [Header::new(height, now_ms, Hash::default())].into(),
            states: [state.clone()].into(),
            next: state,
            nonces: Nonces::new(genesis.ledger),
            pool: HashMap::new(),
            pool_bytes: 0,
            lost: None,
            receipts: Vec::new(),
            refunds: Vec::new(),
            included: HashMap::new(),
            included_order: VecDeque::new(),
            included_bytes: 0,
            executions: VecDeque::new(),
        }
    }

    /// Returns the number of the block that is `lag` blocks behind the latest.
    pub(super) fn head(&self, lag: u64) -> u64 {
        // Right after the lag is raised, the states that it would need are already gone.
        let oldest = self.latest + 1 - self.states.len() as u64;
        let least = if oldest == 0 { 0 } else { oldest + FINALITY };
        self.latest.saturating_sub(lag).max(least)
    }

    pub(super) fn header(&self, number: u64) -> Option<Header> {
        let age = self.latest.checked_sub(number)?;
        self.headers.iter().nth_back(age as usize).copied()
    }

    pub(super) fn state(&self, number: u64) -> Option<&State> {
        let age = self.latest.checked_sub(number)?;
        self.states.iter().nth_back(age as usize)
    }

    /// Returns the number of a block, if a node at `head` has it.
    pub(super) fn find(&self, id: BlockId, head: u64) -> Option<u64> {
        let height = match id {
            BlockId::Height(height) => height,
            BlockId::Hash(hash) => u64::from_le_bytes(*hash.0.last_chunk()?),
        };
        let index = self
            .headers
            .binary_search_by_key(&height, |header| header.at.height)
            .ok()?;
        if matches!(id, BlockId::Hash(hash) if hash != self.headers[index].hash) {
            return None;
        }
        let number = self.latest - (self.headers.len() - 1 - index) as u64;
        (number <= head).then_some(number)
    }

    pub(super) fn view(&self, view: &View, state: &State, at: At) -> Result<Value, Trap> {
        state.contract.view(view, &self.nonces, at)
    }

    /// Returns the contract for a change that takes effect in the next block.
    pub(super) fn contract_mut(&mut self) -> &mut Contract {
        Arc::make_mut(&mut self.next.contract)
    }

    /// Returns the payers for a change that takes effect in the next block.
    pub(super) fn payers_mut(&mut self) -> &mut Payers {
        Arc::make_mut(&mut self.next.payers)
    }

    pub(super) fn is_known(&self, hash: Hash) -> bool {
        self.pool.contains_key(&hash) || self.included.contains_key(&hash)
    }

    /// Adds a transaction to the pool, unless it is known already or a node at `head` refuses it.
    pub(super) fn submit(&mut self, sent: &Arc<Sent>, head: u64) -> Result<(), Error> {
        if !self.is_known(sent.hash) {
            let valid = self.validate(sent, head);
            valid.map_err(|why| Error::invalid_transaction(&why))?;
            if mem::take(&mut self.faults.conditions.lose) {
                self.lost = Some(sent.hash);
                self.counts.lost += 1;
            } else if self.lost != Some(sent.hash) {
                self.pool_bytes += sent.bytes();
                self.pool.insert(sent.hash, Arc::clone(sent));
            }
        }
        Ok(())
    }

    fn validate(&mut self, sent: &Sent, head: u64) -> Result<(), Value> {
        let Transaction { nonce, block, .. } = &sent.transaction;
        let known = self.find(BlockId::Hash(*block), head);
        let (header, state) = known
            .and(self.header(head))
            .zip(self.state(head))
            .ok_or("Expired")?;
        state.payers.check(sent)?;
        let bound = header.at.height * 1_000_000;
        if *nonce >= bound {
            return Err(json!({ "NonceTooLarge": { "tx_nonce": nonce, "upper_bound": bound } }));
        }
        if self.faults.conditions.no_gas_money {
            return Err(payers::not_enough_balance(sent, 0));
        }
        if self.pool_bytes + sent.bytes() > MAX_POOL_BYTES || self.faults.is_congested() {
            return Err(json!({ "ShardCongested": { "shard_id": 0, "congestion_level": 1.0 } }));
        }
        Ok(())
    }

    /// Returns the progress of a transaction, if it is in a block that a node at `head` has.
    pub(super) fn progress(&self, hash: Hash, head: u64) -> Option<Progress> {
        let included = self.included.get(&hash)?;
        let depth = head.checked_sub(included.number)?;
        let mut numbers = vec![included.number];
        let (stage, depth) = match &included.stage {
            stage @ Stage::Ran(number, _) if *number <= head => {
                numbers.extend(*number..=head.min(number + 1));
                let is_held = self.faults.conditions.hold_final;
                let most = if is_held { FINALITY } else { u64::MAX };
                (stage.clone(), most.min(head - number + 1))
            }
            Stage::Ran(..) | Stage::Queued => (Stage::Queued, 0),
            Stage::Stranded => (Stage::Stranded, 0),
            stage @ Stage::Invalid(_) => (stage.clone(), depth),
        };
        let blocks = numbers.iter().map(|at| Some(self.header(*at)?.hash));
        Some(Progress {
            sent: Arc::clone(&included.sent),
            depth,
            blocks: blocks.collect::<Option<_>>()?,
            stage,
        })
    }

    /// Returns the executions in final blocks, oldest first.
    pub(super) fn executions(&self) -> Vec<Execution> {
        let last = self.header(self.latest.saturating_sub(FINALITY));
        let is_final =
            |one: &&Execution| last.is_some_and(|last| one.block_height <= last.at.height);
        self.executions
            .iter()
            .take_while(is_final)
            .copied()
            .collect()
    }

    /// Produces a block, and returns its number.
    pub(super) fn produce(&mut self, now_ms: u64) -> u64 {
        let last = self.header(self.latest).expect("the latest header is kept");
        let height = (now_ms / HEIGHT_MS).max(last.at.height + 1);
        let header = Header::new(height, now_ms.max(last.at.time_ms + 1), last.hash);
        self.latest += 1;
        self.run_receipts(header.at);
        self.include_pool();
        self.headers.push_back(header);
        self.states.push_back(self.next.clone());
        self.collect_garbage();
        self.latest
    }

    fn run_receipts(&mut self, at: At) {
        for sent in mem::take(&mut self.refunds) {
            self.payers_mut().refund(&sent);
        }
        if self.receipts.is_empty() || self.faults.conditions.hold_calls {
            return;
        }
        for sent in mem::take(&mut self.receipts) {
            let result = self.execute(&sent, at);
            if let Some(included) = self.included.get_mut(&sent.hash) {
                included.stage = Stage::Ran(self.latest, result);
            }
            self.refunds.push(sent);
        }
        self.contract_mut().compact();
    }

    fn execute(&mut self, sent: &Sent, at: At) -> Result<Vec<String>, Trap> {
        if sent.transaction.receiver != *self.next.contract.ledger.contract() {
            return Err(Trap::NoAccount);
        }
        let messages = sent.messages.as_ref().map_err(Trap::clone)?;
        let extra = u64::from(self.faults.conditions.extra_tgas) * TGAS;
        if gas::execution(messages).saturating_add(extra) > sent.transaction.call.gas {
            return Err(Trap::Gas);
        }
        if self.faults.execution_fails() {
            return Err(Trap::panic("simulated failure"));
        }
        let contract = Arc::make_mut(&mut self.next.contract);
        let report = contract.execute(messages, &mut self.nonces, at)?;
        self.executions
            .extend(messages.iter().map(|message| Execution {
                intent_hash: message.hash(),
                tx_hash: sent.hash,
                block_height: at.height,
            }));
        Ok(report.logs)
    }

    fn include_pool(&mut self) {
        let mut pool: Vec<_> = self.pool.drain().map(|(_, sent)| sent).collect();
        self.pool_bytes = 0;
        pool.sort_unstable_by_key(|sent| (sent.transaction.nonce, sent.hash));
        if self.faults.conditions.reorder {
            pool.reverse();
        }
        for sent in pool {
            let Some(stage) = self.convert(&sent) else {
                continue;
            };
            let included = Included {
                sent: Arc::clone(&sent),
                number: self.latest,
                stage,
            };
            self.included.insert(sent.hash, included);
            self.included_bytes += sent.bytes();
            self.included_order.push_back(sent);
        }
    }

    /// Turns a transaction into a receipt. Returns `None` if it is dropped without a trace.
    fn convert(&mut self, sent: &Arc<Sent>) -> Option<Stage> {
        if self.faults.conditions.strand > 0 {
            self.faults.conditions.strand -= 1;
            self.counts.stranded += 1;
            return Some(Stage::Stranded);
        }
        match self.payers_mut().charge(sent) {
            Ok(()) => {
                self.counts.transactions += 1;
                self.counts.attached_tgas += sent.transaction.call.gas.div_ceil(TGAS);
                self.receipts.push(Arc::clone(sent));
                Some(Stage::Queued)
            }
            Err(why) if why.get("InvalidNonce").is_some() => {
                self.counts.overtaken += 1;
                None
            }
            Err(why) => Some(Stage::Invalid(why)),
        }
    }

    fn collect_garbage(&mut self) {
        let states = STATE_MS.div_ceil(self.block_ms) + FINALITY + self.faults.conditions.lag + 1;
        keep_last(&mut self.states, states as usize);
        keep_last(&mut self.headers, MAX_HEADERS);
        keep_last(&mut self.executions, MAX_EXECUTIONS);
        while self.included_bytes > MAX_INCLUDED_BYTES
            && let Some(oldest) = self.included_order.pop_front()
        {
            self.included_bytes -= oldest.bytes();
            self.included.remove(&oldest.hash);
        }
    }
}

fn keep_last<T>(items: &mut VecDeque<T>, count: usize) {
    items.drain(..items.len().saturating_sub(count));
}
