//! Reads the accounts and access keys that pay for transactions.

use {
    super::{Block, Contract, RpcError, views::decode},
    near_intents_core::{AccountId, Amount, PublicKey},
    serde::Deserialize,
    serde_json::{Value, json},
};

/// The contract's method that relayers call.
pub(crate) const EXECUTE: &str = "execute_intents";

/// In yoctoNEAR. Since protocol 85, this is also the price of attaching one Tgas. Gas burns at a
/// tenth of that, and the rest returns a few blocks later.
const MILLINEAR: u128 = 10_u128.pow(21);
/// The balance that each byte of an account's storage binds, in yoctoNEAR, unless the account is
/// small enough to be free (NEP-448).
const BYTE_PRICE: u128 = 10_u128.pow(19);
const FREE_BYTES: u64 = 770;

#[derive(Deserialize)]
pub(crate) struct AccessKey {
    /// The nonce of the latest transaction that was signed with the key.
    pub(crate) nonce: u64,
    permission: Value,
}

impl AccessKey {
    /// Returns whether the key may call [`EXECUTE`] on `contract`.
    pub(crate) fn may_execute(&self, contract: &AccountId) -> bool {
        self.permission.get("FunctionCall").is_none_or(|only| {
            let methods = only["method_names"].as_array();
            only["receiver_id"] == contract.as_str()
                && methods.is_none_or(|all| all.is_empty() || all.contains(&EXECUTE.into()))
        })
    }

    /// Returns what the key may still spend, in yoctoNEAR, if that is limited.
    pub(crate) fn allowance(&self) -> Option<u128> {
        self.permission["FunctionCall"]["allowance"]
            .as_str()?
            .parse()
            .ok()
    }
}

/// Fails with an explanation unless `funds`, in yoctoNEAR, suffice to attach `tgas`.
pub(crate) fn check_funds(what: &str, funds: u128, tgas: u64) -> Result<(), String> {
    // The transaction itself costs a little too.
    let (has, needs) = (funds / MILLINEAR, u128::from(tgas) + 1);
    if has >= needs {
        return Ok(());
    }
    let [has, needs] = [has, needs].map(|it| format!("{}.{:03} NEAR", it / 1000, it % 1000));
    Err(format!(
        "{what} is {has}, but attaching {tgas} Tgas takes {needs}"
    ))
}

impl Contract {
    /// Reads an access key at a block, or at the newest one. Returns `None` if it does not exist.
    pub(crate) async fn access_key(
        &self,
        of: &AccountId,
        key: PublicKey,
        at: Option<Block>,
    ) -> Result<Option<AccessKey>, RpcError> {
        let method = "view_access_key";
        let mut params = json!({ "request_type": method, "account_id": of, "public_key": key });
        match at {
            Some(block) => params["block_id"] = json!(block.hash),
            None => params["finality"] = json!("optimistic"),
        }
        match self.rpc.call("query", params).await {
            Err(RpcError::UnknownAccessKey | RpcError::UnknownAccount(_)) => Ok(None),
            answer => decode(method, &answer?).map(Some),
        }
    }

    /// Returns what an account can spend on gas, in yoctoNEAR.
    pub(crate) async fn gas_money(&self, of: &AccountId) -> Result<u128, RpcError> {
        let method = "view_account";
        let params = json!({ "request_type": method, "finality": "optimistic", "account_id": of });
        let account = self.rpc.call("query", params).await?;
        let Amount(amount) = decode(method, &account["amount"])?;
        let bytes = account["storage_usage"]
            .as_u64()
            .filter(|it| *it > FREE_BYTES);
        Ok(amount.saturating_sub(u128::from(bytes.unwrap_or(0)) * BYTE_PRICE))
    }
}
