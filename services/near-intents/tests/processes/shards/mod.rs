//! Tests a market with shards. [`World`] reaches it through the gateway and the library alike.

mod clients;
mod moves;

use {
    crate::{
        account::{self, Account, NEAR, USDC, diff},
        chain::{Chain, sign},
        client::{Client, Status},
        market::Market,
    },
    mosaik::{Network, network::Preset},
    near_intents::{Order, User},
    near_intents_core::{Hash, Wallet},
    serde_json::Value,
    testkit::future::within,
    tokio::runtime::Runtime,
};

const ETHER: &str = "nep141:eth.bridge.near";
/// Each shard's name, and a pair that it trades.
const SHARDS: [(&str, [&str; 2]); 3] = [
    ("rest", [NEAR, ETHER]),
    ("USDC/wETH", [USDC, ETHER]),
    ("USDC/NEAR", [USDC, NEAR]),
];

/// How a wallet reaches the market.
#[derive(Clone, Copy, Debug)]
enum Door {
    Gateway,
    Library,
}

const DOORS: [Door; 2] = [Door::Gateway, Door::Library];

struct World {
    chain: Chain,
    client: Client,
    user: User<Wallet>,
    node: Network,
    alice: Account,
    bob: Account,
    runtime: Runtime,
}

fn swap([gives, gets]: [&str; 2], amount: i128) -> Value {
    diff([(gives, -amount), (gets, amount - 1)])
}

impl World {
    fn start(test: &str, window_ms: u128) -> (Market, Self) {
        let accounts = [1, 2].map(Account::implicit);
        let (chain, runtime) = (Chain::start(&accounts), Runtime::new().unwrap());
        let mut market = Market::configured(test, "main", "simulated");
        let shards = "shards = [['USDC', 'NEAR'], ['USDC', 'wETH']]";
        market.replace_in_config(
            "window_ms = 300",
            &format!("window_ms = {window_ms}\n{shards}"),
        );
        // The shards compete for the relayer's slots, and for its only key.
        market.replace_in_config("max_in_flight = 64", "max_in_flight = 2");
        market.protect();
        let client = market.open(&chain, &chain.address, 0);
        let [alice, bob] = accounts;
        let node = Network::builder(market.network.as_str()).with_preset(Preset::Local);
        let node = runtime.block_on(node.build()).unwrap();
        let user = runtime.block_on(User::bind(&node, &file(&market), alice.wallet.clone()));
        let world = Self {
            chain,
            client,
            user: user.unwrap(),
            node,
            alice,
            bob,
            runtime,
        };
        (market, world)
    }

    fn publish(&self, door: Door, signed: &Value) -> Result<Hash, String> {
        match door {
            Door::Gateway => self.client.publish(signed),
            Door::Library => {
                let order = Order::from(account::parse(signed));
                let published = self.runtime.block_on(self.user.publish(&order));
                published
                    .map(|tracker| tracker.hash())
                    .map_err(|why| why.to_string())
            }
        }
    }

    /// Waits for the final status of a message that is known only by its hash.
    fn outcome(&self, door: Door, hash: Hash) -> Status {
        use near_intents::Status::{Dropped, Failed, Settled};
        match door {
            Door::Gateway => self.client.outcome(hash),
            Door::Library => {
                let outcome = async { self.user.follow(hash).await?.outcome().await };
                match self
                    .runtime
                    .block_on(within("the outcome", outcome))
                    .unwrap()
                {
                    Settled(transaction) => Status::Settled(transaction.parse().unwrap()),
                    Failed(why) => Status::Failed(why),
                    Dropped(why) => Status::Failed(why.to_string()),
                    _ => Status::Unknown,
                }
            }
        }
    }

    #[track_caller]
    fn assert_settles(&self, door: Door, hash: Hash) {
        let outcome = self.outcome(door, hash);
        let executed = self.chain.executed().remove(&hash);
        assert_eq!(Some(outcome), executed.map(Status::Settled), "{door:?}");
    }

    /// Publishes two orders that match only each other.
    fn deal(&self, door: Door, [one, other]: [&str; 2], amount: i128) -> [Hash; 2] {
        let halves = [(&self.alice, [one, other]), (&self.bob, [other, one])];
        halves.map(|(who, pair)| self.publish(door, &sign(who, swap(pair, amount))).unwrap())
    }
}

fn file(market: &Market) -> near_intents::Market {
    near_intents::Market::read(market.directory.file("0.toml")).unwrap()
}
