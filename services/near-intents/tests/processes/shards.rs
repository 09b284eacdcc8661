//! Tests a market with shards: every kind of client, and auctioneers that come and go.

use {
    crate::{
        account::{self, Account, NEAR, USDC, diff},
        chain::{Chain, SALT, sign},
        client::{Client, INTERNAL, Status, request},
        market::{AUCTIONEERS, Market},
        nodes::until,
    },
    mosaik::{
        Network,
        futures::{SinkExt, StreamExt},
        network::{Preset, control},
    },
    near_intents::{Error, Exact, Filter, Order, Refusal, Solver, User},
    near_intents_core::{Hash, Wallet},
    serde_json::{Value, json},
    std::{
        collections::{BTreeMap, BTreeSet},
        fs,
        sync::atomic::{AtomicBool, Ordering},
        thread,
        time::Duration,
    },
    testkit::future::within,
    tokio::runtime::Runtime,
    tokio_websockets::Message,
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

    /// Returns the leader of each shard, as the status page shows it.
    fn leaders(&self) -> BTreeMap<String, Value> {
        let state = self.client.get("/state");
        let shards = state["shards"].as_array().unwrap().iter();
        let leader = |shard: &Value| {
            (
                shard["name"].as_str().unwrap().into(),
                shard["leader"].clone(),
            )
        };
        shards.map(leader).collect()
    }
}

fn file(market: &Market) -> near_intents::Market {
    near_intents::Market::read(market.directory.file("0.toml")).unwrap()
}

#[test]
fn every_client_works_with_every_shard() {
    let (market, world) = World::start("shard-clients", testkit::seconds(2).as_millis());
    thread::scope(|scope| {
        for (door, amount) in DOORS.into_iter().zip([1000, 2000]) {
            for (_, pair) in SHARDS {
                let world = &world;
                scope.spawn(move || world.trades_and_cancels(door, pair, amount));
            }
        }
    });
    // Each row has sent one trade and two cancellations, and no shard has repeated another's.
    assert_eq!(world.chain.count("transactions"), 2 * 3 * 3);
    let state = world.client.get("/state");
    let settlements = state["settlements"].as_array().unwrap();
    for ((name, _), count) in SHARDS.into_iter().zip([10, 4, 4]) {
        let own: Vec<_> = settlements
            .iter()
            .filter(|one| one["shard"] == name)
            .collect();
        assert_eq!(own.len(), count, "{name}");
        let path = format!("/settlements/{}", own[0]["id"].as_str().unwrap());
        assert!(world.client.get(&path).is_array());
    }
    world.refuses_what_needs_two_shards();
    world
        .runtime
        .block_on(world.a_solver_of_the_library_quotes_in_every_shard(&market));
    world.a_solver_at_the_gateway_routes_only_within_a_shard();
    world.the_chain_refuses_the_second_promise_of_one_balance();
    assert_eq!(world.runtime.block_on(market.problems()), BTreeSet::new());
}

impl World {
    fn trades_and_cancels(&self, door: Door, pair: [&str; 2], amount: i128) {
        let cancel = |nonce| self.publish(door, &self.alice.sign(nonce, &[]));
        let [waiting, matched, unused] = [(); 3].map(|()| account::nonce(SALT));
        let order =
            |nonce, amount| self.publish(door, &self.alice.sign(nonce, &[swap(pair, amount)]));
        let pending = order(waiting, amount + 1).unwrap();
        let traded = order(matched, amount).unwrap();
        self.publish(door, &sign(&self.bob, swap([pair[1], pair[0]], amount)))
            .unwrap();
        assert!(
            cancel(matched)
                .unwrap_err()
                .contains("nonce was already used")
        );
        // The second call repeats the first.
        let cancellations = [waiting, waiting, unused].map(|nonce| cancel(nonce).unwrap());
        for hash in cancellations.into_iter().chain([traded]) {
            self.assert_settles(door, hash);
        }
        let status = self.outcome(door, pending);
        assert!(
            matches!(&status, Status::Failed(why) if why.contains("cancelled")),
            "{status:?}"
        );
    }

