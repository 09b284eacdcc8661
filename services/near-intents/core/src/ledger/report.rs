//! [`Report`]: the response of the contract's `simulate_intents`.

use {
    super::{Ledger, Outcome},
    crate::{
        types::{AccountId, Amounts, Deadline, Deltas, Hash, Intent, Nonce, Salt},
        verified::Verified,
    },
    serde::Serialize,
    serde_json::{Value, json},
};

/// The result of a batch, in the contract's response format.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The messages in execution order.
    pub intents_executed: Vec<Executed>,
    /// The events that the contract would log, in its `dip4` format.
    pub logs: Vec<String>,
    /// The earliest deadline in the batch.
    pub min_deadline: Deadline,
    /// Why the contract would refuse the batch as a whole.
    pub invariant_violated: Option<InvariantViolated>,
    /// The contract parameters that clients need to sign new intents.
    pub state: State,
}

/// A message that was executed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Executed {
    /// The message's hash.
    pub intent_hash: Hash,
    /// The signer's account.
    pub account_id: AccountId,
    /// The nonce that the message consumed.
    pub nonce: Nonce,
}

/// Why a batch is refused as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "error", rename_all = "snake_case")]
pub enum InvariantViolated {
    /// The balance changes of the trades do not sum to zero.
    UnmatchedDeltas {
        /// For each token, the sum of the balance changes, which should have been zero.
        unmatched_deltas: Deltas,
    },
}

/// The contract parameters that clients need to sign new intents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct State {
    /// The fee in pips (millionths of the amount).
    pub fee: u32,
    /// The salt to use in new nonces.
    pub current_salt: Salt,
}

impl Outcome {
    /// Describes the outcome as the contract would.
    pub fn report(&self, ledger: &Ledger) -> Report {
        let payloads = self.executed.iter().map(Verified::payload);
        let executed = |signed: &Verified| Executed {
            intent_hash: signed.hash(),
            account_id: signed.payload().signer_id.clone(),
            nonce: signed.payload().nonce,
        };
        let intents_executed: Vec<_> = self.executed.iter().map(executed).collect();
        let mut logs: Vec<_> = self
            .executed
            .iter()
            .flat_map(|signed| events(ledger, signed))
            .collect();
        if !intents_executed.is_empty() {
            logs.push(log("intents_executed", &json!(intents_executed)));
        }
        let unmatched_deltas = self.unmatched.clone();
        Report {
            intents_executed,
            logs,
            min_deadline: payloads
                .map(|payload| payload.deadline)
                .min()
                .unwrap_or_else(|| Deadline::from_seconds(i64::MAX)),
            invariant_violated: (!unmatched_deltas.is_empty())
                .then_some(InvariantViolated::UnmatchedDeltas { unmatched_deltas }),
            state: State {
                fee: ledger.fee.pips(),
                current_salt: ledger.salt,
            },
        }
    }
}

/// Returns one log event per intent of a message, with the intent's fields, signer and fees.
fn events(ledger: &Ledger, signed: &Verified) -> impl Iterator<Item = String> {
    let payload = signed.payload();
    payload.intents.iter().map(move |intent| {
        let mut data = json!(intent);
        let kind = data["intent"].take();
        let kind = match kind.as_str().unwrap_or_default() {
            "add_public_key" => "public_key_added",
            "remove_public_key" => "public_key_removed",
            other => other,
        };
        if let Some(fields) = data.as_object_mut() {
            fields.remove("intent");
            fields.insert("intent_hash".into(), json!(signed.hash()));
            fields.insert("account_id".into(), json!(payload.signer_id));
            if let Intent::TokenDiff { diff } = intent {
                fields.insert("fees_collected".into(), json!(fees(ledger, diff)));
            }
        }
        log(kind, &json!([data]))
    })
}

fn fees(ledger: &Ledger, diff: &Deltas) -> Amounts {
    let mut fees = Amounts::default();
    for (token, delta) in diff.iter().filter(|(_, delta)| *delta < 0) {
        let fee = ledger.fee.of(token, delta.unsigned_abs());
        fees.add(token, fee).expect("tokens are unique");
    }
    fees
}

fn log(event: &str, data: &Value) -> String {
    let event = json!({ "standard": "dip4", "version": "0.3.0", "event": event, "data": data });
    format!("EVENT_JSON:{event}")
}
