//! [`Token`]: tells the holders of a lock apart.

use {
    core::{cmp::Ordering, fmt},
    mosaik_primitives::{Digest, ShortFmtExt},
    serde::{Deserialize, Serialize},
};

/// Tells the holders of a [`Lock`](super::Lock), or of a job's
/// [claims](super::PriorityQueue::claim), apart: whoever gets it later has a greater token.
///
/// A process that stands still for longer than its lease has lost the lock and does not know it. What
/// it writes when it wakes has to be refused, which is what tokens are for: `fenced(token)` of any
/// collection gives a handle whose writes carry the token, and have no effect once a write with a later
/// one was seen. A collection remembers the latest tokens of the 16,384 locks and jobs whose tokens it has
/// seen last. Give [`Token::number`] to storage outside of mosaik, and have that refuse numbers that
/// are smaller than the greatest it has seen.
///
/// Tokens keep growing when a group continues from a copy that may lack commands. After a merge, new
/// tokens exceed those of both sides.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Token {
    pub(super) lock: Digest,
    pub(super) number: u64,
}

impl Token {
    /// The token as a number. Only numbers of the same lock mean anything together.
    pub const fn number(&self) -> u64 {
        self.number
    }
}

/// Tokens of different locks have no order.
impl PartialOrd for Token {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self.lock == other.lock).then(|| self.number.cmp(&other.number))
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number.fmt(f)
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({} of {})", self.number, self.lock.short())
    }
}
