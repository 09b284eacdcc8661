//! [`Attachment`]: shows a log's topics to the layers below.

use {
    super::{
        super::{grants, report, store::Store},
        Key, Table,
        site::parse_directory,
    },
    mosaik_groups::{
        Shared,
        keeping::{HeldTopics, IsDropped, TopicSummary},
    },
    mosaik_peers::{
        credentials::Access,
        util::{
            GroupId,
            inspection::report::{Problem, Subject},
            remove_directory, report,
        },
    },
    mosaik_primitives::Digest,
    mosaik_state::topics::root,
    std::{fs, io, sync::Arc},
};

/// The part of a log that its group refers to. A reference to the group would form a cycle.
pub(super) struct Attachment {
    pub(super) table: Arc<Table>,
    pub(super) local: Digest,
    pub(super) access: Option<Arc<Access>>,
}

impl Attachment {
    /// Leaves out a topic whose own group only waits to be erased.
    fn stores(&self) -> impl Iterator<Item = Arc<Store>> {
        let stores = self.table.stores().into_iter();
        stores.filter(|store| !store.is_retired())
    }

    fn describe_access(&self, store: &Store) -> String {
        if root(&store.name) != store.name {
            return "as its topic".to_owned();
        }
        let rules = store.state.read().settings.rules.clone();
        let has_grants = self.access.as_ref().is_some_and(|access| access.enforces());
        grants::summary(&rules.unwrap_or_default(), has_grants)
    }
}

impl HeldTopics for Attachment {
    fn is_shared(&self) -> bool {
        self.table.own.is_none()
    }

    fn summaries(&self, group: &Shared) -> Vec<TopicSummary> {
        let voters = report::voters(group);
        let summaries = self.stores().map(|store| {
            let version = store.state.read().version;
            TopicSummary {
                subject: report!(Subject {
                    id: store.id,
                    name: store.name.clone(),
                }),
                version,
                access: self.describe_access(&store),
                report: report::of_store(&store, &voters, self.local),
            }
        });
        summaries.collect()
    }

    fn topics(&self) -> Vec<GroupId> {
        self.table.stores().iter().map(|store| store.id).collect()
    }

    fn problems(&self) -> Vec<Problem> {
        self.table.problems.lock().values().cloned().collect()
    }

    fn incomplete(&self, includes_empty: bool) -> Option<String> {
        let mut incomplete = self.stores().filter(|store| !store.is_complete());
        let store = incomplete.find(|store| includes_empty || store.state.read().bytes() > 0)?;
        Some(store.name.clone())
    }

    fn has_taken_over(&self, topic: &GroupId) -> bool {
        self.table.by_key(&Key::Own(*topic)).is_some()
    }

    fn has_dropped(&self, is_dropped: IsDropped<'_>) -> bool {
        let labels = self.table.labels();
        labels
            .iter()
            .any(|(id, label)| is_dropped(id, label.generation))
    }

    fn erase_files(&self, is_dropped: IsDropped<'_>) -> io::Result<()> {
        let departed = self.table.departed.lock().clone();
        for store in departed {
            let label = store.label.lock().clone();
            if self.table.by_key(&label.key).is_none() {
                if !is_dropped(&store.id, label.generation) {
                    continue;
                }
                store.files.close();
                remove_directory(store.files.directory())?;
            }
            self.table
                .departed
                .lock()
                .retain(|other| !Arc::ptr_eq(other, &store));
        }
        // Find the directories of topics that were removed before this process started.
        let entries = match fs::read_dir(&self.table.site.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            if let Some((id, generation)) = parse_directory(&entry.file_name().to_string_lossy())
                && self.table.by_key(&Key::Shared(generation)).is_none()
                && is_dropped(&id, generation)
            {
                remove_directory(&entry.path())?;
            }
        }
        Ok(())
    }

    fn close_files(&self) {
        for store in self.table.stores() {
            store.retire();
            store.files.close();
        }
    }

    fn sweep_files(&self) -> io::Result<()> {
        if !self.table.is_current() {
            return Err(io::Error::other("a topic is catching up"));
        }
        // Sweep all topics before reporting a failure.
        let swept: Vec<_> = self.stores().map(|store| store.sweep()).collect();
        swept.into_iter().collect()
    }
}
