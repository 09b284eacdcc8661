//! The `chain` command: builds a genesis state from its options and serves the chain.

use {
    super::{Chain, Conditions, Genesis},
    crate::{
        Failure,
        credentials::Credentials,
        market::{self, ASSETS},
    },
    mosaik::UniqueId,
    near_intents_core::{AccountId, Fee, Ledger, PublicKey, Salt, Wallet},
    std::{
        net::SocketAddr,
        path::{Path, PathBuf},
    },
};

/// A funded account's balance of each token, in whole tokens.
const FUNDS: u128 = 1_000_000;

#[derive(clap::Args)]
pub(crate) struct Settings {
    /// The loopback address to listen on
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:3030")]
    listen: SocketAddr,
    /// The time between blocks, in milliseconds
    #[arg(long, value_name = "N", default_value_t = 200)]
    block_ms: u64,
    /// The contract's salt, as 8 hexadecimal digits
    #[arg(long, value_name = "HEX", default_value = "5a17c0de")]
    salt: Salt,
    /// The contract's fee, in millionths
    #[arg(long, value_name = "PIPS", default_value_t = market::rules().fee.pips())]
    fee: u32,
    /// Give this account 1,000,000 of every token. Can be repeated
    #[arg(long, value_name = "ACCOUNT")]
    fund: Vec<AccountId>,
    /// Allow this key to sign intents for the account. Can be repeated
    #[arg(long, value_name = "ACCOUNT=PUBLIC_KEY", value_parser = account_key)]
    key: Vec<(AccountId, PublicKey)>,
    /// Allow the key in this file to send transactions. A missing file is created, with a new
    /// account and key. Can be repeated
    #[arg(long, value_name = "FILE")]
    credentials: Vec<PathBuf>,
    /// Fund the account in this credential file, and allow its key to sign intents. A missing file is
    /// created. Can be repeated
    #[arg(long, value_name = "FILE")]
    trader: Vec<PathBuf>,
    #[command(flatten)]
    conditions: Conditions,
}

/// Serves until the process is stopped.
pub(crate) async fn run(mut settings: Settings) -> Result<(), Failure> {
    for path in &settings.trader {
        let (account, key) = access_key(path, "trader")?;
        settings.fund.push(account.clone());
        settings.key.push((account, key));
    }
    let (rules, fee) = (market::rules(), Fee::from_pips(settings.fee)?);
    let mut ledger = Ledger::new(rules.contract, rules.collector, fee, settings.salt);
    for account in &settings.fund {
        for asset in ASSETS {
            ledger.set_balance(account, &asset.token(), asset.units(FUNDS));
        }
    }
    for (account, key) in &settings.key {
        ledger.set_key(account, *key, true);
    }
    let access_keys = settings
        .credentials
        .iter()
        .map(|path| access_key(path, "relayer"));
    let genesis = Genesis {
        ledger,
        access_keys: access_keys.collect::<Result<_, _>>()?,
        block_ms: settings.block_ms,
    };
    let mut chain = Chain::start(genesis, settings.conditions, settings.listen).await?;
    println!("serves {}", chain.url());
    // The tasks end only if they panic.
    chain.tasks.join_next().await;
    Err("the simulated chain stopped".into())
}

/// Returns the account and key in a credential file, creating the file if it is missing.
fn access_key(path: &Path, role: &str) -> Result<(AccountId, PublicKey), Failure> {
    if !path.exists() {
        let wallet = Wallet::from_secret(UniqueId::random().as_bytes());
        let account = format!("{role}-{:.12}.near", wallet.account()).parse()?;
        Credentials { account, wallet }.write(path)?;
    }
    Ok(Credentials::load(path, None)?.access_key())
}

fn account_key(text: &str) -> Result<(AccountId, PublicKey), Failure> {
    let (account, key) = text.split_once('=').ok_or("expected ACCOUNT=PUBLIC_KEY")?;
    Ok((account.parse()?, key.parse()?))
}
