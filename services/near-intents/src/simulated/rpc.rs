//! [`Rpc`]: NEAR's JSON-RPC methods, and the `sim_*` methods that control the simulation.

use {
    super::{
        CHAIN_ID, Conditions, Genesis,
        blocks::{BlockId, Blocks, FINALITY, Header, Sent},
        contract::View,
        errors::Error,
        faults::{Fate, Faults, Loss},
        outcome::{self, Level},
    },
    crate::market::now_ms,
    data_encoding::BASE64,
    hyper::StatusCode,
    near_intents_core::{
        AccountId, Amount, Deadline, Fee, Hash, PublicKey, Salt, SignedTransaction, TokenId,
    },
    serde::de::DeserializeOwned,
    serde_json::{Value, json},
    std::{
        sync::{Arc, Mutex, MutexGuard},
        time::Duration,
    },
    tokio::{sync::watch, time::MissedTickBehavior},
};

/// How long a node waits for a transaction before it answers `TIMEOUT_ERROR`.
const WAIT: Duration = Duration::from_secs(10);
/// How long a call hangs if the client does not give up.
const HANG: Duration = Duration::from_mins(1);

type Answer = Result<Value, Error>;

pub(super) struct Rpc {
    blocks: Mutex<Blocks>,
    /// The number of the latest block.
    latest: watch::Sender<u64>,
    block_time: Duration,
}

impl Rpc {
    pub(super) fn new(genesis: Genesis, conditions: Conditions) -> Self {
        Self {
            block_time: Duration::from_millis(genesis.block_ms),
            blocks: Mutex::new(Blocks::new(genesis, Faults::new(conditions), now_ms())),
            latest: watch::Sender::new(0),
        }
    }

