//! Tests two markets in one network.

use {
    crate::{
        account::{Account, halves},
        chain::{Chain, sign},
        client::Status,
        market::{self, Market},
        nodes::until,
    },
    mosaik::UniqueId,
    near_intents_core::Wallet,
};

#[test]
fn markets_with_different_names_exchange_nothing() {
    let secret = UniqueId::from(market::network("two").as_str()).derive("user");
    let wallet = Wallet::from_secret(secret.as_bytes());
    let id = wallet.account().clone();
    let accounts = [
        Account::named("alice"),
        Account::named("bob"),
        Account { id, wallet },
    ];
    let [alice, bob, demo_user] = &accounts;
    let chain = Chain::start(&accounts);
    let mut markets = ["left", "right"].map(|name| Market::configured("two", name, "simulated"));
    let [left, right] = [0, 1].map(|index| markets[index].open(&chain, &chain.address, index));

    // The `user` role calls the auctioneers instead of a gateway.
    markets[0].start("user", "user", &chain.address, &[]);
    let streamed = until("the user's intent", || {
        let open = left.get("/state")["open"][0].clone();
        (open["who"] == demo_user.id.as_str())
            .then(|| open["id"].as_str().unwrap().parse().unwrap())
    });
    let [first, second] = halves(1000);
    let on_left = left.publish(&sign(alice, first)).unwrap();
    let on_right = right.publish(&sign(bob, second.clone())).unwrap();
    left.assert_settles(&sign(bob, second));
    let intents = [on_left, on_right, streamed];
    let settled = Status::Settled(chain.executed()[&on_left]);
    assert_eq!(
        left.statuses(&intents),
        [settled, Status::Unknown, Status::Pending]
    );
    assert_eq!(
        right.statuses(&intents),
        [Status::Unknown, Status::Pending, Status::Unknown]
    );
    for client in [left, right] {
        assert_eq!(client.get("/state")["group"]["voters"], 3);
    }
}

#[test]
fn a_node_warns_if_its_settings_leave_a_stored_market_unserved() {
    let (unused_rpc, warning) = ("127.0.0.1:0", "holds a market with other shared settings");
    let mut market = Market::configured("changed", "main", "simulated");
    market.start_auctioneers(unused_rpc);
    let leader = market.leader();
    for name in market::AUCTIONEERS {
        assert_eq!(market.nodes.said(name, warning), None);
        market.nodes.kill(name);
    }
    market.replace_in_config("window_ms = 300", "window_ms = 400");
    market.start_auctioneers(unused_rpc);
    market.nodes.wait_for_line(leader, warning);
}

#[test]
fn isolated_auctioneers_find_each_other_through_one_peer() {
    let mut market = Market::configured("peers", "main", "simulated");
    let mut options = ["--preset=isolated", "--bind=127.0.0.1:0"].map(str::to_owned);
    for name in crate::market::AUCTIONEERS {
        market.start(name, "auctioneer", "127.0.0.1:0", &options);
        let line = market.nodes.wait_for_line("0", "join with ");
        options[1] = line.replace("join with --peer ", "--peer=");
    }
    // The group forms only with all three.
    market.leader();
}
