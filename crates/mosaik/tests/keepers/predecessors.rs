//! A migration that shuts readers out erases the content that they could still read.
#![cfg(unix)]

use {
    super::{
        Running, Site,
        drops::{PRIVATE, has_traces},
        kinds::Texts,
    },
    crate::support::{groups::quick, start_node, succeeds, tickets::Clerks, until, within},
    core::time::Duration,
    mosaik::{
        CollectionConfig,
        keepers::{Cluster, ObjectState, Role, Server},
        network::{NetworkBuilder, control},
    },
    tokio::time::sleep,
};

const INTERVAL: Duration = Duration::from_millis(100);

fn open() -> CollectionConfig {
    CollectionConfig::default().with_consensus(quick())
}

fn secret(text: &str) -> CollectionConfig {
    open().with_secret(format!("{text}: a secret of at least 32 characters"))
}

fn migrating(old: &CollectionConfig, new: &CollectionConfig) -> CollectionConfig {
    new.clone().migrating_from::<Texts, Texts>(old.clone(), Ok)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_erase_every_predecessor_that_is_less_protected_than_the_result() {
    let site = Site::new().await;
    let clerk = |builder: NetworkBuilder| {
        let builder = builder.require_keeper_ticket(Clerks::only());
        builder.with_ticket(Clerks::ticket(b"clerk"))
    };
    let server = Server::new().with_validator(Clerks::only());
    let _server = Running::start(clerk(site.keeper("a", 1)), server).await;
    let client = start_node(clerk(site.builder().with_role(Role::Client))).await;
    let cluster = Cluster::new(&client);
    let ticket = |config: CollectionConfig| config.require_ticket(Clerks::only());
    let for_writers = open().require_writer_ticket(Clerks::only());
    // Each name has these settings in turn, and then this many predecessors with content.
    let histories = [
        ("secret", vec![open(), secret("one")], 0),
        ("rotated", vec![secret("one"), secret("two")], 0),
        ("ticket", vec![secret("one"), ticket(secret("one"))], 0),
        (
            "chain",
            vec![open(), open().with_version(2), ticket(open())],
            0,
        ),
        (
            "version",
            vec![secret("one"), secret("one").with_version(2)],
            1,
        ),
        ("opened", vec![ticket(secret("one")), open()], 1),
        ("writers", vec![open(), for_writers], 1),
    ];
    let checks = histories.iter().map(async |(name, configs, kept)| {
        let first = Texts::client_with_config(&client, *name, configs[0].clone());
        succeeds(name, first.online()).await;
        succeeds(name, first.insert(0, "text".into())).await;
        for [old, new] in configs.array_windows() {
            let map = Texts::client_with_config(&client, *name, migrating(old, new));
            succeeds(name, map.online()).await;
            assert_eq!(succeeds(name, map.get(&0)).await.unwrap(), "text");
        }
        within(name, async {
            loop {
                let objects = cluster.list(*name).await.unwrap().objects;
                let old = objects
                    .iter()
                    .filter(|object| object.state == ObjectState::Migrated);
                let entries: Vec<_> = old.filter_map(|object| object.entries).collect();
                if entries.len() == configs.len() - 1 && entries.iter().sum::<u64>() == *kept {
                    break;
                }
                sleep(INTERVAL).await;
            }
        })
        .await;
    });
    futures::future::join_all(checks).await;

    // The successor never has this value, so any trace of it is the predecessor's.
    let old = Texts::client_with_config(&client, "files", open());
    succeeds("a write", old.insert(0, PRIVATE.into())).await;
    assert!(has_traces(&site, "a"));
    let blanking =
        secret("one").migrating_from::<Texts, Texts>(open(), |(key, _)| Ok((key, String::new())));
    let new = Texts::client_with_config(&client, "files", blanking);
    succeeds("the migration", new.online()).await;
    until("the files are erased", || !has_traces(&site, "a")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_servers_the_old_members_lose_the_content_and_its_log() {
    let site = Site::new().await;
    let (before, after) = (
        start_node(site.durable("a")).await,
        start_node(site.builder()).await,
    );
    let old = Texts::writer_with_config(&before, "map", open());
    within("online", old.when().online()).await;
    succeeds("a write", old.insert(0, PRIVATE.into())).await;
    let new = Texts::writer_with_config(&after, "map", migrating(&open(), &secret("one")));
    within("online", new.when().online()).await;
    assert_eq!(new.get(&0).unwrap(), PRIVATE);
    until("the old content is gone", || old.is_empty()).await;
    within("the old log is gone", async {
        loop {
            let status = control::status(&site.directory.file("a")).await.unwrap();
            // Changes of the members can follow the snapshot.
            if Some(status.groups[0].log_entries) < status.groups[0].committed {
                break;
            }
            sleep(INTERVAL).await;
        }
    })
    .await;
}
