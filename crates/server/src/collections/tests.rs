//! Sends servers what a well-behaved client would refuse by itself.

use {
    crate::{Cluster, Grant, Right, Server},
    core::time::Duration,
    futures::future::join_all,
    mosaik_collections::{
        CollectionConfig, Error, PriorityQueue,
        machine::Packed,
        replicated::{Role, Typed},
    },
    mosaik_node::{Network, Preset},
    mosaik_peers::credentials::{Holder, Root},
    mosaik_primitives::Digest,
    mosaik_state::collections::{
        QueueOperation,
        snapshot::{Command, encode},
        succession::Transition,
    },
    std::fs,
    tokio::time::timeout,
};

// Guarantees: R5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_check_a_replica_that_ignores_their_refusals() {
    let (root, directory, id) = (
        Root::generate(),
        testkit::TempDir::new("refusals"),
        Digest::random(),
    );
    let builder = |holder: Holder| {
        let file = directory.path().join(Digest::random().to_string());
        fs::write(
            &file,
            root.issue(&holder, Duration::from_hours(1))
                .unwrap()
                .to_text(),
        )
        .unwrap();
        Network::builder(id)
            .with_preset(Preset::Isolated)
            .with_credentials_file(file)
    };
    let server = builder(Holder::Server)
        .with_role(crate::Role::Keeper { of: 1 })
        .with_data_dir(directory.path().join("data"))
        .build()
        .await
        .unwrap();
    let operate = |operation| Command::Operate(0, operation);
    let commands = [
        (
            "write",
            operate(QueueOperation::Clear),
            &[Right::Write, Right::Manage][..],
        ),
        (
            "work",
            operate(QueueOperation::Claim(1)),
            &[Right::Work, Right::Manage],
        ),
        (
            "merge",
            Command::RaiseTokens(9),
            &[Right::Write, Right::Manage],
        ),
        (
            "migrate",
            Command::Transition(Transition::Discard),
            &[Right::Manage],
        ),
        (
            "lift-the-limit",
            Command::Transition(Transition::Full(false)),
            &[],
        ),
    ];
    let check = async |right: Right| {
        let grant = Grant::new(&right.to_string(), right, &format!("{right}/*"));
        Cluster::new(&server).grant(&[grant]).await.unwrap();
        let client = builder(Holder::Service(right.to_string()))
            .build()
            .await
            .unwrap();
        client.discovery().dial(server.local().addr()).await;
        let open = |store: Digest| {
            PriorityQueue::<u8, u8, u8>::blueprint(store, CollectionConfig::default())
        };
        join_all(commands.iter().map(async |(name, command, sufficient)| {
            let replica =
                open(format!("{right}/{name}").as_str().into()).open(&client, Role::Writer);
            replica.when.online().await;
            let done = replica
                .group
                .execute(Packed(encode(command).unwrap().into()))
                .await;
            assert_eq!(done.is_ok(), sufficient.contains(&right), "{right}: {name}");
            assert_eq!(
                replica.refreshed().await.unwrap().as_u64() > 0,
                done.is_ok(),
                "{right}: {name}"
            );
        }))
        .await;
        let mut disguised = open("payroll".into());
        disguised.opening.name = Some(format!("{right}/x").into());
        assert!(matches!(
            disguised.open(&client, Role::Writer).when.unusable().await,
            Error::Denied(..)
        ));
    };
    tokio::select! {
        failed = Server::new().run(&server) => panic!("{failed:?}"),
        done = timeout(testkit::seconds(120), join_all([Right::Read, Right::Write, Right::Work, Right::Manage].map(&check))) => drop(done.unwrap()),
    }
}
