//! A server whose program opens its group with another signature, or its collection with another id.

use {
    super::{Running, Site, problem, ready, three},
    crate::{
        collections::alternatives::{Aliased, Plain},
        groups::commands::Journal,
        support::{succeeds, until, within},
    },
    mosaik::{
        Group,
        collections::{Error, Map},
        keepers::Server,
        primitives::ShortFmtExt,
    },
};

fn open(server: &Running, name: &str, signature: &'static str) -> Group<Journal<u8>> {
    let group = server.node.groups().with_key("key").with_name(name);
    group.with_state_machine(Journal::new(signature)).join()
}

// Guarantees: K5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_group_is_created_beside_an_unopened_namesake_until_that_is_meant() {
    let site = Site::new().await;
    let start = || Running::start(site.keeper("a", 1), Server::new());
    let server = start().await;
    let old = [open(&server, "opened", "a1"), open(&server, "left", "b1")];
    for group in &old {
        within("online", group.when().online()).await;
        succeeds("a command", group.execute(1)).await;
    }
    server.stop().await;

    let server = start().await;
    let new = [open(&server, "opened", "a2"), open(&server, "left", "b2")];
    within(
        "another name",
        open(&server, "renamed", "a3").when().online(),
    )
    .await;
    for (old, new) in old.iter().zip(&new) {
        assert_eq!(
            problem(&server.node, &format!("(group {})", old.id().short()))
                .await
                .kind,
            "stranded data"
        );
        assert_eq!(new.status().lineage, None);
    }
    assert!(
        Server::check_ready(&server.node)
            .unwrap_err()
            .to_string()
            .contains("stranded data")
    );

    let _opened = open(&server, "opened", "a1");
    within("the program means it", new[0].when().online()).await;
    server.stop().await;

    std::fs::remove_file(site.directory.file("a/machines")).unwrap();
    let server = start().await;
    let group = open(&server, "left", "b2");
    within("the operator means it", group.when().online()).await;
    ready(&server.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_is_not_ready_until_its_programs_group_has_formed() {
    let site = Site::new().await;
    let servers = three(&site).await;
    let _first = open(&servers[0], "ledger", "v1");
    let is_waiting = || {
        Server::check_ready(&servers[0].node)
            .is_err_and(|why| why.to_string().contains("has not formed"))
    };
    until("the server is not ready", is_waiting).await;
    let _others = [1, 2].map(|at| open(&servers[at], "ledger", "v1"));
    ready(&servers[0].node).await;
}

// Guarantees: K5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_servers_own_handle_creates_no_map_beside_that_of_a_compatible_type() {
    let site = Site::new().await;
    let server = Running::start(site.keeper("a", 1), Server::new()).await;
    let own = Map::<u8, Plain>::writer(&server.node, "own");
    within("online", own.when().online()).await;
    succeeds("a write", own.insert(1, Plain::Cancelled)).await;
    let client = site.client().await;
    succeeds(
        "a write",
        Map::<u8, Plain>::client(&client, "served").insert(1, Plain::Cancelled),
    )
    .await;
    server.stop().await;

    let server = Running::start(site.keeper("a", 1), Server::new()).await;
    for map in ["own", "served"].map(|name| Map::<u8, Aliased>::writer(&server.node, name)) {
        let error = within("the refusal", map.when().unusable()).await;
        assert!(matches!(error, Error::NotKept((), why) if why.contains("map of u8 to enum")));
        assert_eq!(map.status().lineage, None);
    }
}
