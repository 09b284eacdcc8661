//! Reads and writes the files that hold keys, tickets and revocations.

mod reload;

pub(crate) use reload::{POLL_INTERVAL, Watched};
use {
    crate::failure::Failure,
    core::fmt::Display,
    mosaik::network::environment::{check_private, shown_path},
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

/// Like [`read`], but refuses a file that every user of the machine can reach.
pub(crate) fn read_secret(path: &Path) -> Result<String, Failure> {
    let text = read(path)?;
    check_private(path).map_err(|why| in_file(path, why))?;
    Ok(text)
}

/// Call this before writing a secret to standard output. If that is a file, which a shell has created with
/// its own umask, only its owner can use it from now on.
#[cfg_attr(not(unix), expect(clippy::unnecessary_wraps))]
pub(crate) fn make_stdout_private() -> Result<(), Failure> {
    #[cfg(unix)]
    {
        use std::os::{fd::AsFd, unix::fs::PermissionsExt};
        let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let metadata = output.metadata()?;
        let mode = metadata.permissions().mode();
        if metadata.is_file() && mode & 0o077 != 0 {
            let private = PermissionsExt::from_mode(mode & 0o700);
            output.set_permissions(private).map_err(|why| {
                Failure::new(format!("cannot make the output file private: {why}"))
            })?;
        }
    }
    Ok(())
}

pub(crate) fn text(from: impl Read) -> io::Result<String> {
    files::read_text(from, MAX_TEXT_MIB)
}
