//! Reads and extends the machines in the data directory of a node that does not run. All functions
//! block.

use {
    super::{adapter::Adapter, files::Files, predecessor::MARKER},
    crate::machines::{Error, Types, client::Lines, raw::Raw},
    bytes::Bytes,
    mosaik_machines::{
        Build, Codec, Encoded, Entry, PartName, Place, Progress, Replica, Shard, Step,
    },
    mosaik_node::cluster::stored_registry,
    mosaik_peers::{dynamic::Value, util::impl_debug},
    mosaik_primitives::Digest,
    mosaik_state::cluster::{MachineDescription, grants::Target},
    mosaik_storage::{DiskStore, LogStore, tables},
    std::{collections::BTreeSet, io, path::Path, sync::Arc},
};

/// The size of the steps in one entry of the log.
const REPLAY_BYTES: usize = 1 << 20;

/// A shard in a store.
#[derive(Clone, Debug)]
pub struct StoredShard {
    /// The machine's name.
    pub name: String,
    /// Which of the machine's shards this is.
    pub shard: Shard,
    /// The shard's group.
    pub group: Digest,
    /// That group's lineage.
    pub lineage: Digest,
    /// The end of the shard's log.
    pub progress: Progress,
    marker: &'static [u8],
}

/// A shard's snapshot and entries, without their prefix.
struct Log {
    marker: &'static [u8],
    snapshot: Option<Bytes>,
    entries: Vec<(Bytes, Place)>,
}

impl Log {
    fn read(store: &mut DiskStore, group: Digest) -> io::Result<Self> {
        let stored = mosaik_groups::replay::<Adapter>(store, group)?;
        let snapshot = stored.snapshot.map(Bytes::from);
        let mut all = stored
            .commands
            .iter()
            .map(|(Raw(bytes), _)| bytes)
            .chain(&snapshot);
        let is_converted = all.any(|bytes| bytes.starts_with(MARKER));
        let marker = if is_converted { MARKER } else { &[] };
        let strip = |bytes: Bytes| {
            bytes
                .starts_with(marker)
                .then(|| bytes.slice(marker.len()..))
        };
        let entries = stored.commands.into_iter().filter_map(|(Raw(bytes), cx)| {
            let (term, time_ms) = (cx.term, cx.at);
            Some((strip(bytes)?, Place { term, time_ms }))
        });
        Ok(Self {
            marker,
            entries: entries.collect(),
            snapshot: snapshot.and_then(strip),
        })
    }
}

/// A stopped node's store, which stays locked.
pub struct Stored(DiskStore);

impl_debug! { Stored { directory: .0.directory() } }

impl Stored {
    /// Opens the store in a data directory or a backup for reading.
    pub fn open(directory: &Path) -> io::Result<Self> {
        let store = DiskStore::open_read_only(directory);
        store.map(Self).map_err(io::Error::other)
    }

    /// Opens a restored store for [`Self::append`].
    pub fn open_restored(directory: &Path) -> io::Result<Self> {
        DiskStore::open(directory)
            .map(Self)
            .map_err(io::Error::other)
    }

    /// Returns the shards of all machines in order, and the names of the objects other than
    /// machines and their topics.
    pub fn shards(&mut self) -> io::Result<(Vec<StoredShard>, Vec<String>)> {
        let (store, mut shards) = (&mut self.0, Vec::new());
        let (mut others, mut outputs) = (BTreeSet::new(), BTreeSet::new());
        let groups = store.groups().map_err(io::Error::other)?;
        let registry = stored_registry(store)?;
        for (group, description) in &registry.descriptions {
            let Some(machine) = MachineDescription::decode(description) else {
                let collection = || Target::described(group, description).label().to_owned();
                others.insert(
                    registry
                        .topic_name(group)
                        .map_or_else(collection, Into::into),
                );
                continue;
            };
            outputs.extend(machine.topics());
            let MachineDescription { name, shard, .. } = machine;
            if !groups.contains(group) {
                continue;
            }
            let stored = mosaik_groups::stored(store, *group).map_err(io::Error::other)?;
            let log = Log::read(store, *group)?;
            // A group that has yet to be converted has another snapshot.
            let saved = log
                .snapshot
                .as_deref()
                .map(Progress::of_snapshot)
                .transpose();
            let (Some(lineage), Ok(saved)) = (stored.status.lineage, saved) else {
                continue;
            };
            let mut progress = saved.unwrap_or_default();
            for (entry, place) in &log.entries {
                progress.advance(entry, *place);
            }
            shards.push(StoredShard {
                name,
                shard,
                group: *group,
                lineage,
                progress,
                marker: log.marker,
            });
        }
        shards.sort_by(|one, other| {
            (&one.name, one.shard.index).cmp(&(&other.name, other.shard.index))
        });
        Ok((shards, others.difference(&outputs).cloned().collect()))
    }

