//! Wrong settings, changed types and false servers get a reason, and change nothing.

use {
    super::{Running, Site, problem},
    crate::support::{start_node, succeeds, tickets::Clerks, within},
    mosaik::{
        CollectionConfig, SecretKey,
        collections::{Error, Lock, Locks, Map, PriorityQueue, When},
        keepers::{Role, Server},
        network::NetworkBuilder,
    },
};

async fn is_refused(when: &When, text: &str) {
    let why = within(text, when.not_kept()).await;
    assert!(why.contains(text), "{why}");
}

#[tokio::test]
async fn roles_that_do_not_fit_the_node_are_refused() {
    let site = Site::new().await;
    for (builder, text) in [
        (site.keeper("a", 0), "must be 1 to 15"),
        (site.keeper("a", 16), "must be 1 to 15"),
        (
            site.builder().with_role(Role::Keeper { of: 3 }),
            "needs a data directory",
        ),
        (
            site.keeper("a", 1).require_ticket(Clerks::only()),
            "which nodes may be keepers",
        ),
        (
            site.builder().require_keeper_ticket(Clerks::only()),
            "without a role",
        ),
    ] {
        let error = builder.build().await.unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
    assert!(!site.directory.file("a").exists());
    assert!(Server::new().run(&site.beacon).await.is_err());
    assert_eq!(" Keeper : 3\r\n".parse(), Ok(Role::Keeper { of: 3 }));
    for text in ["", "keeper", "keeper:0", "keeper:-1", "client:3"] {
        assert!(text.parse::<Role>().is_err(), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_neither_hides_content_nor_exceeds_its_limits() {
    let site = Site::new().await;
    let server = Running::start(site.keeper("a", 1), Server::new().with_max_collections(2)).await;
    let client = site.client().await;
    let old = Map::<u64, u32>::writer(&client, "prices");
    within("online", old.when().online()).await;
    succeeds("a write", old.insert(1, 2)).await;

    let safer = CollectionConfig::default().with_voters(2, 5);
    is_refused(
        Map::<u64, u32>::writer_with_config(&client, "prices", safer).when(),
        "min_voters 1",
    )
    .await;
    is_refused(
        PriorityQueue::<String, u64, u64>::writer(&client, "jobs").when(),
        "integers",
    )
    .await;
    let new = Map::<u64, u64>::writer(&client, "prices");
    is_refused(
        new.when(),
        "as a map of u64 to u32, not as a map of u64 to u64",
    )
    .await;
    assert!(matches!(new.insert(1, 2).await, Err(Error::NotKept(..))));
    assert!(problem(&client, "stranded data").await.is_error);
    assert_eq!(
        server.node.inspect().groups.len(),
        2,
        "the registry and the old map"
    );

    succeeds("emptied", old.clear()).await;
    within("online", new.when().online()).await;
    crate::support::ends(&client, "not kept").await;
    succeeds("a write", new.insert(1, 2)).await;
    is_refused(
        Map::<u64, u64>::writer(&client, "third").when(),
        "limit of 2",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_reach_only_servers_that_meet_the_rule() {
    let check = async |is_pinned: bool| {
        let (site, key) = (Site::new().await, SecretKey::generate());
        let ruled = |builder: NetworkBuilder| {
            let builder = builder.with_ticket(Clerks::ticket(b"clerk"));
            if is_pinned {
                builder.with_keeper_ids([key.public()])
            } else {
                builder.require_keeper_ticket(Clerks::only())
            }
        };
        let secret = CollectionConfig::default().with_secret([7; 32]);
        let gated = CollectionConfig::default().require_writer_ticket(Clerks::only());
        let open = |node, name, config: &CollectionConfig| {
            Map::<u64, u64>::writer_with_config(node, name, config.clone())
        };
        let real = || ruled(site.keeper("real", 1)).with_secret_key(key.clone());
        let impostor = Running::start(site.keeper("false", 1), Server::new()).await;
        let careless = site.client().await;
        is_refused(
            open(&careless, "a", &secret).when(),
            "this client would accept any node",
        )
        .await;
        let client = start_node(ruled(site.builder().with_role(Role::Client))).await;
        let maps = [open(&client, "a", &secret), open(&client, "b", &gated)];
        problem(&client, "claims to be a keeper").await;

        let server = Running::start(real(), Server::new()).await;
        is_refused(maps[1].when(), "lacks the collection's validator").await;
        server.stop().await;
        let _server = Running::start(real(), Server::new().with_validator(Clerks::only())).await;
        for map in maps {
            within("online", map.when().online()).await;
            succeeds("a write", map.insert(1, 2)).await;
        }
        assert_eq!(
            impostor.node.inspect().groups.len(),
            1,
            "only its own registry"
        );
    };
    tokio::join!(Box::pin(check(true)), Box::pin(check(false)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keeper_that_fails_its_own_rule_is_not_ready() {
    let check = async |rule: fn(NetworkBuilder) -> NetworkBuilder| {
        let site = Site::new().await;
        let node = start_node(rule(site.keeper("a", 1))).await;
        assert!(problem(&node, "its own rule").await.is_error);
        assert!(Server::check_ready(&node).is_err());
    };
    tokio::join!(
        Box::pin(check(|it| it.require_keeper_ticket(Clerks::only()))),
        Box::pin(check(
            |it| it.with_keeper_ids([SecretKey::generate().public()])
        ))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keeper_that_the_others_refuse_says_so_until_they_admit_it() {
    let (site, key) = (Site::new().await, SecretKey::generate());
    let other = || site.keeper("b", 2).with_secret_key(key.clone());
    let (a, b) = tokio::join!(
        Running::start(site.keeper("a", 2), Server::new()),
        Running::start(other(), Server::new())
    );
    b.stop().await;
    let b = start_node(other().with_keeper_ids([key.public()])).await;
    assert!(
        problem(&a.node, "its rule for keepers refuses")
            .await
            .is_error
    );
    assert!(
        Server::check_ready(&a.node)
            .unwrap_err()
            .to_string()
            .contains("Do not recover")
    );
    b.close().await;
    let _b = Running::start(other(), Server::new()).await;
    super::ready(&a.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_free_lock_changes_its_settings_only_by_a_migration() {
    let site = Site::new().await;
    let (_server, client) = (
        Running::start(site.keeper("a", 1), Server::new()).await,
        site.client().await,
    );
    let (one, many) = (Lock::client(&client, "x"), Locks::client(&client, "x"));
    succeeds("lock", one.acquire())
        .await
        .release()
        .await
        .unwrap();
    succeeds("locks", many.acquire("a"))
        .await
        .release()
        .await
        .unwrap();
    let config = CollectionConfig::default().with_version(2);
    is_refused(
        Lock::new_with_config(&client, "x", config.clone()).when(),
        "two locks",
    )
    .await;
    is_refused(
        Locks::new_with_config(&client, "x", config.clone()).when(),
        "two locks",
    )
    .await;
    let config = config.migrating_from::<Lock, Lock>(CollectionConfig::default(), Ok);
    let _held = succeeds(
        "the successor",
        Lock::client_with_config(&client, "x", config).acquire(),
    )
    .await;
    assert!(matches!(one.try_acquire().await, Err(Error::Migrated(..))));
}
