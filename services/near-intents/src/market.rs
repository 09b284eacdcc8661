//! The tokens, prices, accounts and auction rules shared by all demo nodes.

use {
    mosaik::UniqueId,
    near_intents_core::{
        AccountId, Deadline, Fee, Intent, Nonce, Payload, Salt, TokenId, Versioned, Wallet,
        auction::Config,
    },
    std::time::SystemTime,
};

/// A token and its fixed price.
pub(crate) struct Asset {
    pub(crate) symbol: &'static str,
    id: &'static str,
    decimals: u32,
    cents: u128,
}

pub(crate) const ASSETS: &[Asset; 4] = &[
    Asset {
        symbol: "USDC",
        id: "nep141:17208628f84f5d6ad33f0da3bbbeb27ffcb398eac501a31bd6ad2011e36133a1",
        decimals: 6,
        cents: 100,
    },
    Asset {
        symbol: "NEAR",
        id: "nep141:wrap.near",
        decimals: 24,
        cents: 250,
    },
    Asset {
        symbol: "wETH",
        id: "nep141:eth.bridge.near",
        decimals: 18,
        cents: 300_000,
    },
    Asset {
        symbol: "stNEAR",
        id: "nep141:meta-pool.near",
        decimals: 24,
        cents: 320,
    },
];

/// The names of the demo's user and its two solvers.
pub(crate) const ACCOUNTS: [&str; 3] = ["user", "north", "south"];
pub(crate) const AUCTIONEERS: u32 = 3;

impl Asset {
    pub(crate) fn token(&self) -> TokenId {
        self.id.parse().expect("a token id")
    }

    /// Converts whole tokens to the token's smallest unit.
    pub(crate) fn units(&self, whole: u128) -> u128 {
        whole * 10_u128.pow(self.decimals)
    }

    /// Converts `amount` to its value in the asset `to`, or returns `None` on overflow.
    pub(crate) fn convert(&self, amount: u128, to: &Self) -> Option<u128> {
        let up = 10_u128.pow(to.decimals.saturating_sub(self.decimals));
        let down = 10_u128.pow(self.decimals.saturating_sub(to.decimals));
        let cents = amount.checked_mul(up)?.checked_mul(self.cents)?;
        Some(cents / to.cents / down)
    }

    /// Formats an amount as whole tokens, followed by the symbol.
    pub(crate) fn show(&self, amount: u128) -> String {
        let whole = amount as f64 / 10_f64.powi(self.decimals.cast_signed());
        format!("{whole:.4} {}", self.symbol)
    }

    pub(crate) fn of(token: &TokenId) -> Option<&'static Self> {
        ASSETS.iter().find(|asset| asset.id == token.as_str())
    }
}

/// Returns the auction's configuration: the live contract's fee and the default timings.
pub(crate) fn rules() -> Config {
    let account = |name: &str| -> AccountId { name.parse().expect("an account") };
    Config {
        fee: Fee::from_pips(1).expect("a small fee"),
        ..Config::new(account("intents.near"), account("fees.near"))
    }
}

/// Derives the demo wallet named `who`. Anybody who knows the network name can derive its key.
pub(crate) fn wallet(network: &str, who: &str) -> Wallet {
    Wallet::from_secret(UniqueId::from(network).derive(who).as_bytes())
}

pub(crate) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as u64)
}

/// Builds a payload for `wallet` that is valid for one minute.
pub(crate) fn payload(wallet: &Wallet, intents: Vec<Intent>) -> Payload {
    payload_for(wallet, intents, 60_000)
}

/// Builds a payload for `wallet` with a fresh nonce, valid for `valid_ms`.
pub(crate) fn payload_for(wallet: &Wallet, intents: Vec<Intent>, valid_ms: u64) -> Payload {
    let deadline = Deadline::from_millis(now_ms().saturating_add(valid_ms));
    let mut random = [0; 15];
    random.copy_from_slice(&UniqueId::random().as_bytes()[..15]);
    let salt = Salt::default();
    Payload {
        signer_id: wallet.account().clone(),
        verifying_contract: rules().contract,
        deadline,
        nonce: Nonce::versioned(Versioned { salt, deadline }, random),
        intents,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prices_hold_between_tokens_with_different_decimals() {
        let [usdc, near, ether, staked] = ASSETS;
        let worth = |from: &Asset, whole, to: &Asset| from.convert(from.units(whole), to).unwrap();
        assert_eq!(worth(usdc, 100, near), near.units(40));
        assert_eq!(worth(near, 1200, ether), ether.units(1));
        assert_eq!(worth(near, 32, staked), staked.units(25));
        assert_eq!(worth(ether, 2, usdc), usdc.units(6000));
        assert_eq!(usdc.convert(u128::MAX, near), None);
    }
}
