//! Tests transactions about which a node never gives a final answer.

use {
    crate::{
        account::{Account, FUNDS, USDC, transfer},
        chain::{Chain, SALT, sign},
        client::Status,
        market::Market,
    },
    near_intents_core::{Deadline, Nonce, Versioned},
    serde_json::json,
    std::time::{Duration, SystemTime},
};

/// The cases share one test, so that they wait for the relayer's timeout together.
#[test]
fn stuck_transactions_stop_nothing_and_fail_only_when_they_cannot_execute() {
    let accounts = ["alice", "bob", "carol"].map(Account::named);
    let [alice, bob, carol] = &accounts;
    let chain = Chain::start(&accounts);
    let mut market = Market::configured("answers", "main", "simulated");
    // Transfers get five of these slots.
    market.replace_in_config("max_in_flight = 64", "max_in_flight = 6");
    let client = market.open(&chain, &chain.address, 0);
    let gift = || transfer(&Account::named("sink"), USDC, 1);
    let publish = |from| client.publish(&sign(from, gift())).unwrap();

    let conditions =
        json!({ "strand": 3, "causeless": true, "hold_calls": true, "hold_final": true });
    chain.set_conditions(&conditions);
    let (stranded, unfunded) = (publish(alice), publish(bob));
    let deadline = SystemTime::UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(18);
    let (salt, deadline) = (SALT, Deadline::from_millis(deadline.as_millis() as u64));
    let nonce = Nonce::versioned(Versioned { salt, deadline }, [0; 15]);
    let expiring = client.publish(&alice.sign(nonce, &[gift()])).unwrap();
    chain.wait_for_count("stranded", 3);
    let queued = publish(bob);
    chain.wait_for_count("transactions", 1);
    chain.set_conditions(&json!({ "lose": true }));
    let lost = publish(carol);
    chain.wait_for_count("lost", 1);
    chain.set_balance(bob, USDC, 0);
    chain.set_balance(carol, USDC, 0);

    // Every slot and the only key are taken now.
    let behind = publish(alice);
    chain.wait_for_count("transactions", 3);
    for (intent, reason) in [(expiring, "deadline"), (lost, "insufficient balance")] {
        let status = client.outcome(intent);
        assert!(
            matches!(&status, Status::Failed(why) if why.contains(reason)),
            "{status:?}"
        );
    }
    // The contract has refused Bob's for longer than Carol's, and their key's nonce is spent too.
    let open = [unfunded, queued, stranded, behind];
    assert_eq!(client.statuses(&open), vec![Status::Broadcast; 4]);
    chain.set_balance(bob, USDC, FUNDS[0]);
    chain.set_balance(carol, USDC, FUNDS[0]);
    chain.set_conditions(&json!({ "hold_calls": false }));
    for intent in open {
        assert_eq!(client.settled(intent), chain.executed()[&intent]);
    }
    assert_eq!(chain.count("transactions"), 4);

    // Used nonces free the key, but do not show which transaction has used them.
    chain.set_conditions(&json!({ "untracked": true, "hold_final": false }));
    let untracked = [publish(alice), publish(alice)];
    chain.wait_for_count("transactions", 6);
    assert_eq!(client.statuses(&untracked), vec![Status::Broadcast; 2]);
    chain.set_conditions(&json!({ "untracked": false }));
    for intent in untracked {
        assert_eq!(client.settled(intent), chain.executed()[&intent]);
    }
}
