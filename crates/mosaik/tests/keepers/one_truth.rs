//! No handle writes to a private copy of the servers' data, or to another cluster than its server's.
#![cfg(unix)]

use {
    super::{
        Running, Site,
        kinds::{Action, Kinds, Texts},
        problem,
    },
    crate::support::{start_node, within},
    mosaik::{
        CollectionConfig, Network,
        collections::Lock,
        keepers::{Role, Server},
        network::Preset,
    },
};

fn replicas(node: &Network, config: &CollectionConfig) -> Kinds {
    Kinds::collections(node, config).only(|name| !name.starts_with("remote"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writers_without_a_role_wait_for_the_stopped_servers_that_their_machine_has_used() {
    // Only the nodes with the local preset share a runtime directory, so the server is as if elsewhere.
    let (site, config) = (Site::new().await, CollectionConfig::default());
    let local = || site.builder().with_preset(Preset::Local);
    let server = Running::start(site.keeper("a", 1), Server::new()).await;
    let client = start_node(local().with_role(Role::Client)).await;
    replicas(&client, &config).write("tea").await;
    for name in ["lock", "exempt"] {
        let lock = Lock::new(&client, name);
        within("the lock is online", lock.when().online()).await;
    }
    client.close().await;
    server.stop().await;

    let node = start_node(local()).await;
    let (kinds, lock) = (replicas(&node, &config), Lock::new(&node, "lock"));
    let exempt = Lock::new_with_config(&node, "exempt", config.without_keepers());
    let unrelated = Texts::writer(&node, "unrelated");
    within("a refusal", lock.when().not_kept()).await;
    kinds
        .refuse(Action::Write("private"), "mosaik keeper forget")
        .await;
    assert!(problem(&node, "servers keep this name").await.is_error);
    within("a copy that was asked for", exempt.when().online()).await;
    within("another name", unrelated.when().online()).await;

    let _server = Running::start(site.keeper("a", 1), Server::new()).await;
    kinds.have(Some("tea")).await;
    assert!(mosaik::groups::forget_notes(&|id| id == *node.network_id()).unwrap());
}

// Guarantees: R1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_handles_of_a_server_without_a_majority_use_no_other_cluster() {
    let site = Site::new().await;
    let start = |name, of| Running::start(site.keeper(name, of), Server::new());
    start("older", 1).await.stop().await;
    let (own, peer) = tokio::join!(start("own", 2), start("peer", 2));
    tokio::join!(own.stop(), peer.stop());

    let _older = start("older", 1).await;
    let remote = |name: &str| name.starts_with("remote") || name == "topic";
    let client = site.client().await;
    let theirs = Kinds::all(&client).only(remote);
    theirs.write("theirs").await;
    let own = start_node(site.keeper("own", 2)).await;
    Kinds::all(&own)
        .only(remote)
        .refuse(Action::Write("ours"), "")
        .await;
    theirs.have(Some("theirs")).await;
}
