//! [`TokenFloor`]: a durable lower bound for the fencing tokens of new locks.
//!
//! A new lock derives its fencing tokens from the clock. If a lock is erased and created again
//! after the clock was set back, this bound keeps its new tokens above its old ones.

use {
    core::sync::atomic::{AtomicU64, Ordering},
    mosaik_peers::util::replace_file,
    parking_lot::Mutex,
    std::{
        fs, io,
        path::{Path, PathBuf},
    },
};

/// The name of the file that stores the lower bound for fencing tokens, as a decimal number.
const FILE: &str = "token-floor";

/// A durable number that only grows.
#[derive(Debug)]
pub struct TokenFloor {
    directory: PathBuf,
    stored: AtomicU64,
    /// The highest value passed to `raise`. This is the value written to disk, so that one
    /// write satisfies all concurrent callers.
    wanted: AtomicU64,
    writing: Mutex<()>,
}

impl TokenFloor {
    /// Reads the floor of a data directory. Logs an error and returns `None` if it is unreadable.
    pub(crate) fn open(directory: &Path) -> Option<Self> {
        let path = directory.join(FILE);
        let stored = match fs::read_to_string(&path) {
            Ok(text) => text.trim().parse().map_err(io::Error::other),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        };
        let stored = stored.inspect_err(|error| {
            error!(
                file = %path.display(), %error,
                "unreadable token floor, so unused locks stay on disk: check the clock, then \
                 delete the file",
            );
        });
        Some(Self {
            directory: directory.to_owned(),
            stored: AtomicU64::new(stored.ok()?),
            wanted: AtomicU64::new(0),
            writing: Mutex::default(),
        })
    }

    pub fn get(&self) -> u64 {
        self.stored.load(Ordering::Acquire)
    }

    /// Raises the floor to at least `token`. Blocks until that is durable.
    pub fn raise(&self, token: u64) -> io::Result<()> {
        self.wanted.fetch_max(token, Ordering::AcqRel);
        let _writing = self.writing.lock();
        if self.get() >= token {
            return Ok(());
        }
        let wanted = self.wanted.load(Ordering::Acquire);
        replace_file(&self.directory.join(FILE), format!("{wanted}\n").as_bytes())?;
        self.stored.store(wanted, Ordering::Release);
        Ok(())
    }
}
