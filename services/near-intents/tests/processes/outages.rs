//! Tests a chain that is unreachable or limits its callers.

use {
    crate::{
        account::{Account, FUNDS, USDC, halves, transfer},
        chain::{Chain, sign},
        client::{Client, INTERNAL, Status},
        market::Market,
        nodes::until,
        proxy::{Proxy, Step},
    },
    serde_json::{Value, json},
};

#[test]
fn an_unreachable_chain_is_reported_and_loses_no_intent() {
    let accounts = ["alice", "bob"].map(Account::named);
    let [alice, bob] = &accounts;
    let chain = Chain::start(&accounts);
    let proxy = Proxy::start(&chain.address);
    let set_down = |down: bool| chain.set_conditions(&json!({ "down": down }));
    let gift = || sign(alice, transfer(bob, USDC, 1));

    set_down(true);
    let mut market = Market::configured("outages", "main", "simulated");
    let client = market.open(&chain, &proxy.address, 0);
    let early = gift();
    assert_outage_is_reported(&client, &early);
    set_down(false);
    client.assert_settles(&early);

    // The next outage meets one intent that is pending, and one whose transaction is on its way.
    let [first, second] = halves(1000);
    let pending = client.publish(&sign(alice, first)).unwrap();
    let mut trap = proxy.trap(Step::Before("send_tx"));
    let sent = client.publish(&gift()).unwrap();
    trap.wait();
    set_down(true);
    trap.release();
    let second = sign(bob, second);
    assert_outage_is_reported(&client, &second);
    let statuses = client.statuses(&[pending, sent]);
    assert_eq!(statuses, [Status::Pending, Status::Broadcast]);
    set_down(false);
    let mut intents = vec![pending, sent, client.publish(&second).unwrap()];
    until("the report to end", || {
        trouble(&client).is_null().then_some(())
    });

    // Each of these takes more than ten calls.
    chain.set_conditions(&json!({ "rate": 25 }));
    intents.extend((0..10).map(|_| client.publish(&gift()).unwrap()));
    for intent in intents {
        assert_eq!(client.settled(intent), chain.executed()[&intent]);
    }
    chain.set_conditions(&json!({ "rate": 0 }));
    assert_eq!(chain.balances(alice), [FUNDS[0] - 1012, FUNDS[1] + 999]);

    // The proxy now hangs up without an answer.
    drop(chain);
    assert_outage_is_reported(&client, &gift());
}

fn trouble(client: &Client) -> Value {
    client.get("/state")["chain"]["trouble"].take()
}

#[track_caller]
fn assert_outage_is_reported(client: &Client, signed: &Value) {
    // Before the report, the gateway may still accept an intent on its cached balances.
    until("a report of trouble", || {
        trouble(client).is_string().then_some(())
    });
    let answer = client.publish_once(signed);
    assert_eq!(answer["error"]["code"], INTERNAL, "{answer}");
    let message = answer["error"]["message"].as_str().unwrap();
    assert!(
        message.starts_with("internal: cannot read the chain: "),
        "{message}"
    );
    assert!(message.ends_with("; try again later"), "{message}");
}
