//! Tests what a relayer spends, in gas and in calls, and on whom it spends first.

use {
    crate::{
        account::{self, Account, USDC, halves, transfer},
        chain::{Chain, SALT, sign},
        client::{Client, Status},
        market::Market,
        nodes::until,
    },
    near_intents_core::{Hash, gas::TGAS},
    serde_json::{Value, json},
    std::{thread, time::Duration},
};

struct World {
    chain: Chain,
    client: Client,
    market: Market,
    alice: Account,
    bob: Account,
}

#[test]
fn a_relayer_spends_little_and_serves_trades_first() {
    let accounts = ["alice", "bob"].map(Account::named);
    let chain = Chain::start(&accounts);
    chain.limit_key(0, "intents.near", "execute_intents", 250);
    let mut market = Market::configured("costs", "main", "simulated");
    market.replace_in_config("max_in_flight = 64", "max_in_flight = 4");
    market.start_auctioneers(&chain.address);
    let client = market.start_gateway(&chain.address, 100_000);
    market.replace_in_config("window_ms", "gas_tgas = 900\nwindow_ms");
    let mut options = [0, 0, 1].map(|key| chain.credentials(key)).to_vec();
    options.push("--gas-budget=3000".into());
    market.start("relayer", "relayer", &chain.address, &options);
    market.nodes.wait_for_line("relayer", "is 0.250 NEAR, but");
    market.nodes.wait_for_line("relayer", "is active");
    until("the idle relayer to make no calls", || {
        let before = chain.count("calls");
        thread::sleep(Duration::from_secs(3));
        (chain.count("calls") == before).then_some(())
    });
    let [alice, bob] = accounts;
    let world = World {
        chain,
        client,
        market,
        alice,
        bob,
    };
    world.a_trade_passes_a_flood_and_no_transaction_is_overtaken();
    world.gas_follows_the_settlement();
    world.other_settlements_leave_budget_for_trades();
}

impl World {
    fn gift(&self) -> Value {
        sign(&self.alice, transfer(&self.bob, USDC, 1))
    }

    fn trade(&self) -> Hash {
        let [first, second] = halves(1000);
        self.client.publish(&sign(&self.alice, first)).unwrap();
        self.client.publish(&sign(&self.bob, second)).unwrap()
    }

    /// Returns a message with withdrawals that need 100 Tgas each.
    fn withdrawals(&self, count: usize) -> Value {
        let intent = json!({
            "intent": "ft_withdraw", "token": "wrap.near", "receiver_id": "bob.near", "amount": "1",
            "min_gas": (93 * TGAS).to_string(),
        });
        self.alice.sign(account::nonce(SALT), &vec![intent; count])
    }

    #[track_caller]
    fn assert_fails_without_gas(&self, signed: &Value, reason: &str) {
        let before = self.chain.count("transactions");
        let status = self.client.outcome(self.client.publish(signed).unwrap());
        assert!(
            matches!(&status, Status::Failed(why) if why.contains(reason)),
            "{status:?}"
        );
        assert_eq!(self.chain.count("transactions"), before);
    }

    fn a_trade_passes_a_flood_and_no_transaction_is_overtaken(&self) {
        let Self { chain, client, .. } = self;
        chain.set_conditions(&json!({ "hold_calls": true, "reorder": true }));
        let flood = [(); 12].map(|()| client.publish(&self.gift()).unwrap());
        let trade = self.trade();
        until("the trade's transaction", || {
            (client.status(trade) == Status::Broadcast).then_some(())
        });
        assert_eq!(client.status(flood[11]), Status::Pending);
        chain.set_conditions(&json!({ "hold_calls": false }));
        for intent in flood.into_iter().chain([trade]) {
            client.settled(intent);
        }
        assert_eq!(chain.count("overtaken"), 0);
        assert_eq!(chain.count("attached_tgas"), 12 * 7 + 10);
    }

    fn gas_follows_the_settlement(&self) {
        let Self { chain, client, .. } = self;
        let before = chain.count("transactions");
        // This exceeds the first key's allowance.
        client.assert_settles(&self.withdrawals(3));
        self.market
            .nodes
            .wait_for_line("relayer", "NotEnoughAllowance");
        assert_eq!(chain.count("transactions"), before + 1);
        self.assert_fails_without_gas(&self.withdrawals(9), "but the limit is 900");

        chain.set_conditions(&json!({ "extra_tgas": 10 }));
        client.assert_settles(&self.gift());
        assert_eq!(chain.count("transactions"), before + 3);
        chain.set_conditions(&json!({ "extra_tgas": 0 }));
    }

    fn other_settlements_leave_budget_for_trades(&self) {
        let reason = "gas budget for settlements other than trades";
        self.assert_fails_without_gas(&self.withdrawals(8), reason);
        self.client.settled(self.trade());
    }
}
