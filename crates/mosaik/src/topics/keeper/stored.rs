//! Checks the topics of a backup, or of a stopped server, against their files.

use {
    super::{
        files::Files,
        machine::{self, Machine},
        replica::group_id,
        topic_names,
    },
    crate::{groups::replay, network::keepers::stored_registry},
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
        let saved = state.segments.clone();
        for (command, time) in stored.commands {
            state.apply(command, time, &mut Vec::new());
        }
        let files = Files::new(
            store
                .directory()
                .join(segments::DIRECTORY)
                .join(id.to_string()),
        );
        let mut runs: Vec<(u64, Range<u64>)> = Vec::new();
        for segment in &saved {
            // Later items in a damaged segment cannot be verified either.
            let Some(end) = state.segment(segment.id()).map(|it| it.end.offset) else {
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
