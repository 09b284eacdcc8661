//! [`Level`]: which formats and commands the servers of a cluster use (ADR 58).

use {
    core::fmt,
    serde::{Deserialize, Serialize},
};

/// A cluster's feature level. Servers propose no command and write no format above it.
///
/// Applying a command must not depend on the level, because an object's log is not ordered with the
/// registry's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub struct Level(u8);

impl Level {
    /// The formats of 0.7.0.
    pub const FIRST: Self = Self(1);
    /// The formats of 0.8.0.
    pub const SECOND: Self = Self(2);
    pub const NEWEST: Self = Self::SECOND;

    pub const fn number(self) -> u32 {
        self.0 as u32
    }
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

/// A later release's level cannot be decoded, so the registry stops on a server that lacks the
/// level.
impl TryFrom<u8> for Level {
    type Error = String;

    fn try_from(number: u8) -> Result<Self, String> {
        (number <= Self::NEWEST.0)
            .then_some(Self(number))
            .ok_or_else(|| {
                format!("the cluster has feature level {number}, which needs a newer mosaik")
            })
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
