//! An export brings objects back exactly, or changes nothing.
#![cfg(unix)]

use {
    super::{
        kinds::{Jobs, Kinds, Texts, fails},
        topics::one_server,
    },
    crate::support::succeeds,
    core::time::Duration,
    mosaik::{
        Network,
        collections::{Lock, Locks},
        keepers::{Cluster, Selection, export_backup},
        topics::{Start, Topic},
    },
    std::{fs, time::SystemTime},
};

const HOUR: Duration = Duration::from_hours(1);

async fn events(node: &Network) -> Vec<(u64, SystemTime, Vec<u8>, String)> {
    let mut reader = Topic::<String>::new(node, "events")
        .reader(Start::First)
        .until_end();
    let mut all = Vec::new();
    while let Some(it) = succeeds("reading", reader.next()).await {
        all.push((it.offset(), it.time(), it.key().to_vec(), it.into_value()));
    }
    all
}

async fn next_tokens(node: &Network) -> Vec<u64> {
    let (lock, locks, mut tokens) = (
        Lock::client(node, "x"),
        Locks::client(node, "x"),
        Vec::new(),
    );
    for guard in [
        succeeds("lock", lock.acquire()).await,
        succeeds("locks", locks.acquire("a")).await,
    ] {
        tokens.push(guard.token().number());
        succeeds("release", guard.release()).await;
    }
    tokens
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_reaches_another_cluster_exactly_from_a_server_and_from_a_backup() {
    let (site, _server, client) = one_server().await;
    Kinds::all(&client).write("tea").await;
    succeeds(
        "a write",
        Texts::client(&client, "x").insert_with_ttl(0xff, String::new(), HOUR),
    )
    .await;
    let jobs = Jobs::client(&client, "x");
    succeeds("a job", jobs.insert(0, 0, String::new())).await;
    let job = succeeds("a claim", jobs.claim_next(HOUR)).await;
    succeeds("a failure", job.retry_after(HOUR)).await;
    let topic = Topic::<String>::new(&client, "events");
    for number in 0..3_u8 {
        succeeds(
            "an item",
            topic
                .publisher()
                .publish(number.to_string())
                .key([0xff, 0, number])
                .send(),
        )
        .await;
    }
    let mut worker = topic.worker("g");
    let job = succeeds("a job", worker.next()).await.unwrap();
    succeeds("done", job.done()).await;
    succeeds("closed", worker.close()).await;
    let (items, tokens) = (events(&client).await, next_tokens(&client).await);

    let [live, stored, backup] = ["live", "stored", "backup"].map(|name| site.directory.file(name));
    let count = succeeds(
        "an export",
        Cluster::new(&client).export(Selection::all(), &live),
    )
    .await
    .len();
    site.back_up("a", "backup").await;
    assert_eq!(
        export_backup(&backup, &Selection::all(), &stored)
            .unwrap()
            .len(),
        count
    );
    for file in [live, stored] {
        let (_site, _server, client) = one_server().await;
        let imported = succeeds(
            "an import",
            Cluster::new(&client).import(Selection::all(), &file),
        )
        .await;
        assert_eq!(imported.len(), count);
        let kinds = Kinds::all(&client);
        kinds.have(Some("tea")).await;
        kinds.write("tea").await;
        let ttl = succeeds("a read", Texts::client(&client, "x").ttl(&0xff))
            .await
            .unwrap();
        assert!((HOUR / 2..HOUR * 2).contains(&ttl), "{ttl:?}");
        assert_eq!(
            succeeds("a read", Jobs::client(&client, "x").attempts(&0)).await,
            Some(1)
        );
        assert_eq!(events(&client).await, items);
        let mut worker = Topic::<String>::new(&client, "events").worker("g");
        assert_eq!(succeeds("a job", worker.next()).await.unwrap().offset(), 1);
        assert!(
            next_tokens(&client)
                .await
                .iter()
                .zip(&tokens)
                .all(|(new, old)| new > old)
        );
    }
}

// Guarantees: R2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_changes_nothing_if_a_name_is_in_use_or_the_file_is_no_whole_export() {
    let (site, _server, client) = one_server().await;
    let kinds = Kinds::all(&client).only(|name| ["remote-map", "topic"].contains(&name));
    kinds.write("tea").await;
    let cluster = Cluster::new(&client);
    let [file, other] = ["export", "other"].map(|name| site.directory.file(name));
    succeeds("an export", cluster.export(Selection::all(), &file)).await;
    fails("exists", cluster.export(Selection::all(), &file)).await;
    succeeds("a drop", cluster.drop("remote-map")).await;
    let bytes = fs::read(&file).unwrap();
    for (content, text) in [
        (&bytes[..], "the name is in use"),
        (&bytes[..bytes.len() - 1], "truncated"),
        (&b"name,price\ntea,250\n"[..], "no file of `mosaik export`"),
    ] {
        fs::write(&other, content).unwrap();
        fails(text, cluster.import(Selection::all(), &other)).await;
        fails("has no object", cluster.list("remote-map")).await;
    }
    succeeds("an import", cluster.import("remote-map", &file)).await;
    kinds.have(Some("tea")).await;
}
