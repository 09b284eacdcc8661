//! Test wallets, tokens and intents.

use near_intents_core::{
    AccountId, Deadline, Intent, Nonce, Payload, Refusal, TokenId, Verified, Wallet,
};

/// The tests' start time, 2026-01-01, in Unix milliseconds.
pub(crate) const START_MS: u64 = 1_767_225_600_000;

pub(crate) fn account(name: &str) -> AccountId {
    name.parse().unwrap()
}

pub(crate) fn contract() -> AccountId {
    account("intents.near")
}

pub(crate) fn usdc() -> TokenId {
    "nep141:usdc.near".parse().unwrap()
}

pub(crate) fn near() -> TokenId {
    "nep141:wrap.near".parse().unwrap()
}

pub(crate) fn eth() -> TokenId {
    "nep141:eth.omft.near".parse().unwrap()
}

pub(crate) fn wallet(number: u8) -> Wallet {
    Wallet::from_secret(&[number; 32])
}

/// A nonce without a deadline.
pub(crate) fn nonce(number: u64) -> Nonce {
    let mut nonce = [0xAA; 32];
    nonce[..8].copy_from_slice(&number.to_le_bytes());
    Nonce(nonce)
}

/// Returns a trade in which the signer pays the negative amounts and receives the positive ones.
pub(crate) fn diff(changes: &[(&TokenId, i128)]) -> Intent {
    let mut diff = near_intents_core::Deltas::default();
    for (token, delta) in changes {
        diff.add(token, *delta).unwrap();
    }
    Intent::TokenDiff { diff }
}

pub(crate) fn gift(to: &Wallet, token: &TokenId, amount: u128) -> Intent {
    let mut tokens = near_intents_core::Amounts::default();
    tokens.add(token, amount).unwrap();
    Intent::Transfer {
        receiver_id: to.account().clone(),
        tokens,
    }
}

/// Returns a payload for `wallet` that expires one minute after [`START_MS`].
pub(crate) fn payload(wallet: &Wallet, nonce: Nonce, intents: Vec<Intent>) -> Payload {
    Payload {
        signer_id: wallet.account().clone(),
        verifying_contract: contract(),
        deadline: Deadline::from_millis(START_MS + 60_000),
        nonce,
        intents,
    }
}

pub(crate) fn signed(wallet: &Wallet, number: u64, intents: Vec<Intent>) -> Verified {
    sign(wallet, &payload(wallet, nonce(number), intents)).unwrap()
}

pub(crate) fn sign(wallet: &Wallet, payload: &Payload) -> Result<Verified, Refusal> {
    Verified::new(wallet.sign(payload))
}
