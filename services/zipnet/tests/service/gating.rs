//! Admission by tickets and by attestation.

use {
    crate::cluster::{Cluster, FAST, Note, Notes, config, key, public, take, within},
    futures::{StreamExt, future::join_all},
    mosaik::{
        Network,
        deployments::BindError,
        tdx::{CollateralStore, NetworkTdxExt, Tdx},
        tee::testing::{Publication, Vendor},
        tickets::{Expiration, Revocation, Revocations, Revoked},
    },
    std::time::SystemTime,
    zipnet::{Config, Entry, Error, Outcome, Role},
};

const ISSUER: u8 = 9;

fn admit(node: &Network, role: Role, issuer: u8) {
    let ticket = role.ticket(&key(issuer), &node.local().id(), Expiration::Never);
    node.discovery().add_ticket(ticket);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_holders_of_tickets_take_part_and_a_revocation_ends_that() {
    let cluster = Cluster::new(5).await;
    let revocations = Revocations::new();
    let clients = Role::Client.validator(&public(&[ISSUER])).unwrap();
    let config = config(&[1])
        .require_ticket(Role::Client, clients.with_revocations(revocations.clone()))
        .with_keys(Role::Reader, public(&[ISSUER]))
        .with_keys(Role::Aggregator, public(&[8]));
    let (nodes, stranger) = (&cluster.nodes[..4], &cluster.nodes[4]);

    let impostor = Notes::serve(stranger, &config, cluster.settings(2)).await;
    assert!(matches!(impostor, Err(Error::NotPinned(Role::Server))));
    for key in [None, Some(&key(1))] {
        let impostor = Notes::aggregate(stranger, &config, key);
        assert!(matches!(impostor, Err(Error::NotPinned(Role::Aggregator))));
    }
    let server = Notes::serve(&nodes[0], &config, cluster.settings(1))
        .await
        .unwrap();
    let _aggregator = Notes::aggregate(&nodes[1], &config, Some(&key(8))).unwrap();
    within("the server", server.ready()).await;

    // Neither a ticket from another issuer nor one for another role helps.
    admit(stranger, Role::Client, 7);
    admit(stranger, Role::Server, ISSUER);
    let (submit, read) = tokio::join!(
        Notes::submit(stranger, &config),
        Notes::read(stranger, &config)
    );
    for error in [submit.unwrap_err(), read.unwrap_err()] {
        assert!(
            matches!(&error, Error::Unavailable(why) if why.contains("rejected")),
            "{error}"
        );
    }

    admit(&nodes[1], Role::Reader, ISSUER);
    let mut read = Notes::read(&nodes[1], &config).await.unwrap().with_meta();
    let mut submitters = Vec::new();
    for node in nodes {
        admit(node, Role::Client, ISSUER);
        submitters.push(Notes::submit(node, &config).await.unwrap());
    }
    let mut participants = async |submitter: &mut zipnet::Submitter<Note>| {
        submitter.send(Note(1)).await.unwrap();
        match read.next().await {
            Some(Entry::Message {
                datum: Ok(Note(1)),
                record,
                ..
            }) => record.body.participants,
            other => panic!("{other:?}"),
        }
    };
    within("all four clients", async {
        while participants(&mut submitters[0]).await < 4 {}
    })
    .await;
    assert!(revocations.add(Revocation::of(Revoked::Peer(
        *nodes[3].local().id().as_bytes(),
    ))));
    within("the revocation", async {
        while participants(&mut submitters[0]).await > 3 {}
    })
    .await;
    submitters[3].send(Note(2)).await.unwrap();
    for _ in 0..5 {
        assert_eq!(
            within("a message", participants(&mut submitters[0])).await,
            3
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn attestation_pins_servers_and_clients_to_their_images() {
    const SERVER: [u8; 48] = [1; 48];
    const CLIENT: [u8; 48] = [2; 48];
    let (vendor, now) = (Vendor::new(), SystemTime::now().into());
    let collateral = CollateralStore::new(vendor.anchor());
    collateral
        .add(vendor.publish(&Publication::at(now)), now)
        .unwrap();
    let policy = |image| {
        Tdx::new()
            .require_rtmr2(image)
            .allow_unnamed_stages()
            .with_collateral(collateral.clone())
    };
    let config = Config::new("attested")
        .with_window(FAST)
        .with_committee_size(1)
        .allow_unsafe_resends()
        .require_tdx(Role::Server, policy(SERVER))
        .require_tdx(Role::Client, policy(CLIENT));
    let cluster = Cluster::new(5).await;
    for (node, image) in cluster
        .nodes
        .iter()
        .zip([SERVER, CLIENT, CLIENT, CLIENT, [3; 48]])
    {
        let device = vendor.device().with_rtmr(2, image);
        node.tdx().with_source(device).install_own_ticket().unwrap();
    }
    let (clients, other_image) = (&cluster.nodes[1..4], &cluster.nodes[4]);

    let impostor = Notes::serve(other_image, &config, cluster.settings(2))
        .await
        .unwrap();
    let misled = Notes::read(&clients[0], &config).await.unwrap_err();
    assert!(
        matches!(
            misled,
            Error::Bind(BindError::ServersRefused { .. }) | Error::Unavailable(_)
        ),
        "{misled}"
    );
    impostor.close().await;

    let _running = cluster.serve(&config, &[1]).await;
    let mut read = Notes::read(other_image, &config).await.unwrap().with_meta();
    let submitters = join_all(clients.iter().map(|node| Notes::submit(node, &config))).await;
    let mut submitter = submitters[0].as_ref().unwrap().clone();
    let (refused, receipt) = tokio::join!(
        Notes::submit(other_image, &config),
        within("a receipt", submitter.publish(Note(1)))
    );
    assert!(matches!(refused, Err(Error::Unavailable(_))));
    assert_eq!(receipt.unwrap().outcome, Outcome::Landed);
    assert_eq!(take(&mut read, 1).await[0].2, Note(1));
}
