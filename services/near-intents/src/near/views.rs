//! [`Contract`]: reads blocks and the verifier contract's state.

use {
    super::{Rpc, RpcError, answers::quoted},
    data_encoding::BASE64,
    mosaik::futures::future::{OptionFuture, try_join_all},
    near_intents_core::{
        AccountId, Amount, Hash, Refusal, Salt,
        auction::{AccountFacts, AccountNeeds, Needs, Parameters, Reading},
    },
    serde::{Deserialize, Serialize, de::DeserializeOwned},
    serde_json::{Value, json},
    std::{
        collections::{BTreeMap, BTreeSet},
        time::Duration,
    },
    tokio::{sync::Semaphore, try_join},
};

/// How often and how long to wait for a server whose final block is older than required.
const CATCH_UP_ATTEMPTS: u32 = 20;
const CATCH_UP_DELAY: Duration = Duration::from_millis(100);

const MAX_FACT_CALLS: usize = 64;

/// The verifier contract on a chain.
pub(crate) struct Contract {
    pub(crate) rpc: Rpc,
    pub(crate) account: AccountId,
    /// Limits the calls for readings. Clients cause those, so settlements do not queue behind them.
    facts: Semaphore,
}

#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct Block {
    #[serde(alias = "block_height")]
    pub(crate) height: u64,
    #[serde(alias = "block_hash")]
    pub(crate) hash: Hash,
    /// The answer to a view lacks this.
    timestamp_nanosec: Option<Amount>,
}

impl Block {
    /// Returns whether the contract refuses a message with this deadline from this block on.
    pub(crate) fn is_past(&self, deadline_ms: u64) -> bool {
        (self.timestamp_nanosec).is_some_and(|time| time.0 / 1_000_000 > u128::from(deadline_ms))
    }
}

pub(super) fn decode<T: DeserializeOwned>(what: &str, value: &Value) -> Result<T, RpcError> {
    T::deserialize(value).map_err(|why| unexpected(what, &why))
}

fn unexpected(what: &str, why: &serde_json::Error) -> RpcError {
    let why = quoted(&why.to_string());
    RpcError::Unavailable(format!("unexpected answer to `{what}`: {why}"))
}

impl Contract {
    pub(crate) fn new(rpc: Rpc, account: AccountId) -> Self {
        let facts = Semaphore::new(MAX_FACT_CALLS);
        Self {
            rpc,
            account,
            facts,
        }
    }

    /// Returns a final block whose height is at least `min_height`.
    pub(crate) async fn final_block(&self, min_height: u64) -> Result<Block, RpcError> {
        let mut height = 0;
        for _ in 0..CATCH_UP_ATTEMPTS {
            let block = self.block(json!({ "finality": "final" })).await?;
            if block.height >= min_height {
                return Ok(block);
            }
            height = block.height;
            self.rpc.prefer_next();
            tokio::time::sleep(CATCH_UP_DELAY).await;
        }
        Err(RpcError::Unavailable(format!(
            "the server is at block {height}, but the market has seen block {min_height}"
        )))
    }

    /// Returns the block with a hash, or the one at a height on the server's chain.
    pub(crate) async fn block_by(&self, id: impl Serialize) -> Result<Block, RpcError> {
        self.block(json!({ "block_id": id })).await
    }

    async fn block(&self, params: Value) -> Result<Block, RpcError> {
        decode("block", &self.rpc.call("block", params).await?["header"])
    }

    /// Calls a view at a block, or at any final block. Also returns that block.
    async fn view<T: DeserializeOwned>(
        &self,
        method: &str,
        arguments: &str,
        at: Option<Block>,
    ) -> Result<(T, Block), RpcError> {
        let mut params = json!({
            "request_type": "call_function",
            "account_id": self.account,
            "method_name": method,
            "args_base64": BASE64.encode(arguments.as_bytes()),
        });
        match at {
            Some(block) => params["block_id"] = json!(block.hash),
            None => params["finality"] = json!("final"),
        }
        let answer = self.rpc.call("query", params).await?;
        let bytes: Vec<u8> = decode(method, &answer["result"])?;
        let value = serde_json::from_slice(&bytes).map_err(|why| unexpected(method, &why))?;
        Ok((value, decode(method, &answer)?))
    }

