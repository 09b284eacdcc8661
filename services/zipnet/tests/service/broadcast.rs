//! Submitting and reading.

use {
    crate::cluster::{Cluster, FAST, Note, Notes, config, take, within},
    core::time::Duration,
    futures::{StreamExt, future::join_all},
    mosaik::{UniqueId, deployments::BindError},
    std::collections::BTreeSet,
    zipnet::{Config, DatumType, Entry, Error, Outcome, ShuffleWindow, Untyped, Zipnet},
};

const ACME: zipnet::Config = zipnet::Config::new("acme.mainnet")
    .with_window(zipnet::ShuffleWindow::interactive())
    .with_init([0u8; 32])
    .allow_unpinned_servers()
    .allow_unsafe_resends();

#[test]
fn ids_have_their_golden_values() {
    let ids = [
        zipnet::UNIVERSE,
        zipnet::UNIVERSE.derive("submit"),
        Notes::deployment_id(&ACME),
    ];
    assert_eq!(
        ids.map(|id| hex::encode(id.as_bytes())),
        [
            "b82b6f3b4a1e53d2d56523f5a7b1974e3842ac37a068cc302286065a8853cf43",
            "0a533155b0e63cd2481125982244161c57fc7b3941ccc7b6ec2b23d6767534b9",
            "2c2d138310ffcea5c04acb89440e028052bfdb695204d0679cff3c030cc66430",
        ]
    );
}

#[test]
fn every_shared_setting_changes_the_id() {
    const KEY: &[[u8; 32]] = &[[1; 32]];
    let window = |change: fn(&mut ShuffleWindow)| {
        let mut window = ShuffleWindow::interactive();
        change(&mut window);
        ACME.with_window(window)
    };
    let validator = || zipnet::Role::Client.validator(KEY).unwrap();
    let configs = [
        ACME,
        Config::new("acme.testnet"),
        ACME.with_init([1; 32]),
        ACME.with_epoch(1),
        ACME.with_safe_resends(),
        ACME.with_operator(KEY[0]),
        ACME.with_servers(KEY),
        ACME.with_committee_size(1),
        ACME.with_min_servers(2),
        ACME.with_retention(1),
        ACME.with_aggregators(KEY),
        ACME.with_client_issuers(KEY),
        ACME.with_reader_issuers(KEY),
        ACME.require_ticket(zipnet::Role::Client, validator()),
        ACME.require_ticket(zipnet::Role::Reader, validator()),
        window(|w| w.round_period *= 2),
        window(|w| w.min_participants += 1),
        window(|w| w.max_participants += 1),
        window(|w| w.fold_deadline *= 2),
        window(|w| w.round_deadline *= 2),
    ];
    let mut ids: BTreeSet<_> = configs.iter().map(Notes::deployment_id).collect();
    for (message_type, message_size) in [("test.note", 9), ("test.other", 8)] {
        let message_type = UniqueId::from(message_type);
        ids.insert(
            Untyped::new(
                ACME,
                DatumType {
                    message_type,
                    message_size,
                },
            )
            .deployment_id(),
        );
    }
    assert_eq!(ids.len(), configs.len() + 2);
    let local = ACME.with_max_attempts(1).follow_successors(false);
    assert_eq!(Notes::deployment_id(&local), Notes::deployment_id(&ACME));
}

// Guarantees: Z1
#[tokio::test(flavor = "multi_thread")]
async fn a_constant_configuration_works_on_the_universe_and_silent_clients_cover_the_sender() {
    let cluster = Cluster::new(4).await;
    let _running = cluster.serve(&ACME, &[1, 2, 3]).await;
    let network = &cluster.nodes[3];

    let strict = Config::new("acme.mainnet");
    assert_eq!(Notes::deployment_id(&strict), Notes::deployment_id(&ACME));
    for refused in [
        Notes::submit(network, &strict).await.err(),
        Notes::receipts(network, &strict).await.err(),
        Notes::read(network, &strict).await.err(),
    ] {
        assert!(
            matches!(refused, Some(Error::UnpinnedServers)),
            "{refused:?}"
        );
    }

    let mut submit = Zipnet::<Note>::submit(network, &ACME).await.unwrap();
    // The node's running client does not lend its waiver to another handle.
    let refused = Notes::submit(network, &strict).await;
    assert!(matches!(refused, Err(Error::UnpinnedServers)));
    let mut receipts = Zipnet::<Note>::receipts(network, &ACME).await.unwrap();
    let mut read = Zipnet::<Note>::read(network, &ACME)
        .await
        .unwrap()
        .with_meta();
    let id = submit.send(Note(7)).await.unwrap();
    let untyped = Untyped::new(ACME, DatumType::of::<Note>());
    let mut same_client = untyped.submit(network).await.unwrap();
    let refused = same_client.send(vec![0; 9].into()).await;
    assert!(matches!(
        refused,
        Err(Error::WrongSize {
            expected: 8,
            actual: 9
        })
    ));
    // The message is sent even though its submitter is gone.
    drop((submit, same_client));

    let _silent = join_all(
        cluster.nodes[..2]
            .iter()
            .map(|node| Notes::submit(node, &ACME)),
    )
    .await;
    let receipt = within("the receipt", receipts.next()).await.unwrap();
    assert_eq!(
        (receipt.submission_id, receipt.outcome),
        (id, Outcome::Landed)
    );
    let Some(Entry::Message {
        datum,
        slot,
        record,
        ..
    }) = within("the message", read.next()).await
    else {
        panic!("no message");
    };
    assert_eq!(
        (datum, slot, record.body.round),
        (Ok(Note(7)), receipt.slot, receipt.round)
    );
    assert_eq!(
        (record.body.participants, record.body.messages.len()),
        (3, 1)
    );
    assert_eq!(record.signatures.len(), 3);

    let Cluster { mut nodes, .. } = cluster;
    nodes.remove(3).close().await;
    assert!(
        within("the end of the receipts", receipts.next())
            .await
            .is_none()
    );
    assert!(
        within("the end of the messages", read.next())
            .await
            .is_none()
    );
}

