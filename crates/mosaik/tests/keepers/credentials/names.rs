//! Who decides a collection's name and types, and so which grants cover it.

use {
    super::{
        super::kinds::{Kinds, Texts, fails},
        Secured, comes_to,
    },
    crate::support::succeeds,
    mosaik::{
        CollectionConfig, Network, StoreId,
        collections::{Lock, dynamic::Search},
        keepers::{Cluster, Right, Selection},
    },
};

/// Counts the objects that HTTP would choose from, and those that the tool would.
async fn choices(node: &Network, kinds: &Kinds) -> [usize; 2] {
    let listing = succeeds("a listing", Cluster::new(node).list(Selection::all())).await;
    let mut found = 0;
    for handle in &kinds.0 {
        let search = Search::new(node, handle.name, CollectionConfig::default());
        search.settled().await;
        found += search.results().len();
    }
    [listing.objects.len(), found]
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_service_that_may_write_chooses_the_types_of_an_unwritten_collection() {
    let (secured, _servers) = Secured::with_servers(1).await;
    secured.grant("reader", Right::Read, "*").await;
    secured.grant("owner", Right::Write, "*").await;
    let (reader, owner) = (
        secured.service("reader").await,
        secured.service("owner").await,
    );
    let read = Kinds::collections(&reader, &CollectionConfig::default());
    read.have(None).await;
    fails("lacks the right", Lock::client(&reader, "lock").acquire()).await;
    assert_eq!(choices(&owner, &read).await, [0, 0]);

    let owned = Kinds::collections(&owner, &CollectionConfig::default());
    owned.have(None).await;
    assert_eq!(choices(secured.admin(), &owned).await, [owned.0.len(); 2]);
    owned.write("first").await;
    read.have(Some("first")).await;
}

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prefix_covers_a_collection_once_any_client_has_passed_its_name() {
    const NAME: &str = "a/forgotten";
    let (secured, _servers) = Secured::with_servers(1).await;
    secured.grant("a", Right::Write, "a/*").await;
    let (node, forgotten) = (secured.service("a").await, || StoreId::from(NAME).unnamed());
    let write = async |node: &Network, store: StoreId| {
        Texts::client(node, store).insert(0, "tea".into()).await
    };
    fails("pass the name", write(&node, forgotten())).await;
    succeeds("a nameless map", write(secured.admin(), forgotten())).await;
    fails("pass the name", write(&node, forgotten())).await;

    succeeds("a write by name", write(&node, NAME.into())).await;
    succeeds("a write by id", write(&node, forgotten())).await;
    let replica = Texts::writer(&node, forgotten());
    comes_to(None, async || replica.insert(1, "milk".into()).await).await;
}
