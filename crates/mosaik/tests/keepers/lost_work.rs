//! Items that could go missing without any failure: through resets, imports, repeated ids and the order of first contact.

use {
    super::{Running, Site, topics::one_server},
    crate::support::{start_node, succeeds, tickets::Clerks, within},
    core::time::Duration,
    futures::TryStreamExt,
    mosaik::{
        SecretKey,
        keepers::{Cluster, Role, Server},
        topics::{Config, Error, Receipt, Start, Topic, WhenFull},
    },
    std::fs,
};

const HOUR: Duration = Duration::from_hours(1);

async fn drain(topic: &Topic<u8>, group: &str) -> Vec<u8> {
    let (mut worker, mut values) = (topic.worker(group).until_empty(), Vec::new());
    while let Some(job) = succeeds("a job", worker.next()).await {
        values.push(*job.value());
        job.done().await.unwrap();
    }
    values
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_or_reset_group_gets_a_due_item_that_another_group_holds() {
    let (_site, _server, client) = one_server().await;
    let topic = Topic::<u8>::new(&client, "orders");
    let (publisher, mut billing) = (topic.publisher(), topic.worker("billing").with_lease(HOUR));
    succeeds("a group", billing.online()).await;
    publisher.publish(0).await.unwrap();
    publisher
        .publish(1)
        .after(Duration::from_millis(1))
        .await
        .unwrap();
    let _held = [
        succeeds("a job", billing.next()).await,
        succeeds("a job", billing.next()).await,
    ];
    assert_eq!(drain(&topic, "audit").await, [0, 1]);

    topic.reset_group("audit", Start::First).await.unwrap();
    assert_eq!(topic.status().await.unwrap().groups[0].lag, 2);
    let pending: Vec<_> = topic.pending("audit").try_collect().await.unwrap();
    assert_eq!(pending.len(), 2);
    assert_eq!(drain(&topic, "audit").await, [0, 1]);

    topic.reset_group("audit", Start::First).await.unwrap();
    assert!(topic.skip("audit", 1).await.unwrap());
    assert_eq!(drain(&topic, "audit").await, [0]);

    topic.reset_group("audit", Start::First).await.unwrap();
    let brief = Config::default().with_max_age(Duration::from_secs(1));
    topic
        .configure(brief.when_full(WhenFull::DropOldest))
        .await
        .unwrap();
    within("retention", async {
        while topic.status().await.unwrap().first < 2 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    let gap = topic.worker("audit").next().await.err();
    assert!(matches!(gap, Some(Error::Gap { missed: 2, .. })), "{gap:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_item_that_is_rejected_again_after_an_import_is_a_dead_letter_again() {
    let (site, _server, client) = one_server().await;
    let (topic, cluster) = (Topic::<u8>::new(&client, "orders"), Cluster::new(&client));
    succeeds("an item", topic.publisher().publish(7).send()).await;
    // A round takes four commands, or five with padding, so that some token after the import equals one before it.
    let reject_and_retry = async |rounds, is_padded| {
        let (publisher, mut worker) = (topic.publisher(), topic.worker("billing"));
        for round in 0..rounds {
            if is_padded {
                publisher.cancel("nothing").await.unwrap();
            }
            let job = succeeds("a job", worker.next()).await.unwrap();
            job.reject("declined").await.unwrap();
            assert!(topic.retry("billing", 0).await.unwrap(), "round {round}");
        }
    };
    reject_and_retry(10, false).await;
    let file = site.directory.file("export");
    succeeds("an export", cluster.export("orders", &file)).await;
    succeeds("a drop", cluster.drop("orders")).await;
    succeeds("an import", cluster.import("orders", &file)).await;
    reject_and_retry(6, true).await;
}

/// Returns an export of the same topic that fails at its first step, once the name is registered.
fn without_first_step(export: &[u8]) -> Vec<u8> {
    let (line, rest) = export.split_at(16);
    let (len, rest) = rest.split_first_chunk().unwrap();
    let object = &rest[..u32::from_le_bytes(*len) as usize];
    // A command that begins without any settings, and the end.
    let pieces = [object, &[1, 5, 0, 0, 0, 0, 0], &[2]];
    let mut bytes = line.to_vec();
    for piece in pieces {
        bytes.extend((piece.len() as u32).to_le_bytes());
        bytes.extend(piece);
    }
    bytes.extend(blake3::hash(&pieces.concat()).as_bytes());
    bytes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_that_has_only_registered_its_name_can_be_repeated() {
    let (site, _server, client) = one_server().await;
    let (topic, cluster) = (Topic::<u8>::new(&client, "orders"), Cluster::new(&client));
    succeeds("an item", topic.publisher().publish(7).send()).await;
    let [file, broken] = ["export", "broken"].map(|name| site.directory.file(name));
    succeeds("an export", cluster.export("orders", &file)).await;
    succeeds("a drop", cluster.drop("orders")).await;
    fs::write(&broken, without_first_step(&fs::read(&file).unwrap())).unwrap();
    within("an import", cluster.import("orders", &broken))
        .await
        .unwrap_err();
    assert_eq!(cluster.list("orders").await.unwrap().objects.len(), 1);

    succeeds("an import", cluster.import("orders", &file)).await;
    assert_eq!(drain(&topic, "billing").await, [7]);
    // A deleted topic keeps its offsets and rules.
    topic.delete().await.unwrap();
    let refusal = cluster.import("orders", &file).await.unwrap_err();
    assert!(
        refusal.to_string().contains("in use; remove it"),
        "{refusal}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publisher_states_retention_until_the_first_item() {
    let (site, key) = (Site::new().await, SecretKey::generate());
    let keeper = site
        .keeper("a", 1)
        .with_secret_key(key.clone())
        .with_keeper_ids([key.public()]);
    let _server = Running::start(keeper, Server::new().with_validator(Clerks::only())).await;
    let clerk = site
        .builder()
        .with_role(Role::Client)
        .with_keeper_ids([key.public()]);
    let clerk = start_node(clerk.with_ticket(Clerks::ticket(b"clerk"))).await;
    let shop = site.client().await;
    let rules = Config::default().require_reader_ticket(Clerks::only());
    let topic = Topic::<u8>::with_config(&clerk, "orders", rules);
    for case in ["a new topic", "a deleted topic"] {
        succeeds(case, topic.worker("billing").online()).await;
        for config in [
            Config::default().with_max_bytes(1 << 20),
            Config::default().with_max_age(HOUR),
        ] {
            let publisher = Topic::<u8>::with_config(&shop, "orders", config).publisher();
            succeeds(case, publisher.publish(1).send()).await;
        }
        let status = topic.status().await.unwrap();
        assert_eq!(
            (status.max_bytes, status.max_age_ms),
            (1 << 20, None),
            "{case}"
        );
        topic.delete().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn receipts_tell_repeats_from_new_items() {
    let (_site, _server, client) = one_server().await;
    let topic = Topic::<u8>::new(&client, "reminders");
    let parts = |receipt: Receipt| (receipt.offset, receipt.is_repeat.unwrap());
    let publishers = [topic.publisher(), topic.publisher()];
    let racing = publishers
        .each_ref()
        .map(|publisher| publisher.publish(0).id("a").after(HOUR).send_with_receipt());
    let receipts = succeeds("a race", futures::future::try_join_all(racing)).await;
    let mut receipts: Vec<_> = receipts.into_iter().map(parts).collect();
    receipts.sort_unstable();
    assert_eq!(receipts, [(0, false), (0, true)]);

    let publisher = &publishers[0];
    let batch = publisher.batch(["a", "b", "b", "c"].map(|id| publisher.publish(0).id(id)));
    let receipts = batch.send_with_receipts().await.unwrap();
    let receipts: Vec<_> = receipts.into_iter().map(parts).collect();
    assert_eq!(receipts, [(0, true), (1, false), (1, true), (2, false)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_only_workers_have_opened_holds_no_slot_and_keeps_its_groups() {
    let site = Site::new().await;
    let start = || Running::start(site.keeper("a", 1), Server::new().with_max_collections(1));
    let (server, client) = (start().await, site.client().await);
    let topics = ["ordres", "Orders", "orders"].map(|name| Topic::<u8>::new(&client, name));
    for topic in &topics {
        succeeds("a group", topic.worker("billing").online()).await;
    }
    server.stop().await;
    let _server = start().await;
    succeeds("an item", topics[2].publisher().publish(7).send()).await;
    let refusal = topics[0].publisher().publish(7).await.unwrap_err();
    assert!(
        refusal.to_string().contains("--max-collections"),
        "{refusal}"
    );
    for topic in &topics {
        assert_eq!(topic.status().await.unwrap().groups.len(), 1);
    }
}