    /// Makes the shard apply `steps` when its server starts.
    pub fn append(&mut self, shard: &StoredShard, steps: Vec<Step>) -> io::Result<()> {
        let mut rest = steps.into_iter().peekable();
        let commands = core::iter::from_fn(|| {
            let mut bytes = 0;
            let mut fits = |step: &Step| {
                let before = bytes;
                bytes += step.bytes();
                before < REPLAY_BYTES
            };
            let steps: Vec<_> = core::iter::from_fn(|| rest.next_if(&mut fits)).collect();
            let (time_ms, is_last) = (steps.last()?.head.time_ms, rest.peek().is_none());
            let entry = Entry::Replay { steps, is_last }.encode();
            Some(([shard.marker, &entry].concat().into(), time_ms))
        });
        mosaik_groups::append(&mut self.0, shard.group, commands).map_err(io::Error::other)
    }

    /// Rebuilds a shard's state. No timer fires, and no task runs. New files of tables may be left
    /// in the directory, until a server removes them.
    pub fn load(&mut self, shard: &StoredShard, build: &Build) -> io::Result<Loaded> {
        let (log, files) = (Log::read(&mut self.0, shard.group)?, Arc::new(Files::new()));
        files.place(Some(tables::directory(self.0.directory(), shard.group)));
        // No other member supplies a file.
        drop(files.requests.lock().take());
        let replica = Replica::new(build.clone(), Digest::zero(), 0, "");
        let mut replica = replica.of_shard(shard.shard).with_store(files);
        log.snapshot
            .iter()
            .for_each(|snapshot| replica.restore(snapshot));
        for (entry, place) in log.entries {
            replica.apply(&entry, place);
            replica.take_job().into_iter().for_each(|job| job());
            if replica.stopped().is_some() {
                break;
            }
        }
        if let Some(why) = replica.stopped() {
            return Err(io::Error::other(why.clone()));
        }
        if let Some(why) = replica.loss() {
            return Err(io::Error::other(why));
        }
        replica.go_offline();
        let types = replica.serving().map_err(io::Error::other)?.clone();
        let shard = shard.shard.index;
        Ok(Loaded {
            replica,
            types,
            shard,
        })
    }
}

/// The state of a stored shard.
#[derive(Debug)]
pub struct Loaded {
    replica: Replica,
    /// The active version.
    pub types: Types,
    shard: u32,
}

impl Loaded {
    /// Returns which of `count` shards owns a query's key, if it has one.
    pub fn route(&self, build: &Build, query: &Value, count: u32) -> Result<Option<Shard>, Error> {
        build.route_query(&self.types, &self.encode(query)?, count)
    }

    fn encode(&self, query: &Value) -> Result<Bytes, Error> {
        Codec::new(self.types.query()).encode_request(query, self.types.version())
    }

    /// Answers a query of a caller without a service's name.
    pub fn query(&self, query: &Value) -> Result<Value, Error> {
        let types = &self.types;
        let query = Encoded {
            types: types.id(),
            bytes: self.encode(query)?,
        };
        let answer = self.replica.query(&query, None)?;
        let answer = answer.expect("the query is in the active version");
        Codec::new(types.answer())
            .decode(&answer)
            .map_err(Error::Unreadable)
    }

    /// Passes the values of an [`Export`](crate::machines::Export) to `write`.
    pub fn export<E: From<Error>>(
        &self,
        mut write: impl FnMut(Value) -> Result<(), E>,
    ) -> Result<(), E> {
        let (export, mut lines) = (self.replica.export()?, Lines::default());
        let mut next = Some(PartName::State(0));
        while let Some(name) = next {
            let part = export.part(&name)?;
            lines
                .of(self.shard, &part)?
                .into_iter()
                .try_for_each(&mut write)?;
            next = part.next;
        }
        Ok(())
    }
}
