//! [`Account`]: signs messages in the JSON form that clients send.

use {
    mosaik::UniqueId,
    near_intents_core::{
        AccountId, Deadline, Nep413, Nonce, Salt, Signed, Verified, Versioned, Wallet,
    },
    serde_json::{Value, json},
    std::time::{Duration, SystemTime},
};

pub(crate) const USDC: &str =
    "nep141:17208628f84f5d6ad33f0da3bbbeb27ffcb398eac501a31bd6ad2011e36133a1";
pub(crate) const NEAR: &str = "nep141:wrap.near";
/// What a funded account has of USDC and of NEAR.
pub(crate) const FUNDS: [i128; 2] = [10_i128.pow(12), 10_i128.pow(30)];

#[derive(Clone)]
pub(crate) struct Account {
    pub(crate) id: AccountId,
    pub(crate) wallet: Wallet,
}

impl Account {
    pub(crate) fn implicit(number: u8) -> Self {
        let wallet = Wallet::from_secret(&[number; 32]);
        let id = wallet.account().clone();
        Self { id, wallet }
    }

    /// Returns an account whose key only the chain can confirm.
    pub(crate) fn named(name: &str) -> Self {
        Self {
            id: format!("{name}.near").parse().unwrap(),
            wallet: Wallet::from_secret(UniqueId::from(name).as_bytes()),
        }
    }

    pub(crate) fn sign(&self, nonce: Nonce, intents: &[Value]) -> Value {
        let deadline = match nonce.contents().unwrap() {
            Some(versioned) => versioned.deadline,
            None => deadline(),
        };
        let message = json!({ "signer_id": self.id, "deadline": deadline, "intents": intents });
        let signed = self.wallet.sign_message(Nep413 {
            message: message.to_string(),
            nonce,
            recipient: "intents.near".to_owned(),
            callback_url: None,
        });
        serde_json::from_str(&signed.to_json()).unwrap()
    }
}

/// Returns a deadline that no test reaches.
fn deadline() -> Deadline {
    let deadline = SystemTime::UNIX_EPOCH.elapsed().unwrap() + Duration::from_hours(1);
    Deadline::from_millis(deadline.as_millis() as u64)
}

pub(crate) fn nonce(salt: Salt) -> Nonce {
    let random = UniqueId::random().as_bytes()[..15].try_into().unwrap();
    let deadline = deadline();
    Nonce::versioned(Versioned { salt, deadline }, random)
}

pub(crate) fn parse(signed: &Value) -> Verified {
    Verified::new(Signed::from_json(&signed.to_string()).unwrap()).unwrap()
}

pub(crate) fn diff(changes: [(&str, i128); 2]) -> Value {
    let changes = changes.map(|(token, delta)| (token, delta.to_string()));
    json!({ "intent": "token_diff", "diff": Value::from_iter(changes) })
}

/// Returns both halves of a trade of `amount` units each way, with a fee of 1 unit on each.
pub(crate) fn halves(amount: i128) -> [Value; 2] {
    [[USDC, NEAR], [NEAR, USDC]].map(|[gives, gets]| diff([(gives, -amount), (gets, amount - 1)]))
}

pub(crate) fn transfer(to: &Account, token: &str, amount: i128) -> Value {
    json!({ "intent": "transfer", "receiver_id": to.id, "tokens": { token: amount.to_string() } })
}
