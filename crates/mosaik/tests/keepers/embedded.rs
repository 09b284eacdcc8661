//! Programs that are keepers themselves.

use {
    super::{Site, problem, ready},
    crate::support::{start_node, succeeds, until, within},
    mosaik::{Network, collections::Map},
};

// Guarantees: K1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn durable_writers_become_keepers_by_a_rolling_restart() {
    let site = Site::new().await;
    let open = async |node: Network| {
        let map = Map::<u64, u64>::writer(&node, "orders");
        within("online", map.when().online()).await;
        (node, map)
    };
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        nodes.push(open(start_node(site.durable(name)).await).await);
    }
    let lineage = nodes[0].1.status().lineage;
    for (name, key) in ["a", "b", "c"].into_iter().zip(0..) {
        let (node, map) = nodes.remove(0);
        until("all vote", || map.status().can_lose == Some(1)).await;
        succeeds("a write", map.insert(key, key)).await;
        node.close().await;
        nodes.push(open(start_node(site.keeper(name, 3)).await).await);
        if key == 0 {
            assert!(!problem(&nodes[2].0, "1 of 3 keepers").await.is_error);
        }
    }
    for (node, map) in &nodes {
        ready(node).await;
        assert_eq!((map.len(), map.status().lineage), (3, lineage));
    }

    let client = site.client().await;
    let group = client.groups().with_key("machine").join();
    assert!(
        problem(&client, "a state machine of its own")
            .await
            .remedy
            .contains("without_keepers")
    );
    let _kept: Vec<_> = nodes
        .iter()
        .map(|(node, _)| node.groups().with_key("machine").join())
        .collect();
    within("the keepers run the machine", group.when().online()).await;
    let exempt = client.groups().with_key("exempt").without_keepers().join();
    within("the client leads", exempt.when().is_leader()).await;

    let (stranger, map) = open(start_node(site.builder()).await).await;
    let is_reported = |node: &Network| {
        node.inspect()
            .problems
            .iter()
            .any(|it| it.kind == "writer without a role")
    };
    until("a warning", || {
        nodes.iter().any(|(node, _)| is_reported(node))
    })
    .await;
    assert_eq!(map.status().voters().count(), 3);
    stranger.close().await;
    for (node, _) in &nodes {
        crate::support::ends(node, "writer without a role").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keepers_that_disagree_on_their_number_found_nothing() {
    let site = Site::new().await;
    let first = start_node(site.keeper("a", 2)).await;
    let wrong = start_node(site.keeper("b", 3)).await;
    assert!(problem(&first, "declares 2 keepers, but").await.is_error);
    wrong.close().await;
    let second = start_node(site.keeper("b", 2)).await;
    ready(&second).await;
    // Another id would open an empty registry beside the stored one.
    assert_eq!(
        second.inspect().groups[0].group.id.to_string(),
        "80009a907dcc41e95eef7683eed2e71ff6ecab36b3b24e89a202fbb6e3b1c8de"
    );
    let further = start_node(site.keeper("c", 2)).await;
    assert!(problem(&further, "not one of the 2 keepers").await.is_error);
}
