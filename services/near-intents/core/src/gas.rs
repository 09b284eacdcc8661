//! Estimates the gas that `execute_intents` needs.
//!
//! `simulate_intents` cannot tell, because it calls no other contracts. The figures come from running
//! verifier 0.4.1 with NEAR's fee table. They are not part of the auction's rules, and may change.

use {
    crate::{Intent, PublicKey, Verified},
    serde_json::Value,
    std::cell::LazyCell,
};

/// One teragas, in units of gas.
pub const TGAS: u64 = 1_000_000_000_000;

const CALL: u64 = 2 * TGAS;
const MESSAGE: u64 = TGAS * 9 / 10;
/// The contract verifies P-256 signatures without help from the runtime.
const P256: u64 = 21 * TGAS;
/// Each balance that a trade changes.
const BALANCE: u64 = TGAS * 925 / 1000;
/// An intent that calls no other contract. This one is a guess.
const INTENT: u64 = 2 * TGAS;

/// Returns the gas that a transaction needs to execute `messages`, including the gas that they
/// reserve for other contracts. The result has no margin, and saturates.
pub fn estimate<'m>(messages: impl IntoIterator<Item = &'m Verified>) -> u64 {
    let each = messages.into_iter().map(of_message);
    each.fold(CALL, u64::saturating_add)
}

fn of_message(message: &Verified) -> u64 {
    // `Intent` drops the fields about calls. Trades have none, and are not parsed again. If the text
    // is nested too deeply for a `Value`, the estimate is too low and the message fails on the chain.
    let text = LazyCell::new(|| message.signed().text().parse::<Value>().unwrap_or_default());
    let intents = message.payload().intents.iter().enumerate();
    let each = intents.map(|(index, intent)| match intent {
        Intent::TokenDiff { diff } => BALANCE * diff.iter().count() as u64,
        _ => of_intent(intent, &text["intents"][index]),
    });
    let is_p256 = matches!(message.key(), PublicKey::P256(_));
    each.fold(MESSAGE + P256 * u64::from(is_p256), u64::saturating_add)
}

fn of_intent(intent: &Intent, fields: &Value) -> u64 {
    let has = |name: &str| !fields[name].is_null();
    let min_gas = &fields["min_gas"];
    let min_gas = min_gas.as_u64().or_else(|| min_gas.as_str()?.parse().ok());
    let call = |own_tgas: u64, least_tgas: u64, default_tgas: u64| {
        let reserved = min_gas.unwrap_or(default_tgas * TGAS);
        reserved
            .max(least_tgas * TGAS)
            .saturating_add(own_tgas * TGAS)
    };
    let withdrawal = |own_tgas: u64, least_tgas: u64| {
        let storage_tgas = if has("storage_deposit") { 27 } else { 0 };
        let default_tgas = if has("msg") { 50 } else { 0 };
        call(own_tgas + storage_tgas, least_tgas, default_tgas)
    };
    match intent {
        Intent::FtWithdraw { .. } => withdrawal(7, 15),
        Intent::NftWithdraw { .. } | Intent::MtWithdraw { .. } => withdrawal(12, 20),
        Intent::NativeWithdraw { .. } => 22 * TGAS,
        Intent::StorageDeposit { .. } => 27 * TGAS,
        Intent::Transfer { .. } if has("msg") => call(12, 30, 30),
        Intent::Transfer { tokens, .. } => INTENT * tokens.iter().count() as u64,
        // A deposit is first unwrapped, as in `native_withdraw`.
        Intent::AuthCall { .. } if has("attached_deposit") => call(11 + 22, 0, 0),
        Intent::AuthCall { .. } => call(11, 0, 0),
        _ => INTENT,
    }
}