    pub(super) async fn produce_blocks(self: Arc<Self>) {
        let mut ticks = tokio::time::interval(self.block_time);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.produce(now_ms());
        }
    }

    pub(super) fn produce(&self, now_ms: u64) {
        let number = self.blocks().produce(now_ms);
        self.latest.send_replace(number);
    }

    pub(super) async fn call(&self, method: &str, params: &Value, now_ms: u64) -> Answer {
        if method.starts_with("sim_") {
            return self.control(method, params).await;
        }
        let (fate, is_causeless) = {
            let mut blocks = self.blocks();
            let fate = blocks.faults.fate(now_ms);
            blocks.counts.calls += 1;
            blocks.counts.limited += u64::from(fate == Fate::Limited);
            (fate, blocks.faults.conditions.causeless)
        };
        match self.answer(method, params, fate).await {
            Err(why) if is_causeless => Err(why.without_cause()),
            answer => answer,
        }
    }

    async fn answer(&self, method: &str, params: &Value, fate: Fate) -> Answer {
        match fate {
            Fate::Down => Err(Error::proxy(StatusCode::SERVICE_UNAVAILABLE)),
            Fate::Limited => Err(Error::proxy(StatusCode::TOO_MANY_REQUESTS)),
            Fate::Lost { loss, delivered } => {
                if delivered && method == "send_tx" {
                    // The point of this fault is that the caller does not learn the result.
                    let _ = self.send_and_forget(params, 0);
                }
                if loss == Loss::Hang {
                    tokio::time::sleep(HANG).await;
                }
                Err(match loss {
                    Loss::Hang | Loss::Timeout => Error::timeout(),
                    Loss::Internal => Error::internal(),
                })
            }
            Fate::Answered { lag } => match method {
                "status" => self.status(lag),
                "block" => self.block(params, lag),
                "query" => self.query(params, lag),
                "send_tx" => self.send_tx(params, lag).await,
                "tx" => self.tx(params, lag).await,
                _ => Err(Error::no_method(method)),
            },
        }
    }

    fn blocks(&self) -> MutexGuard<'_, Blocks> {
        self.blocks.lock().expect("the chain's state is intact")
    }

    fn status(&self, lag: u64) -> Answer {
        let (_, header) = select(&self.blocks(), &json!({ "finality": "optimistic" }), lag)?;
        Ok(json!({
            "chain_id": CHAIN_ID,
            "version": { "version": env!("CARGO_PKG_VERSION"), "build": CHAIN_ID },
            "validators": [],
            "sync_info": {
                "latest_block_hash": header.hash,
                "latest_block_height": header.at.height,
                "latest_block_time": Deadline::from_millis(header.at.time_ms),
                "syncing": false,
            },
        }))
    }

    fn block(&self, params: &Value, lag: u64) -> Answer {
        let params = named(params, &["block_id"]);
        let (_, header) = select(&self.blocks(), &params, lag)?;
        let nanos = header.at.time_ms.saturating_mul(1_000_000);
        Ok(json!({
            "author": "validator.near",
            "chunks": [],
            "header": {
                "height": header.at.height,
                "hash": header.hash,
                "prev_hash": header.previous,
                "timestamp": nanos,
                "timestamp_nanosec": nanos.to_string(),
                "gas_price": outcome::price(1),
            },
        }))
    }

    fn query(&self, params: &Value, lag: u64) -> Answer {
        let account: AccountId = field(params, "account_id")?;
        enum Request {
            Account,
            Key(PublicKey),
            Call(Result<View, super::contract::Trap>),
        }
        let request = match params["request_type"].as_str() {
            Some("view_account") => Request::Account,
            Some("view_access_key") => Request::Key(field(params, "public_key")?),
            Some("call_function") => {
                let method: String = field(params, "method_name")?;
                Request::Call(View::parse(&method, &base64(params, "args_base64")?))
            }
            _ => {
                return Err(Error::parse(
                    "`request_type` must be `call_function`, `view_account` or `view_access_key`",
                ));
            }
        };
        let mut blocks = self.blocks();
        let is_legacy = blocks.faults.coin();
        let (number, header) = select(&blocks, params, lag)?;
        let in_block = |mut fields: Value| {
            fields["block_height"] = header.at.height.into();
            fields["block_hash"] = json!(header.hash);
            fields
        };
        let fail = |cause, info, why: String| Err(Error::handler(cause, &in_block(info), why));
        // Depending on their version, nodes report some failures inside a successful response.
        let fail_either_way = |cause, info, why: String| {
            if is_legacy {
                Ok(in_block(json!({ "error": why, "logs": [] })))
            } else {
                fail(cause, info, why)
            }
        };
        let Some(state) = blocks.state(number) else {
            let why = format!("block #{} is garbage collected", header.at.height);
            return fail("GARBAGE_COLLECTED_BLOCK", json!({}), why);
        };
        let no_account = || {
            let why = format!("account {account} does not exist while viewing");
            let info = json!({ "requested_account_id": account });
            fail("UNKNOWN_ACCOUNT", info, why)
        };
        match request {
            Request::Account => match state.payers.balances.get(&account) {
                Some(balance) => {
                    let is_empty = blocks.faults.conditions.no_gas_money;
                    let amount = Amount(if is_empty { 0 } else { *balance });
                    let fields = json!({ "amount": amount, "locked": "0", "storage_usage": 182 });
                    Ok(in_block(fields))
                }
                None => no_account(),
            },
            Request::Key(key) => {
                if let Some(found) = state.payers.keys.get(&(account.clone(), key)) {
                    return Ok(in_block(json!(found)));
                }
                let why = format!("access key {key} does not exist while viewing");
                fail_either_way("UNKNOWN_ACCESS_KEY", json!({ "public_key": key }), why)
            }
            Request::Call(_) if account != *state.contract.ledger.contract() => no_account(),
            Request::Call(view) => match view.and_then(|view| blocks.view(&view, state, header.at))
            {
                Ok(result) => {
                    drop(blocks);
                    let mut answer = in_block(json!({ "logs": [] }));
                    answer["result"] = result.to_string().into_bytes().into();
                    Ok(answer)
                }
                Err(trap) => {
                    let why = trap.in_view();
                    fail_either_way("CONTRACT_EXECUTION_ERROR", json!({ "vm_error": why }), why)
                }
            },
        }
    }

    async fn send_tx(&self, params: &Value, lag: u64) -> Answer {
        let level = level(params)?;
        if level == Level::None {
            return self.send_and_forget(params, lag);
        }
        let sent = Arc::new(Sent::new(&signed(params)?)?);
        // Submitting again after each block finds out why the pool has dropped a transaction.
        self.wait(sent.hash, level, lag, |blocks, head| {
            blocks.submit(&sent, head)
        })
        .await
    }

    fn send_and_forget(&self, params: &Value, lag: u64) -> Answer {
        // A node does not tell a caller who does not wait that the transaction is invalid.
        let _ = Sent::new(&signed(params)?).and_then(|sent| {
            let mut blocks = self.blocks();
            let head = blocks.head(lag);
            blocks.submit(&Arc::new(sent), head)
        });
        Ok(json!({ "final_execution_status": Level::None }))
    }

    async fn tx(&self, params: &Value, lag: u64) -> Answer {
        let params = named(params, &["tx_hash", "sender_account_id"]);
        let hash: Hash = field(&params, "tx_hash")?;
        let sender: AccountId = field(&params, "sender_account_id")?;
        let level = level(&params)?;
        if level == Level::None && self.blocks().faults.conditions.untracked {
            return Ok(json!({ "final_execution_status": Level::None }));
        }
        let check = |blocks: &mut Blocks, head| match blocks.progress(hash, head) {
            // The transaction may still arrive.
            None if level != Level::None => Ok(()),
            Some(progress) if progress.sent.transaction.signer == sender => Ok(()),
            _ => {
                let info = json!({ "requested_transaction_hash": hash });
                let why = format!("Transaction {hash} doesn't exist");
                Err(Error::handler("UNKNOWN_TRANSACTION", &info, why))
            }
        };
        self.wait(hash, level, lag, check).await
    }

    /// Waits until a transaction reaches `level`, or until `check` fails for the node's head.
    async fn wait(
        &self,
        hash: Hash,
        level: Level,
        lag: u64,
        check: impl Fn(&mut Blocks, u64) -> Result<(), Error>,
    ) -> Answer {
        let mut latest = self.latest.subscribe();
        let reached = async {
            loop {
                let progress = {
                    let mut blocks = self.blocks();
                    let head = blocks.head(lag);
                    let checked = check(&mut blocks, head);
                    if blocks.faults.conditions.untracked {
                        None
                    } else {
                        checked?;
                        blocks.progress(hash, head)
                    }
                };
                if let Some(progress) = progress.filter(|now| now.depth >= level.depth()) {
                    return Ok(outcome::describe(&progress));
                }
                latest.changed().await.expect("`self` holds the sender");
            }
        };
        let answer = tokio::time::timeout(WAIT, reached).await;
        answer.unwrap_or_else(|_| Err(Error::timeout()))
    }

    async fn control(&self, method: &str, params: &Value) -> Answer {
        match method {
            "sim_executed" => {
                let executions = self.blocks().executions();
                return Ok(json!(executions));
            }
            "sim_counts" => return Ok(json!(self.blocks().counts)),
            "sim_conditions" => set_conditions(&mut self.blocks().faults.conditions, params)?,
            _ => {
                let number = change(&mut self.blocks(), method, params)?;
                let mut latest = self.latest.subscribe();
                let is_final = latest.wait_for(|latest| *latest >= number + FINALITY);
                is_final.await.expect("`self` holds the sender");
            }
        }
        Ok(json!({}))
    }
}

