//! [`Manifest`]: how to put a backup's files together from chunks.

use {
    super::{
        blocking,
        catalog::Backup,
        location::Location,
        pieces::Mark,
        sealing::{self, SecretKey},
    },
    crate::failure::Failure,
    serde::{Deserialize, Serialize},
    std::{
        io,
        path::{Component, Path},
    },
};

/// Files are split at multiples of this, which leaves a topic's segment whole. Chunks leave out the zeros at their end.
pub(super) const CHUNK_BYTES: u64 = 8 << 20;
/// Enough for some terabytes of segments.
const MAX_BYTES: u64 = 256 << 20;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) cluster: String,
    /// The id of the server whose store this is.
    pub(crate) server: String,
    /// The fingerprint of the public key, if the chunks are encrypted.
    pub(crate) key: Option<String>,
    /// The size of the chunks that the location lacked.
    pub(crate) uploaded_bytes: u64,
    pub(super) files: Vec<StoredFile>,
    /// For each shard of a machine that has a history.
    #[serde(default)]
    pub(super) marks: Vec<Mark>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct StoredFile {
    pub(super) path: String,
    pub(super) bytes: u64,
    pub(super) chunks: Vec<String>,
}

impl StoredFile {
    /// No name may lead out of the location or of the restored directory.
    fn is_valid(&self) -> bool {
        Path::new(&self.path)
            .components()
            .all(|part| matches!(part, Component::Normal(_)))
            && self.bytes.div_ceil(CHUNK_BYTES) == self.chunks.len() as u64
            && self
                .chunks
                .iter()
                .all(|hash| blake3::Hash::from_hex(hash).is_ok())
    }
}

impl Manifest {
    pub(crate) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    pub(super) fn check_key(&self, key: Option<SecretKey>) -> Result<(), Failure> {
        (self.key == key.map(|key| key.public().fingerprint())).ok_or_else(|| {
            Failure::new(match &self.key {
                Some(ending) => format!(
                    "it is encrypted, and needs the --key-file whose public key ends in {ending:?}"
                ),
                None => "it is not encrypted; if you expect that, leave out --key-file".to_owned(),
            })
        })
    }

    pub(super) fn hashes(&self) -> impl Iterator<Item = &String> {
        self.files.iter().flat_map(|file| &file.chunks)
    }

    /// Fails alike if the manifest is unreadable, damaged or missing.
    pub(crate) async fn read(location: &Location, backup: Backup) -> Result<Self, Failure> {
        let name = backup.manifest();
        let stored = location.get(&name, MAX_BYTES).await?;
        let decode =
            move || serde_json::from_slice::<Self>(&sealing::open(&name, &stored?, None)?).ok();
        let is_valid = |manifest: &Self| manifest.files.iter().all(StoredFile::is_valid);
        let manifest = blocking(move || Ok(decode().filter(is_valid))).await?;
        manifest.ok_or_else(|| location.damaged(&backup.manifest()))
    }

    pub(super) async fn write(&self, location: &Location, backup: Backup) -> Result<(), Failure> {
        let name = backup.manifest();
        let stored = sealing::seal(
            &name,
            serde_json::to_vec(self).map_err(io::Error::other)?,
            None,
        )?;
        if stored.len() as u64 > MAX_BYTES {
            return Err(Failure::new(format!(
                "the backup has too many files: its manifest exceeds {MAX_BYTES} bytes"
            )));
        }
        backup.announce(location).await?;
        let written = location.put_verified(&name, stored).await;
        if written.is_err() {
            // Listings would take a damaged manifest for a finished backup.
            return written.and(location.delete(&name).await);
        }
        written
    }
}
