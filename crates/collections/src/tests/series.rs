//! The series that a node exports while it has streams and collections.

use {
    crate::{CollectionConfig, Map},
    core::time::Duration,
    mosaik_groups::ConsensusConfig,
    mosaik_node::{Network, Preset, prometheus::recorder::Recorder},
    mosaik_primitives::{Digest, ShortFmtExt},
    std::collections::BTreeSet,
};

async fn open_map(network: &Network, name: &str) -> Map<u8, u8> {
    let config = CollectionConfig::default().with_consensus(ConsensusConfig {
        bootstrap_delay: Duration::from_millis(10),
        ..ConsensusConfig::default()
    });
    let map = Map::<u8, u8>::writer_with_config(network, name, config);
    map.when().online().await;
    map
}

async fn open_all(network: &Network, name: &str) -> impl Sized + use<> {
    let producer = network.streams().producer::<u8>().with_stream_id(name);
    let consumer = network.streams().consumer::<u8>().with_stream_id(name);
    let map = open_map(network, name).await;
    map.insert(1, 1).await.unwrap();
    (producer.build().unwrap(), consumer.build(), map)
}

// The runtime has one thread, so that all tasks use the local recorder.
#[tokio::test]
async fn series_last_as_long_as_their_stream_group_or_network() {
    let recorder = Recorder::new("n".into());
    let _recording = metrics::set_default_local_recorder(&recorder);
    let id = Digest::random();
    let shown = || -> BTreeSet<String> {
        let (page, id) = (recorder.render(), id.short().to_string());
        // The health gauges appear only if the test takes long.
        let is_ours = |line: &&str| {
            let health = ["_lag{", "_can_lose{", "_problems{"];
            line.contains(&id) && !health.iter().any(|name| line.contains(name))
        };
        let series = page.lines().filter(is_ours);
        series
            .map(|line| line.split_once(' ').unwrap().0.to_owned())
            .collect()
    };
    let settles_at = async |expected: &BTreeSet<String>| {
        let deadline = std::time::Instant::now() + testkit::seconds(20);
        while shown() != *expected {
            let wrong = &shown() ^ expected;
            assert!(std::time::Instant::now() < deadline, "{wrong:#?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
            recorder.run_upkeep();
        }
    };
    let network = Network::builder(id).with_preset(Preset::Isolated).build();
    let network = Box::pin(network).await.unwrap();
    let idle = open_all(&network, "idle").await;
    let mut expected = shown();

    drop(open_all(&network, "dropped").await);
    let deleted = open_map(&network, "deleted").await;
    deleted.delete().await.unwrap();
    drop(deleted);
    assert!(shown().len() > expected.len());
    settles_at(&expected).await;

    drop(idle);
    expected.retain(|series| !series.contains("stream=") && !series.contains("group="));
    assert!(
        expected
            .iter()
            .any(|series| series.contains("producers_active"))
    );
    settles_at(&expected).await;

    network.close().await;
    settles_at(&BTreeSet::new()).await;
}
