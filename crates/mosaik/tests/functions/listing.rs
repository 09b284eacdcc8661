//! Tests that a node's own catalog entry is never behind what the program has done.

use {
    crate::support::{named_producer, network_id, node, tickets::Clerks, until},
    mosaik::Digest,
};

// The runtime has one thread, so no background task can run between a change and its check.
#[tokio::test]
async fn local_changes_are_in_the_catalog_when_the_call_returns() {
    let node = node(network_id()).await;
    let (discovery, id) = (node.discovery(), Digest::from("name"));
    let listed = || {
        let catalog = discovery.catalog();
        let local = catalog.local();
        assert_eq!(catalog.get_signed(&catalog.local_id()), Some(local));
        let sets = [local.functions(), local.streams(), local.tags()];
        (sets.map(|set| set.contains(&id)), local.tickets().len())
    };
    let handler = node
        .functions()
        .handler::<u8, u8, ()>()
        .with_function_id(id);
    let handler = handler.serve(|request, _| async move { Ok(request) });
    assert_eq!(listed(), ([true, false, false], 0));
    drop(handler);
    let producer = named_producer::<u8>(&node, "name");
    assert_eq!(listed(), ([false, true, false], 0));
    drop(producer);
    discovery.add_tags(core::iter::once_with(|| discovery.catalog()).map(|_| id));
    discovery.add_ticket(Clerks::ticket(b"clerk"));
    assert!(matches!(listed(), ([false, _, true], 1)));
    discovery.remove_tags(id);
    discovery.remove_tickets_of(Clerks::CLASS.into());
    assert!(matches!(listed(), ([false, _, false], 0)));
    // A new producer stays listed until it has looked for consumers, even if it is dropped.
    until("it is unlisted", || listed() == ([false; 3], 0)).await;
}
