//! The topic that all shards of a machine feed.
#![cfg(unix)]

use {
    super::{
        Running, Site,
        kinds::fails,
        machines::{close, names},
        problem, three,
        topics::one_server,
    },
    crate::{
        machines::{
            payer::{Payer, Payout, pay, payouts},
            shards::{KEYS, SHARDS, sharded},
        },
        support::{network_id, node, start_node, succeeds, tickets::Clerks, until, within},
    },
    core::ops::Range,
    futures::future::join_all,
    mosaik::{
        keepers::{Cluster, Role, Selection, Server},
        machines::{Config, Error, Member},
        network::NetworkBuilder,
        topics::{self, Start, Topic, WhenFull},
    },
    std::collections::BTreeMap,
    testkit::seconds,
};

// Guarantees: M4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_gets_each_shards_outputs_once_and_in_order_across_failovers() {
    let site = Site::new().await;
    let (mut servers, client) = (three(&site).await, site.client().await);
    // A worker comes first, with limits that would lose outputs.
    let lossy = topics::Config::default()
        .with_max_bytes(1 << 10)
        .when_full(WhenFull::DropOldest);
    let topic = Topic::<Payout>::with_config(&client, "bank.payouts", lossy);
    let mut worker = topic
        .with_timeout(seconds(60))
        .worker("payer")
        .with_prefetch(32);
    succeeds("a worker", worker.online()).await;
    let open = |server: &Running| {
        Member::<Payer>::with_config(&server.node, "bank", &sharded(SHARDS)).unwrap()
    };
    let mut members: Vec<_> = servers.iter().map(open).collect();
    for member in &members {
        succeeds("online", member.online()).await;
    }
    for server in &servers {
        super::ready(&server.node).await;
    }
    let pay_all =
        |numbers: Range<u64>| join_all(KEYS.map(|key| pay(&client, key, numbers.clone())));
    pay_all(0..10).await;

    // The leader goes before it has recorded what the topic has.
    let leads = |member: &Member<Payer>| member.status().role == mosaik::groups::Role::Leader;
    until("a leader", || members.iter().any(leads)).await;
    let leader = members.iter().position(leads).unwrap_or_default();
    let (member, server) = (members.remove(leader), servers.remove(leader));
    let failing = async {
        drop(member);
        server.stop().await;
    };
    tokio::join!(failing, pay_all(10..20));
    pay_all(20..25).await;

    let mut next = BTreeMap::new();
    for _ in 0..25 * KEYS.len() {
        let job = succeeds("a job", worker.next()).await.unwrap();
        let (key, number) = job.value().clone();
        assert_eq!(job.key(), key.as_bytes());
        let expected = next.entry(key).or_insert(0);
        assert_eq!(number, *expected);
        *expected += 1;
        succeeds("an acknowledgement", job.done()).await;
    }
    let status = succeeds("a status", payouts(&client).status()).await;
    assert_eq!(status.next, 100);
    let forger = payouts(&client).publisher();
    let forged = forger.publish(("ada".to_owned(), 0)).send();
    fails("a machine's outputs", forged).await;
    for server in &servers {
        let problems = server.node.inspect().problems;
        assert!(
            problems
                .iter()
                .all(|problem| problem.kind != "rewound outputs")
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outputs_wait_for_a_topic_that_has_other_items_or_is_full_and_go_with_their_machine() {
    let (_site, server, client) = one_server().await;
    let (topic, cluster) = (payouts(&client), Cluster::new(&client));
    let foreign = topic.publisher();
    succeeds("an item", foreign.publish(("eve".to_owned(), 9)).send()).await;
    let member = Member::<Payer>::new(&server.node, "bank").unwrap();
    pay(&client, "ada", 0..1).await;
    problem(&server.node, "items that are not the machine's").await;
    succeeds("a drop", cluster.drop("bank.payouts")).await;
    let first = succeeds("an output", topic.reader(Start::First).next()).await;
    assert_eq!(first.unwrap().into_value(), ("ada".to_owned(), 0));

    // The topic holds fewer outputs than one page, and has no worker yet.
    let small = topics::Config::default().with_max_bytes(1 << 10);
    succeeds("a limit", topic.configure(small)).await;
    pay(&client, "ada", 1..60).await;
    problem(&server.node, "takes no outputs: the topic is full").await;
    let mut worker = topic.worker("payer");
    for number in 0..60 {
        let job = succeeds("a job", worker.next()).await.unwrap();
        assert_eq!(job.value().1, number);
        succeeds("an acknowledgement", job.done()).await;
    }
    drop(worker);

    // The machine has forgotten its early outputs, so it cannot fill a new topic again.
    succeeds("a drop", cluster.drop("bank.payouts")).await;
    pay(&client, "ada", 60..61).await;
    problem(&server.node, "has gone back").await;
    let mut reader = topic.reader(Start::First);
    while succeeds("an output", reader.next()).await.unwrap().1 != 60 {}

    close(member, &server).await;
    let doomed = succeeds("a listing", cluster.to_drop("bank".into())).await;
    assert_eq!(names(&doomed), ["bank", "bank.payouts"]);
    assert_eq!(doomed[0].outputs, ["payouts"]);
    succeeds("a drop", cluster.drop_listed(&doomed[..1])).await;
    let listing = succeeds("a listing", cluster.list(Selection::all())).await;
    assert_eq!(listing.objects, []);

    let roleless = node(network_id()).await;
    for (refused, text) in [
        (
            Member::<Payer>::new(&roleless, "bank").err(),
            "a server's role",
        ),
        (
            Member::<Payer<true>>::new(&server.node, "bank").err(),
            "dead letters",
        ),
    ] {
        let is_clear = matches!(&refused, Some(Error::Invalid(why)) if why.contains(text));
        assert!(is_clear, "{refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machines_ticket_rule_closes_the_topic_that_a_worker_has_created() {
    let site = Site::new().await;
    let guarded = |builder: NetworkBuilder| builder.require_keeper_ticket(Clerks::only());
    let keeper = guarded(site.keeper("a", 1)).with_ticket(Clerks::ticket(b"clerk"));
    let server = Running::start(keeper, Server::new().with_validator(Clerks::only())).await;
    let client = start_node(guarded(site.builder().with_role(Role::Client))).await;
    let mut worker = payouts(&client).worker("payer");
    succeeds("a worker", worker.online()).await;

    let rule = Config::default().require_ticket(Clerks::only());
    let member = Member::<Payer>::with_config(&server.node, "bank", &rule).unwrap();
    let bank = member.with_timeout(seconds(60));
    succeeds("a payout", bank.execute(("ada".to_owned(), 1)).send()).await;
    let mut own = payouts(&server.node).reader(Start::First);
    assert!(within("an output", own.next()).await.unwrap().is_some());
    fails("ticket", worker.next()).await;
}