// Guarantees: Z1
#[tokio::test(flavor = "multi_thread")]
async fn with_16_clients_two_readers_get_every_message_once_in_one_order() {
    let rounds = if testkit::all_variations() { 200 } else { 40 };
    let cluster = Cluster::new(16).await;
    let config = config(&[1, 2, 3]).with_window(ShuffleWindow {
        round_period: Duration::from_millis(100),
        fold_deadline: Duration::from_millis(20),
        ..FAST
    });
    let (servers, _first) = cluster.serve(&config, &[1, 2, 3]).await;
    let _second = Notes::aggregate(&cluster.nodes[3], &config, None).unwrap();
    let mut live = Notes::read(&cluster.nodes[4], &config)
        .await
        .unwrap()
        .with_meta();

    let talk = async |(client, node): (u64, _)| {
        let mut submitter = Notes::submit(node, &config).await.unwrap();
        let mut landed = Vec::new();
        while servers[0].published_round() < rounds {
            let note = Note(client << 32 | landed.len() as u64);
            let receipt = within("a receipt", submitter.publish(note)).await.unwrap();
            assert_eq!(receipt.outcome, Outcome::Landed);
            landed.push((0, receipt.round, note));
        }
        assert!(!landed.is_empty());
        (landed, submitter)
    };
    let clients = join_all((0..).zip(&cluster.nodes).map(talk)).await;
    let landed: BTreeSet<_> = clients
        .iter()
        .flat_map(|(landed, _)| landed.clone())
        .collect();

    // A last message shows that nothing follows the others.
    let mut last = clients[0].1.clone();
    within("the last receipt", last.publish(Note(u64::MAX)))
        .await
        .unwrap();
    let mut late = Notes::read_from(&cluster.nodes[5], &config, 0)
        .await
        .unwrap()
        .with_meta();
    let mut read = take(&mut live, landed.len() + 1).await;
    assert_eq!(read, take(&mut late, landed.len() + 1).await);
    assert_eq!(read.pop().unwrap().2, Note(u64::MAX));
    assert_eq!(BTreeSet::from_iter(read), landed);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_windows_of_one_name_share_nodes_without_cross_talk() {
    let cluster = Cluster::new(3).await;
    let with_period = |ms| {
        let round_period = Duration::from_millis(ms);
        config(&[1, 2, 3]).with_window(ShuffleWindow {
            round_period,
            ..FAST
        })
    };
    let exchange = async |ms: u64| {
        let config = with_period(ms);
        let running = cluster.serve(&config, &[1, 2, 3]).await;
        let mut read = Notes::read(&cluster.nodes[0], &config)
            .await
            .unwrap()
            .with_meta();
        let talk = async |(number, node)| {
            let mut submitter = Notes::submit(node, &config).await.unwrap();
            submitter.send(Note(ms + number)).await.unwrap();
            submitter
        };
        let _submitters = join_all((0..).zip(&cluster.nodes).map(talk)).await;
        let notes = take(&mut read, 3).await.into_iter().map(|(.., note)| note);
        assert_eq!(
            notes.collect::<BTreeSet<_>>(),
            [0, 1, 2].map(|n| Note(ms + n)).into()
        );
        running
    };
    let _running = tokio::join!(exchange(150), exchange(200));

    let (third, other) = (
        with_period(300),
        Config::new("other").allow_unpinned_servers(),
    );
    let (third, other) = tokio::join!(
        Notes::submit(&cluster.nodes[1], &third),
        Notes::read(&cluster.nodes[1], &other)
    );
    let Err(Error::Bind(BindError::FingerprintMismatch { differing, .. })) = third else {
        panic!("{third:?}");
    };
    assert_eq!(differing, ["window.round_period"]);
    assert!(
        matches!(other, Err(Error::Bind(BindError::NotServed))),
        "{other:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_lower_minimum_rounds_continue_without_a_server_and_late_readers_see_a_gap() {
    let cluster = Cluster::new(3).await;
    let config = config(&[1, 2, 3]).with_min_servers(2).with_retention(40);
    let (mut servers, _aggregator) = cluster.serve(&config, &[1, 2, 3]).await;
    let submitters = join_all(
        cluster
            .nodes
            .iter()
            .map(|node| Notes::submit(node, &config)),
    )
    .await;
    let mut submitter = submitters[0].as_ref().unwrap().clone();
    let mut publish = async |number| {
        let receipt = within("a receipt", submitter.publish(Note(number)))
            .await
            .unwrap();
        assert_eq!(receipt.outcome, Outcome::Landed);
        receipt.round
    };
    publish(0).await;
    servers.remove(1).close().await;
    publish(1).await;
    let settings = cluster.settings(2);
    servers.push(
        Notes::serve(&cluster.nodes[1], &config, settings)
            .await
            .unwrap(),
    );
    within("the restarted server", servers[2].ready()).await;
    servers.remove(0).close().await;
    publish(2).await;

    loop {
        let late = Notes::read_from(&cluster.nodes[0], &config, 0)
            .await
            .unwrap();
        publish(3).await;
        if let Some(Entry::Gap { rounds, .. }) = within("an entry", late.with_meta().next()).await {
            assert_eq!(*rounds.start(), 1);
            break;
        }
    }
}
