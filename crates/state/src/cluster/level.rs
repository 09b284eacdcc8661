//! [`Level`]: which formats and commands the servers of a cluster use (ADR 73).

use {
    crate::collections::LacksLevel,
    core::fmt,
    serde::{Deserialize, Serialize},
};

/// A cluster's feature level. Servers propose no command and write no format above it.
///
/// Applying a command must not depend on the level, because an object's log is not ordered with the
/// registry's. Every number decodes, so whoever reads a stored level must [check](Self::check) it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "u8", into = "u8")]
pub struct Level(u8);

impl Level {
    /// The level of a registry that has never been raised.
    pub const FIRST: Self = Self(1);
    /// The lowest level at which this release serves. Its servers raise a lower registry by themselves.
    pub const OLDEST: Self = Self(3);
    /// The highest level that this release supports.
    pub const NEWEST: Self = Self(3);
    /// The level with which tests stand in for the next release.
    pub const PRETENDED: Self = Self(Self::NEWEST.0 + 1);

    pub const fn number(self) -> u32 {
        self.0 as u32
    }

    /// Fails if data of this level needs a later release than one that has the `supported` level.
    pub fn check(self, supported: Self) -> Result<(), LacksLevel> {
        if self > supported {
            return Err(LacksLevel {
                needed: self.number(),
                supported: supported.number(),
            });
        }
        Ok(())
    }
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

impl From<u8> for Level {
    fn from(number: u8) -> Self {
        Self(number)
    }
}

impl From<Level> for u8 {
    fn from(level: Level) -> Self {
        level.0
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
