//! Tests write permissions (`require_writer_ticket`).

use {
    super::{
        alone, later,
        support::{
            groups::late, network_id, node, node_knowing, succeeds, tickets::Clerks, until, within,
        },
    },
    mosaik::{
        collections::{CollectionConfig, CollectionReader, Error, Map},
        groups::ConsensusConfig,
        tickets::Expiration,
    },
    std::time::Duration,
};

mosaik::collection!(Prices = Map<u8, char>, "prices", writer require_ticket: Clerks::only());

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declared_writer_ticket_is_part_of_the_id() {
    let node = node(network_id()).await;
    let open =
        |config: CollectionConfig| Map::<u8, char>::reader_with_config(&node, "prices", config);
    let declared = <Prices as CollectionReader>::reader(&node);
    let config = CollectionConfig::default();
    let clerks = open(config.clone().require_writer_ticket(Clerks::only()));
    assert_eq!(declared.group_id(), clerks.group_id());
    // The writer requirement is part of the collection's id.
    assert_ne!(declared.group_id(), open(config.clone()).group_id());
    let all = open(config.require_ticket(Clerks::only()));
    assert_ne!(declared.group_id(), all.group_id());
}

/// Returns the configuration for a late joiner whose forwarded writes time out quickly.
fn short_timeout() -> CollectionConfig {
    let forward_timeout = Duration::from_secs(1);
    super::config(ConsensusConfig {
        forward_timeout,
        ..late()
    })
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_writer_ticket_is_read_only() {
    let network = network_id();
    let first = node(network).await;
    first.discovery().add_ticket(Clerks::ticket(b"clerk"));
    let open = alone().require_writer_ticket(Clerks::only());
    let prices = Map::<u8, char>::writer_with_config(&first, "prices", open);
    within("online", prices.when().online()).await;
    succeeds("a write", prices.insert(1, 'a')).await;

    let second = node_knowing(network, &first).await;
    let open = later().require_writer_ticket(Clerks::only());
    let copy = Map::<u8, char>::writer_with_config(&second, "prices", open);
    until("it reads", || copy.get(&1) == Some('a')).await;
    let refused = within("an answer", copy.insert(1, 'b')).await;
    assert!(
        matches!(refused, Err(Error::NotAllowed((1, 'b')))),
        "{refused:?}"
    );
    second.discovery().add_ticket(Clerks::ticket(b"clerk"));
    let written = within("a write", copy.insert(1, 'c')).await;
    assert!(written.expect("it has a ticket now").applied());
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_with_a_missing_or_expired_ticket_are_not_applied() {
    let network = network_id();
    let first = node(network).await;
    first.discovery().add_ticket(Clerks::ticket(b"clerk"));
    let clerks = Clerks::only();
    let open = alone().require_writer_ticket(clerks.clone());
    let prices = Map::<u8, char>::writer_with_config(&first, "prices", open);
    within("online", prices.when().online()).await;
    succeeds("a write", prices.insert(1, 'a')).await;

    // The guest's own validator accepts the forged ticket, so only the leader can reject its
    // writes.
    let second = node_knowing(network, &first).await;
    second.discovery().add_ticket(Clerks::ticket(b"forged"));
    let anybody = Clerks::and_others(Expiration::Never);
    let open = short_timeout()
        .require_writer_ticket(anybody)
        .without_vote();
    let guest = Map::<u8, char>::writer_with_config(&second, "prices", open);
    assert_eq!(guest.group_id(), prices.group_id());
    until("it reads", || guest.get(&1) == Some('a')).await;
    assert!(within("an answer", guest.insert(1, 'x')).await.is_err());

    // Make the validator accept the guest's ticket until the guest has written once.
    let hour = chrono::Duration::hours(1);
    *clerks.others.lock().expect("nobody panics with it") =
        Expiration::At(chrono::Utc::now() + hour);
    second.discovery().add_ticket(Clerks::ticket(b"guest"));
    within("it may write", async {
        while guest.insert(1, 'b').await.is_err() {}
    })
    .await;
    *clerks.others.lock().expect("nobody panics with it") = Expiration::already_expired();
    within("it may not", async {
        while guest.insert(1, 'c').await.is_ok() {}
    })
    .await;
    let before = prices.get(&1);
    assert!(within("an answer", guest.insert(1, 'x')).await.is_err());

    let version = succeeds("a write", prices.insert(2, 'b')).await;
    within("it still follows", guest.when().reaches(version)).await;
    assert_eq!((prices.get(&1), guest.get(&1)), (before, before));
}
