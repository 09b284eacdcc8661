//! Reads a market's configuration file.

use {
    crate::{
        Failure,
        auctioneer_key::AuctioneerKey,
        file,
        market::{ASSETS, Asset, Market, SLOT_MS},
        near::Endpoints,
        simulated, tickets,
    },
    near_intents_core::{
        AccountId, TokenId,
        auction::{ChainConfig, Config, Penalties},
        shards::Shards,
    },
    serde::Deserialize,
    std::{
        fmt::Display,
        ops::RangeInclusive,
        path::{Path, PathBuf},
        time::Duration,
    },
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    name: String,
    chain_id: String,
    contract: AccountId,
    charter: Option<PathBuf>,
    #[serde(default)]
    shards: Vec<Vec<String>>,
    #[serde(default)]
    rpc: Vec<String>,
    rpc_timeout_ms: Option<u64>,
    gas_tgas: Option<u64>,
    client_tgas_per_hour: Option<u64>,
    auctioneer_key: Option<AuctioneerKey>,
    /// Waives `auctioneer_key`, on a simulated chain.
    #[serde(default)]
    demo: bool,
    max_in_flight: Option<u64>,
    window_ms: Option<u64>,
    margin_ms: Option<u64>,
    #[serde(default)]
    suspension: Suspension,
    #[serde(default)]
    tickets: tickets::Rules,
    tokens: Option<Vec<Token>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Suspension {
    faults: Option<u32>,
    period_ms: Option<u64>,
    duration_ms: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Token {
    symbol: String,
    id: TokenId,
    decimals: u32,
    cents: Option<u64>,
}

const MAX_NAME_BYTES: usize = 64;
/// A request and its quotes each need a block, and the group's clock lags by several.
const MIN_SEALED_MS: u64 = 1000;
const DAY_MS: u64 = 86_400_000;
const NO_KEY: &str = "there is no `auctioneer_key`, so any node on the network could read signed orders and \
                      quotes; `near-intents auctioneer-key` prints the line to add, which keeps the market's \
                      id. On a simulated chain, `demo = true` runs the market without the key";

pub(crate) fn read(path: &Path) -> Result<Market, Failure> {
    let text = file::read("the configuration", path)?;
    let mut market = parse(&text).map_err(|why| file::problem("the configuration", path, why))?;
    market.tickets.directory = path.with_file_name("");
    market.charter = market.charter.map(|it| path.with_file_name("").join(it));
    Ok(market)
}

pub(crate) fn parse(text: &str) -> Result<Market, String> {
    let file: File = toml::from_str(text).map_err(|why| describe(&why, text))?;
    let (name, chain_id) = (file.name.trim(), file.chain_id.trim().to_lowercase());
    for (key, value) in [("name", name), ("chain_id", &chain_id)] {
        if !(1..=MAX_NAME_BYTES).contains(&value.len()) || value.contains(char::is_control) {
            let expected = format!("1 to {MAX_NAME_BYTES} bytes without control characters");
            return Err(format!("`{key}` must have {expected}"));
        }
    }
    let mut rules = Config::new(file.contract.clone(), file.contract);
    rules.window_ms = within("window_ms", file.window_ms, 3000, 100..=30_000)?;
    rules.margin_ms = within("margin_ms", file.margin_ms, 5000, 0..=50_000)?;
    let (default, given) = (Penalties::default(), file.suspension);
    let span = |key, given, default| within(key, given, default, 0..=365 * DAY_MS);
    let mut chain = ChainConfig::default();
    chain.forgets_idle = true;
    chain.penalties = Penalties {
        faults: within("faults", given.faults, default.faults, 1..=100)?,
        period_ms: span("period_ms", given.period_ms, default.period_ms)?,
        suspension_ms: span("duration_ms", given.duration_ms, default.suspension_ms)?,
    };
    let assets = file.tokens.map_or_else(
        || Ok(ASSETS.to_vec()),
        |tokens| tokens.into_iter().map(asset).collect(),
    )?;
    let timeout_ms = within("rpc_timeout_ms", file.rpc_timeout_ms, 3000, 50..=60_000)?;
    let mut market = Market {
        name: Some(name.to_owned()),
        charter: file.charter,
        shards: Shards::default(),
        shard: None,
        is_simulated: chain_id == simulated::CHAIN_ID,
        rpc: Endpoints::parse(&file.rpc, chain_id, Duration::from_millis(timeout_ms))?,
        gas_tgas: within("gas_tgas", file.gas_tgas, 1000, 1..=1000)?,
        client_tgas_per_hour: within(
            "client_tgas_per_hour",
            file.client_tgas_per_hour,
            25_000,
            1000..=1_000_000_000,
        )?,
        auctioneer_key: file.auctioneer_key,
        tickets: file.tickets,
        max_in_flight: within("max_in_flight", file.max_in_flight, 32, 1..=1000)? as usize,
        rules,
        chain,
        assets,
    };
    market.shards = shards(&market, &file.shards).map_err(|why| format!("`shards`: {why}"))?;
    if market.charter.is_some() {
        make_byzantine(&mut market)?;
    } else if market.tickets.gateways.is_some() {
        return Err("`tickets.gateways` applies only to a market with a `charter`".into());
    }
    if file.demo && !market.is_simulated {
        return Err("`demo` applies only to a market on a simulated chain".into());
    }
    if market.auctioneer_key.is_none() && market.charter.is_none() && !file.demo {
        return Err(NO_KEY.into());
    }
    Ok(market)
}

/// Reads lists of tokens, each given by its id or by its symbol in the market.
fn shards(market: &Market, lists: &[Vec<String>]) -> Result<Shards, Failure> {
    let token = |name: &String| name.trim().parse().or_else(|_| market.token(name));
    let lists = lists.iter().map(|names| names.iter().map(token).collect());
    Ok(Shards::new(lists.collect::<Result<_, _>>()?)?)
}

/// Refuses the settings that would suggest a protection which such a market lacks.
fn make_byzantine(market: &mut Market) -> Result<(), String> {
    if market.has_shards() {
        return Err(
            "a market with a `charter` cannot have `shards`: its auctioneers change only \
                    by a vote, and each of them must check every trade"
                .into(),
        );
    }
    if market.auctioneer_key.is_some() || market.tickets.requires_any() {
        return Err(
            "a market with a `charter` has no `auctioneer_key`, `tickets.users` or \
                    `tickets.solvers`: anybody may use it"
                .into(),
        );
    }
    if !market.rules.window_ms.is_multiple_of(SLOT_MS) || market.rules.window_ms < MIN_SEALED_MS {
        return Err(format!(
            "with a `charter`, `window_ms` must be a multiple of {SLOT_MS}, and at least {MIN_SEALED_MS}"
        ));
    }
    market.chain.fixed_windows = true;
    // What the auction keeps for good must leave room in the group's checkpoints.
    (
        market.rules.limits.settlements,
        market.rules.limits.decisions,
    ) = (1000, 100_000);
    Ok(())
}

/// Names the line without quoting it, because an RPC address may contain an API key.
fn describe(error: &toml::de::Error, text: &str) -> String {
    let start = error.span().map(|span| span.start);
    let before = start.and_then(|start| text.get(..start));
    match before.filter(|_| !error.message().starts_with("missing field")) {
        Some(before) => format!("line {}: {}", before.split('\n').count(), error.message()),
        None => error.message().to_owned(),
    }
}

fn within<T: PartialOrd + Display>(
    key: &str,
    given: Option<T>,
    default: T,
    range: RangeInclusive<T>,
) -> Result<T, String> {
    let (value, min, max) = (given.unwrap_or(default), range.start(), range.end());
    if range.contains(&value) {
        Ok(value)
    } else {
        Err(format!("`{key}` must be {min} to {max}, not {value}"))
    }
}

fn asset(token: Token) -> Result<Asset, String> {
    Ok(Asset {
        symbol: token.symbol.into(),
        id: token.id.to_string().into(),
        decimals: within("decimals", Some(token.decimals), 0, 0..=30)?,
        cents: token.cents.unwrap_or(0).into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEAST: &str = "name = 'main'\nchain_id = 'mainnet'\ncontract = 'intents.near'\n";

    /// Parses `text` with an `auctioneer_key`, unless the text has one or a charter.
    fn parse(text: &str) -> Result<Market, String> {
        if text.contains("auctioneer_key") || text.contains("charter") {
            return super::parse(text);
        }
        let key = AuctioneerKey::of(&mosaik::GroupKey::from_secret("test"));
        super::parse(&format!("{key}\n{text}"))
    }

    #[test]
    fn only_a_demo_on_a_simulated_chain_may_lack_the_auctioneer_key() {
        let simulated = LEAST.replace("mainnet", "simulated");
        for (text, more, cause) in [
            (LEAST, "", "no `auctioneer_key`"),
            (&simulated, "", "no `auctioneer_key`"),
            (&simulated, "demo = false", "no `auctioneer_key`"),
            (
                LEAST,
                "demo = true",
                "only to a market on a simulated chain",
            ),
        ] {
            let why = super::parse(&format!("{text}{more}")).unwrap_err();
            assert!(why.contains(cause), "{why}");
        }
        let demo = super::parse(&format!("{simulated}demo = true")).unwrap();
        assert_eq!(demo.signature(), parse(&simulated).unwrap().signature());
    }

    #[test]
    fn only_the_rules_of_the_auction_change_a_markets_identity() {
        let id = |text: &str| parse(text).unwrap().signature();
        let with = |more: &str| id(&format!("{LEAST}{more}"));
        let token = "[[tokens]]\nsymbol = 'A'\nid = 'nep141:a.near'\ndecimals = 6";
        for local in [
            "rpc = ['http://localhost:1']",
            "gas_tgas = 50",
            "tickets.users.keys = 'a'",
            "shards = []",
            token,
        ] {
            assert_eq!(with(local), id(LEAST), "{local}");
        }
        let saved = LEAST
            .replace('\n', "\r\n\r\n")
            .replace("mainnet", " Mainnet ");
        assert_eq!(id(&saved), id(LEAST));
        for shared in [
            "window_ms = 500",
            "margin_ms = 1",
            "suspension.faults = 9",
            "charter = 'a'",
            "shards = [['USDC', 'NEAR']]",
        ] {
            assert_ne!(with(shared), id(LEAST), "{shared}");
        }
        let sharded = with("shards = [['USDC', 'NEAR'], ['NEAR', 'wETH']]");
        assert_eq!(
            with("shards = [['weth', 'nep141:wrap.near'], [' near', 'USDC']]"),
            sharded
        );
        assert_ne!(with("shards = [['USDC', 'NEAR', 'wETH']]"), sharded);
        for (from, to) in [("'main'", "'b'"), ("mainnet", "testnet"), ("intents", "b")] {
            assert_ne!(id(&LEAST.replace(from, to)), id(LEAST), "{to}");
        }
    }

    /// Stored groups and running nodes are found by these ids.
    #[test]
    fn markets_without_shards_keep_their_released_ids() {
        let ids = |market: Market| {
            let ids = [
                market.signature(),
                market.tag(),
                crate::calls::function(&market),
                crate::calls::batch_function(&market),
            ];
            ids.map(|id| data_encoding::HEXLOWER.encode(&id.as_bytes()[..8]))
                .join(" ")
        };
        let byzantine = parse(&format!("{LEAST}charter = 'a'")).unwrap();
        assert_eq!(
            [Market::built_in(), parse(LEAST).unwrap(), byzantine].map(ids),
            [
                "691c2de5a628c8a1 3b464b771816e364 c0d45af9851b14f9 f7b29dd99bf6d235",
                "34af24847803bd6c 57283a026401d5a9 693773e455cc16c2 b54c3e10732816ca",
                "8a49c3bc269ba880 fef039c64d6f576a 6399493e2643fbf2 ded224b1fec3962e"
            ]
        );
    }

    #[test]
    fn errors_name_the_cause_and_hide_api_keys() {
        for (more, cause) in [
            ("gas = 1", "line 4: unknown field `gas`"),
            (
                "auctioneer_key = 'SECRET'",
                "line 4: `auctioneer_key` must be",
            ),
            ("tickets.user.keys = 'a'", "unknown field `user`"),
            ("[tickets.users]", "missing field `keys`"),
            (
                "tickets.gateways.keys = 'a'",
                "only to a market with a `charter`",
            ),
            (
                "charter = 'a'\ntickets.users.keys = 'a'",
                "anybody may use it",
            ),
            ("charter = 'a'\nwindow_ms = 1050", "a multiple of 100"),
            (
                "charter = 'a'\nshards = [['USDC', 'NEAR']]",
                "cannot have `shards`",
            ),
            ("shards = [['USDC', 'DOGE']]", "lists no token \"DOGE\""),
            ("shards = [['USDC', 'usdc']]", "two different tokens"),
            (
                "shards = [['USDC', 'NEAR'], ['NEAR', 'USDC', 'wETH']]",
                "is in two shards",
            ),
            ("gas_tgas = 0", "`gas_tgas` must be 1 to 1000"),
            ("rpc = ['ftp://a.example/SECRET']", "address 1 in `rpc`"),
            ("rpc = ['a.example/SECRET']", "address 1 in `rpc`"),
            ("rpc = ['http://a.example/SECRET", "line 4"),
            ("[[tokens]]\nsymbol = 'A'\nid = 'a'", "unknown token id"),
        ] {
            let why = super::parse(&format!("{LEAST}{more}")).err().unwrap();
            assert!(why.contains(cause) && !why.contains("SECRET"), "{why}");
        }
        assert!(parse("").err().unwrap().contains("missing field `name`"));
    }
}
