//! Small files that must survive a crash.

use {
    mosaik_storage::sync_file,
    std::{
        fs::{self, File},
        io::{self, Write},
        path::Path,
    },
};

/// Replaces a file atomically, and blocks until that is durable.
pub(crate) fn replace_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let staged = path.with_extension("new");
    let mut file = File::create(&staged)?;
    file.write_all(content)?;
    sync_file(&file)?;
    fs::rename(staged, &path)?;
    match path.parent() {
        Some(directory) if cfg!(unix) => sync_file(&File::open(directory)?),
        _ => Ok(()),
    }
}