    fn refuses_what_needs_two_shards(&self) {
        let (alice, across) = (&self.alice, Refusal::AcrossShards.to_string());
        let swaps = [swap([USDC, NEAR], 50), swap([USDC, ETHER], 50)];
        let both = alice.sign(account::nonce(SALT), &swaps);
        for door in DOORS {
            assert!(self.publish(door, &both).unwrap_err().contains(&across));
        }
        let order = Order::from(account::parse(&both));
        let refused = self.runtime.block_on(self.user.publish(&order));
        assert!(matches!(
            refused,
            Err(Error::Refused(Refusal::AcrossShards))
        ));
        let unknown = self
            .runtime
            .block_on(self.user.follow(order.hash()))
            .unwrap();
        assert_eq!(*unknown.status(), near_intents::Status::Unknown);
        assert_eq!(self.client.status(order.hash()), Status::Unknown);

        let nonces = [(); 2].map(|()| account::nonce(SALT));
        let pending = [0, 1].map(|at| {
            self.client
                .publish(&alice.sign(nonces[at], &swaps[at..=at]))
        });
        let publish = |batch: &[Value]| {
            self.client
                .call("publish_intents", &json!([{ "signed_datas": batch }]))
        };
        let ring =
            [[USDC, NEAR], [NEAR, ETHER], [ETHER, USDC]].map(|pair| sign(alice, swap(pair, 50)));
        let replacement = [alice.sign(nonces[0], &[]), sign(alice, swaps[1].clone())];
        for batch in [&ring[..], &ring[..2], &replacement] {
            assert_eq!(publish(batch)["reason"], across);
        }
        // Only cancellations may span shards.
        assert_eq!(
            publish(&nonces.map(|nonce| alice.sign(nonce, &[])))["status"],
            "OK"
        );
        for hash in pending {
            assert!(matches!(
                self.client.status(hash.unwrap()),
                Status::Failed(_)
            ));
        }
    }

    async fn a_solver_of_the_library_quotes_in_every_shard(&self, market: &Market) {
        let solver = Solver::bind(&self.node, &file(market), self.bob.wallet.clone())
            .await
            .unwrap();
        let mut requests = solver.requests(Filter::new()).await.unwrap();
        for (_, pair) in SHARDS {
            let [gives, gets] = pair.map(|token| token.parse().unwrap());
            let (offers, quote) =
                tokio::join!(self.user.quotes(&gives, &gets, Exact::In(700)), async {
                    let request = within("a request", requests.next()).await.unwrap();
                    solver.quote(&request, 600).await.unwrap()
                });
            let order = self.user.sign_offer(&offers.unwrap()[0]).await.unwrap();
            self.user.publish(&order).await.unwrap();
            let mut tracker = solver.follow(quote.hash()).await.unwrap();
            let outcome = within("the quote's outcome", tracker.outcome())
                .await
                .unwrap();
            let transaction = self.chain.executed()[&order.hash()];
            assert_eq!(
                outcome,
                near_intents::Status::Settled(transaction.to_string())
            );
        }
    }

