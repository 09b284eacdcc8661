//! The feature level, as a program sees it.

use {
    super::{Running, Site},
    crate::support::succeeds,
    mosaik::keepers::{Cluster, Server},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_and_the_only_server_itself_can_finish_an_upgrade() {
    let site = Site::new().await;
    let server = Running::start(site.keeper("a", 1), Server::new()).await;
    for node in [&site.client().await, &server.node] {
        let level = succeeds("the level", Cluster::new(node).upgrade()).await;
        let supported: Vec<_> = level.servers.iter().map(|server| server.supports).collect();
        assert_eq!((level.current, supported), (2, vec![Some(2)]));
    }
}
