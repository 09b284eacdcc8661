//! Reads secrets and settings.

use {
    crate::Failure,
    mosaik_toolkit::files::read_text,
    std::{fs::File, path::Path},
};

const MAX_FILE_MIB: u64 = 16;

pub(crate) fn read(what: &str, path: &Path) -> Result<String, Failure> {
    let text = File::open(path).and_then(|file| read_text(file, MAX_FILE_MIB));
    Ok(text.map_err(|why| format!("{what} in {}: {why}", path.display()))?)
}
