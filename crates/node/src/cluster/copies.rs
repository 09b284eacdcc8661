//! [`Copies`]: the groups that a node with a role holds, with the cluster and generation of each.

use {
    super::{Role, Settings, stored_registry},
    crate::{Error, store::Opened},
    mosaik_groups::{Groups, has_history, naming::GENERATIONS_FILE},
    mosaik_peers::{
        credentials::{self, Notice},
        util::{GroupId, replace_file},
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::Generation,
    mosaik_storage::{DiskStore, LogStore},
    parking_lot::Mutex,
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, BTreeSet},
        fs, io,
    },
};

/// The cluster and generation of a copy.
pub(super) type Note = (u64, Generation);

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Notes {
    pub(super) groups: BTreeMap<GroupId, Note>,
    /// Whether the store's files may have the bytes of a dropped object.
    pub(super) needs_scrub: bool,
    /// The latest drop that has been erased from each shared log. The registry's record of this
    /// server is not enough, because a restored directory has the same identity but older files. In
    /// the file, this field follows the others unless it is empty.
    #[serde(skip)]
    pub(super) erased_logs: BTreeMap<GroupId, Generation>,
}

#[derive(Default)]
pub(crate) struct Copies {
    /// The groups whose history was on disk at the start, and still is. The registry must know
    /// them, or keepers could found them again.
    pub(super) stored: Mutex<BTreeSet<GroupId>>,
    pub(super) notes: Mutex<Notes>,
    saving: tokio::sync::Mutex<()>,
    is_durable: bool,
}

impl Notes {
    fn read(store: &DiskStore) -> io::Result<Option<Self>> {
        let bytes = match fs::read(store.directory().join(GENERATIONS_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };
        let body = bytes
            .split_first_chunk()
            .filter(|(hash, body)| Digest::hash(body).as_bytes() == *hash);
        let notes = body.and_then(|(_, body)| {
            let (mut notes, rest): (Self, _) = postcard::take_from_bytes(body).ok()?;
            if !rest.is_empty() {
                notes.erased_logs = postcard::from_bytes(rest).ok()?;
            }
            Some(notes)
        });
        if notes.is_none() {
            warn!(
                "the file `{GENERATIONS_FILE}` is damaged, and will be written again; check the disk"
            );
        }
        Ok(notes)
    }

    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let mut body = postcard::to_allocvec(self).map_err(io::Error::other)?;
        if !self.erased_logs.is_empty() {
            body = postcard::to_extend(&self.erased_logs, body).map_err(io::Error::other)?;
        }
        Ok([&Digest::hash(&body).as_bytes()[..], &body].concat())
    }

    fn write(&self, store: &DiskStore) -> io::Result<()> {
        replace_file(&store.directory().join(GENERATIONS_FILE), &self.encode()?)
    }

    /// Rebuilds the notes from the stored registry, so that a keeper that has lost the file does
    /// not mistake its copies for dropped ones.
    fn rebuild(store: &mut DiskStore) -> io::Result<Self> {
        let objects = stored_registry(store)?.directory.objects.into_iter();
        let notes = Self {
            groups: objects
                .map(|(id, object)| (id, (0, object.generation)))
                .collect(),
            ..Self::default()
        };
        if let Err(error) = notes.write(store) {
            warn!(%error, "cannot write the file `{GENERATIONS_FILE}`");
        }
        Ok(notes)
    }
}

/// Applies a keeper's stored revocations before it admits any peer. Fails if there are grants but
/// no credentials, because the data would then be open to all nodes.
async fn load_grants(settings: &Settings, mut store: DiskStore) -> Result<(), Error> {
    // A registry that cannot be read fails later, with its cause.
    let grants = mosaik_peers::util::blocking(move || {
        stored_registry(&mut store).unwrap_or_default().grants
    })
    .await;
    match &settings.access {
        Some(access) => access.learn(&Notice {
            revision: grants.revision,
            revoked: grants.revoked,
            is_complete: false,
        }),
        None if grants.are_in_use() => {
            let why = "the data directory has grants, so the server needs --credentials (MOSAIK_CREDENTIALS_FILE)";
            return Err(credentials::Error(why.to_owned()).into());
        }
        None => {}
    }
    Ok(())
}

impl Copies {
    pub(crate) async fn load(settings: &Settings, disk: Option<&Opened>) -> Result<Self, Error> {
        let Some((role, mut store)) = settings.role.zip(disk.map(|disk| disk.store.clone())) else {
            return Ok(Self::default());
        };
        if role != Role::Client {
            load_grants(settings, store.clone()).await?;
        }
        let read = mosaik_peers::util::spawn_blocking(move || {
            let mut stored = BTreeSet::new();
            for group in store.groups().map_err(io::Error::other)? {
                if has_history(&mut store, group).map_err(io::Error::other)? {
                    stored.insert(group);
                }
            }
            let mut notes = match Notes::read(&store)? {
                None if role != Role::Client => Notes::rebuild(&mut store)?,
                notes => notes.unwrap_or_default(),
            };
            notes
                .groups
                .retain(|id, _| role != Role::Client || stored.contains(id));
            Ok(Self {
                stored: stored.into(),
                notes: notes.into(),
                is_durable: true,
                ..Self::default()
            })
        });
        let copies = read
            .await
            .map_err(io::Error::from)
            .flatten()
            .map_err(Error::DataDir)?;
        if settings.is_new_cluster && !copies.stored.lock().is_empty() {
            let why = "--new-cluster (`new_cluster`) is only for a blank data directory, and this one has data: start without it";
            return Err(super::RoleError(why.to_owned()).into());
        }
        Ok(copies)
    }

    pub(super) fn note(&self, group: &GroupId) -> Option<Note> {
        self.notes.lock().groups.get(group).copied()
    }

    pub(super) fn generation(&self, group: &GroupId) -> Generation {
        self.note(group)
            .map_or(Generation::ADOPTED, |(_, generation)| generation)
    }

    /// On a node without a data directory, forgets the groups that have been closed, because their
    /// copies were only in memory.
    pub(super) fn forget_closed(&self, groups: &Groups) {
        if !self.is_durable {
            self.notes
                .lock()
                .groups
                .retain(|id, _| groups.has_joined(id));
        }
    }

    /// Changes the notes, on disk first.
    pub(super) async fn edit(
        &self,
        groups: &Groups,
        change: impl FnOnce(&mut Notes),
    ) -> io::Result<()> {
        let _permit = self.saving.lock().await;
        let mut notes = self.notes.lock().clone();
        change(&mut notes);
        if self.is_durable && notes != *self.notes.lock() {
            notes = groups
                .with_store(move |store| notes.write(store).map(|()| notes))
                .await?;
        }
        *self.notes.lock() = notes;
        Ok(())
    }
}

mosaik_peers::util::pinned::shapes!("the generations of stored groups": Notes);
