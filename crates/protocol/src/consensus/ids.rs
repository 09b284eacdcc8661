//! Identifiers of members, lineages, terms, log positions and operations.
//!
//! There are two kinds of index. [`LogIndex`] numbers all log entries and is internal. [`Index`]
//! numbers only commands, from 1, and is visible to users: elections and membership changes do not
//! advance it.

use {core::fmt, mosaik_primitives::ShowShort};

macro_rules! counter {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl $name {
            /// Zero, which comes before the first value in use.
            pub const ZERO: Self = Self(0);

            /// Returns the next value, saturating.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0.saturating_add(1))
            }

            /// Returns the previous value, saturating at zero.
            #[must_use]
            pub const fn prev(self) -> Self {
                Self(self.0.saturating_sub(1))
            }

            /// Adds `n`, saturating.
            #[must_use]
            pub const fn plus(self, n: u64) -> Self {
                Self(self.0.saturating_add(n))
            }

            /// Returns `self - earlier`, saturating at zero.
            pub const fn distance(self, earlier: Self) -> u64 {
                self.0.saturating_sub(earlier.0)
            }

            /// Returns whether this is zero.
            pub const fn is_zero(self) -> bool {
                self.0 == 0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

counter! {
    /// A Raft term. A history has at most one leader per term, and its first entry is in term 1.
    Term
}
counter! {
    /// Position in the log, counting every entry, from 1. Zero is "before the log".
    LogIndex
}
counter! {
    /// Number of a command, from 1, in the order commands are applied. Zero is "no command yet".
    Index
}
counter! {
    /// Sequence number of a batch of writes. Confirming a token confirms all earlier ones.
    Token
}

impl Term {
    /// The number of terms per epoch, chosen so that elections alone never reach the next epoch.
    const EPOCH: u64 = 1_000_000;

    /// Returns the epoch that this term belongs to. A new epoch begins whenever the group recovers
    /// from a log that may lack acknowledged commands.
    pub const fn epoch(self) -> u64 {
        self.0 / Self::EPOCH
    }

    /// Returns the first term of the next epoch.
    #[must_use]
    pub const fn next_epoch(self) -> Self {
        Self((self.epoch() + 1).saturating_mul(Self::EPOCH))
    }
}

macro_rules! key {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub [u8; 32]);

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.show_short(f)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.show_short(f)
            }
        }
    };
}

key! {
    /// The public key of a node. Consensus uses it only as an identifier.
    PeerKey
}
key! {
    /// Identity of a group, derived from its key, configuration and state machine.
    GroupKeyId
}
key! {
    /// Identifies one Raft history of a group. Members of different lineages never mix logs. The
    /// all-zero value means "no lineage".
    Lineage
}

impl Lineage {
    /// The value that a member puts in its messages until it has joined or founded a group.
    pub const NONE: Self = Self([0; 32]);

    /// Returns whether this is [`Self::NONE`].
    pub fn is_none(&self) -> bool {
        *self == Self::NONE
    }
}

/// One incarnation of a node. A node that loses its log returns as a different member.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Member {
    /// The key of the node that runs this member.
    pub peer: PeerKey,
    /// Increases whenever the node starts without its previous log.
    pub incarnation: u64,
}

impl Member {
    /// Creates the identity of `peer` in `incarnation`.
    pub const fn new(peer: PeerKey, incarnation: u64) -> Self {
        Self { peer, incarnation }
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.peer, self.incarnation)
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A term and index, which identify an entry within a lineage (log matching, Raft §5.3).
///
/// Ordered as votes compare logs: by term, then by index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Term of the leader that wrote the entry.
    pub term: Term,
    /// The entry's index in the log.
    pub index: LogIndex,
}

impl Position {
    /// Before the first entry.
    pub const ZERO: Self = Self {
        term: Term::ZERO,
        index: LogIndex::ZERO,
    };

    /// Creates a position from a term and an index.
    pub const fn new(term: Term, index: LogIndex) -> Self {
        Self { term, index }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}

/// The proposer of an operation. The origin and a sequence number form the operation's id, which
/// stays the same even if the operation is resubmitted to another fork of the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Origin {
    /// A group member, which numbers its operations in increasing order.
    Member(Member),
}

/// Operations `first .. first + count` of one origin, proposed together and adjacent in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpRun {
    /// The proposer of the operations, which also assigned their sequence numbers.
    pub origin: Origin,
    /// Sequence number of the first operation.
    pub first: u64,
    /// The number of operations; at least 1.
    pub count: u32,
}

impl OpRun {
    /// Returns the sequence number of the last operation.
    pub const fn last(&self) -> u64 {
        self.first.saturating_add(self.count as u64 - 1)
    }
}
