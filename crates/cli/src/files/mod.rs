//! Reads and writes the files that hold keys, tickets and revocations.

mod reload;

pub(crate) use reload::{POLL_INTERVAL, Watched};
use {
    crate::failure::Failure,
    core::fmt::Display,
    std::{
        fs::{File, OpenOptions},
        io::{self, Read, Write},
        path::Path,
    },
};

/// The maximum number of bytes read from a file or standard input.
const MAX_TEXT: u64 = 16 << 20;

/// Writes a line to a new file that only its owner can read. Fails if the file exists.
pub(crate) fn create_secret_file(path: &Path, line: &str) -> Result<(), Failure> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.write(true).create_new(true).open(path);
    let written = file.and_then(|mut file| {
        writeln!(file, "{line}")?;
        file.sync_all()
    });
    written.map_err(|error| in_file(path, error))
}

pub(crate) fn in_file(path: &Path, why: impl Display) -> Failure {
    Failure::new(format!("{}: {why}", path.display()))
}

/// Reads a text file in UTF-8, or in UTF-16 with a byte-order mark.
pub(crate) fn read(path: &Path) -> Result<String, Failure> {
    let text = File::open(path).and_then(text);
    text.map_err(|why| in_file(path, why))
}

pub(crate) fn text(from: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if from.take(MAX_TEXT + 1).read_to_end(&mut bytes)? as u64 > MAX_TEXT {
        return Err(io::Error::other(format!(
            "it has more than {MAX_TEXT} bytes"
        )));
    }
    let text = mosaik::primitives::text::decode(&bytes).map_err(io::Error::other)?;
    Ok(mosaik::primitives::text::strip_bom(&text).to_owned())
}
