//! Keeps a replica from applying a log, or loading a snapshot, of a feature level that it lacks.
//!
//! A command that cannot be decoded has no effect, so an older replica would skip a later release's
//! commands and diverge. Such a release therefore commits
//! [`Command::Raise`](super::snapshot::Command::Raise) before the first of them.

use {crate::cluster::Level, core::fmt};

/// The level of a collection whose log has no `Raise`. Snapshots and digests leave it out.
pub const BASE_LEVEL: u8 = 3;

/// The first byte of an encoded `Raise`.
const RAISE: u8 = 9;

/// The data has a feature level that this process does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LacksLevel {
    pub needed: u32,
    pub supported: u32,
}

impl fmt::Display for LacksLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the data has feature level {}, but this release of mosaik supports only level {}: \
             upgrade this node. Its data is unchanged",
            self.needed, self.supported
        )
    }
}

impl core::error::Error for LacksLevel {}

impl From<LacksLevel> for std::io::Error {
    fn from(error: LacksLevel) -> Self {
        Self::new(std::io::ErrorKind::Unsupported, error)
    }
}

/// Fails if `command` raises the level above `supported`. The caller must then apply neither that
/// command nor a later one.
pub fn check_level(command: &[u8], supported: Level) -> Result<(), LacksLevel> {
    match *command {
        [RAISE, needed, ..] => Level::from(needed).check(supported),
        _ => Ok(()),
    }
}
