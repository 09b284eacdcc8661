//! Tests that no single settlement, relayer or RPC server can stall a market.

use {
    crate::{
        account::{self, Account, USDC, transfer},
        chain::{Chain, SALT, sign},
        client::Status,
        market::Market,
        nodes::until,
        proxy::{Proxy, Step},
    },
    serde_json::json,
    std::{net::TcpListener, thread, time::Duration},
};

/// More than the `max_in_flight` of the tests' markets.
const HEAVY_MESSAGES: usize = 70;

#[test]
fn settlements_that_exceed_the_gas_limit_fail_and_hold_up_nothing() {
    let accounts = ["alice", "bob"].map(Account::named);
    let [alice, bob] = &accounts;
    let chain = Chain::start(&accounts);
    let mut market = Market::configured("heavy", "main", "simulated");
    let client = market.open(&chain, &chain.address, 0);
    let heavy = vec![json!({ "intent": "set_auth_by_predecessor_id", "enabled": true }); 160];
    let publish = |_| {
        let answer = client.publish_once(&alice.sign(account::nonce(SALT), &heavy));
        let hash = answer["result"]["intent_hash"].as_str();
        hash.unwrap_or_else(|| panic!("{answer}")).parse().unwrap()
    };
    client.assert_settles(&sign(alice, transfer(bob, USDC, 1)));
    let intents: Vec<_> = (0..HEAVY_MESSAGES).map(publish).collect();
    client.assert_settles(&sign(alice, transfer(bob, USDC, 1)));
    for intent in intents {
        let status = client.outcome(intent);
        assert!(
            matches!(&status, Status::Failed(why) if why.contains("Gas")),
            "{status:?}"
        );
    }
}

#[test]
fn a_relayer_that_cannot_send_hands_over_and_then_leaves_the_log_alone() {
    let accounts = ["alice", "bob"].map(Account::named);
    let [alice, bob] = &accounts;
    let chain = Chain::start(&accounts);
    let proxy = Proxy::start(&chain.address);
    let mut market = Market::configured("handover", "main", "simulated");
    let client = market.open(&chain, &proxy.address, 0);
    market.nodes.wait_for_line("relayer", "is active");

    let mut trap = proxy.trap(Step::Before("send_tx"));
    let publish = |amount| client.publish(&sign(alice, transfer(bob, USDC, amount)));
    let intents = [1, 2, 3].map(|amount| publish(amount).unwrap());
    trap.wait();
    // The standby's first server accepts connections and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = format!("{} {}", silent.local_addr().unwrap(), chain.address);
    market.start("standby", "relayer", &servers, &[chain.credentials(1)]);
    for intent in intents {
        assert_eq!(client.settled(intent), chain.executed()[&intent]);
    }
    market.nodes.wait_for_line("relayer", "cannot send");
    market.nodes.wait_for_line("relayer", "stands by");

    drop((trap, proxy));
    market
        .nodes
        .wait_for_line("relayer", "cannot read the chain");
    // Two relayers that contradict each other would do so every 2 s.
    let commands = || client.get("/state")["group"]["commands"].take();
    until("the log to stay idle", || {
        let before = commands();
        thread::sleep(Duration::from_secs(5));
        (commands() == before).then_some(())
    });
    assert!(client.get("/state")["chain"]["trouble"].is_null());
}
