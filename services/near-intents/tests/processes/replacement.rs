//! Tests a market whose auctioneers lose their machines for good.

use {
    crate::{
        account::{Account, FUNDS, USDC, halves, transfer},
        chain::{Chain, sign},
        client::Status,
        market::{AUCTIONEERS, Market},
        nodes::until,
    },
    mosaik::{Digest, network::control},
    std::{collections::BTreeSet, fs},
    tokio::runtime::Runtime,
};

/// What a node with `--bind` prints once it has joined the network.
const STARTED: &str = "join with --peer";

/// Waits for the status that the README requires before a replacement, and returns the node's id.
fn wait_for_vote(runtime: &Runtime, market: &Market, name: &str) -> Digest {
    // Asking for the status would lock the directory of a node that has not started yet.
    market.nodes.wait_for_line(name, STARTED);
    let directory = market.directory.file(name);
    until("three running voters", || {
        let node = runtime.block_on(control::status(&directory)).unwrap();
        let group = node.groups.first()?;
        let members = group.members.iter();
        let voters: Vec<_> = members
            .filter(|member| member.standing == "voter")
            .collect();
        let is_whole = group.can_lose == Some(1)
            && voters.len() == AUCTIONEERS.len()
            && voters.iter().all(|voter| voter.silent_ms.is_none());
        let own = voters.iter().find(|voter| voter.is_self)?;
        is_whole.then_some(own.node)
    })
}

#[test]
fn a_market_survives_the_replacement_of_every_machine_of_its_auctioneers() {
    let accounts = ["alice", "bob"].map(Account::named);
    let [alice, bob] = &accounts;
    let (chain, runtime) = (Chain::start(&accounts), Runtime::new().unwrap());
    let mut market = Market::configured("replacement", "main", "simulated");
    market.shared.push("--bind=127.0.0.1:0".into());
    let client = market.open(&chain, &chain.address, 0);
    let give = || {
        let gift = client
            .publish(&sign(alice, transfer(bob, USDC, 1)))
            .unwrap();
        (gift, client.settled(gift))
    };
    let [first, second] = halves(1000);
    let pending = client.publish(&sign(alice, first)).unwrap();
    let mut gifts = vec![give()];
    let mut ids = BTreeSet::from(AUCTIONEERS.map(|name| wait_for_vote(&runtime, &market, name)));

    for name in AUCTIONEERS {
        market.nodes.kill(name);
        fs::remove_dir_all(market.directory.file(name)).unwrap();
        market.nodes.restart(name);
        gifts.push(give());
        assert!(ids.insert(wait_for_vote(&runtime, &market, name)));
    }

    // A new gateway can have its answers only from the new auctioneers.
    market.nodes.kill("gateway");
    let client = market.start_gateway(&chain.address, 100_000);
    market.nodes.kill(market.leader());
    client.assert_settles(&sign(bob, second));
    assert_eq!(client.settled(pending), chain.executed()[&pending]);
    for (gift, transaction) in gifts {
        assert_eq!(client.status(gift), Status::Settled(transaction));
    }
    assert_eq!(chain.balances(alice), [FUNDS[0] - 1004, FUNDS[1] + 999]);
}
