//! A name has one object of each kind that accepts writes.

use {
    super::{
        Running, Site,
        kinds::{Action, Kinds, Texts, fails, version},
        problem, ready,
        topics::one_server,
    },
    crate::support::{isolated, start_node, succeeds, tickets::Clerks, within},
    mosaik::{
        CollectionConfig, SecretKey,
        collections::{Error, Lock, Locks, Map},
        keepers::{Cluster, Role, Server},
        network::NetworkBuilder,
        topics::{Config, Topic},
    },
    serde::{Deserialize, Serialize},
};

fn migrating(from: u32, to: u32) -> CollectionConfig {
    version(to).migrating_from::<Texts, Texts>(version(from), Ok)
}

// Guarantees: R2, R4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_name_goes_to_its_first_writer_and_back_after_a_rollback() {
    let (site, server, client) = one_server().await;
    let other = site.client().await;
    let (old, new) = (
        Kinds::collections(&client, &version(1)),
        Kinds::collections(&other, &version(2)),
    );
    new.have(None).await;
    old.write("first").await;
    new.refuse(Action::Write("unseen"), "stranded data").await;
    let [old, new] = [old, new].map(|it| it.only(|name| name != "once"));
    for (from, to) in [(&old, &new), (&new, &old)] {
        from.clear().await;
        to.write("tea").await;
        from.refuse(Action::Write("unseen"), "stranded data").await;
        from.refuse(Action::Read, "stranded data").await;
        to.have(Some("tea")).await;
        ready(&server.node).await;
    }
}

// Guarantees: R2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_that_was_held_keeps_its_name() {
    let (_site, _server, client) = one_server().await;
    let one = [1, 2].map(|it| Lock::client_with_config(&client, "x", version(it)));
    let many = [1, 2].map(|it| Locks::client_with_config(&client, "x", version(it)));
    succeeds("online", one[1].online()).await;
    succeeds("online", many[1].online()).await;
    for guard in [
        succeeds("lock", one[0].acquire()).await,
        succeeds("locks", many[0].acquire("a")).await,
    ] {
        succeeds("release", guard.release()).await;
    }
    fails("two locks", one[1].try_acquire()).await;
    fails("two locks", many[1].try_acquire("a")).await;
}

// Guarantees: R2, R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn taking_or_dropping_a_name_needs_the_right_to_write_it() {
    let (site, key) = (Site::new().await, SecretKey::generate());
    let ruled = |it: NetworkBuilder| {
        it.with_keeper_ids([key.public()])
            .with_ticket(Clerks::ticket(b"clerk"))
    };
    let keeper = ruled(site.keeper("a", 1)).with_secret_key(key.clone());
    let _server = Running::start(keeper, Server::new().with_validator(Clerks::only())).await;
    let clerk = start_node(ruled(site.builder().with_role(Role::Client))).await;
    let stranger = site.client().await;
    let (ours, theirs) = (
        Cluster::new(&clerk).with_secret([7; 32]),
        Cluster::new(&stranger),
    );
    for (name, config, text) in [
        ("a", version(1).with_secret([7; 32]), "secret"),
        (
            "b",
            version(1).require_writer_ticket(Clerks::only()),
            "no valid ticket",
        ),
    ] {
        let map = Texts::client_with_config(&clerk, name, config);
        succeeds("a write", map.insert(0, String::new())).await;
        succeeds("emptied", map.clear()).await;
        fails(
            text,
            Texts::client(&stranger, name).insert(0, String::new()),
        )
        .await;
        fails(text, theirs.drop(name)).await;
        succeeds("a write", map.insert(0, String::new())).await;
        succeeds("a drop", ours.drop(name)).await;
    }
    let topic = Topic::<String>::with_config(
        &clerk,
        "t",
        Config::default().require_publisher_ticket(Clerks::only()),
    );
    succeeds("a topic", topic.publisher().online()).await;
    fails("no valid ticket", theirs.drop("t")).await;
    succeeds("a drop", ours.drop("t")).await;
}

