//! The demo's map: the producer records how many readings it has sent, and the other nodes read it.

use {
    super::{
        board::MapSample,
        nodes::{STEP_TIMEOUT, Tally},
        runtime::NodeRuntime,
    },
    crate::{failure::Failure, io::units},
    core::{convert::Infallible, time::Duration},
    mosaik::{
        Network,
        collections::{Map, MapReader, MapWriter, Version},
    },
    std::{
        collections::BTreeMap,
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering},
        },
        time::Instant,
    },
    tokio::time::{sleep, timeout},
};

const WRITE_INTERVAL: Duration = Duration::from_millis(20);

/// Maps each second of the demo to the total number of readings sent by the end of that second.
type Sent = BTreeMap<u64, u64>;

pub(crate) struct Sharing {
    writer: MapWriter<u64, u64>,
    /// The readers, each with its node index.
    readers: Vec<(usize, MapReader<u64, u64>)>,
    writes: AtomicU64,
}

pub(crate) struct MapReport {
    entries: usize,
    writes: u64,
    readers: usize,
    /// A mismatch between a reader and the writer, if there is one.
    pub(crate) fault: Option<String>,
}

impl Sharing {
    /// Opens the map on each node's runtime. The first node is the writer.
    pub(crate) fn start(networks: &[Network], runtimes: &[Option<Arc<NodeRuntime>>]) -> Self {
        const ID: &str = "demo.sent";
        let writer = Map::writer(&networks[0], ID);
        let others = networks.iter().zip(runtimes).enumerate().skip(1);
        let readers = others.map(|(node, (network, runtime))| {
            let open = || Map::<u64, u64>::reader(network, ID);
            let reader = runtime
                .as_ref()
                .map_or_else(open, |runtime| runtime.within(open));
            (node, reader)
        });
        Self {
            writer,
            readers: readers.collect(),
            writes: AtomicU64::new(0),
        }
    }

    pub(crate) async fn online(&self) {
        self.writer.when().online().await;
    }

    pub(crate) async fn write(&self, tally: &Tally) -> Result<Infallible, Failure> {
        let begun = Instant::now();
        loop {
            let sent = tally.items.load(Ordering::Relaxed);
            let written = self.writer.insert(begun.elapsed().as_secs(), sent).await;
            written.map_err(|error| Failure::new(format!("the map: {error}")))?;
            self.writes.fetch_add(1, Ordering::Relaxed);
            sleep(WRITE_INTERVAL).await;
        }
    }

    fn alive(&self, killed: Option<usize>) -> impl Iterator<Item = &MapReader<u64, u64>> {
        let readers = self.readers.iter();
        readers.filter_map(move |(node, reader)| (Some(*node) != killed).then_some(reader))
    }

    pub(crate) fn sample(&self, killed: Option<usize>) -> MapSample {
        let version = self.writer.version();
        let behind = |reader: &MapReader<u64, u64>| version.distance(&reader.version());
        MapSample {
            writes: self.writes.load(Ordering::Relaxed),
            readers: self.alive(killed).count(),
            behind: self.alive(killed).map(behind).max().unwrap_or(0),
        }
    }

    /// Waits until the readers have caught up and compares their content with the writer's.
    pub(crate) async fn report(&self, killed: Option<usize>) -> MapReport {
        let written: Sent = self.writer.iter().collect();
        let version: Version = self.writer.version();
        let mut fault = None;
        for reader in self.alive(killed) {
            let is_there = timeout(STEP_TIMEOUT, reader.when().reaches(version))
                .await
                .is_ok();
            let read: Sent = reader.iter().collect();
            if !is_there || read != written {
                let (has, lacks) = (read.len(), written.len());
                fault = Some(format!("a node has {has} entries, not the {lacks} written"));
            }
        }
        MapReport {
            entries: written.len(),
            writes: self.writes.load(Ordering::Relaxed),
            readers: self.alive(killed).count(),
            fault,
        }
    }
}

impl MapReport {
    pub(crate) fn line(&self) -> String {
        let verdict = match &self.fault {
            None => format!("the same on all {} nodes that read it", self.readers),
            Some(fault) => format!("FAULTY: {fault}"),
        };
        let writes = units::count(self.writes);
        format!(
            "map    {} entries of {writes} writes; {verdict}",
            self.entries
        )
    }
}
