//! Nodes that the members of a collection do not admit.

use {
    super::{
        alone, config,
        support::{
            groups::quick, network_id, node, node_knowing, nodes, tickets::Clerks, until, within,
        },
    },
    mosaik::{
        Network,
        collections::{CollectionConfig, Error, Lock, Map},
        groups::{ConsensusConfig, Event, Side},
    },
};

fn guarded(node: &Network, config: CollectionConfig) -> Map<u8, char> {
    Map::writer_with_config(node, "map", config.require_ticket(Clerks::only()))
}

async fn keep(node: &Network) -> Map<u8, char> {
    node.discovery().add_ticket(Clerks::ticket(b"clerk"));
    let map = guarded(node, alone());
    within("online", map.when().online()).await;
    map.insert(1, 'a').await.expect("it is written");
    map
}

// Guarantees: H1 to H4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_without_a_ticket_is_not_allowed_and_joins_once_it_has_one() {
    let network = network_id();
    let keeper = node(network).await;
    let kept = keep(&keeper).await;
    let guest = node_knowing(network, &keeper).await;
    let bootstrap_delay = testkit::seconds(3);
    let map = guarded(
        &guest,
        config(ConsensusConfig {
            bootstrap_delay,
            ..quick()
        }),
    );
    within("it stops waiting", map.when().online()).await;
    assert!(matches!(
        map.insert(1, 'x').await,
        Err(Error::NotAllowed((1, 'x')))
    ));
    assert!(matches!(map.refreshed().await, Err(Error::NotAllowed(()))));
    assert_eq!(map.status().refused_by, Some(keeper.local().id()));
    assert_eq!(guest.inspect().problems[0].kind, "not admitted");
    assert_eq!(map.status().lineage, None, "it has founded nothing");

    let mut events = map.events();
    guest.discovery().add_ticket(Clerks::ticket(b"clerk"));
    until("it reads", || map.get(&1) == Some('a')).await;
    map.insert(2, 'b').await.expect("it is admitted");
    crate::support::ends(&guest, "not admitted").await;
    until("it arrives", || kept.get(&2) == Some('b')).await;
    while let Ok(event) = events.try_recv() {
        assert!(
            !matches!(event, Event::Merged { .. }),
            "it founded after all"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_writer_is_blocked_while_a_member_refuses_it() {
    let nodes = nodes(network_id(), 2).await;
    let map = guarded(&nodes[0], alone());
    within("a lone node founds", map.when().online()).await;
    map.insert(1, 'x').await.expect("it is alone");

    let kept = keep(&nodes[1]).await;
    within("refused", map.when().refused()).await;
    assert!(matches!(
        map.insert(1, 'y').await,
        Err(Error::NotAllowed(_))
    ));
    assert_eq!(kept.get(&1), Some('a'));

    drop(kept);
    until("the member is gone", || map.status().refused_by.is_none()).await;
    map.insert(1, 'z').await.expect("it is alone again");
}

// Guarantees: H1 to H4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_by_peers_without_a_ticket_do_not_block_writes() {
    let nodes = nodes(network_id(), 2).await;
    let maps = [guarded(&nodes[0], alone()), guarded(&nodes[1], alone())];
    let refused = |event| matches!(event, Event::Refused { by: Side::Peer, .. }).then_some(());
    for map in &maps {
        crate::support::groups::event(&mut map.events(), refused).await;
    }
    for map in &maps {
        within("online", map.when().online()).await;
        map.insert(1, 'a').await.expect("it is written");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_for_a_lock_without_a_ticket_fails() {
    let nodes = nodes(network_id(), 2).await;
    let open = |node, config: CollectionConfig| {
        Lock::new_with_config(node, "lock", config.require_ticket(Clerks::only()))
    };
    nodes[0].discovery().add_ticket(Clerks::ticket(b"clerk"));
    let _kept = open(&nodes[0], alone());
    let refused = within("an answer", open(&nodes[1], super::later()).acquire()).await;
    assert!(matches!(refused, Err(Error::NotAllowed(()))), "{refused:?}");
}