    async fn fact<T: DeserializeOwned>(
        &self,
        method: &str,
        arguments: Value,
        at: Block,
    ) -> Result<T, RpcError> {
        let _permit = self.facts.acquire().await.expect("never closed");
        let arguments = arguments.to_string();
        match self.view(method, &arguments, Some(at)).await {
            Ok((fact, _)) => Ok(fact),
            Err(RpcError::Panic(why)) => Err(RpcError::Unavailable(format!("`{method}`: {why}"))),
            Err(why) => Err(why),
        }
    }

    /// Fails unless the contract answers a view call.
    pub(crate) async fn probe(&self) -> Result<(), RpcError> {
        self.view::<Value>("fee", "{}", None).await.map(drop)
    }

    /// Simulates `execute_intents`. Returns the block at which it succeeds, or else the contract's
    /// reason as [`RpcError::Panic`].
    pub(crate) async fn simulate(
        &self,
        arguments: &str,
        at: Option<Block>,
    ) -> Result<Block, RpcError> {
        let (report, block): (Value, _) = self.view("simulate_intents", arguments, at).await?;
        if report["invariant_violated"].is_null() {
            return Ok(block);
        }
        // The simulation of an unbalanced batch succeeds, but its execution would not.
        let unbalanced = Refusal::Unmatched(near_intents_core::Deltas::default());
        Err(RpcError::Panic(unbalanced.to_string()))
    }

    pub(crate) async fn read(&self, needs: &Needs, at: Block) -> Result<Reading, RpcError> {
        let parameters = (!needs.salts.is_empty()).then(|| self.parameters(&needs.salts, at));
        let parameters = async { OptionFuture::from(parameters).await.transpose() };
        let accounts = needs.accounts.iter().map(|(account, needs)| async move {
            Ok((account.clone(), self.account(account, needs, at).await?))
        });
        let (parameters, accounts) = try_join!(parameters, try_join_all(accounts))?;
        Ok(Reading {
            height: at.height,
            parameters,
            accounts: accounts.into_iter().collect(),
        })
    }

    async fn parameters(&self, salts: &BTreeSet<Salt>, at: Block) -> Result<Parameters, RpcError> {
        let (fee, collector, salt, salts) = try_join!(
            self.fact("fee", json!({}), at),
            self.fact("fee_collector", json!({}), at),
            self.fact("current_salt", json!({}), at),
            self.each("is_valid_salt", salts, |salt| json!({ "salt": salt }), at),
        )?;
        Ok(Parameters {
            fee,
            collector,
            salt,
            salts,
        })
    }

    async fn account(
        &self,
        id: &AccountId,
        needs: &AccountNeeds,
        at: Block,
    ) -> Result<AccountFacts, RpcError> {
        let locked = || self.fact("is_account_locked", json!({ "account_id": id }), at);
        let locked = OptionFuture::from((!needs.keys.is_empty()).then(locked));
        let key = |key| json!({ "account_id": id, "public_key": key });
        let nonce = |nonce| json!({ "account_id": id, "nonce": nonce });
        let balances = async {
            if needs.tokens.is_empty() {
                return Ok(BTreeMap::new());
            }
            let arguments = json!({ "account_id": id, "token_ids": needs.tokens });
            let amounts: Vec<Amount> = self.fact("mt_batch_balance_of", arguments, at).await?;
            if amounts.len() != needs.tokens.len() {
                let why = "`mt_batch_balance_of` returned the wrong number of balances";
                return Err(RpcError::Unavailable(why.into()));
            }
            let amounts = amounts.into_iter().map(|amount| amount.0);
            Ok(needs.tokens.iter().cloned().zip(amounts).collect())
        };
        let (locked, balances, keys, nonces) = try_join!(
            async { locked.await.transpose() },
            balances,
            self.each("has_public_key", &needs.keys, key, at),
            self.each("is_nonce_used", &needs.nonces, nonce, at),
        )?;
        Ok(AccountFacts {
            locked,
            balances,
            keys,
            nonces,
        })
    }

    /// Asks a yes-or-no question about each of `subjects`.
    async fn each<S: Copy + Ord>(
        &self,
        method: &str,
        subjects: &BTreeSet<S>,
        arguments: impl Fn(S) -> Value,
        at: Block,
    ) -> Result<BTreeMap<S, bool>, RpcError> {
        let calls = (subjects.iter()).map(|one| self.fact(method, arguments(*one), at));
        let answers: Vec<bool> = try_join_all(calls).await?;
        Ok(subjects.iter().copied().zip(answers).collect())
    }
}
