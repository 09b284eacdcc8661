//! Sends transactions and finds out what became of them.

use {
    super::{Contract, Rejection, RpcError, Sighting},
    data_encoding::BASE64,
    near_intents_core::{SignedTransaction, auction::Sent},
    serde_json::{Value, json},
};

impl Contract {
    /// Sends a transaction, or sends it again, and waits until a chunk includes it.
    pub(crate) async fn send(
        &self,
        transaction: &SignedTransaction,
    ) -> Result<Result<Sighting, Rejection>, RpcError> {
        let bytes = BASE64.encode(&transaction.0);
        let params = json!({ "signed_tx_base64": bytes, "wait_until": "INCLUDED" });
        match self.rpc.wait("send_tx", params).await {
            Ok(outcome) => Ok(Ok(Sighting::read(&outcome))),
            Err(RpcError::InvalidTransaction(invalid)) => Ok(Err(Rejection::read(&invalid))),
            Err(why) => Err(why),
        }
    }

    /// Waits until a transaction is final, which it may never be.
    pub(crate) async fn follow(&self, sent: &Sent) -> Result<Sighting, RpcError> {
        sighting(self.rpc.wait("tx", lookup(sent, "FINAL")).await)
    }

    /// Returns the most that a server knows about a transaction now.
    pub(crate) async fn look_up(&self, sent: &Sent) -> Result<Sighting, RpcError> {
        let mut best = Sighting::Unclear;
        for server in self.rpc.servers() {
            // With any other level, a node waits for an unknown transaction until it times out.
            let answer = self.rpc.call_at(server, "tx", lookup(sent, "NONE")).await;
            best = best.max(sighting(answer)?);
            if matches!(best, Sighting::Final(..)) {
                break;
            }
        }
        Ok(best)
    }
}

fn lookup(sent: &Sent, level: &str) -> Value {
    json!({ "tx_hash": sent.hash, "sender_account_id": sent.sender, "wait_until": level })
}

fn sighting(answer: Result<Value, RpcError>) -> Result<Sighting, RpcError> {
    match answer {
        Err(RpcError::UnknownTransaction) => Ok(Sighting::Unknown),
        answer => answer.map(|outcome| Sighting::read(&outcome)),
    }
}
