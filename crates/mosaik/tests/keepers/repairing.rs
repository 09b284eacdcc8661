//! Programs with the role `server:N`. The simulator has the planner's variations.

use {
    super::{Running, Site, problem, ready, steering::planned},
    crate::support::{start_node, succeeds, until, within},
    core::time::Duration,
    mosaik::{
        Network,
        collections::Map,
        futures::future::join_all,
        keepers::{Cluster, Role, Server},
        network::{NetworkBuilder, Preset},
    },
};

fn server(site: &Site, name: &str, copies: u32) -> NetworkBuilder {
    site.durable(name)
        .with_name(name)
        .with_role(Role::Server { copies })
}

/// A server that keeps one map, which no client has described.
struct Program {
    node: Network,
    orders: Map<u64, u64>,
}

impl Program {
    async fn start(builder: NetworkBuilder) -> Self {
        let node = start_node(builder).await;
        let orders = Map::writer(&node, "orders");
        within("online", orders.when().online()).await;
        ready(&node).await;
        Self { node, orders }
    }

    fn votes(&self) -> bool {
        self.orders
            .status()
            .voters()
            .any(|voter| voter.peer == self.node.local().id())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_spare_like_the_servers_replaces_one() {
    let site = Site::new().await;
    let hasty = |name| server(&site, name, 3).with_replace_after(Duration::from_secs(1));
    let mut servers = join_all(["a", "b", "c"].map(|name| Program::start(hasty(name)))).await;
    succeeds("a write", servers[0].orders.insert(1, 1)).await;
    servers.remove(0).node.close().await;

    let strays = [
        (
            server(&site, "five", 5),
            "has the role server:5, but the cluster keeps 3 copies",
        ),
        (server(&site, "plain", 3), "has not opened group"),
        (site.keeper("keeper", 3), "not one of the 3 keepers"),
    ];
    let _strays = join_all(strays.map(async |(builder, cause)| {
        let stray = start_node(builder).await;
        assert!(problem(&stray, cause).await.is_error);
        assert!(Server::check_ready(&stray).is_err());
        stray
    }))
    .await;
    until("the leader says why it waits", || {
        let mut problems = servers
            .iter()
            .flat_map(|server| server.node.inspect().problems);
        problems.any(|problem| {
            problem.kind == "repair waits"
                && problem.detail.contains("does not have the role server:3")
        })
    })
    .await;
    for server in &servers {
        assert_eq!(Server::check_ready(&server.node), Ok(()));
    }

    let new = Program::start(hasty("d")).await;
    assert!(new.votes(), "a server is ready only after the repair");
    servers.remove(0).node.close().await;
    succeeds("a write", new.orders.insert(2, 2)).await;
    assert_eq!(new.orders.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_voters_close_at_once_beside_as_many_spares() {
    for copies in [1, 3] {
        let site = Site::new().await;
        let start = |number: u32| Program::start(server(&site, &number.to_string(), copies));
        let voters = join_all((0..copies).map(start)).await;
        succeeds("a write", voters[0].orders.insert(1, 1)).await;
        let spares = join_all((copies..2 * copies).map(start)).await;
        assert!(!spares.iter().any(Program::votes));

        join_all(voters.into_iter().map(async |Program { node, orders }| {
            node.close().await;
            drop(orders);
        }))
        .await;
        assert!(spares.iter().all(Program::votes));
        succeeds("a write", spares[0].orders.insert(2, 2)).await;
        assert_eq!(spares[0].orders.len(), 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_unpinned_triples_report_each_other_and_take_none_of_the_others_servers() {
    let site = Site::new().await;
    let start = |name| {
        let builder = server(&site, name, 3).with_replace_after(Duration::from_secs(1));
        Running::start(builder, Server::new())
    };
    let older = join_all(["a", "b", "c"].map(start)).await;
    let client = site.client().await;
    let orders = Map::<u64, u64>::client(&client, "orders");
    succeeds("a write", orders.insert(1, 1)).await;
    join_all(older.into_iter().map(Running::stop)).await;
    let younger = join_all(["d", "e", "f"].map(start)).await;
    let mut older = join_all(["a", "b", "c"].map(start)).await;
    until("all report the other cluster", || {
        older.iter().chain(&younger).all(|server| {
            let mut problems = server.node.inspect().problems.into_iter();
            problems.any(|problem| problem.kind == "second cluster")
        })
    })
    .await;
    until("the younger cluster is not ready", || {
        younger
            .iter()
            .all(|server| Server::check_ready(&server.node).is_err())
    })
    .await;

    older.remove(0).stop().await;
    planned(&Cluster::new(&client), "the repair waits", |plan| {
        plan.summary.ends_with("there is no spare")
    })
    .await;
    assert_eq!(succeeds("a read", orders.get(&1)).await, Some(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_voter_hands_over_objects_that_are_created_while_it_stops() {
    let site = Site::new().await;
    let old = Running::start(server(&site, "a", 1), Server::new()).await;
    let _new = Running::start(server(&site, "b", 1), Server::new()).await;
    let client = site.client().await;
    let map = |number: u64| Map::<u64, u64>::client(&client, format!("map{number}").as_str());
    let topic = |number: u64| mosaik::topics::Topic::<u64>::new(&client, &format!("topic{number}"));
    let create = async |number| {
        let publisher = topic(number).publisher();
        let map = map(number);
        let (inserted, published) = tokio::join!(map.insert(0, number), async {
            publisher.publish(number).await
        });
        (inserted.is_ok() && published.is_ok()).then_some(number)
    };
    assert!(create(0).await.is_some());
    let (created, ()) = tokio::join!(join_all((1..6).map(&create)), async {
        Server::hand_over(&old.node).await;
        old.stop().await;
    });
    for number in created.into_iter().flatten().chain([0]) {
        assert_eq!(succeeds("a read", map(number).get(&0)).await, Some(number));
        let mut reader = topic(number).reader(mosaik::topics::Start::First);
        assert_eq!(
            *succeeds("an item", reader.next()).await.unwrap().value(),
            number
        );
    }
}

#[tokio::test]
async fn a_server_is_healthy_only_once_it_is_ready() {
    let site = Site::new().await;
    let first = start_node(server(&site, "a", 2)).await;
    assert!(!first.inspect().is_healthy());
    let _second = start_node(server(&site, "b", 2)).await;
    until("the server is healthy", || first.inspect().is_healthy()).await;
    assert_eq!(Server::check_ready(&first), Ok(()));
}

#[tokio::test]
async fn settings_that_would_be_unsafe_or_ignored_are_refused() {
    let site = Site::new().await;
    assert_eq!(" Server : 3\r\n".parse(), Ok(Role::Server { copies: 3 }));
    let plain = || server(&site, "a", 3);
    // None of these nodes binds a socket.
    for (builder, cause) in [
        (plain().open().with_preset(Preset::Lan), "could gain a vote"),
        (
            plain().open().with_preset(Preset::Internet),
            "could gain a vote",
        ),
        (
            plain()
                .open()
                .with_addresses(["0.0.0.0:0".parse().unwrap()]),
            "could gain a vote",
        ),
        (
            plain()
                .open()
                .with_external_address("192.0.2.1:1".parse().unwrap()),
            "could gain a vote",
        ),
        (
            plain().with_replace_after(Duration::ZERO),
            "at least one second",
        ),
        (
            site.keeper("a", 3)
                .with_replace_after(Duration::from_secs(5)),
            "no effect",
        ),
        (server(&site, "a", 16), "1 to 15"),
    ] {
        let error = Box::pin(builder.build()).await.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}
