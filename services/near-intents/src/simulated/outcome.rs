//! The result of `send_tx` and `tx`: how final a transaction is, and what it did.

use {
    super::{
        blocks::{FINALITY, Progress, Sent, Stage},
        gas::BURN_PRICE,
        payers::CONVERSION_GAS,
    },
    data_encoding::BASE64,
    near_intents_core::{AccountId, Hash, Signature},
    serde::{Deserialize, Serialize},
    serde_json::{Value, json},
};

/// The values of `wait_until` and `final_execution_status`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Level {
    None,
    Included,
    #[default]
    ExecutedOptimistic,
    IncludedFinal,
    Executed,
    Final,
}

impl Level {
    /// Returns how many blocks must follow the one that includes the transaction.
    pub(super) fn depth(self) -> u64 {
        match self {
            Self::None | Self::Included => 0,
            Self::ExecutedOptimistic => 1,
            Self::IncludedFinal | Self::Executed => FINALITY,
            // This includes the refund, which comes one block after the receipt.
            Self::Final => 2 + FINALITY,
        }
    }
}

/// Returns the price of `gas`, in yoctoNEAR.
pub(super) fn price(gas: u64) -> String {
    (u128::from(gas) * BURN_PRICE).to_string()
}

pub(super) fn describe(progress: &Progress) -> Value {
    let Progress {
        sent,
        depth,
        blocks,
        stage,
    } = progress;
    let level = [Level::Final, Level::Executed, Level::ExecutedOptimistic]
        .into_iter()
        .find(|level| level.depth() <= *depth);
    let mut answer = json!({ "final_execution_status": level.unwrap_or(Level::Included) });
    let (signer, receiver) = (&sent.transaction.signer, &sent.transaction.receiver);
    let (Stage::Ran(_, result), [included, executed, refunded @ ..]) = (stage, &blocks[..]) else {
        if let Stage::Invalid(why) = stage {
            let status = json!({ "Failure": { "InvalidTxError": why } });
            answer["status"] = status.clone();
            answer["transaction_outcome"] = step(sent.hash, blocks[0], signer, 0, &[], status);
            answer["receipts_outcome"] = json!([]);
        } else if matches!(stage, Stage::Queued) {
            answer["status"] = "Started".into();
        }
        return answer;
    };
    let derive = |hash: Hash| Hash(*blake3::hash(&hash.0).as_bytes());
    let receipt = derive(sent.hash);
    let refund = derive(receipt);
    let success = || json!({ "SuccessValue": "" });
    let (status, logs) = match result {
        Ok(logs) => (success(), &logs[..]),
        Err(trap) => (json!({ "Failure": trap.in_receipt(receiver) }), &[][..]),
    };
    let mut call = step(
        receipt,
        *executed,
        receiver,
        sent.gas_burnt(),
        &[refund],
        status.clone(),
    );
    call["outcome"]["logs"] = logs.into();
    let refund = refunded
        .iter()
        .map(|block| step(refund, *block, signer, 0, &[], success()));
    let converted = json!({ "SuccessReceiptId": receipt });
    answer["status"] = status;
    answer["transaction"] = transaction(sent);
    answer["transaction_outcome"] = step(
        sent.hash,
        *included,
        signer,
        CONVERSION_GAS,
        &[receipt],
        converted,
    );
    answer["receipts_outcome"] = [call].into_iter().chain(refund).collect();
    answer
}

/// Describes the outcome of a transaction or a receipt, which creates the receipts in `next`.
fn step(
    id: Hash,
    block: Hash,
    executor: &AccountId,
    gas: u64,
    next: &[Hash],
    status: Value,
) -> Value {
    let mut step = json!({
        "id": id,
        "block_hash": block,
        "proof": [],
        "outcome": {
            "executor_id": executor,
            "gas_burnt": gas,
            "tokens_burnt": price(gas),
            "logs": [],
            "receipt_ids": next,
            "metadata": { "version": 1, "gas_profile": null },
        },
    });
    step["outcome"]["status"] = status;
    step
}

fn transaction(sent: &Sent) -> Value {
    let (transaction, call) = (&sent.transaction, &sent.transaction.call);
    json!({
        "hash": sent.hash,
        "signer_id": transaction.signer,
        "public_key": sent.key,
        "nonce": transaction.nonce,
        "receiver_id": transaction.receiver,
        "actions": [{ "FunctionCall": {
            "method_name": call.method,
            "args": BASE64.encode(&call.arguments),
            "gas": call.gas,
            "deposit": call.deposit.to_string(),
        } }],
        "priority_fee": 0,
        "signature": Signature::Ed25519(sent.signature),
    })
}
