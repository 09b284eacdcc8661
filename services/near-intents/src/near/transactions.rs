//! Sends transactions and finds out what became of them.

use {
    super::{
        Contract, RpcError,
        rpc::{panic_message, quoted},
        views::decode,
    },
    data_encoding::BASE64,
    near_intents_core::{Hash, SignedTransaction, auction::Sent},
    serde_json::{Value, json},
};

/// The final outcome of a transaction.
#[derive(Clone, Debug)]
pub(crate) struct Fate {
    /// The block that contains the call of the contract.
    pub(crate) height: u64,
    /// Why the call failed, if it did.
    pub(crate) failure: Option<String>,
}

/// Why a server does not take a transaction.
#[derive(Clone, Debug)]
pub(crate) enum Rejection {
    /// The transaction's nonce or block is out of date, possibly because it has executed. Contains
    /// the access key's nonce, if the server named it.
    Outdated(Option<u64>),
    /// The sender's account, key or settings are at fault, so another transaction would fail too.
    Sender(String),
}

impl Contract {
    /// Sends a transaction, or sends it again, and waits until it is final.
    pub(crate) async fn send(
        &self,
        transaction: &SignedTransaction,
    ) -> Result<Result<Fate, Rejection>, RpcError> {
        let bytes = BASE64.encode(&transaction.0);
        let params = json!({ "signed_tx_base64": bytes, "wait_until": "FINAL" });
        let (detail, error) = match self.rpc.wait("send_tx", params).await {
            Ok(outcome) => return self.fate(&outcome).await.map(Ok),
            Err(ref error @ RpcError::InvalidTransaction(ref detail)) => {
                (detail.clone(), error.clone())
            }
            Err(error) => return Err(error),
        };
        let is = |kind: &str| detail == kind || detail.get(kind).is_some();
        if is("InvalidNonce") || is("Expired") || is("InvalidChain") {
            let key_nonce = detail["InvalidNonce"]["ak_nonce"].as_u64();
            Ok(Err(Rejection::Outdated(key_nonce)))
        } else if is("ShardCongested") || is("ShardStuck") {
            Err(error)
        } else {
            Ok(Err(Rejection::Sender(error.to_string())))
        }
    }

    /// Waits until a transaction is final. Returns `None` if no server that answers knows it.
    pub(crate) async fn look_up(&self, sent: &Sent) -> Result<Option<Fate>, RpcError> {
        let params = |level: &str| json!({ "tx_hash": sent.hash, "sender_account_id": sent.sender, "wait_until": level });
        for server in self.rpc.servers() {
            // With any other level, a node waits for an unknown transaction until it times out.
            let mut outcome = match self.rpc.call_at(server, "tx", params("NONE")).await {
                Err(RpcError::UnknownTransaction) => continue,
                answer => answer?,
            };
            if !is_final(&outcome) {
                outcome = self.rpc.wait("tx", params("FINAL")).await?;
            }
            return self.fate(&outcome).await.map(Some);
        }
        Ok(None)
    }

    async fn fate(&self, outcome: &Value) -> Result<Fate, RpcError> {
        let status = &outcome["status"];
        let failure = status.get("Failure").map(|failure| {
            let kind = &failure["ActionError"]["kind"];
            match kind["FunctionCallError"]["ExecutionError"].as_str() {
                Some(text) => panic_message(text).unwrap_or_else(|| quoted(text)),
                None => quoted(&failure.to_string()),
            }
        });
        if !is_final(outcome) || failure.is_none() && status.get("SuccessValue").is_none() {
            let why = "the server answered before the transaction was final";
            return Err(RpcError::Unavailable(why.into()));
        }
        // The first receipt is the call. Later ones deliver withdrawals and refund gas. A
        // transaction that failed before its call has none.
        let call = outcome["receipts_outcome"].get(0);
        let call = call.unwrap_or(&outcome["transaction_outcome"]);
        let block: Hash = decode("tx", &call["block_hash"])?;
        let height = self.block(json!({ "block_id": block })).await?.height;
        Ok(Fate { height, failure })
    }
}

fn is_final(outcome: &Value) -> bool {
    outcome["final_execution_status"] == "FINAL" && outcome.get("status").is_some()
}
