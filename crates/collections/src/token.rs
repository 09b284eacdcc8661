//! Fencing tokens.

use {
    core::{cmp::Ordering, fmt},
    mosaik_primitives::{Digest, ShortFmtExt},
    serde::{Deserialize, Serialize},
};

/// A fencing token for a [`Lock`](super::Lock) or a [claim](super::PriorityQueue::claim). Later
/// holders get greater tokens.
///
/// A process paused for longer than its lease loses the lock without noticing. To reject its stale
/// writes, use a collection's `fenced(token)` handle, whose writes fail once a later
/// token has been seen. A collection tracks the 16,384 most recently seen locks and jobs. External
/// storage should reject any [`Token::number`] lower than the highest it has seen.
///
/// Tokens keep increasing after a recovery, even if it lost commands. After a merge, new tokens
/// exceed those of both sides. The sides of a fork are very unlikely to issue the same token.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Token {
    pub(super) lock: Digest,
    pub(super) number: u64,
}

impl Token {
    /// Returns the token as a number, comparable only with tokens of the same lock. It needs
    /// 63 bits.
    pub const fn number(&self) -> u64 {
        self.number
    }

    pub(super) const fn stored(self) -> super::state::Token {
        super::state::Token {
            lock: self.lock,
            number: self.number,
        }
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
