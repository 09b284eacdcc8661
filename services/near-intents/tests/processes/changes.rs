//! Tests that the auction follows what happens on the chain without it.

use {
    crate::{
        account::{self, Account, FUNDS, NEAR, USDC, diff, halves, transfer},
        chain::{Chain, SALT, sign},
        client::{self, Client, Status},
        market::Market,
        nodes::until,
        proxy::{Proxy, Step},
    },
    mosaik::futures::{SinkExt, StreamExt},
    near_intents_core::{Hash, Salt},
    serde_json::{Value, json},
    std::slice,
    tokio::runtime::Runtime,
    tokio_websockets::Message,
};

struct World {
    chain: Chain,
    proxy: Proxy,
    client: Client,
    alice: Account,
    bob: Account,
    solver: Account,
}

#[test]
fn changes_and_failures_on_the_chain_are_followed() {
    let accounts = ["alice", "bob", "solver"].map(Account::named);
    let chain = Chain::start(&accounts);
    let proxy = Proxy::start(&chain.address);
    let mut market = Market::configured("changes", "main", "simulated");
    let [alice, bob, solver] = accounts;
    let world = World {
        client: market.open(&chain, &proxy.address, 0),
        chain,
        proxy,
        alice,
        bob,
        solver,
    };
    world.client.assert_settles(&world.gift(1));
    world.balances_fall_and_rise();
    world.keys_disappear_and_return();
    world.accounts_are_locked_and_unlocked();
    world.a_failed_transaction_uses_no_nonce();
    world.a_solver_that_moves_its_funds_is_suspended();
    world.the_fee_changes();
    world.the_salt_rotates();
}

impl World {
    fn gift(&self, amount: i128) -> Value {
        sign(&self.alice, transfer(&self.bob, USDC, amount))
    }

    fn balances_fall_and_rise(&self) {
        let Self {
            chain,
            client,
            alice,
            ..
        } = self;
        let [half, _] = halves(1000);
        let pending = client.publish(&sign(alice, half)).unwrap();
        chain.set_balance(alice, USDC, 100);
        let large = self.gift(101);
        client.assert_refused(&large, "insufficient balance");
        assert_fails(client, pending, "insufficient balance");
        client.assert_settles(&self.gift(100));
        chain.set_balance(alice, USDC, FUNDS[0]);
        client.assert_settles(&large);
    }

    fn keys_disappear_and_return(&self) {
        let Account { id, wallet } = &self.alice;
        let allow = |allowed: bool| {
            let key = wallet.public_key();
            let params = json!({ "account_id": id, "public_key": key, "allowed": allowed });
            self.chain.call("sim_set_key", &params);
        };
        let gift = self.gift(1);
        allow(false);
        let reason = "public key doesn't exist for account 'alice.near'";
        self.client.assert_refused(&gift, reason);
        allow(true);
        self.client.assert_settles(&gift);
    }

    fn accounts_are_locked_and_unlocked(&self) {
        let lock = |locked: bool| {
            let params = json!({ "account_id": self.alice.id, "locked": locked });
            self.chain.call("sim_lock", &params);
        };
        let gift = self.gift(1);
        lock(true);
        let reason = "account 'alice.near' is locked";
        self.client.assert_refused(&gift, reason);
        lock(false);
        self.client.assert_settles(&gift);
    }

    fn a_failed_transaction_uses_no_nonce(&self) {
        let Self {
            chain,
            client,
            alice,
            solver,
            ..
        } = self;
        let [wanted, offered] = halves(2000);
        let (signed, nonce) = (sign(alice, wanted), account::nonce(SALT));
        let intent = client.publish(&signed).unwrap();

        // The simulation has passed, so only the transaction meets the lock.
        let mut trap = self.proxy.trap(Step::Before("send_tx"));
        self.quote(intent, &solver.sign(nonce, slice::from_ref(&offered)))
            .unwrap();
        trap.wait();
        let lock = |locked: bool| {
            chain.call(
                "sim_lock",
                &json!({ "account_id": alice.id, "locked": locked }),
            )
        };
        lock(true);
        trap.release();
        assert_fails(client, intent, "is locked");
        lock(false);

        assert_eq!(client.publish(&signed), Ok(intent));
        let bonus = transfer(alice, NEAR, 1);
        self.quote(intent, &solver.sign(nonce, &[offered, bonus]))
            .unwrap();
        assert_eq!(client.settled(intent), chain.executed()[&intent]);
        assert_eq!(self.record(2), (0, false), "the solver was not at fault");
    }

