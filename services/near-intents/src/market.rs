//! [`Market`]: the settings of one market, and the built-in market of the demo.

use {
    crate::{
        Error,
        auctioneer_key::AuctioneerKey,
        config,
        deployment::{Identity, Service},
        near::Endpoints,
        simulated, tickets,
    },
    mosaik::{Tag, UniqueId, deployments::Deployment},
    near_intents_core::{
        AccountId, Auction, Deadline, Fee, Intent, Nonce, Payload, Refusal, Salt, TokenId,
        Verified, Versioned, Wallet,
        auction::{ChainConfig, Config, Settlement},
        shards::Shards,
    },
    std::{
        borrow::Cow,
        fmt,
        path::{Path, PathBuf},
        time::{Duration, SystemTime},
    },
};

/// The settings of a market, which its operator publishes as a file.
#[derive(Clone)]
pub struct Market {
    /// `None` for the built-in market, which has no configuration file.
    pub(crate) name: Option<String>,
    /// The file with the charter, if the market runs on a Byzantine group.
    pub(crate) charter: Option<PathBuf>,
    pub(crate) shards: Shards,
    /// Set if this is one of the [parts](Self::parts) of a market with shards.
    pub(crate) shard: Option<usize>,
    pub(crate) rules: Config,
    pub(crate) chain: ChainConfig,
    pub(crate) is_simulated: bool,
    pub(crate) rpc: Endpoints,
    /// The most gas that is attached to one transaction.
    pub(crate) gas_tgas: u64,
    /// The gas that a gateway or auctioneer lets one client cause.
    pub(crate) client_tgas_per_hour: u64,
    pub(crate) auctioneer_key: Option<AuctioneerKey>,
    pub(crate) tickets: tickets::Rules,
    /// The most settlements that a relayer works on at once.
    pub(crate) max_in_flight: usize,
    /// The tokens that are shown by symbol. Others can be traded too.
    pub(crate) assets: Vec<Asset>,
}

/// A token, and the price at which the demo's solvers trade it.
#[derive(Clone)]
pub(crate) struct Asset {
    pub(crate) symbol: Cow<'static, str>,
    pub(crate) id: Cow<'static, str>,
    pub(crate) decimals: u32,
    /// Zero if the token has no price.
    pub(crate) cents: u128,
}

/// A settlement from its user's point of view.
pub(crate) struct Summary {
    pub(crate) user: Option<Verified>,
    pub(crate) gives: Vec<String>,
    /// Includes bonuses and the surplus.
    pub(crate) gets: Vec<String>,
    /// The other accounts that sell something.
    pub(crate) others: Vec<AccountId>,
}

/// The maximum displayed length of untrusted text, in bytes.
const MAX_TEXT: usize = 200;

pub(crate) const ASSETS: &[Asset; 4] = &[
    Asset {
        symbol: Cow::Borrowed("USDC"),
        id: Cow::Borrowed(
            "nep141:17208628f84f5d6ad33f0da3bbbeb27ffcb398eac501a31bd6ad2011e36133a1",
        ),
        decimals: 6,
        cents: 100,
    },
    Asset {
        symbol: Cow::Borrowed("NEAR"),
        id: Cow::Borrowed("nep141:wrap.near"),
        decimals: 24,
        cents: 250,
    },
    Asset {
        symbol: Cow::Borrowed("wETH"),
        id: Cow::Borrowed("nep141:eth.bridge.near"),
        decimals: 18,
        cents: 300_000,
    },
    Asset {
        symbol: Cow::Borrowed("stNEAR"),
        id: Cow::Borrowed("nep141:meta-pool.near"),
        decimals: 24,
        cents: 320,
    },
];

/// The names of the demo's user and its two solvers.
pub(crate) const ACCOUNTS: [&str; 3] = ["user", "north", "south"];
pub(crate) const AUCTIONEERS: u32 = 3;
/// A Byzantine group unseals commands at multiples of this, so its quote windows close only then.
pub(crate) const SLOT_MS: u64 = 100;

