//! [`BuiltIn`]: the simulated chain of a market without a configuration file.
//!
//! The chain runs inside the active relayer, which reaches it over JSON-RPC like any other. It
//! stores nothing. Instead, each relayer that takes over starts a new chain from the group's ledger.

use {
    super::{
        budget::Budget,
        keys::Keys,
        link::{Connection, Link},
    },
    crate::{
        Failure,
        council::Council,
        credentials::Credentials,
        market::{ASSETS, Asset},
        near::{Contract, Endpoints, Rpc},
        simulated::{Chain, Conditions, Genesis},
    },
    mosaik::UniqueId,
    near_intents_core::{AccountId, Hash, Wallet},
    std::{net::Ipv4Addr, sync::Arc},
};

/// Each funded account's initial balance of each token, in whole tokens.
const DEPOSIT: u128 = 1_000_000;
const BLOCK_MS: u64 = 20;

pub(super) struct BuiltIn {
    funded: Vec<AccountId>,
    chain: Option<Chain>,
}

impl BuiltIn {
    pub(super) fn new(funded: Vec<AccountId>) -> Self {
        Self {
            funded,
            chain: None,
        }
    }

    /// Starts a chain, and commits the balances of the funded accounts.
    pub(super) async fn start(
        &mut self,
        me: Hash,
        council: &Council,
    ) -> Result<Arc<Link>, Failure> {
        let mut ledger = council.settled_ledger().await?;
        for account in &self.funded {
            if ledger.balances(account).is_empty() {
                for asset in ASSETS {
                    ledger.deposit(account, &asset.token(), asset.units(DEPOSIT))?;
                }
            }
        }
        let market = &council.market;
        let new_key = |_| {
            let wallet = Wallet::from_secret(UniqueId::random().as_bytes());
            let account = wallet.account().clone();
            Credentials { account, wallet }
        };
        let keys: Vec<_> = (0..market.max_in_flight).map(new_key).collect();
        let genesis = Genesis {
            ledger,
            access_keys: keys.iter().map(Credentials::access_key).collect(),
            block_ms: BLOCK_MS,
        };
        let listen = (Ipv4Addr::LOCALHOST, 0).into();
        let chain = Chain::start(genesis, Conditions::default(), listen).await?;
        let endpoints = Endpoints {
            urls: vec![chain.url().parse()?],
            ..market.rpc.clone()
        };
        self.chain = Some(chain);
        let connection = Connection {
            contract: Contract::new(Rpc::new(&endpoints)?, market.rules.contract.clone()),
            keys: Keys::new(keys),
            budget: Budget::new(u64::MAX),
        };
        let link = Link::new(me, council.clone(), connection);
        let mut needs = council.stale(0).await?;
        for account in &self.funded {
            needs.account(account).tokens = ASSETS.iter().map(Asset::token).collect();
        }
        link.commit(None, link.read(needs).await?).await?;
        Ok(link)
    }

    pub(super) fn stop(&mut self) {
        self.chain = None;
    }
}

/// Returns whether the auction follows a chain on which all `accounts` have funds.
pub(super) async fn is_funded(council: &Council, accounts: &[AccountId]) -> Result<bool, Failure> {
    if council.overview(0).await?.chain.is_none() {
        return Ok(false);
    }
    let ledger = council.settled_ledger().await?;
    Ok(accounts.iter().all(|one| !ledger.balances(one).is_empty()))
}
