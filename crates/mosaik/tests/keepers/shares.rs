//! No client makes a server unready, or takes what the others need.

use {
    super::{
        Running, Site,
        kinds::{Texts, fails},
        problem, ready,
    },
    crate::support::succeeds,
    futures::{StreamExt, TryStreamExt, stream::FuturesUnordered},
    mosaik::keepers::{Cluster, Server},
    testkit::seconds,
    tokio::time::{sleep, timeout},
};

// Guarantees: R3, R4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_unwritten_nor_dropped_names_hold_a_slot() {
    let site = Site::new().await;
    let _server = Running::start(site.keeper("a", 1), Server::new().with_max_collections(1)).await;
    let client = site.client().await;
    let maps = ["a", "b", "c"].map(|name| Texts::client(&client, name));
    for map in &maps {
        assert!(succeeds("a read", map.is_empty()).await);
    }
    succeeds("a write", maps[0].insert(0, String::new())).await;
    fails("limit of 1", maps[1].insert(0, String::new())).await;
    succeeds("a drop", Cluster::new(&client).drop("a")).await;
    succeeds("a write", maps[2].insert(0, String::new())).await;
}

// Guarantees: R4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_fills_a_server_and_leaves_listings_unread_stops_no_other_reader() {
    let site = Site::new().await;
    let server = Running::start(site.keeper("a", 1), Server::new().with_max_bytes(7_000_000)).await;
    let (greedy, modest) = (site.client().await, site.client().await);
    let (large, small) = (
        Texts::client(&greedy, "large"),
        Texts::client(&modest, "small"),
    );
    succeeds("a write", small.insert(0, String::new())).await;
    for key in 0..12 {
        succeeds("a write", large.insert(key, "x".repeat(600_000))).await;
    }
    problem(&server.node, "exceed the limit").await;
    ready(&server.node).await;

    let mut listings: Vec<_> = (0..70).map(|_| large.entries()).collect();
    succeeds("a listing", listings[0].try_next()).await;
    let firsts: FuturesUnordered<_> = listings.iter_mut().map(StreamExt::next).collect();
    // Flow control may stop the client before it has all 64 that it can get.
    firsts.take(64).take_until(sleep(seconds(5))).count().await;
    let entry = timeout(seconds(10), small.entries().try_next()).await;
    assert!(matches!(entry, Ok(Ok(Some(_)))), "{entry:?}");
}