impl Asset {
    pub(crate) fn token(&self) -> TokenId {
        self.id.parse().expect("a token id")
    }

    /// Converts whole tokens to the token's smallest unit.
    pub(crate) fn units(&self, whole: u128) -> u128 {
        whole * 10_u128.pow(self.decimals)
    }

    /// Converts `amount` to its value in the asset `to`, or returns `None` on overflow or without prices.
    pub(crate) fn convert(&self, amount: u128, to: &Self) -> Option<u128> {
        let up = 10_u128.pow(to.decimals.saturating_sub(self.decimals));
        let down = 10_u128.pow(self.decimals.saturating_sub(to.decimals));
        let cents = amount.checked_mul(up)?.checked_mul(self.cents)?;
        Some(cents.checked_div(to.cents).filter(|_| self.cents > 0)? / down)
    }

    /// Formats an amount as whole tokens, followed by the symbol.
    pub(crate) fn show(&self, amount: u128) -> String {
        let whole = amount as f64 / 10_f64.powi(self.decimals.cast_signed());
        format!("{whole:.4} {}", self.symbol)
    }
}

// The addresses of RPC servers may contain API keys.
impl fmt::Debug for Market {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Market").field(&self.name).finish()
    }
}

impl Market {
    /// Names one of the market's groups. Markets may share a key, and a node founds no group whose key and name are stored.
    pub(crate) fn group_name(&self, part: &str) -> String {
        self.name
            .as_ref()
            .map_or_else(|| part.to_owned(), |name| format!("{part} of {name}"))
    }

