//! Stores a local backup at the location.

use {
    super::{
        Backups, CONCURRENT, blocking,
        catalog::{Backup, Catalog, Epoch},
        directory,
        manifest::{CHUNK_BYTES, Manifest, StoredFile},
        sealing,
    },
    crate::failure::Failure,
    mosaik::futures::{StreamExt, TryStreamExt, stream},
    std::{
        collections::{BTreeMap, BTreeSet},
        fs::File,
        io::{self, Read, Seek, SeekFrom},
        path::{Path, PathBuf},
        sync::Mutex,
    },
};

struct Chunk {
    hash: String,
    uploaded_bytes: u64,
    was_damaged: bool,
}

fn list_files(root: &Path) -> io::Result<Vec<StoredFile>> {
    let (mut files, mut folders) = (Vec::new(), vec![String::new()]);
    while let Some(folder) = folders.pop() {
        let listing = directory::list(&root.join(&folder))?;
        folders.extend(
            listing
                .folders
                .iter()
                .map(|name| format!("{folder}{name}/")),
        );
        files.extend(listing.objects.into_iter().map(|(name, bytes)| StoredFile {
            path: format!("{folder}{name}"),
            bytes,
            chunks: Vec::new(),
        }));
    }
    Ok(files)
}

/// A copied store's journals are all zeros, and so is the end of its tables.
fn read_chunk(path: &Path, index: u64) -> io::Result<Vec<u8>> {
    const ZEROS: &[u8] = &[0; 4096];
    let (mut file, mut content) = (File::open(path)?, Vec::with_capacity(CHUNK_BYTES as usize));
    file.seek(SeekFrom::Start(index * CHUNK_BYTES))?;
    file.take(CHUNK_BYTES).read_to_end(&mut content)?;
    while content.ends_with(ZEROS) {
        content.truncate(content.len() - ZEROS.len());
    }
    Ok(content)
}

impl Backups {
    /// Fails if this server has no key, and the earlier backups may be encrypted. A new epoch looks at all others.
    pub(super) async fn check_key(&self, catalog: &Catalog, own: Epoch) -> Result<(), Failure> {
        if self.key.is_some() {
            return Ok(());
        }
        let location = &self.location;
        for (epoch, backups) in &catalog.0 {
            if backups.is_empty() || *epoch != own && !catalog.of(own).is_empty() {
                continue;
            }
            let mut newest = None;
            for backup in backups.iter().rev() {
                // If none can be read, the refusal below says so.
                newest = Manifest::read(location, *backup).await.ok();
                if newest.is_some() {
                    break;
                }
            }
            let state = match newest {
                Some(manifest) if manifest.key.is_none() => continue,
                Some(_) => "are encrypted",
                None => "are all damaged and may be encrypted",
            };
            return Err(Failure::new(format!(
                "the backups in {location}/{epoch} {state}, but this server has no --backup-public-key"
            )));
        }
        Ok(())
    }

    /// Stores the files in `copy`, and then their `manifest`. Returns how many damaged chunks this has replaced.
    pub(super) async fn upload(
        &self,
        copy: &Path,
        backup: Backup,
        manifest: &mut Manifest,
    ) -> Result<usize, Failure> {
        let root = copy.to_owned();
        manifest.files = blocking(move || Ok(list_files(&root)?)).await?;
        manifest.key = self.key.map(|key| key.fingerprint());
        let present = self.location.list(&backup.epoch.chunks()).await?.objects;
        let pieces = manifest.files.iter().flat_map(|file| {
            (0..file.bytes.div_ceil(CHUNK_BYTES)).map(|index| (copy.join(&file.path), index))
        });
        let begun = Mutex::default();
        let stored = stream::iter(pieces)
            .map(|(path, index)| self.store(path, index, backup, &present, &begun));
        let chunks: Vec<_> = stored.buffered(CONCURRENT).try_collect().await?;
        manifest.uploaded_bytes = chunks.iter().map(|chunk| chunk.uploaded_bytes).sum();
        let mut hashes = chunks.iter().map(|chunk| chunk.hash.clone());
        for file in &mut manifest.files {
            file.chunks.extend(
                hashes
                    .by_ref()
                    .take(file.bytes.div_ceil(CHUNK_BYTES) as usize),
            );
        }
        // The previous leader may have been pruning meanwhile.
        let present = self.location.list(&backup.epoch.chunks()).await?.objects;
        self.check_chunks(backup.epoch, manifest, &present).await?;
        for mark in &mut manifest.marks {
            mark.shipped = backup
                .epoch
                .last_shipped(&self.location, &mark.folder)
                .await?;
        }
        manifest.write(&self.location, backup).await?;
        Ok(chunks.iter().filter(|chunk| chunk.was_damaged).count())
    }

    /// Fails if the location lacks a chunk of `manifest`. It is known to have the `listed` ones.
    pub(super) async fn check_chunks(
        &self,
        epoch: Epoch,
        manifest: &Manifest,
        listed: &BTreeMap<String, u64>,
    ) -> Result<(), Failure> {
        for hash in manifest.hashes().filter(|hash| !listed.contains_key(*hash)) {
            if !self.location.has(&epoch.chunk(hash)).await? {
                return Err(self.location.damaged(&epoch.chunk(hash)));
            }
        }
        Ok(())
    }

    async fn store(
        &self,
        path: PathBuf,
        index: u64,
        backup: Backup,
        present: &BTreeMap<String, u64>,
        begun: &Mutex<BTreeSet<String>>,
    ) -> Result<Chunk, Failure> {
        let key = self.key;
        let (hash, content) = blocking(move || {
            let content = read_chunk(&path, index)?;
            Ok((sealing::hash(&content, key), content))
        })
        .await?;
        let bytes = sealing::sealed_bytes(content.len(), key);
        // Equal chunks are encrypted differently, so a second upload would spoil the first one's check.
        let is_repeat = !begun.lock().expect("no holder panics").insert(hash.clone());
        if is_repeat
            || present.get(&hash) == Some(&bytes) && self.seems_intact(&hash, bytes, backup).await?
        {
            return Ok(Chunk {
                hash,
                uploaded_bytes: 0,
                was_damaged: false,
            });
        }
        let name = hash.clone();
        let sealed = blocking(move || sealing::seal(&name, content, key)).await?;
        self.location
            .put_verified(&backup.epoch.chunk(&hash), sealed)
            .await?;
        Ok(Chunk {
            was_damaged: present.contains_key(&hash),
            hash,
            uploaded_bytes: bytes,
        })
    }

    /// Reads each reused chunk once in every `keep` backups. Otherwise, one that rots would spoil all later backups.
    async fn seems_intact(&self, hash: &str, bytes: u64, backup: Backup) -> Result<bool, Failure> {
        let (turn, turns) = (
            u64::from_str_radix(&hash[..8], 16).expect("a hash is hex"),
            u64::from(self.keep),
        );
        if turn % turns != backup.number % turns {
            return Ok(true);
        }
        // An unreadable chunk is replaced like a wrong one, and counted as damage.
        let stored = self.location.get(&backup.epoch.chunk(hash), bytes).await;
        let (stored, hash) = (stored.ok().flatten(), hash.to_owned());
        blocking(move || {
            Ok(stored.is_some_and(|stored| sealing::open(&hash, &stored, None).is_some()))
        })
        .await
    }
}
