//! Machines among the servers' objects: listing, dropping, purging and restoring them.
#![cfg(unix)]

use {
    super::{
        Running, Site,
        drops::{PRIVATE, has_traces},
        kinds::fails,
        launch, problem, ready, three,
        topics::one_server,
    },
    crate::{
        machines::{
            bank::{NewBank, NewCommand, Receipt},
            converting::{Total, continuing},
            large, tally,
        },
        support::{isolated, start_node, succeeds, tickets::Clerks, unpacked, until, within},
    },
    core::time::Duration,
    mosaik::{
        Network,
        groups::Halted,
        keepers::{Cluster, Object, Role, Selection, Server, export_backup},
        machines::{ClientOf, Config, Error, Member, Outputs, Stopped},
        network::control,
        topics::{Start, Topic},
    },
    testkit::seconds,
};

fn open(server: &Running) -> Member<NewBank> {
    Member::new(&server.node, "bank").unwrap()
}

/// Returns the new balance, after a fee of 1.
async fn deposit(bank: &ClientOf<NewBank>, amount: u64) -> Option<u64> {
    let command = NewCommand::Deposit(PRIVATE.into(), amount);
    bank.with_timeout(seconds(60))
        .execute(command)
        .await
        .unwrap()
}

pub(super) fn names(objects: &[Object]) -> Vec<&str> {
    objects.iter().map(|object| &*object.name).collect()
}

