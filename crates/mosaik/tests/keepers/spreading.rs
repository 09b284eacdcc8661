//! Leaders spread over the servers, and data over new ones. The state crate has the variations of the first.

use {
    super::{Running, Site, ready, steering::planned, three},
    crate::support::{machines::Tally, start_node, succeeds, until, within},
    core::time::Duration,
    mosaik::{
        Bytes, Digest, Network,
        collections::{Locks, Map},
        futures::future::join_all,
        groups::{Group, LeadershipPreference},
        keepers::{Cluster, Erasure, Role, Server},
        topics::{Start, Topic},
    },
    tokio::time::sleep,
};

pub(super) fn leads(node: &Network, prefix: &str) -> usize {
    let groups = node.inspect().groups.into_iter();
    groups
        .filter(|group| group.group.name.starts_with(prefix) && group.role == "leader")
        .count()
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn busy_groups_spread_after_a_backup_and_their_clients_notice_nothing() {
    use mosaik::network::control;
    let site = Site::new().await;
    let (servers, client) = (three(&site).await, site.client().await);
    let maps = ["busy map", "idle 1", "idle 2", "idle 3"]
        .map(|name| Map::<u8, u64>::client(&client, name));
    for map in &maps {
        succeeds("a write", map.insert(0, 0)).await;
    }
    let publisher = Topic::<u64>::new(&client, "busy topic").publisher();
    succeeds("an item", publisher.publish(0).send()).await;
    let locks = Locks::client(&client, "busy locks");
    let guard = succeeds("a lock", locks.acquire("held")).await;
    // Several writers keep the groups busy even if each write is slow.
    let load = join_all((0..8).map(async |writer: u8| {
        sleep(Duration::from_millis(100) * writer.into()).await;
        for round in 0..u64::MAX {
            let (written, published, (), ()) = tokio::join!(
                maps[0].insert(writer, round),
                publisher.publish(round).send(),
                async { drop(locks.acquire([writer]).await.unwrap()) },
                sleep(Duration::from_millis(800)),
            );
            written.unwrap();
            published.unwrap();
        }
    }));
    let check = async {
        let to = site.directory.file("backup");
        control::back_up(&site.directory.file("a"), &to, || true)
            .await
            .unwrap();
        assert_eq!(control::outside_the_cut(&to).unwrap(), Some(Vec::new()));
        while servers
            .iter()
            .any(|server| leads(&server.node, "busy") != 1)
        {
            sleep(Duration::from_millis(500)).await;
        }
    };
    tokio::select! {
        _ = load => unreachable!(),
        () = within("each server leads a busy group", check) => {}
    }
    assert_eq!(leads(&servers[0].node, "idle"), 3);
    assert!(guard.is_held());
    succeeds("the lease has lasted", guard.release()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_preferred_servers_share_the_groups_that_their_program_does_not_place() {
    let site = Site::new().await;
    let nodes = [("a", "us"), ("b", "eu/1"), ("c", "eu/2")].map(|(name, location)| {
        let builder = site.durable(name).with_role(Role::Server { copies: 3 });
        start_node(
            builder
                .with_location(location.parse().unwrap())
                .with_leader_location("EU".parse().unwrap()),
        )
    });
    let nodes = join_all(nodes).await;
    let join = |key: &str, reluctant: &[usize]| {
        [0, 1, 2].map(|at| {
            let preference = if reluctant.contains(&at) {
                LeadershipPreference::reluctant()
            } else {
                LeadershipPreference::Normal
            };
            nodes[at]
                .groups()
                .with_key(key)
                .with_state_machine(Tally::new(preference))
                .join()
        })
    };
    let shards = ["p", "q", "r", "s"].map(|key| join(key, &[]));
    let (placed, choosy) = (
        join("placed", &[]),
        [join("for b", &[2]), join("for c", &[1])],
    );
    until("the program has chosen a leader", || {
        for member in &placed[1..] {
            member.transfer_leadership(Some(nodes[0].local().id()));
        }
        placed[0].is_leader()
    })
    .await;
    let term = placed[0].status().term;
    let count = |at: usize| {
        shards
            .iter()
            .chain(&choosy)
            .filter(|members| members[at].is_leader())
            .count()
    };
    let leader = |members: &[Group<Tally>; 3]| members.iter().position(Group::is_leader);
    until("the groups are founded", || {
        choosy.iter().all(|members| leader(members).is_some())
    })
    .await;
    let founders = choosy.each_ref().map(leader);
    until("the leaders have spread", || {
        [0, 1, 2].map(count) == [0, 3, 3]
    })
    .await;
    assert_eq!(placed[0].status().term, term);
    for (at, members) in choosy.iter().enumerate() {
        assert!([founders[at], Some(at + 1)].contains(&leader(members)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blank_spare_copies_everything_and_the_server_that_it_replaced_supplies_items() {
    let site = Site::new().await;
    let start = |name| {
        Running::start(
            site.durable(name).with_role(Role::Server { copies: 1 }),
            Server::new(),
        )
    };
    let (old, client) = (start("old").await, site.client().await);
    let (topic, map) = (
        Topic::<Bytes>::new(&client, "blobs"),
        Map::<u8, Bytes>::client(&client, "values"),
    );
    let blob = |number| Bytes::from(vec![number; 100 << 10]);
    for number in 0..8 {
        succeeds("an item", topic.publisher().publish(blob(number)).send()).await;
        succeeds("a write", map.insert(number, blob(number))).await;
    }
    // A purge leaves snapshots, so the spare cannot take the items from the log.
    let cluster = Cluster::new(&client);
    succeeds("a purge", cluster.purge()).await;
    let new = start("new").await;
    let problems = new.node.inspect().problems;
    assert!(
        problems.iter().all(|problem| problem.kind != "not erased"),
        "{problems:?}"
    );
    let files = site.directory.file("new/topics");
    let files = files.read_dir().unwrap().next().unwrap().unwrap().path();
    let file = files.read_dir().unwrap().next().unwrap().unwrap().path();
    assert!(file.metadata().unwrap().len() > 800 << 10);

    // Stopping hands the votes over.
    Server::hand_over(&old.node).await;
    old.stop().await;
    assert_eq!(
        succeeds("a purge", cluster.purge()).await,
        Erasure::default()
    );
    let old = start("old").await;
    let id = Digest::from_bytes(*old.node.local().id().as_bytes());
    planned(&cluster, "the old server is a spare", |plan| {
        plan.servers
            .iter()
            .any(|server| server.id == id && !server.is_listed)
    })
    .await;
    std::fs::remove_file(&file).unwrap();
    let first = succeeds("an item", topic.reader(Start::First).next()).await;
    assert!(first.unwrap().into_value() == blob(0));
    until("the file is back", || file.exists()).await;
    ready(&new.node).await;
    assert!(succeeds("a read", map.get(&7)).await == Some(blob(7)));
}
