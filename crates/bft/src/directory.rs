//! A replica's folder in the node's data directory.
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
const FORMAT: &str = "mosaik-bft 3";

pub(crate) fn of(data_dir: &Path, charter: &Charter) -> PathBuf {
    let name = hex::encode(&Digest::hash(charter.name().as_bytes()).as_bytes()[..16]);
    data_dir.join("bft").join(name)
}

/// Returns the replica's folder, which it creates if necessary.
pub(crate) fn prepare(data_dir: &Path, charter: &Charter) -> Result<PathBuf, JoinError> {
    let directory = of(data_dir, charter);
    let failed =
        |error: &dyn core::fmt::Display| Halt::Storage(format!("{}: {error}", directory.display()));
    let marker = match fs::read_to_string(directory.join(MARKER)) {
        Ok(marker) => marker,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(&error).into()),
        Err(_) => {
            create(&directory, charter).map_err(|error| failed(&error))?;
            return Ok(directory);
        }
    };
    let stored = marker
        .strip_prefix(FORMAT)
        .and_then(|id| Digest::from_hex(id.trim()));
    let stored = stored.ok_or_else(|| failed(&"the data is damaged, or of another version"))?;
    let given = charter.id();
    if stored == given {
        return Ok(directory);
    }
    Err(JoinError::OtherCharter {
        directory,
        stored,
        given,
    })
}

fn create(directory: &Path, charter: &Charter) -> io::Result<()> {
    // The folder holds this validator's share of the group's key.
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)?;
    let marker = format!("{FORMAT}\n{}\n", hex::encode(charter.id().as_bytes()));
    replace(&directory.join(MARKER), marker.as_bytes())
}

/// Writes a file of the folder, durably and whole or not at all.
pub(crate) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    // The name is fixed, so that the next write replaces what a crash has left.
    let draft = path.with_extension("new");
    let mut file = File::create(&draft)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(draft, path)?;
    path.parent().map_or(Ok(()), sync)
}

/// Makes the entries of the folder durable, and the folder's own.
pub(crate) fn sync(directory: &Path) -> io::Result<()> {
    let mut folders = directory.ancestors().take(3);
    folders.try_for_each(|folder| File::open(folder)?.sync_all())
}
