//! Reads secrets and settings.

use {
    crate::Failure,
    mosaik::network::environment::check_private,
    mosaik_toolkit::files,
    std::{fmt::Display, path::Path},
};

const MAX_FILE_MIB: u64 = 16;

pub(crate) fn read(what: &str, path: &Path) -> Result<String, Failure> {
    files::read(path, MAX_FILE_MIB).map_err(|why| problem(what, path, why))
}

/// Like [`read`], but refuses a file that every user of the machine can reach.
pub(crate) fn read_secret(what: &str, path: &Path) -> Result<String, Failure> {
    let text = read(what, path)?;
    check_private(path).map_err(|why| problem(what, path, why))?;
    Ok(text)
}

/// Says what is wrong with a file, which holds `what`.
pub(crate) fn problem(what: &str, path: &Path, why: impl Display) -> Failure {
    format!("{what} in {}: {why}", path.display()).into()
}
