//! Reads and writes the files that hold keys, tickets and revocations.

mod reload;

pub(crate) use reload::{POLL_INTERVAL, Watched};
use {
    crate::failure::Failure,
    core::fmt::Display,
    mosaik::network::environment::shown_path,
    mosaik_toolkit::files,
    std::{
        fs::File,
        io::{self, Read},
        path::Path,
    },
};

/// The maximum size of a file or standard input.
const MAX_TEXT_MIB: u64 = 16;

/// Writes a line to a new file that only its owner can read. Fails if the file exists.
pub(crate) fn create_secret_file(path: &Path, line: &str) -> Result<(), Failure> {
    files::create(path, &format!("{line}\n"), true).map_err(|error| in_file(path, error))
}

pub(crate) fn in_file(path: &Path, why: impl Display) -> Failure {
    Failure::new(format!("{}: {why}", shown_path(path)))
}

/// Reads a text file in UTF-8, or in UTF-16 with a byte-order mark.
pub(crate) fn read(path: &Path) -> Result<String, Failure> {
    let text = File::open(path).and_then(text);
    text.map_err(|why| in_file(path, why))
}

pub(crate) fn text(from: impl Read) -> io::Result<String> {
    files::read_text(from, MAX_TEXT_MIB)
}
