//! Benchmark fixture: nodes that replicate one map.

use {
    crate::{
        load::until,
        nodes::{self, nodes_that_know_each_other},
    },
    core::time::Duration,
    mosaik::{
        Bytes, Network,
        collections::{CollectionConfig, Map, MapReader, Version},
        groups::ConsensusConfig,
    },
    std::path::Path,
};

/// Timeout for any single operation.
pub(super) const TIMEOUT: Duration = Duration::from_mins(5);
pub(super) const VALUE_BYTES: usize = 64;
pub(super) const ENTRY_BYTES: usize = size_of::<u64>() + VALUE_BYTES;
/// Number of entries in the large-map benchmarks.
pub(super) const MANY: u64 = 1_000_000;
pub(super) const BATCH: u64 = 1_000;

pub(crate) type Numbers = Map<u64, Bytes>;

pub(super) fn value() -> Bytes {
    Bytes::from_static(&[7; VALUE_BYTES])
}

/// Returns the `nth` key. Keys are scattered over the whole range, like real ids.
pub(super) const fn key(nth: u64) -> u64 {
    // Multiplication by an odd number is a bijection, so keys never collide.
    nth.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

fn config(writers: usize) -> CollectionConfig {
    let consensus = ConsensusConfig::builder()
        .with_min_voters(u32::try_from(writers).expect("the writer count fits in u32"))
        .with_forward_timeout(TIMEOUT)
        .with_query_timeout(TIMEOUT)
        .build()
        .expect("the configuration is valid");
    CollectionConfig::default().with_consensus(consensus)
}

pub(super) async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future)
        .await
        .expect("the operation timed out")
}

/// The nodes and their writer handles. Only the first `maps.len()` nodes have opened the map.
pub(super) struct Maps {
    pub(super) nodes: Vec<Network>,
    pub(super) maps: Vec<Numbers>,
}

impl Maps {
    pub(super) async fn open(writers: usize, others: usize, directory: Option<&Path>) -> Self {
        let nodes = nodes_that_know_each_other(writers + others, directory).await;
        let open = |node| Numbers::writer_with_config(node, "bench", config(writers));
        let maps: Vec<_> = nodes.iter().take(writers).map(open).collect();
        for map in &maps {
            within(map.when().online()).await;
        }
        let is_settled = |map: &Numbers| {
            let status = map.status();
            status.leader.is_some() && status.voters().count() == writers
        };
        until(Duration::from_millis(5), || maps.iter().all(is_settled)).await;
        Self { nodes, maps }
    }

    pub(super) fn leader(&self) -> &Numbers {
        let mut writers = self.maps.iter().zip(&self.nodes);
        let leader = writers.find(|(map, node)| map.status().leader == Some(node.local().id()));
        leader.expect("one of the writers leads").0
    }

    /// Opens a reader on the last node, and waits until that reader has the map's `entries`.
    pub(super) async fn synced_reader(&self, entries: u64) -> MapReader<u64, Bytes> {
        let node = self.nodes.last().expect("there are nodes");
        let reader = Numbers::reader_with_config(node, "bench", config(self.maps.len()));
        within(reader.when().online()).await;
        let len = reader.len() as u64;
        assert_eq!(len, entries, "an online reader has all entries");
        reader
    }

    /// Inserts the entries with these indices and waits until all writers have them.
    pub(super) async fn fill(&self, entries: core::ops::Range<u64>) {
        let (map, mut last) = (self.leader(), None);
        for start in entries.clone().step_by(BATCH as usize) {
            let batch = start..(start + BATCH).min(entries.end);
            let extended = map.extend(batch.map(|nth| (key(nth), value())));
            last = Some(extended.await.expect("written"));
        }
        if let Some(last) = last {
            self.reach(last).await;
        }
    }

    pub(super) async fn reach(&self, version: Version) {
        for map in &self.maps {
            within(map.when().reaches(version)).await;
        }
    }

    pub(super) async fn close(self) {
        drop(self.maps);
        nodes::close(self.nodes).await;
    }
}
