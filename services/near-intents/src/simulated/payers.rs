//! [`Payers`]: the accounts that pay for gas, and their access keys.

use {
    super::{
        blocks::Sent,
        gas::{BURN_PRICE, PURCHASE_PRICE, TGAS},
    },
    near_intents_core::{AccountId, Amount, PublicKey},
    serde::{Deserialize, Serialize},
    serde_json::{Value, json},
    std::collections::BTreeMap,
};

/// Each account's first balance, in yoctoNEAR. No load test uses it up.
const BALANCE: u128 = 10_u128.pow(33);
/// The gas for turning a transaction into a receipt.
pub(super) const CONVERSION_GAS: u64 = TGAS / 3;

#[derive(Clone, Serialize)]
pub(super) struct AccessKey {
    pub(super) nonce: u64,
    pub(super) permission: Permission,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Permission {
    FullAccess,
    FunctionCall {
        allowance: Option<Amount>,
        receiver_id: AccountId,
        method_names: Vec<String>,
    },
}

#[derive(Clone, Default)]
pub(super) struct Payers {
    pub(super) keys: BTreeMap<(AccountId, PublicKey), AccessKey>,
    /// In yoctoNEAR. Every account with a key has an entry.
    pub(super) balances: BTreeMap<AccountId, u128>,
}

fn cost(sent: &Sent) -> u128 {
    u128::from(sent.transaction.call.gas) * PURCHASE_PRICE + u128::from(CONVERSION_GAS) * BURN_PRICE
}

pub(super) fn not_enough_balance(sent: &Sent, balance: u128) -> Value {
    let (signer, cost) = (&sent.transaction.signer, Amount(cost(sent)));
    json!({ "NotEnoughBalance": { "signer_id": signer, "balance": Amount(balance), "cost": cost } })
}

impl Payers {
    pub(super) fn new(keys: Vec<(AccountId, PublicKey)>, nonce: u64) -> Self {
        let mut payers = Self::default();
        for key in keys {
            let permission = Permission::FullAccess;
            payers.balances.insert(key.0.clone(), BALANCE);
            payers.keys.insert(key, AccessKey { nonce, permission });
        }
        payers
    }

    /// Fails with the transaction's `InvalidTxError`.
    pub(super) fn check(&self, sent: &Sent) -> Result<(), Value> {
        let (transaction, signer) = (&sent.transaction, &sent.transaction.signer);
        let refuse =
            |kind: &str, info: Value| Err(json!({ "InvalidAccessKeyError": { kind: info } }));
        let Some(key) = self.keys.get(&sent.access_key()) else {
            let info = json!({ "account_id": signer, "public_key": sent.key });
            return refuse("AccessKeyNotFound", info);
        };
        if transaction.nonce <= key.nonce {
            let info = json!({ "tx_nonce": transaction.nonce, "ak_nonce": key.nonce });
            return Err(json!({ "InvalidNonce": info }));
        }
        if self.balances[signer] < cost(sent) {
            return Err(not_enough_balance(sent, self.balances[signer]));
        }
        let Permission::FunctionCall {
            allowance,
            receiver_id,
            method_names,
        } = &key.permission
        else {
            return Ok(());
        };
        let method = &transaction.call.method;
        if allowance.is_some_and(|left| left.0 < cost(sent)) {
            let info = json!({
                "account_id": signer, "public_key": sent.key,
                "allowance": allowance, "cost": Amount(cost(sent)),
            });
            refuse("NotEnoughAllowance", info)
        } else if *receiver_id != transaction.receiver {
            let info = json!({ "tx_receiver": transaction.receiver, "ak_receiver": receiver_id });
            refuse("ReceiverMismatch", info)
        } else if !(method_names.is_empty() || method_names.contains(method)) {
            refuse("MethodNameMismatch", json!({ "method_name": method }))
        } else {
            Ok(())
        }
    }

    /// Uses a transaction's nonce and buys its gas, unless it is invalid.
    pub(super) fn charge(&mut self, sent: &Sent) -> Result<(), Value> {
        self.check(sent)?;
        self.change(sent, |funds| funds - cost(sent)).nonce = sent.transaction.nonce;
        Ok(())
    }

    pub(super) fn refund(&mut self, sent: &Sent) {
        let refund = cost(sent) - u128::from(CONVERSION_GAS + sent.gas_burnt()) * BURN_PRICE;
        self.change(sent, |funds| funds.saturating_add(refund));
    }

    /// Changes the signer's balance and the key's allowance alike, and returns the key.
    fn change(&mut self, sent: &Sent, change: impl Fn(u128) -> u128) -> &mut AccessKey {
        let balance = self.balances.get_mut(&sent.transaction.signer);
        let key = self.keys.get_mut(&sent.access_key());
        let (balance, key) = balance.zip(key).expect("checked, and never removed");
        *balance = change(*balance);
        if let Permission::FunctionCall {
            allowance: Some(left),
            ..
        } = &mut key.permission
        {
            left.0 = change(left.0);
        }
        key
    }
}
