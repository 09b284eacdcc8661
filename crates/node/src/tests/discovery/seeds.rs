//! Seeds without an id, and addresses that lead to another node than expected.

use {
    super::{close, fresh, known, long_timeout, node, until_met},
    crate::{Network, Preset},
    core::time::Duration,
    mosaik_peers::tickets::{Hs256, Jwt},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answering_at_a_seed_gives_a_node_no_trust() {
    let (id, other) = (fresh(), iroh::SecretKey::generate().public());
    let seed = node(id).await;
    let host = format!(
        "localhost:{}",
        seed.local().addr().ip_addrs().next().unwrap().port()
    );
    let builder = |id, seed: &str| {
        Network::builder(id)
            .with_preset(Preset::Isolated)
            .with_seed(seed.parse().unwrap())
    };
    for (builder, cause) in [
        (builder(fresh(), &host), "another name"),
        (builder(id, &format!("{other}@{host}")), "no connection"),
        (
            builder(id, &host).require_ticket(Jwt::with_key(Hs256::new([1; 32]))),
            "tickets",
        ),
    ] {
        let refusing = builder.build().await.unwrap();
        let problem = || {
            refusing
                .discovery()
                .seeds()
                .remove(0)
                .problem
                .unwrap_or_default()
        };
        let refused = async {
            while !problem().contains(cause) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        assert!(
            tokio::time::timeout(long_timeout(), refused).await.is_ok(),
            "{}",
            problem()
        );
        assert!(
            known(refusing.discovery()).is_empty() && refusing.discovery().silent_seeds().is_some()
        );
        refusing.close().await;
    }
    let joining = builder(id, &host).build().await.unwrap();
    until_met(joining.discovery(), 1).await;
    close([seed, joining]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_a_peer_is_reached_although_other_nodes_have_its_old_addresses() {
    let id = fresh();
    let mut nodes = Vec::new();
    for _ in 0..5 {
        nodes.push(node(id).await);
    }
    let all: Vec<_> = nodes
        .iter()
        .flat_map(|node| node.local().addr().addrs)
        .collect();
    for peer in &nodes {
        let dialler = node(id).await;
        dialler
            .discovery()
            .sync_with(peer.local().addr().with_addrs(all.clone()))
            .await
            .unwrap();
        dialler.close().await;
    }
    close(nodes).await;
}
