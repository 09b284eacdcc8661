//! Checks and exports the topics of a backup, or of a stopped server.

use {
    super::{
        admin::encode,
        files::Files,
        machine::{self, Machine},
        replica::group_id,
        topic_names,
    },
    crate::{
        collections::service::Sink, groups::replay, network::keepers::stored_registry,
        util::GroupId,
    },
    core::ops::Range,
    mosaik_storage::{DiskStore, segments},
    std::io,
};

/// Describes each run of items that a server would lack if it started from `store`. Blocks.
pub(crate) fn missing_items(
    store: &mut DiskStore,
    wanted: &dyn Fn() -> bool,
) -> io::Result<Vec<String>> {
    let mut missing = Vec::new();
    for name in topic_names(&stored_registry(store)?.descriptions) {
        let id = group_id(&name);
        let stored = replay::<Machine>(store, id)?;
        // The log has all items after the snapshot, and may remove some before it.
        let Some(snapshot) = stored.snapshot else {
            continue;
        };
        let mut state = machine::restored(&snapshot)?;
        let saved: Vec<_> = state.files().collect();
        for (entry, cx) in stored.commands {
            state.apply_entry(entry, cx.at, &mut Vec::new());
        }
        let files = files_of(store, &id);
        let mut runs: Vec<(u64, Range<u64>)> = Vec::new();
        for segment in &saved {
            // Later items in a damaged segment cannot be verified either.
            let Some(end) = state
                .segment(segment.id())
                .map(|current| current.end.offset)
            else {
                continue;
            };
            match runs.last_mut() {
                _ if !wanted() => return Err(io::ErrorKind::Interrupted.into()),
                _ if files.read_whole(segment).is_some() => {}
                Some((_, run)) if run.end == segment.start.offset => run.end = end,
                _ => runs.push((segment.id(), segment.start.offset..end)),
            }
        }
        missing.extend(runs.into_iter().map(|(first, Range { start, end })| {
            let path = files.path(first);
            let file = path
                .strip_prefix(store.directory())
                .unwrap_or(&path)
                .display();
            format!("topic {name:?}, from offset {start} to before {end}, starting in {file}")
        }));
    }
    Ok(missing)
}

fn files_of(store: &DiskStore, id: &GroupId) -> Files {
    Files::new(
        store
            .directory()
            .join(segments::DIRECTORY)
            .join(id.to_string()),
    )
}

/// Returns the commands that recreate a topic, or none if it has been deleted. Blocks.
pub(crate) fn export(store: &mut DiskStore, id: GroupId, sink: Sink<'_>) -> io::Result<()> {
    let (stored, files, mut appended) = (
        replay::<Machine>(store, id)?,
        files_of(store, &id),
        Vec::new(),
    );
    let mut state = stored
        .snapshot
        .as_deref()
        .map(machine::restored)
        .transpose()?
        .unwrap_or_default();
    for (entry, cx) in stored.commands {
        state.apply_entry(entry, cx.at, &mut appended);
    }
    if !state.exists {
        return Ok(());
    }
    for records in appended {
        files.append(records);
    }
    let [first, last] = state.export();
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
    last.iter().try_for_each(|step| sink(encode(step)))
}
