//! [`Position`]: an event's id, from which any gateway resumes.

use {
    crate::problem::{Kind, Problem},
    core::{fmt, str::FromStr},
};

/// Keeps a time within what every platform can represent.
const MAX_TIME_MS: u64 = 1 << 46;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// Changes when the object is restored or replaced, after which `at` may stand for other data.
    pub(crate) history: u64,
    /// A map's version, or a topic's next offset.
    pub(crate) at: u64,
    /// The time of a topic's latest item, in Unix milliseconds.
    pub(crate) time: u64,
}

impl Position {
    /// Returns how far this position is after `other`, unless it is before it or in other data.
    pub(super) fn since(self, other: Self) -> Option<u64> {
        self.at
            .checked_sub(other.at)
            .filter(|_| self.history == other.history)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}-{}", self.history, self.at, self.time)
    }
}

impl FromStr for Position {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        let parse = || {
            let [history, at, time] = text.split('-').collect::<Vec<_>>()[..] else {
                return None;
            };
            Some(Self {
                history: u64::from_str_radix(history, 16)
                    .ok()
                    .filter(|_| history.len() == 16)?,
                at: at.parse().ok()?,
                time: MAX_TIME_MS.min(time.parse().ok()?),
            })
        };
        parse().ok_or_else(|| {
            Kind::Malformed.because(format_args!("{text:?} is not the id of an event"))
        })
    }
}