    fn a_solver_at_the_gateway_routes_only_within_a_shard(&self) {
        let mut socket = self.runtime.block_on(self.client.connect());
        // Sends a message, if any, and returns the first one that has this field.
        let mut exchange = |sent: Option<Value>, field: &str| {
            self.runtime.block_on(within(field, async {
                if let Some(sent) = sent {
                    socket.send(Message::text(sent.to_string())).await.unwrap();
                }
                loop {
                    let message = socket.next().await.unwrap().unwrap();
                    let message = message.as_text().map(|text| text.parse::<Value>().unwrap());
                    if let Some(message) = message.filter(|message| !message[field].is_null()) {
                        return message;
                    }
                }
            }))
        };
        exchange(Some(request("subscribe", &json!(["quote"]))), "id");
        let mut earlier = None;
        for (_, [gives, gets]) in SHARDS {
            let asked = json!([{
                "defuse_asset_identifier_in": gives, "defuse_asset_identifier_out": gets,
                "exact_amount_in": "900", "min_wait_ms": 1,
            }]);
            let quote = sign(&self.bob, swap([gets, gives], 900));
            let offers = thread::scope(|scope| {
                let offers = scope.spawn(|| self.client.call("quote", &asked));
                let id = exchange(None, "params")["params"]["data"]["quote_id"].take();
                let mut respond = |legs: &[Hash]| {
                    let response = json!([{ "quote_id": id, "signed_data": quote, "other_quote_hashes": legs }]);
                    exchange(Some(request("quote_response", &response)), "id")
                };
                if let Some(leg) = earlier {
                    assert_eq!(
                        respond(&[leg])["error"]["message"],
                        Refusal::AcrossShards.to_string()
                    );
                }
                assert_eq!(respond(&[])["result"], "OK");
                offers.join().unwrap()
            });
            let hash = account::parse(&quote).hash();
            assert_eq!(offers[0]["quote_hash"], json!(hash));
            let intent = sign(&self.alice, swap([gives, gets], 900));
            let take = |quote: Hash| {
                let params = json!([{ "signed_data": intent, "quote_hashes": [quote] }]);
                self.client.call("publish_intent", &params)
            };
            if let Some(foreign) = earlier.replace(hash) {
                assert_eq!(take(foreign)["reason"], Refusal::AcrossShards.to_string());
            }
            assert_eq!(take(hash)["status"], "OK");
            self.assert_settles(Door::Gateway, hash);
        }
        let solvers = self.client.get("/state")["solvers"].take();
        assert_eq!(
            (&solvers[0]["wins"], &solvers[1]),
            (&json!(6), &Value::Null)
        );
    }

    fn the_chain_refuses_the_second_promise_of_one_balance(&self) {
        self.chain.set_balance(&self.alice, USDC, 5000);
        self.chain.set_conditions(&json!({ "hold_calls": true }));
        let deals = [NEAR, ETHER].map(|other| self.deal(Door::Gateway, [USDC, other], 5000));
        self.chain.set_conditions(&json!({ "hold_calls": false }));
        let outcomes = deals.map(|[_, innocent]| self.client.outcome(innocent));
        let ([Status::Settled(_), Status::Failed(why)] | [Status::Failed(why), Status::Settled(_)]) =
            &outcomes
        else {
            panic!("{outcomes:?}");
        };
        assert!(why.contains("insufficient balance"), "{why}");
        assert_eq!(self.chain.balances(&self.alice)[0], 0);
    }
}

type Holders = BTreeMap<&'static str, Vec<&'static str>>;

/// Tells the load to stop, also if an assertion fails.
struct Stop<'s>(&'s AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl World {
    /// Returns the groups that an auctioneer runs.
    fn groups(&self, market: &Market, name: &str) -> Vec<control::GroupOverview> {
        let directory = market.directory.file(name);
        let mut groups = self
            .runtime
            .block_on(control::status(&directory))
            .unwrap()
            .groups;
        groups.retain(|group| group.joined);
        groups
    }