/// Changes the state, and returns the number of the first block that has the change.
fn change(blocks: &mut Blocks, method: &str, params: &Value) -> Result<u64, Error> {
    let contract = blocks.contract_mut();
    let ledger = &mut contract.ledger;
    let account = || field::<AccountId>(params, "account_id");
    match method {
        "sim_set_balance" => {
            let token: TokenId = field(params, "token_id")?;
            let Amount(amount) = field(params, "amount")?;
            ledger.set_balance(&account()?, &token, amount);
        }
        "sim_set_key" => {
            let key = field(params, "public_key")?;
            ledger.set_key(&account()?, key, field(params, "allowed")?);
        }
        "sim_lock" => {
            if field(params, "locked")? {
                contract.locked.insert(account()?);
            } else {
                contract.locked.remove(&account()?);
            }
        }
        "sim_set_fee" => ledger.set_fee(field::<Fee>(params, "fee")?, ledger.collector().clone()),
        "sim_set_salt" => {
            let (previous, salt): (_, Salt) = (ledger.salt(), field(params, "salt")?);
            let revoke = field::<Option<bool>>(params, "revoke_previous")?;
            ledger.change_salt(salt);
            if revoke == Some(true) {
                ledger.revoke_salt(previous);
            }
        }
        "sim_set_gas_money" => {
            let Amount(amount) = field(params, "amount")?;
            blocks.payers_mut().balances.insert(account()?, amount);
        }
        "sim_set_permission" => {
            let key = (account()?, field(params, "public_key")?);
            let key = blocks.payers_mut().keys.get_mut(&key);
            let key = key.ok_or_else(|| Error::parse("the account has no such access key"))?;
            key.permission = field(params, "permission")?;
        }
        "sim_pause" => contract.paused = field(params, "paused")?,
        _ => return Err(Error::no_method(method)),
    }
    Ok(blocks.head(0) + 1)
}

