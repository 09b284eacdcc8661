//! Tests every kind of client against every shard.

use {
    super::{DOORS, Door, ETHER, SHARDS, World, file, swap},
    crate::{
        account::{self, NEAR, USDC},
        chain::{SALT, sign},
        client::{Status, request},
        market::Market,
    },
    mosaik::futures::{SinkExt, StreamExt},
    near_intents::{Error, Exact, Filter, Order, Refusal, Solver},
    near_intents_core::Hash,
    serde_json::{Value, json},
    std::{collections::BTreeSet, thread},
    testkit::future::within,
    tokio_websockets::Message,
};

#[test]
fn every_client_works_with_every_shard() {
    let (mut market, world) = World::start("shard-clients", testkit::seconds(2).as_millis());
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
    assert_eq!(world.chain.count("overtaken"), 0);
    world.all_shards_spend_one_budget(&mut market);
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

    fn all_shards_spend_one_budget(&self, market: &mut Market) {
        self.chain.set_balance(&self.alice, USDC, 10_000);
        market.nodes.kill("relayer");
        // A trade attaches 10 Tgas.
        let options = [self.chain.credentials(0), "--gas-budget=21".into()];
        market.start("relayer", "relayer", &self.chain.address, &options);
        let outcomes =
            SHARDS.map(|(_, pair)| self.client.outcome(self.deal(Door::Gateway, pair, 300)[0]));
        assert!(
            matches!(&outcomes, [Status::Settled(_), Status::Settled(_), Status::Failed(why)] if why.contains("gas budget")),
            "{outcomes:?}"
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