    fn a_solver_that_moves_its_funds_is_suspended(&self) {
        let Self {
            chain,
            client,
            alice,
            solver,
            ..
        } = self;
        let [wanted, offered] = halves(3000);
        let signed = sign(alice, wanted);
        for fault in 1..=3 {
            let intent = client.publish(&signed).unwrap();
            // Move the funds before the simulation, and also after it.
            let method = ["send_tx", "simulate_intents"][fault as usize % 2];
            let mut trap = self.proxy.trap(Step::Before(method));
            self.quote(intent, &sign(solver, offered.clone())).unwrap();
            trap.wait();
            chain.set_balance(solver, NEAR, 0);
            trap.release();
            assert_fails(client, intent, "insufficient balance");
            assert_eq!(self.record(2 + fault), (fault, fault == 3));
            chain.set_balance(solver, NEAR, FUNDS[1]);
        }
        let intent = client.publish(&signed).unwrap();
        let why = self
            .quote(intent, &sign(solver, offered.clone()))
            .unwrap_err();
        assert!(why.contains("suspended"), "{why}");
        self.quote(intent, &sign(&self.bob, offered)).unwrap();
        client.settled(intent);
    }

    fn the_fee_changes(&self) {
        let Self {
            chain,
            client,
            alice,
            bob,
            ..
        } = self;
        let collector = Account::named("fees");
        let before = chain.balances(&collector);
        chain.call("sim_set_fee", &json!({ "fee": 10_000 }));
        let first = sign(alice, diff([(USDC, -1000), (NEAR, 990)]));
        let first = client.publish(&first).unwrap();
        client.assert_settles(&sign(bob, diff([(NEAR, -1000), (USDC, 990)])));
        client.settled(first);
        assert_eq!(chain.balances(&collector), before.map(|fees| fees + 10));
    }

    fn the_salt_rotates(&self) {
        let Self {
            chain,
            client,
            alice,
            bob,
            ..
        } = self;
        let gift = |salt| alice.sign(account::nonce(salt), &[transfer(bob, USDC, 1)]);
        let rotate = |salt: Salt, revoke: bool| {
            chain.call(
                "sim_set_salt",
                &json!({ "salt": salt, "revoke_previous": revoke }),
            );
        };
        let (second, third) = (Salt([2; 4]), Salt([3; 4]));
        client.assert_refused(&gift(second), "invalid salt");
        rotate(second, false);
        client.assert_settles(&gift(second));
        client.assert_settles(&gift(SALT));
        rotate(third, true);
        // Until the relayer's next poll, an intent with the revoked salt is accepted, and fails.
        let why = until("a refusal", || match client.publish(&gift(second)) {
            Ok(intent) => {
                assert_fails(client, intent, "invalid salt");
                None
            }
            Err(why) => Some(why),
        });
        assert_eq!(why, "invalid salt");
        client.assert_settles(&gift(third));
    }

    /// Offers a quote for a pending intent. Returns the reason if it is refused.
    fn quote(&self, intent: Hash, signed: &Value) -> Result<(), String> {
        let params = json!([{ "quote_id": intent, "quote_output": {}, "signed_data": signed }]);
        let request = client::request("quote_response", &params).to_string();
        let answer = Runtime::new().unwrap().block_on(async {
            let mut socket = self.client.connect().await;
            socket.send(Message::text(request)).await.unwrap();
            loop {
                if let Some(text) = socket.next().await.unwrap().unwrap().as_text() {
                    return serde_json::from_str::<Value>(text).unwrap();
                }
            }
        });
        if answer["result"] == "OK" {
            Ok(())
        } else {
            Err(answer.to_string())
        }
    }

    /// Waits until the page shows the solver's latest settlement, which is its `wins`th. Returns
    /// its faults, and whether it is suspended.
    fn record(&self, wins: u64) -> (u64, bool) {
        until("the solver's record", || {
            let state = self.client.get("/state");
            let mut solvers = state["solvers"].as_array().unwrap().iter();
            let record = solvers.find(|one| one["who"] == "solver.near" && one["wins"] == wins)?;
            let stage = state["settlements"][0]["state"].as_str();
            assert_eq!(record["quotes"], wins);
            let is_suspended = record["suspended_until_ms"].as_u64() > state["now_ms"].as_u64();
            matches!(stage, Some("settled" | "failed"))
                .then(|| (record["faults"].as_u64().unwrap(), is_suspended))
        })
    }
}

#[track_caller]
fn assert_fails(client: &Client, intent: Hash, reason: &str) {
    let outcome = client.outcome(intent);
    let is_expected = matches!(&outcome, Status::Failed(why) if why.contains(reason));
    assert!(is_expected, "{outcome:?}");
}
