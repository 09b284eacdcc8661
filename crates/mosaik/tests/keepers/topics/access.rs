//! Tickets for publishing and reading.

use {
    super::{Running, Site, job, publish, read},
    crate::support::{start_node, succeeds, tickets::Clerks, within},
    mosaik::{
        SecretKey,
        keepers::{Role, Server},
        topics::{self, Config, Error, Start, Topic},
    },
};

mosaik::topic!(Audit = u8, "audit", publisher require_ticket: Clerks::only());

async fn refused<T>(text: &str, operation: impl Future<Output = Result<T, Error>>) {
    let error = within(text, operation).await.err();
    assert!(
        matches!(&error, Some(Error::NotAllowed(why)) if why.contains(text)),
        "{text}: {error:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_rules_fail_closed_and_change_without_a_loss_of_items() {
    const TICKET: &str = "no valid ticket";
    let (site, key) = (Site::new().await, SecretKey::generate());
    let keeper = || {
        site.keeper("a", 1)
            .with_secret_key(key.clone())
            .with_keeper_ids([key.public()])
    };
    let server = Running::start(keeper(), Server::new().with_validator(Clerks::only())).await;
    let clerk = start_node(
        site.builder()
            .with_role(Role::Client)
            .with_keeper_ids([key.public()])
            .with_ticket(Clerks::ticket(b"clerk")),
    )
    .await;
    let stranger = site.client().await;
    let (ours, theirs) = (
        Topic::<u8>::new(&clerk, "audit"),
        Topic::<u8>::new(&stranger, "audit"),
    );
    publish(&Audit::topic(&clerk), [1]).await;
    let mut reader = theirs.reader(Start::First);
    succeeds("reading is open", reader.next()).await;
    let greedy = Topic::<u8>::with_config(
        &stranger,
        "audit",
        Config::default().with_max_bytes(1 << 10),
    );
    job(&mut greedy.worker("g"))
        .await
        .reject("secret")
        .await
        .unwrap();
    assert_eq!(ours.status().await.unwrap().max_bytes, 1 << 30);
    tokio::join!(
        refused(
            "would accept any node",
            Audit::publisher(&stranger).publish(2).send()
        ),
        refused(TICKET, theirs.publisher().publish(2).send()),
        refused(
            TICKET,
            theirs.configure(Config::default().without_tickets())
        ),
        refused(TICKET, theirs.reset_group("g", Start::Now)),
        refused(TICKET, theirs.delete()),
    );

    succeeds(
        "a dead letter",
        ours.dead_letters().reader(Start::First).next(),
    )
    .await;
    ours.configure(Config::default().require_ticket(Clerks::only()))
        .await
        .unwrap();
    publish(&ours, [2]).await;
    let (mut dead, mut worker) = (
        theirs.dead_letters().reader(Start::First),
        theirs.worker("g"),
    );
    tokio::join!(
        refused(TICKET, reader.next()),
        refused(TICKET, dead.next()),
        refused(TICKET, worker.next()),
        refused(
            "declares other access rules",
            Audit::publisher(&clerk).publish(3).send()
        ),
    );
    assert_eq!(topics::list(&stranger).await, Ok(Vec::new()));

    server.stop().await;
    let server = Running::start(keeper(), Server::new()).await;
    refused("lacks the topic's validator", theirs.status()).await;
    Audit::topic(&server.node)
        .configure(Config::default().without_tickets())
        .await
        .unwrap();
    assert_eq!(read(&theirs, Start::First).await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_for_workers_leaves_reading_open_and_protects_groups_and_dead_letters() {
    const TICKET: &str = "no valid ticket";
    let (site, key) = (Site::new().await, SecretKey::generate());
    let keeper = site
        .keeper("a", 1)
        .with_secret_key(key.clone())
        .with_keeper_ids([key.public()]);
    let server = Running::start(keeper, Server::new().with_validator(Clerks::only())).await;
    let clerk = start_node(
        site.builder()
            .with_role(Role::Client)
            .with_keeper_ids([key.public()])
            .with_ticket(Clerks::ticket(b"clerk")),
    )
    .await;
    let stranger = site.client().await;
    let (ours, theirs) = (Audit::topic(&clerk), Topic::<u8>::new(&stranger, "audit"));
    let shows = |text: &str| {
        server
            .node
            .inspect()
            .groups
            .iter()
            .any(|it| it.access == text)
    };
    publish(&ours, [1]).await;
    assert!(shows(
        "any node: read, work in any group; with tickets: publish, manage"
    ));
    let small = Topic::<u8>::with_config(
        &stranger,
        "audit.dead",
        Config::default().with_max_bytes(1 << 10),
    );
    succeeds("the dead letters", small.worker("g").online()).await;
    assert_eq!(
        ours.dead_letters().status().await.unwrap().max_bytes,
        1 << 30
    );

    let mut worker = theirs.worker("g");
    let held = job(&mut worker).await;
    ours.configure(
        Config::default()
            .require_publisher_ticket(Clerks::only())
            .require_worker_ticket(Clerks::only()),
    )
    .await
    .unwrap();
    assert!(shows(
        "any node: read; with tickets: publish, work in any group, manage"
    ));
    let (mut new, mut dead) = (theirs.worker("new"), small.worker("g"));
    tokio::join!(
        refused(TICKET, held.done()),
        refused(TICKET, new.online()),
        refused(TICKET, dead.next())
    );
    // This program states only the rule for publishers.
    publish(&ours, [2]).await;
    assert_eq!(read(&theirs, Start::First).await, [1, 2]);
    job(&mut ours.worker("billing")).await.done().await.unwrap();

    let rules = Config::default().require_reader_ticket(Clerks::only());
    ours.configure(rules.require_worker_ticket(Clerks::only()))
        .await
        .unwrap();
    assert!(shows(
        "any node: publish; with tickets: read, work in any group, manage; workers need a further ticket"
    ));
}
