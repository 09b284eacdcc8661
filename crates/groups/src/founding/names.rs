//! [`Names`]: a file in the data directory that says which collections the stored groups are.
//!
//! The store has only ids, from which types and validators cannot be recovered. The file only
//! serves to find stranded data, so a node works without it.

use {
    crate::GroupConfig,
    mosaik_peers::{
        primitives::Datum,
        util::{GroupId, replace_file},
    },
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, BTreeSet},
        fs, io,
        path::{Path, PathBuf},
    },
};

pub const FILE: &str = "collections";

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Note {
    name: Digest,
    kind: String,
    validators: Digest,
    consensus: Digest,
    predecessors: Vec<GroupId>,
}

pub struct Names {
    path: PathBuf,
    notes: BTreeMap<GroupId, Note>,
}

impl Names {
    /// Reads the notes on the `stored` groups. Blocks.
    pub fn read(directory: &Path, stored: &BTreeSet<GroupId>) -> Self {
        let path = directory.join(FILE);
        let read =
            fs::read(&path).and_then(|bytes| BTreeMap::decode(&bytes).map_err(io::Error::other));
        let mut notes: BTreeMap<GroupId, Note> = read.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                warn!(%error, ?path, "cannot read the collections' names, so stranded data may go unnoticed");
            }
            BTreeMap::new()
        });
        notes.retain(|id, _| stored.contains(id));
        Self { path, notes }
    }

    /// Notes the collections among `joined`, each with the groups that it migrates from. Blocks.
    pub fn note<'a>(&mut self, joined: impl Iterator<Item = (&'a GroupConfig, Vec<GroupId>)>) {
        let mut is_changed = false;
        for (config, mut predecessors) in joined {
            let Some(name) = config.naming.name else {
                continue;
            };
            // Keep the recorded predecessors. A program whose migration has been removed learns of
            // them only once it has read its log.
            if let Some(known) = self
                .notes
                .get(config.group_id())
                .filter(|_| predecessors.is_empty())
            {
                predecessors.clone_from(&known.predecessors);
            }
            let note = Note {
                name,
                kind: config.kind().to_owned(),
                validators: config.auth_signature(),
                consensus: config.consensus().digest(),
                predecessors,
            };
            is_changed |= self.notes.insert(*config.group_id(), note.clone()) != Some(note);
        }
        if is_changed && let Err(error) = self.write() {
            warn!(%error, path = ?self.path, "cannot store the collections' names, so stranded data may go unnoticed");
        }
    }

    fn write(&self) -> io::Result<()> {
        replace_file(&self.path, &self.notes.encode().map_err(io::Error::other)?)
    }

    /// Returns whether one of the two groups migrates from the other. The migration reports on
    /// them.
    pub fn are_related(&self, one: &GroupId, other: &GroupId) -> bool {
        let follows = |new, old| {
            self.notes
                .get(new)
                .is_some_and(|note| note.predecessors.contains(old))
        };
        follows(one, other) || follows(other, one)
    }

    /// Returns whether a stored collection migrates from `group`.
    pub(crate) fn is_superseded(&self, group: &GroupId) -> bool {
        self.notes
            .values()
            .any(|note| note.predecessors.contains(group))
    }

    /// Returns those of the `unused` groups that have the name of `config`, each with the
    /// difference.
    pub(crate) fn namesakes(
        &self,
        config: &GroupConfig,
        unused: &BTreeSet<GroupId>,
    ) -> BTreeMap<GroupId, String> {
        let naming = &config.naming;
        let has_unnamed =
            naming.name.is_some() && unused.iter().any(|id| !self.notes.contains_key(id));
        let guesses = naming
            .earlier_kinds
            .filter(|_| has_unnamed)
            .map_or_default(|guess| guess(config.kind()));
        let guessed = guesses
            .iter()
            .map(|kind| (config.id_as(kind), format!("as a {kind}")));
        let noted = self
            .notes
            .iter()
            .filter(|(_, note)| Some(note.name) == naming.name)
            .filter_map(|(id, note)| {
                let difference = if note.kind != config.kind() {
                    format!("as a {}", note.kind)
                } else if note.validators != config.auth_signature() {
                    "with other validators".to_owned()
                } else if note.consensus != config.consensus().digest() {
                    "with other consensus settings".to_owned()
                } else {
                    // `groups::secrets` reports the remaining case.
                    return None;
                };
                Some((*id, difference))
            });
        guessed
            .chain(noted)
            .filter(|(id, _)| unused.contains(id))
            .collect()
    }
}

mosaik_peers::util::pinned::shapes!("the names of stored collections": Note);