// Guarantees: R2, R4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_private_copy_that_was_migrated_does_not_seal_the_servers_map() {
    let (site, server, client) = one_server().await;
    let map = Texts::client_with_config(&client, "x", version(1));
    succeeds("a write", map.insert(0, "real".to_owned())).await;
    for config in [version(1), migrating(1, 2)] {
        let alone = isolated(*client.network_id()).with_data_dir(site.directory.file("laptop"));
        let laptop = start_node(alone).await;
        let private = Texts::writer_with_config(&laptop, "x", config);
        within("online", private.when().online()).await;
        succeeds("a write", private.insert(0, "private".to_owned())).await;
        laptop.close().await;
    }
    let laptop = start_node(site.durable("laptop").with_role(Role::Client)).await;
    let _private = Texts::writer_with_config(&laptop, "x", migrating(1, 2));
    problem(&laptop, "the servers keep this name").await;
    succeeds("a write", map.insert(1, String::new())).await;
    assert_eq!(succeeds("a read", map.get(&0)).await.unwrap(), "real");
    ready(&server.node).await;
}

// Guarantees: R2, R3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_private_copy_outlasts_the_drop_of_its_namesake() {
    let (site, _server, client) = one_server().await;
    // The servers' map of version 1 is a predecessor, has lost its name, or was never written.
    let names = ["migrated", "emptied", "opened"];
    for name in names {
        let old = Texts::client_with_config(&client, name, version(1));
        succeeds("online", old.online()).await;
        if name != "opened" {
            succeeds("a write", old.insert(0, String::new())).await;
            succeeds("emptied", old.clear()).await;
        }
        let new = Texts::client_with_config(
            &client,
            name,
            if name == "migrated" {
                migrating(1, 2)
            } else {
                version(2)
            },
        );
        succeeds("online", new.online()).await;
        succeeds("a write", new.insert(0, "real".to_owned())).await;
    }
    let open = |node: &mosaik::Network| {
        names.map(|name| Texts::writer_with_config(node, name, version(1)))
    };
    let laptop =
        start_node(isolated(*client.network_id()).with_data_dir(site.directory.file("laptop")))
            .await;
    let maps = open(&laptop);
    for map in &maps {
        within("online", map.when().online()).await;
        succeeds("a write", map.insert(1, "private".to_owned())).await;
    }
    laptop.close().await;
    drop(maps);

    let laptop = start_node(site.durable("laptop").with_role(Role::Client)).await;
    let maps = open(&laptop);
    for map in &maps {
        let error = within("a refusal", map.when().unusable()).await;
        assert!(matches!(error, Error::NotKept(..)), "{error}");
    }
    laptop.close().await;
    drop(maps);
    for name in names {
        succeeds("a drop", mosaik::keepers::Cluster::new(&client).drop(name)).await;
    }

    let laptop = start_node(site.durable("laptop").with_role(Role::Client)).await;
    let _maps = open(&laptop);
    let cluster = mosaik::keepers::Cluster::new(&client);
    within("the servers adopt the copies", async {
        loop {
            let listing =
                succeeds("a listing", cluster.list(mosaik::keepers::Selection::all())).await;
            if listing
                .objects
                .iter()
                .filter(|it| it.entries == Some(1))
                .count()
                == names.len()
            {
                break;
            }
            tokio::time::sleep(testkit::seconds(1) / 10).await;
        }
    })
    .await;
    for name in names {
        let map = Texts::client_with_config(&client, name, version(1));
        assert_eq!(succeeds("a read", map.get(&1)).await.unwrap(), "private");
    }
}

// Guarantees: R2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_fills_an_id_that_had_lost_the_name() {
    let (site, _server, client) = one_server().await;
    let new = Texts::client_with_config(&client, "x", version(2));
    succeeds("a write", new.insert(0, String::new())).await;
    succeeds("emptied", new.clear()).await;
    // A handle that is opened while the other version has content is refused until its next handshake.
    let old = Texts::client_with_config(&client, "x", version(1));
    succeeds("a rollback", old.insert(0, "tea".to_owned())).await;
    let other = site.client().await;
    let new = Texts::client_with_config(&other, "x", migrating(1, 2));
    succeeds("the migration", new.online()).await;
    succeeds("a write", new.insert(1, String::new())).await;
    assert_eq!(succeeds("a read", new.get(&0)).await.unwrap(), "tea");
    assert!(within("a refusal", old.clear()).await.is_err());
}

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    id: u8,
}

#[derive(Clone, Serialize, Deserialize)]
struct Note {
    text: String,
}

// Guarantees: R2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_type_that_can_never_write_does_not_come_online() {
    let (_site, _server, client) = one_server().await;
    succeeds(
        "a write",
        Map::<u8, Order>::client(&client, "x").insert(0, Order { id: 1 }),
    )
    .await;
    fails("stranded data", Texts::client(&client, "x").online()).await;
    let online = within("a refusal", Map::<u8, Note>::client(&client, "x").online()).await;
    assert!(matches!(online, Err(Error::OtherType(..))), "{online:?}");
}