fn set_conditions(conditions: &mut Conditions, params: &Value) -> Result<(), Error> {
    let fields = params.as_object();
    let fields = fields.ok_or_else(|| Error::parse("expected an object"))?;
    let mut new = *conditions;
    for (name, _) in fields.iter().filter(|(_, value)| !value.is_null()) {
        match name.as_str() {
            "timeouts" => new.timeouts = field(params, name)?,
            "lag" => new.lag = field(params, name)?,
            "rate" => new.rate = field(params, name)?,
            "failures" => new.failures = field(params, name)?,
            "strand" => new.strand = field(params, name)?,
            "extra_tgas" => new.extra_tgas = field(params, name)?,
            "untracked" => new.untracked = field(params, name)?,
            "causeless" => new.causeless = field(params, name)?,
            "reorder" => new.reorder = field(params, name)?,
            "hold_calls" => new.hold_calls = field(params, name)?,
            "hold_final" => new.hold_final = field(params, name)?,
            "lose" => new.lose = field(params, name)?,
            "down" => new.down = field(params, name)?,
            "no_gas_money" => new.no_gas_money = field(params, name)?,
            _ => return Err(Error::parse(format!("unknown condition `{name}`"))),
        }
    }
    new.check().map_err(Error::parse)?;
    *conditions = new;
    Ok(())
}

/// Returns the number and header of the block that `block_id` or `finality` selects.
fn select(blocks: &Blocks, params: &Value, lag: u64) -> Result<(u64, Header), Error> {
    let head = blocks.head(lag);
    let id: Option<BlockId> = field(params, "block_id")?;
    let number = match (id, params["finality"].as_str()) {
        (Some(id), _) => blocks.find(id, head),
        (None, Some("optimistic")) => Some(head),
        (None, Some("near-final")) => Some(head.saturating_sub(1)),
        (None, Some("final")) => Some(head.saturating_sub(FINALITY)),
        _ => return Err(Error::parse("expected `block_id` or a known `finality`")),
    };
    let block = number.and_then(|number| Some((number, blocks.header(number)?)));
    block.ok_or_else(|| {
        let id = &params["block_id"];
        let info = json!({ "block_reference": { "block_id": id } });
        Error::handler(
            "UNKNOWN_BLOCK",
            &info,
            format!("DB Not Found Error: BLOCK: {id}"),
        )
    })
}

/// Converts positional parameters, which older clients send, to named ones.
fn named(params: &Value, names: &[&str]) -> Value {
    match params.as_array() {
        Some(values) => names.iter().copied().zip(values.iter().cloned()).collect(),
        None => params.clone(),
    }
}

fn field<T: DeserializeOwned>(params: &Value, name: &str) -> Result<T, Error> {
    T::deserialize(&params[name]).map_err(|why| Error::parse(format!("`{name}`: {why}")))
}

fn base64(params: &Value, name: &str) -> Result<Vec<u8>, Error> {
    let bytes = BASE64.decode(field::<String>(params, name)?.as_bytes());
    bytes.map_err(|why| Error::parse(format!("`{name}`: {why}")))
}

fn signed(params: &Value) -> Result<SignedTransaction, Error> {
    base64(params, "signed_tx_base64").map(SignedTransaction)
}

fn level(params: &Value) -> Result<Level, Error> {
    field(params, "wait_until").map(Option::unwrap_or_default)
}
