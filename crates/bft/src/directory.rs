//! A validator's folder in the node's data directory.
//!
//! The folder is named after the group's name, not its id, so that a changed charter is noticed.

use {
    crate::{charter::Charter, group::JoinError, status::Halt},
    mosaik::Digest,
    std::{
        fs::{self, DirBuilder, File},
        io::{self, Write},
        os::unix::fs::DirBuilderExt,
        path::{Path, PathBuf},
    },
};

const MARKER: &str = "group";
const FORMAT: &str = "mosaik-bft 1";

/// Returns a validator's folder, which it creates if necessary. An observer has none.
pub(crate) fn prepare(
    data_dir: Option<&Path>,
    charter: &Charter,
    is_validator: bool,
) -> Result<Option<PathBuf>, JoinError> {
    let Some(data_dir) = data_dir else {
        return if is_validator {
            Err(JoinError::NoDataDir)
        } else {
            Ok(None)
        };
    };
    let name = hex::encode(&Digest::hash(charter.name().as_bytes()).as_bytes()[..16]);
    let directory = data_dir.join("bft").join(name);
    let failed =
        |error: &dyn core::fmt::Display| Halt::Storage(format!("{}: {error}", directory.display()));
    let marker = match fs::read_to_string(directory.join(MARKER)) {
        Ok(marker) => marker,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(&error).into()),
        Err(_) if !is_validator => return Ok(None),
        Err(_) => {
            create(&directory, charter).map_err(|error| failed(&error))?;
            return Ok(Some(directory));
        }
    };
    let stored = marker
        .strip_prefix(FORMAT)
        .and_then(|id| Digest::from_hex(id.trim()));
    let stored = stored.ok_or_else(|| failed(&"the data is damaged, or of a newer version"))?;
    if stored != charter.id() {
        let given = charter.id();
        Err(JoinError::OtherCharter {
            directory,
            stored,
            given,
        })
    } else if is_validator {
        Ok(Some(directory))
    } else {
        Err(JoinError::NotListed(directory))
    }
}

fn create(directory: &Path, charter: &Charter) -> io::Result<()> {
    // The store holds this validator's share of the group's key.
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)?;
    let mut marker = tempfile::NamedTempFile::new_in(directory)?;
    writeln!(marker, "{FORMAT}\n{}", hex::encode(charter.id().as_bytes()))?;
    marker.as_file().sync_all()?;
    marker.persist(directory.join(MARKER))?;
    sync(directory)
}

/// Makes the entries of a validator's folder durable, and the folder's own.
pub(crate) fn sync(directory: &Path) -> io::Result<()> {
    let mut folders = directory.ancestors().take(3);
    folders.try_for_each(|folder| File::open(folder)?.sync_all())
}