    /// Returns each shard's holders, once it has three that vote and runs nowhere else, and all
    /// auctioneers hold about as many.
    fn holders(&self, market: &Market, running: &[&'static str]) -> Option<Holders> {
        let mut holders = Holders::new();
        for name in running {
            let when =
                |shard, event| Some(market.nodes.said(name, &format!("{shard}: {event}"))?.0);
            let mut held = SHARDS.map(|(shard, _)| shard).to_vec();
            held.retain(|shard| when(*shard, "held") > when(*shard, "handed over"));
            if !(1..=2).contains(&held.len()) {
                return None;
            }
            let groups = self.groups(market, name);
            let is_whole = |group: &control::GroupOverview| {
                let voters = group
                    .members
                    .iter()
                    .filter(|member| member.standing == "voter");
                let answering: Vec<_> = voters.map(|voter| voter.silent_ms.is_none()).collect();
                // The directory has five voters.
                answering == [true; 3] || answering == [true; 5]
            };
            if groups.len() != held.len() + 1 || !groups.iter().all(is_whole) {
                return None;
            }
            for shard in held {
                holders.entry(shard).or_default().push(*name);
            }
        }
        holders.values().map(Vec::len).eq([3; 3]).then_some(holders)
    }

    fn votes_in_directory(&self, market: &Market, name: &str) -> bool {
        self.groups(market, name).iter().any(|group| {
            let voters = || {
                group
                    .members
                    .iter()
                    .filter(|member| member.standing == "voter")
            };
            voters().count() == 5 && voters().any(|voter| voter.is_self)
        })
    }

    fn wait_for_spread(&self, market: &Market, running: &[&'static str]) -> Holders {
        until("the shards to spread", || {
            thread::sleep(Duration::from_millis(300));
            self.holders(market, running)
        })
    }

    /// Trades in every shard through both doors until `stop` is set. Returns the acknowledged intents.
    fn load(&self, stop: &AtomicBool) -> Vec<Hash> {
        let mut acknowledged = Vec::new();
        for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
            let (door, (_, pair)) = (DOORS[number % 2], SHARDS[number % 3]);
            acknowledged.extend(self.deal(door, pair, 1000 + number as i128));
            thread::sleep(Duration::from_millis(250));
        }
        acknowledged
    }
}

fn start_auctioneer(market: &mut Market, name: &str) {
    let data = format!("--data-dir={}", market.directory.file(name).display());
    market.start(name, "auctioneer", "127.0.0.1:0", &[data]);
}

#[test]
fn no_acknowledged_intent_is_lost_while_auctioneers_are_added_and_killed() {
    let (mut market, mut world) = World::start("shard-moves", 3000);
    let waiting = SHARDS.map(|(_, pair)| {
        world
            .client
            .publish(&sign(&world.alice, swap(pair, 77)))
            .unwrap()
    });
    let (stop, mut running) = (AtomicBool::new(false), AUCTIONEERS.to_vec());
    let (acknowledged, holders) = thread::scope(|scope| {
        let (load, stop) = (scope.spawn(|| world.load(&stop)), Stop(&stop));
        for name in ["3", "4", "5", "6"] {
            start_auctioneer(&mut market, name);
            running.push(name);
        }
        world.wait_for_spread(&market, &running);
        market.nodes.kill(running.remove(0));
        fs::remove_dir_all(market.directory.file("0")).unwrap();
        let holders = world.wait_for_spread(&market, &running);
        drop(stop);
        (load.join().unwrap(), holders)
    });

    // The directory keeps its majority, so it assigns the three survivors to the shard that is lost.
    let spares_directory = |names: &[&str]| {
        !names
            .iter()
            .all(|name| world.votes_in_directory(&market, name))
    };
    let is_lost = |(shard, _): &(&str, _)| spares_directory(&holders[shard]);
    let (shard, pair) = SHARDS.into_iter().find(is_lost).unwrap();
    for name in &holders[shard] {
        market.nodes.kill(name);
    }
    until("the page to show the outage", || {
        world.leaders()[shard].is_null().then_some(())
    });
    assert_eq!(world.client.get("/state")["group"]["leader"], Value::Null);
    // Without these two replicas, nothing but the directory shows that the shard has existed.
    market.nodes.kill("relayer");
    let answer = world.client.publish_once(&sign(&world.bob, swap(pair, 5)));
    assert_eq!(answer["error"]["code"], INTERNAL, "{answer}");
    market.nodes.kill("gateway");
    let subject = format!("main, shard {shard}");
    until("all successors to report the outage", || {
        thread::sleep(Duration::from_millis(500));
        let mut problems = world.runtime.block_on(market.all_problems());
        problems.retain(|problem| {
            problem.kind == "unavailable shard" && problem.subject.name == subject
        });
        (problems.len() == 3).then_some(())
    });
    for name in holders[shard].iter().chain(&["relayer"]) {
        market.nodes.restart(name);
    }
    world.client = market.start_gateway("127.0.0.1:0", 100_000);

    let last = SHARDS.map(|(_, [one, other])| {
        world
            .publish(Door::Library, &sign(&world.bob, swap([other, one], 77)))
            .unwrap()
    });
    let all = [&acknowledged[..], &waiting, &last].concat();
    let statuses = until("final statuses", || {
        Some(world.client.statuses(&all)).filter(|statuses| statuses.iter().all(Status::is_final))
    });
    let executed = world.chain.executed();
    assert_eq!(executed.len(), all.len());
    for (hash, status) in all.iter().zip(statuses) {
        assert_eq!(status, Status::Settled(executed[hash]));
    }
    world.assert_settles(Door::Library, acknowledged[0]);
}
