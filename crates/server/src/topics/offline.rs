//! Checks and exports the topics of a backup, or of a stopped server.

use {
    super::{
        admin::encode,
        log::{Machine, Site, Table, topic_id},
        store::Store,
        topic_names,
    },
    core::ops::Range,
    mosaik_collections::machine::export::Sink,
    mosaik_groups::{has_history, replay},
    mosaik_node::cluster::stored_registry,
    mosaik_peers::util::GroupId,
    mosaik_state::cluster::{Generation, registry},
    mosaik_storage::{DiskStore, segments},
    std::{collections::BTreeMap, io, sync::Arc},
};

/// Replays the logs of a store, each shared one once. All methods block.
#[derive(Default)]
pub(crate) struct Logs(BTreeMap<GroupId, Arc<Table>>);

impl Logs {
    /// Returns a topic as a server that started from `store` would have it, or `None` if it has had
    /// no command. The items of the log's commands are queued, and the files stay unchanged.
    fn topic(
        &mut self,
        store: &mut DiskStore,
        registry: &registry::State,
        name: &str,
    ) -> io::Result<Option<Arc<Store>>> {
        let id = topic_id(name);
        let group = registry.group_of(&id);
        let table = if let Some(table) = self.0.get(&group) {
            Arc::clone(table)
        } else {
            let site = Site::new(store.directory().join(segments::DIRECTORY), None);
            let table = if group == id {
                Table::own(&site, name, Generation::ADOPTED)
            } else {
                Table::shared(&site, group)
            };
            let stored = replay::<Machine>(store, group)?;
            if let Some(snapshot) = stored.snapshot {
                table.restore(&mut &snapshot[..])?;
            }
            for (command, cx) in stored.commands {
                table.apply(command, cx.at);
            }
            self.0
                .extend((group != id).then(|| (group, Arc::clone(&table))));
            table
        };
        let listed = registry
            .directory
            .objects
            .get(&id)
            .map(|object| object.generation);
        let topic = table.get(name).filter(|topic| {
            let generation = topic.label.lock().generation;
            group == id
                || listed == Some(generation)
                || registry.fate(&id, generation) == registry::Fate::Unknown
        });
        if topic.is_none() && registry.has_moved(&id) {
            let why = format!(
                "the topic {name:?} has moved to a shared log, but this copy of the log lacks it"
            );
            return Err(io::Error::other(why));
        }
        Ok(topic)
    }

    /// Returns the commands that recreate a topic, or none if it has been deleted.
    pub(crate) fn export(
        &mut self,
        store: &mut DiskStore,
        registry: &registry::State,
        name: &str,
        sink: Sink<'_>,
    ) -> io::Result<()> {
        let topic = self.topic(store, registry, name)?;
        let Some(topic) = topic.filter(|topic| topic.state.read().exists) else {
            return Ok(());
        };
        let (state, files) = (topic.state.read(), &topic.files);
        let (first, mut last) = state.export();
        first.iter().try_for_each(|step| sink(encode(step)))?;
        for segment in state.files() {
            let missing = || {
                io::Error::other(format!(
                    "the items from offset {} are missing or damaged",
                    segment.start.offset
                ))
            };
            let records = files.read_whole(&segment).ok_or_else(missing)?;
            sink(encode(&state.export_file(segment)(records.into())))?;
        }
        last.try_for_each(|step| sink(encode(&step)))
    }
}

/// Describes each run of items that a server would lack if it started from `store`. Blocks.
pub(crate) fn missing_items(
    store: &mut DiskStore,
    wanted: &dyn Fn() -> bool,
) -> io::Result<Vec<String>> {
    let (registry, mut logs, mut missing) = (stored_registry(store)?, Logs::default(), Vec::new());
    for name in topic_names(&registry.descriptions) {
        // The caller names the topics whose logs only other servers have.
        let log = registry.group_of(&topic_id(&name));
        if registry.is_spread() && !has_history(store, log).map_err(io::Error::other)? {
            continue;
        }
        let Some(topic) = logs.topic(store, &registry, &name)? else {
            continue;
        };
        let mut runs: Vec<(u64, Range<u64>)> = Vec::new();
        for segment in topic.state.read().files() {
            let end = segment.end.offset;
            match runs.last_mut() {
                _ if !wanted() => return Err(io::ErrorKind::Interrupted.into()),
                _ if topic.files.read_whole(&segment).is_some() => {}
                Some((_, run)) if run.end == segment.start.offset => run.end = end,
                _ => runs.push((segment.id(), segment.start.offset..end)),
            }
        }
        missing.extend(runs.into_iter().map(|(first, Range { start, end })| {
            let path = topic.files.path(first);
            let file = path
                .strip_prefix(store.directory())
                .unwrap_or(&path)
                .display();
            format!("topic {name:?}, from offset {start} to before {end}, starting in {file}")
        }));
    }
    Ok(missing)
}
