//! [`Site`]: what the topics of all of a server's logs share.

use {
    super::{
        super::{agenda::Agenda, files::Files, store::Store},
        Key,
    },
    mosaik_peers::util::GroupId,
    mosaik_state::cluster::Generation,
    parking_lot::Mutex,
    std::{
        collections::HashMap,
        path::PathBuf,
        sync::{Arc, Weak},
    },
};

/// A store, with the number of its log if that is shared.
type Writer = (Weak<Store>, Option<u16>);

#[derive(Default)]
pub(crate) struct Site {
    /// Has a directory for each topic.
    pub(super) directory: PathBuf,
    /// `None` for a backup, whose files must not change.
    agenda: Option<Weak<Agenda>>,
    /// The store that writes to each directory. While a topic moves,
    /// two logs have a store for its directory.
    writers: Mutex<HashMap<Key, Writer>>,
}

/// Returns the topic and generation of a directory that a shared log has begun.
pub(super) fn parse_directory(name: &str) -> Option<(GroupId, Generation)> {
    let (id, generation) = name.split_once('-')?;
    let (epoch, index) = generation.split_once('-')?;
    let generation = Generation {
        epoch: u64::from_str_radix(epoch, 16).ok()?,
        index: index.parse().ok()?,
    };
    Some((GroupId::from_hex(id)?, generation))
}

impl Site {
    pub(in crate::topics) fn new(directory: PathBuf, agenda: Option<&Arc<Agenda>>) -> Arc<Self> {
        Arc::new(Self {
            directory,
            agenda: agenda.map(Arc::downgrade),
            writers: Mutex::default(),
        })
    }

    pub(in crate::topics) fn with_agenda(&self, act: impl FnOnce(&Agenda)) {
        if let Some(agenda) = self.agenda.as_ref().and_then(Weak::upgrade) {
            act(&agenda);
        }
    }

    pub(in crate::topics) fn files(&self, topic: &GroupId, key: &Key) -> Files {
        let files = Files::new(self.directory.join(match key {
            Key::Own(_) => topic.to_string(),
            Key::Shared(Generation { epoch, index }) => format!("{topic}-{epoch:016x}-{index}"),
        }));
        if self.agenda.is_none() {
            files.close();
        }
        files
    }

    /// Decides which of two stores may write to a moving topic's directory: the one in the later
    /// `log`. Retires the other, and returns it. Waits for a running write.
    pub(super) fn claim(&self, key: Key, new: &Arc<Store>, log: Option<u16>) -> Option<Arc<Store>> {
        let mut writers = self.writers.lock();
        if writers.len().is_power_of_two() && !writers.contains_key(&key) {
            writers.retain(|_, (store, _)| store.strong_count() > 0);
        }
        let previous_writer = writers
            .get(&key)
            .and_then(|(store, log)| Some((store.upgrade()?, *log)));
        let loser =
            match previous_writer.filter(|(previous_writer, _)| !previous_writer.is_retired()) {
                Some((_, theirs)) if theirs > log => Arc::clone(new),
                previous_writer => {
                    writers.insert(key, (Arc::downgrade(new), log));
                    previous_writer?.0
                }
            };
        drop(writers);
        loser.retire();
        loser.files.close();
        Some(loser)
    }
}
