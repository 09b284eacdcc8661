//! What a call of the contract costs.
//!
//! This does not use the relayer's estimate, so that tests can compare the two.

use {
    near_intents_core::{Intent, PublicKey, Verified},
    serde_json::Value,
};

pub(super) const TGAS: u64 = 1_000_000_000_000;
/// The most gas that a transaction may attach.
pub(super) const MAX_ATTACHED: u64 = 1000 * TGAS;
/// The most [`work`] that a view may do.
pub(super) const MAX_IN_VIEW: u64 = 300 * TGAS;
pub(super) const PER_MESSAGE: u64 = TGAS * 9 / 10;
/// The price at which gas burns, and the one at which it is attached, in yoctoNEAR.
pub(super) const BURN_PRICE: u128 = 100_000_000;
pub(super) const PURCHASE_PRICE: u128 = 1_000_000_000;

/// Returns the gas for reading messages and changing balances.
pub(super) fn work(messages: &[Verified]) -> u64 {
    let intents = messages
        .iter()
        .map(|one| one.payload().intents.len() as u64);
    2 * TGAS + PER_MESSAGE * messages.len() as u64 + 2 * TGAS * intents.sum::<u64>()
}

/// Returns the gas for executing messages, which a simulation does not reveal.
pub(super) fn execution(messages: &[Verified]) -> u64 {
    let mut gas = work(messages);
    for message in messages {
        if matches!(message.key(), PublicKey::P256(_)) {
            gas = gas.saturating_add(21 * TGAS);
        }
        let is_trade = |intent| matches!(intent, &Intent::TokenDiff { .. });
        if !message.payload().intents.iter().all(is_trade)
            && let Ok(text) = message.signed().text().parse::<Value>()
        {
            let intents = text["intents"].as_array().into_iter().flatten();
            gas = intents.map(promises).fold(gas, u64::saturating_add);
        }
    }
    gas
}

/// Returns the gas for an intent's calls of other contracts, and for their callbacks.
fn promises(intent: &Value) -> u64 {
    let (callback, least, default) = match (intent["intent"].as_str(), intent["msg"].is_string()) {
        (Some("ft_withdraw"), false) => (5, 15, 15),
        (Some("ft_withdraw"), true) => (5, 15, 50),
        (Some("nft_withdraw" | "mt_withdraw"), false) => (10, 15, 15),
        (Some("nft_withdraw" | "mt_withdraw"), true) => (10, 15, 50),
        (Some("transfer"), true) => (10, 0, 30),
        (Some("auth_call"), _) => (0, 0, 9),
        (Some("native_withdraw"), _) => return 20 * TGAS,
        (Some("storage_deposit"), _) => return 25 * TGAS,
        _ => return 0,
    };
    let storage = 27 * u64::from(intent["storage_deposit"].is_string());
    let min_gas = intent["min_gas"].to_string().trim_matches('"').parse();
    let forwarded: u64 = min_gas.unwrap_or(default * TGAS);
    (forwarded.max(least * TGAS)).saturating_add((callback + storage) * TGAS)
}