/// Waits until `node` sees these machines.
pub(super) async fn lists(node: &Network, expected: &[&str]) {
    let cluster = Cluster::new(node);
    let row =
        |machine: &Object| format!("{} {} {}", machine.name, machine.state, machine.type_name);
    within(&format!("{expected:?}"), async {
        loop {
            let listing = cluster
                .list(Selection::all().with_kind("machine"))
                .await
                .unwrap();
            let mut rows: Vec<_> = listing.objects.iter().map(row).collect();
            rows.sort();
            if rows == expected {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

/// Closes a member, and waits until its server has left the group.
pub(super) async fn close<M: mosaik::machines::Machine>(member: Member<M>, server: &Running) {
    drop(member);
    let is_open = || {
        server
            .node
            .inspect()
            .groups
            .iter()
            .any(|group| group.machine.is_some())
    };
    until("the member is closed", || !is_open()).await;
}

// Guarantees: R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_machine_is_dropped_with_its_outputs_and_no_absent_server_brings_it_back() {
    let site = Site::new().await;
    let (mut servers, client) = (three(&site).await, site.client().await);
    let mut members: Vec<_> = servers.iter().map(open).collect();
    let (cluster, bank) = (
        Cluster::new(&client),
        ClientOf::<NewBank>::new(&client, "bank"),
    );
    assert_eq!(deposit(&bank, 11).await, Some(10));
    let mut receipts = Outputs::<Receipt>::new(&client, "bank");
    assert_eq!(succeeds("a receipt", receipts.next()).await.balance, 10);
    lists(&client, &["bank in use version 2"]).await;
    until("a copy", || has_traces(&site, "c")).await;
    servers.pop().unwrap().stop().await;
    members.pop();

    for (member, server) in members.into_iter().zip(&servers) {
        fails("it is open on", cluster.drop("bank")).await;
        close(member, server).await;
    }
    lists(&client, &["bank unavailable "]).await;
    assert!(
        problem(&servers[0].node, "has not opened the machine")
            .await
            .is_error
    );
    assert!(Server::check_ready(&servers[0].node).is_err());
    let doomed = succeeds("a listing", cluster.to_drop("bank".into())).await;
    assert_eq!(names(&doomed), ["bank", "bank.outputs"]);
    assert_eq!(
        succeeds("a drop", cluster.drop("bank")).await.pending.len(),
        1
    );
    assert!(!has_traces(&site, "a") && !has_traces(&site, "b"));
    assert_eq!(
        succeeds("a listing", cluster.list(Selection::all()))
            .await
            .objects,
        []
    );

    ready(&servers[0].node).await;

    let _members: Vec<_> = servers.iter().map(open).collect();
    assert_eq!(deposit(&bank, 3).await, Some(2));
    let resumed = async {
        loop {
            match receipts.next().await {
                // The reader has read ahead while there was no topic.
                Err(Error::Unavailable(_)) => {}
                next => break next,
            }
        }
    };
    assert_eq!(within("a gap", resumed).await, Err(Error::Gap));
    assert_eq!(succeeds("a receipt", receipts.next()).await.balance, 2);

    // The server opens its stale copy before it can learn of the drop.
    let node = start_node(site.keeper("c", 3)).await;
    let stale = Member::<NewBank>::new(&node, "bank").unwrap();
    assert_eq!(
        within("the drop", stale.stopped()).await,
        Halted::Machine(Stopped::Dropped)
    );
    node.close().await;
    let server = launch(site.keeper("c", 3)).await;
    let member = open(&server);
    succeeds("online", member.online()).await;
    assert_eq!(member.query_local(PRIVATE.into()).await, Ok(2));
    ready(&server.node).await;
}

// Guarantees: M4, R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_is_purged_and_restored_but_not_exported() {
    let (site, server, client) = one_server().await;
    let (bank, cluster) = (open(&server), Cluster::new(&client));
    let mut receipts = Outputs::<Receipt>::new(&client, "bank");
    for balance in 1..=3 {
        deposit(&bank, 2).await;
        assert_eq!(
            succeeds("a receipt", receipts.next()).await.balance,
            balance
        );
        if balance == 1 {
            site.back_up("a", "backup").await;
        }
    }
    let file = |name| site.directory.file(name);
    let export = async |is_live, selection: Selection| {
        if is_live {
            cluster.export(selection, file("live")).await
        } else {
            export_backup(&file("backup"), &selection, &file("stored"))
        }
    };
    for is_live in [true, false] {
        fails("cannot hold a machine", export(is_live, "bank".into())).await;
        assert_eq!(
            names(&export(is_live, Selection::all()).await.unwrap()),
            ["bank.outputs"]
        );
    }

    bank.execute(NewCommand::Burn(PRIVATE.into()))
        .await
        .unwrap();
    assert!(has_traces(&site, "a"));
    bank.forget_history().await.unwrap();
    succeeds("a purge", cluster.purge()).await;
    assert!(!has_traces(&site, "a"));

    server.stop().await;
    site.restore("backup", "restored").await;
    control::order_recovery(&file("restored")).unwrap();
    let server = launch(site.keeper("restored", 1)).await;
    let bank = open(&server);
    let from = |position| Outputs::<Receipt>::new(&server.node, "bank").from(position);
    // The new history first ends before the reader's position, then at it, and then after it.
    for count in 1..=3 {
        deposit(&bank, 11).await;
        let mut reader = from(receipts.position());
        assert_eq!(within("a gap", reader.next()).await, Err(Error::Gap));
        for nth in 1..=count {
            reader = from(reader.position());
            assert_eq!(
                succeeds("a receipt", reader.next()).await.balance,
                1 + 10 * nth
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_that_forgets_the_conversion_starts_no_empty_machine() {
    let (site, server, client) = one_server().await;
    let plain = tally::group(&server.node)
        .with_state_machine_fn(tally::start)
        .join();
    within("online", plain.when().online()).await;
    succeeds("a command", plain.execute("four".into())).await;
    server.stop().await;
    let server = Running::start(site.keeper("a", 1), Server::new()).await;
    let member = continuing(&server.node);
    within("online", member.when().online()).await;
    lists(&client, &[]).await;
    succeeds("the conversion", member.convert()).await;
    lists(&client, &["total in use version 1"]).await;
    assert_eq!(member.query(()).await, Ok(tally::start().0 + 4));
    close(member, &server).await;

    let forgetful = Member::<Total>::new(&server.node, "total").unwrap();
    problem(&server.node, "no empty one is created").await;
    assert!(Server::check_ready(&server.node).is_err() && forgetful.version().is_none());
    succeeds("a drop", Cluster::new(&client).drop("total")).await;
    succeeds("online", forgetful.online()).await;
    assert_eq!(forgetful.query(()).await, Ok(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machines_ticket_rule_covers_its_outputs_its_listing_and_its_drop() {
    let site = Site::new().await;
    let guarded =
        |builder: mosaik::network::NetworkBuilder| builder.require_keeper_ticket(Clerks::only());
    let keeper = guarded(site.keeper("a", 1)).with_ticket(Clerks::ticket(b"clerk"));
    let server = Running::start(keeper, Server::new().with_validator(Clerks::only())).await;
    let client = start_node(guarded(site.builder().with_role(Role::Client))).await;
    let (cluster, rule) = (
        Cluster::new(&client),
        Config::default().require_ticket(Clerks::only()),
    );

    // The rule is added to a machine that is already listed, and has a topic.
    let member = open(&server);
    deposit(&member, 2).await;
    let topic = Topic::<Receipt>::new(&client, "bank.outputs");
    succeeds("an output", topic.reader(Start::First).next()).await;
    lists(&client, &["bank in use version 2"]).await;
    close(member, &server).await;
    let member = Member::<NewBank>::with_config(&server.node, "bank", &rule).unwrap();
    lists(&client, &[]).await;
    within("the topic is closed", async {
        while topic.status().await.is_ok() {}
    })
    .await;

    deposit(&member, 5).await;
    let mut receipts = Outputs::<Receipt>::with_config(&server.node, "bank", &rule);
    for balance in [1, 5] {
        assert_eq!(
            succeeds("a receipt", receipts.next()).await.balance,
            balance
        );
    }
    fails("ticket", topic.reader(Start::First).next()).await;
    fails("ticket", Outputs::<Receipt>::new(&client, "bank").next()).await;
    close(member, &server).await;
    fails("ticket", cluster.drop("bank")).await;
    succeeds("a drop", Cluster::new(&server.node).drop("bank")).await;

    // A new machine's topic has the rule from its start.
    let member = Member::<NewBank>::with_config(&server.node, "bank", &rule).unwrap();
    deposit(&member, 5).await;
    fails("ticket", topic.reader(Start::First).next()).await;

    let (_site, unguarded, _) = one_server().await;
    let refused = Member::<NewBank>::with_config(&unguarded.node, "bank", &rule);
    assert!(matches!(refused, Err(Error::Invalid(_))), "{refused:?}");
}

// Guarantees: R6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_on_a_released_server_is_listed_without_an_upgrade() {
    // That release's `mosaik server -n shop --data-dir a` wrote this directory, without any object.
    let directory = unpacked("server-a4585e67.tgz");
    let builder = isolated("shop".into()).with_role(Role::Keeper { of: 1 });
    let server = Running::start(builder.with_data_dir(directory.file("a")), Server::new()).await;
    let bank = open(&server);
    assert_eq!(deposit(&bank, 2).await, Some(1));
    lists(&server.node, &["bank in use version 2"]).await;
    assert_eq!(deposit(&bank, 2).await, Some(2));
}

#[tokio::test]
async fn a_server_answers_every_command_of_a_batch_with_large_outcomes() {
    let (_site, server, client) = one_server().await;
    let member = Member::<large::Archive>::new(&server.node, "bank").unwrap();
    succeeds("online", member.online()).await;
    large::check_outcomes(&client).await;
}