    /// Reads a market's file.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, Error> {
        config::read(path.as_ref()).map_err(Error::config)
    }

    /// Returns the token that the file lists under `symbol`, in any case. Other tokens parse from their ids.
    pub fn token(&self, symbol: &str) -> Result<TokenId, Error> {
        let asset = self
            .assets
            .iter()
            .find(|it| it.symbol.eq_ignore_ascii_case(symbol.trim()));
        asset
            .map(Asset::token)
            .ok_or_else(|| Error::Config(format!("the market lists no token {symbol:?}")))
    }

    /// Returns the simulated market that the roles run without a file.
    pub fn built_in() -> Self {
        Self {
            name: None,
            charter: None,
            shards: Shards::default(),
            shard: None,
            rules: rules(),
            chain: ChainConfig::default(),
            is_simulated: true,
            rpc: Endpoints {
                urls: Vec::new(),
                chain_id: simulated::CHAIN_ID.into(),
                timeout: Duration::from_secs(10),
            },
            gas_tgas: 1000,
            // Gas costs nothing on the built-in chain.
            client_tgas_per_hour: u64::MAX,
            auctioneer_key: None,
            tickets: tickets::Rules::default(),
            max_in_flight: 64,
            assets: ASSETS.to_vec(),
        }
    }

    /// Creates the auction's initial state.
    pub(crate) fn auction(&self) -> Auction {
        match self.name {
            Some(_) => Auction::on_chain(self.rules.clone(), self.chain.clone()),
            // Its stored log may begin with commands from before auctions followed a chain.
            None => Auction::new(self.rules.clone()),
        }
    }

    /// Identifies the state machine. It includes the rules, because members with different rules
    /// would diverge.
    pub(crate) fn signature(&self) -> UniqueId {
        let whole = self.whole_signature();
        (self.shard).map_or(whole, |shard| whole.derive(format!("shard {shard}")))
    }

    fn whole_signature(&self) -> UniqueId {
        let auction = match self.charter {
            // The group enforces this quota, so its members must agree on it.
            Some(_) => UniqueId::from("near-intents.byzantine.1")
                .derive(self.client_tgas_per_hour.to_be_bytes()),
            None => UniqueId::from("near-intents.auction.1"),
        };
        match Identity::of(self) {
            Some(identity) => auction.derive(Service::deployment_id(&identity).to_string()),
            // Stored groups are found by this text, so `Config`'s `Debug` output must not change.
            None => auction.derive(format!("{:?}", self.rules)),
        }
    }

    /// Returns the discovery tag of the market's nodes.
    pub(crate) fn tag(&self) -> Tag {
        self.whole_signature().derive("tag")
    }

    /// Returns the shard for messages that execute together.
    pub(crate) fn shard_of(&self, messages: &[Verified]) -> Result<usize, Refusal> {
        let intents = messages.iter().map(|one| one.payload().intents.as_slice());
        self.shards.of_messages(intents)
    }

    pub(crate) fn asset(&self, token: &TokenId) -> Option<&Asset> {
        self.assets.iter().find(|asset| asset.id == token.as_str())
    }

    pub(crate) fn symbol(&self, token: &TokenId) -> String {
        shortened(self.asset(token).map_or(token.as_str(), |it| &it.symbol))
    }

    pub(crate) fn show(&self, token: &TokenId, amount: u128) -> String {
        match self.asset(token) {
            Some(asset) => asset.show(amount),
            None => format!("{amount} {}", self.symbol(token)),
        }
    }

    pub(crate) fn summarize(&self, settlement: &Settlement) -> Summary {
        let members = &settlement.members;
        let user = members.iter().find(|one| sells(one)).or(members.first());
        let (mut gives, mut gets, mut others) = (Vec::new(), Vec::new(), Vec::new());
        if let Some(user) = user.map(Verified::payload) {
            let payloads = || members.iter().map(Verified::payload);
            let gifts: Vec<_> =
                (payloads().filter_map(|it| it.gifts_to(&user.signer_id))).collect();
            for (token, delta) in user.trades().unwrap_or_default().iter() {
                let amount = delta.unsigned_abs();
                if delta < 0 {
                    gives.push(self.show(token, amount));
                } else {
                    let extra = gifts.iter().map(|gifts| gifts.get(token));
                    gets.push(self.show(token, extra.fold(amount, u128::saturating_add)));
                }
            }
            let sellers = members.iter().filter(|one| sells(one));
            let sellers = sellers.map(|one| &one.payload().signer_id);
            others.extend(sellers.filter(|one| **one != user.signer_id).cloned());
        }
        Summary {
            user: user.cloned(),
            gives,
            gets,
            others,
        }
    }

    /// Builds a payload with a fresh nonce, valid for `valid_ms`.
    pub(crate) fn payload(
        &self,
        signer: &AccountId,
        salt: Option<Salt>,
        intents: Vec<Intent>,
        valid_ms: u64,
    ) -> Payload {
        let deadline = Deadline::from_millis(now_ms().saturating_add(valid_ms));
        let mut nonce = Nonce(*UniqueId::random().as_bytes());
        if let Some(salt) = salt.or(self.name.is_none().then(Salt::default)) {
            let random = nonce.0[..15].try_into().expect("15 bytes");
            nonce = Nonce::versioned(Versioned { salt, deadline }, random);
        }
        Payload {
            signer_id: signer.clone(),
            verifying_contract: self.rules.contract.clone(),
            deadline,
            nonce,
            intents,
        }
    }
}

/// Returns whether the message's trades give anything away.
pub(crate) fn sells(message: &Verified) -> bool {
    let trades = message.payload().trades().unwrap_or_default();
    trades.iter().any(|(_, delta)| delta < 0)
}

/// Shortens untrusted text, and keeps it from controlling a terminal.
pub(crate) fn shortened(text: &str) -> String {
    let end = text.floor_char_boundary(MAX_TEXT);
    let more = if end < text.len() { "…" } else { "" };
    text[..end].replace(char::is_control, " ") + more
}

/// Returns the built-in market's rules: the live contract's fee and the default timings.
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
