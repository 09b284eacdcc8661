//! A machine with shards among the servers' objects.
#![cfg(unix)]

use {
    super::{
        Running,
        kinds::fails,
        launch,
        machines::{close, lists, names},
        ready,
        topics::one_server,
    },
    crate::{
        machines::shards::{Greeter, SHARDS, greet_all, have_heard, sharded},
        support::{succeeds, within},
    },
    mosaik::{
        groups::Halted,
        keepers::{Cluster, Selection, Server},
        machines::{Member, Outputs, Stopped},
        network::control,
    },
    testkit::seconds,
};

const ROWS: [&str; 4] = [
    "bank in use version 1, shard 0 of 4",
    "bank in use version 1, shard 1 of 4",
    "bank in use version 1, shard 2 of 4",
    "bank in use version 1, shard 3 of 4",
];

async fn open(server: &Running) -> Member<Greeter> {
    let member = Member::with_config(&server.node, "bank", &sharded(SHARDS)).unwrap();
    succeeds("online", member.online()).await;
    member
}

// Guarantees: M6, R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_shards_are_listed_restored_as_one_cut_and_dropped_together() {
    let (site, server, client) = one_server().await;
    let member = open(&server).await;
    let machine = member.with_timeout(seconds(60));
    greet_all(&machine, 1).await;
    // The backup may find the greetings on their way.
    site.back_up("a", "backup").await;
    greet_all(&machine, 2).await;
    lists(&client, &ROWS).await;
    server.stop().await;

    site.restore("backup", "restored").await;
    control::order_recovery(&site.directory.file("restored")).unwrap();
    let server = launch(site.keeper("restored", 1)).await;
    let member = open(&server).await;
    greet_all(&member.with_timeout(seconds(60)), 3).await;
    have_heard(&member, [8; 4]).await;
    assert_eq!(member.accept_loss().await, Ok(0));
    for index in 0..SHARDS {
        let mut outputs =
            Outputs::<u64>::of_shard(&client, "bank", &sharded(SHARDS), index).unwrap();
        assert!([1, 3].contains(&succeeds("an output", outputs.next()).await));
    }
    close(member, &server).await;

    let miscounted = Member::<Greeter>::with_config(&server.node, "bank", &sharded(8)).unwrap();
    let stopped = within("a refusal", miscounted.stopped()).await;
    assert!(
        matches!(stopped, Halted::Machine(Stopped::Shards { .. })),
        "{stopped:?}"
    );
    super::problem(&server.node, "shards 1-7: the servers have this machine").await;
    super::problem(&server.node, "no empty shard is created").await;
    super::problem(&server.node, "this server's program has `shards: 8`").await;
    let readiness = Server::check_ready(&server.node).unwrap_err();
    let told = format!("{readiness} {:?}", server.node.inspect().problems);
    assert!(!told.contains("mosaik drop"), "{told}");
    close(miscounted, &server).await;
    let member = open(&server).await;
    lists(&client, &ROWS).await;
    ready(&server.node).await;
    close(member, &server).await;

    let cluster = Cluster::new(&client);
    let doomed = succeeds("a listing", cluster.to_drop("bank".into())).await;
    assert!(doomed[0].type_name.contains(" of 4"), "{doomed:?}");
    fails(
        "only be dropped together",
        cluster.drop_listed(&doomed[1..4]),
    )
    .await;
    assert_eq!(
        names(&doomed)[3..],
        [
            "bank",
            "bank.outputs.0",
            "bank.outputs.1",
            "bank.outputs.2",
            "bank.outputs.3"
        ]
    );
    succeeds("a drop", cluster.drop("bank")).await;
    let listing = succeeds("a listing", cluster.list(Selection::all())).await;
    assert_eq!(listing.objects, []);
}
