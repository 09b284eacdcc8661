//! [`Blocks`]: the transaction pool, block production and the recent history.
//!
//! Blocks have consecutive *numbers*, which are internal, and *heights*, which clients see. A
//! node that lags is described by the number of the last block that it has, its *head*.

use {
    super::{
        Genesis,
        contract::{self, At, Contract, MAX_GAS, Nonces, Trap, View},
        errors::Error,
        faults::Faults,
    },
    near_intents_core::{AccountId, Hash, PublicKey, SignedTransaction, Transaction, Verified},
    serde::Deserialize,
    serde_json::{Value, json},
    std::{
        collections::{BTreeMap, HashMap, VecDeque},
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
    /// The nonce of each access key.
    pub(super) keys: Arc<BTreeMap<(AccountId, PublicKey), u64>>,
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
        if call.gas > MAX_GAS {
            let info = json!({ "total_prepaid_gas": call.gas, "limit": MAX_GAS });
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
        match &self.messages {
            Ok(messages) => contract::gas_cost(messages),
            Err(Trap::Gas) => self.transaction.call.gas,
            Err(_) => contract::gas_cost(&[]),
        }
    }

    /// Estimates the memory for the arguments, their parsed form and the logs.
    fn bytes(&self) -> usize {
        let call = &self.transaction.call;
        1024 + call.method.len() + 4 * call.arguments.len()
    }

    fn access_key(&self) -> (AccountId, PublicKey) {
        (self.transaction.signer.clone(), self.key)
    }
}

/// A transaction in a block.
struct Included {
    sent: Arc<Sent>,
    number: u64,
    /// The logs or the failure of its receipt, once that has run.
    result: Option<Result<Vec<String>, Trap>>,
}

/// What a node knows about an included transaction.
pub(super) struct Progress {
    pub(super) sent: Arc<Sent>,
    /// How many blocks follow the one that includes it.
    pub(super) depth: u64,
    /// The hashes of the blocks with the transaction, its receipt and the refund of its gas.
    pub(super) blocks: Vec<Hash>,
    pub(super) result: Option<Result<Vec<String>, Trap>>,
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
    /// The transactions of the latest block, whose receipts run in the next.
    receipts: Vec<Arc<Sent>>,
    included: HashMap<Hash, Included>,
    included_order: VecDeque<Arc<Sent>>,
    included_bytes: usize,
    executions: VecDeque<Execution>,
}

impl Blocks {
    pub(super) fn new(genesis: Genesis, faults: Faults, now_ms: u64) -> Self {
        let height = now_ms / HEIGHT_MS;
        // As on NEAR, a key's nonce starts high. It stays exact as a JavaScript number.
        let keys = genesis
            .access_keys
            .into_iter()
            .map(|key| (key, height * 1000));
        let state = State {
            contract: Arc::new(Contract::new(genesis.ledger.clone())),
            keys: Arc::new(keys.collect()),
        };
        Self {
            faults,
            block_ms: genesis.block_ms,
            latest: 0,
            headers: [Header::new(height, now_ms, Hash::default())].into(),
            states: [state.clone()].into(),
            next: state,
            nonces: Nonces::new(genesis.ledger),
            pool: HashMap::new(),
            pool_bytes: 0,
            receipts: Vec::new(),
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

    pub(super) fn is_known(&self, hash: Hash) -> bool {
        self.pool.contains_key(&hash) || self.included.contains_key(&hash)
    }

    /// Adds a transaction to the pool, unless it is known already or a node at `head` refuses it.
    pub(super) fn submit(&mut self, sent: &Arc<Sent>, head: u64) -> Result<(), Error> {
        if !self.is_known(sent.hash) {
            let valid = self.validate(sent, head);
            valid.map_err(|why| Error::invalid_transaction(&why))?;
            self.pool_bytes += sent.bytes();
            self.pool.insert(sent.hash, Arc::clone(sent));
        }
        Ok(())
    }

    fn validate(&mut self, sent: &Sent, head: u64) -> Result<(), Value> {
        let Transaction {
            signer,
            nonce,
            block,
            call,
            ..
        } = &sent.transaction;
        let known = self.find(BlockId::Hash(*block), head);
        let (header, state) = known
            .and(self.header(head))
            .zip(self.state(head))
            .ok_or("Expired")?;
        let Some(key_nonce) = state.keys.get(&sent.access_key()) else {
            let info = json!({ "account_id": signer, "public_key": sent.key });
            return Err(json!({ "InvalidAccessKeyError": { "AccessKeyNotFound": info } }));
        };
        if nonce <= key_nonce {
            return Err(json!({ "InvalidNonce": { "tx_nonce": nonce, "ak_nonce": key_nonce } }));
        }
        let bound = header.at.height * 1_000_000;
        if *nonce >= bound {
            return Err(json!({ "NonceTooLarge": { "tx_nonce": nonce, "upper_bound": bound } }));
        }
        if self.faults.conditions.no_gas_money {
            let cost = super::outcome::price(call.gas);
            let info = json!({ "signer_id": signer, "balance": "0", "cost": cost });
            return Err(json!({ "NotEnoughBalance": info }));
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
        let blocks =
            (0..=depth.min(2)).map(|later| Some(self.header(included.number + later)?.hash));
        Some(Progress {
            sent: Arc::clone(&included.sent),
            depth,
            blocks: blocks.collect::<Option<_>>()?,
            result: included.result.clone().filter(|_| depth > 0),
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
        if self.receipts.is_empty() {
            return;
        }
        for sent in mem::take(&mut self.receipts) {
            let result = self.execute(&sent, at);
            if let Some(included) = self.included.get_mut(&sent.hash) {
                included.result = Some(result);
            }
        }
        self.contract_mut().compact();
    }

    fn execute(&mut self, sent: &Sent, at: At) -> Result<Vec<String>, Trap> {
        if sent.transaction.receiver != *self.next.contract.ledger.contract() {
            return Err(Trap::NoAccount);
        }
        let messages = sent.messages.as_ref().map_err(Trap::clone)?;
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
        for sent in pool {
            let nonce = Arc::make_mut(&mut self.next.keys).get_mut(&sent.access_key());
            // A transaction whose nonce was overtaken in the meantime is dropped without a trace.
            let Some(nonce) = nonce.filter(|nonce| **nonce < sent.transaction.nonce) else {
                continue;
            };
            *nonce = sent.transaction.nonce;
            let included = Included {
                sent: Arc::clone(&sent),
                number: self.latest,
                result: None,
            };
            self.included.insert(sent.hash, included);
            self.included_bytes += sent.bytes();
            self.included_order.push_back(Arc::clone(&sent));
            self.receipts.push(sent);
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
