//! [`Ancestry`]: the lineages that a lineage continues, and how much of their logs it shares.

use {
    crate::consensus::{
        config::limits,
        ids::{Index, Lineage, LogIndex, Position},
        wire::{Reader, WireError, put_bool, put_position, put_varint},
    },
    bytes::BytesMut,
};

/// The beginning of a log, up to and including an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Prefix {
    /// The index of the last log entry in the prefix.
    pub index: LogIndex,
    /// The number of commands in the prefix.
    pub commands: Index,
}

/// A prefix of one lineage's log: what a member holds, or what a descendant lineage inherited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Branch {
    /// The lineage whose log this branch describes.
    pub lineage: Lineage,
    /// The position of the last log entry in this branch.
    pub last: Position,
    /// The number of commands up to the last entry.
    pub commands: Index,
    /// The prefix of this branch that was known to be committed.
    pub committed: Prefix,
    /// Whether `lineage` is known to have no committed entries after `last`, now or later.
    pub complete: bool,
}

impl Branch {
    pub(crate) const fn whole(&self) -> Prefix {
        Prefix {
            index: self.last.index,
            commands: self.commands,
        }
    }

    /// Returns the longest log prefix that two branches of one lineage are known to share.
    pub(crate) fn common(&self, other: &Self) -> Prefix {
        if self.last.term == other.last.term {
            // The same leader wrote both logs, so the shorter is a prefix of the longer.
            return self.whole().min(other.whole());
        }
        let certain = |one: &Self, other: &Self| {
            one.committed.min(if other.complete {
                other.whole()
            } else {
                other.committed
            })
        };
        certain(self, other).max(certain(other, self))
    }
}

/// The ancestors of a lineage. Fixed when the lineage begins, and empty for a bootstrapped one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ancestry {
    /// The oldest ancestor: the lineage that was created when the group bootstrapped.
    pub root: Lineage,
    /// The time of the latest restore from a backup in this lineage or its ancestors, or 0 if
    /// there was none. A lineage with a higher value stems from a later restore.
    pub generation: u64,
    /// The latest [`limits::ANCESTORS`] ancestors, the parent first.
    pub branches: Vec<Branch>,
}

impl Ancestry {
    /// Returns the first lineage in the chain of ancestors, or `own` if there are no ancestors.
    pub(crate) fn root_of(&self, own: Lineage) -> Lineage {
        if self.root.is_none() { own } else { self.root }
    }

    pub(crate) fn branch_of(&self, ancestor: Lineage) -> Option<&Branch> {
        self.branches
            .iter()
            .find(|branch| branch.lineage == ancestor)
    }

    /// Returns the ancestry for a new lineage: this ancestry, with `tip` added as the parent.
    pub(crate) fn continued_from(&self, tip: Branch) -> Self {
        let inherited = self.branches.iter().map(|branch| {
            if branch.last.index <= tip.last.index {
                return *branch;
            }
            // This ancestor's log extends beyond `tip`. The new lineage inherits nothing after
            // `tip`, so shorten the ancestor's branch to end there.
            let committed = branch.committed.min(tip.whole());
            Branch {
                lineage: branch.lineage,
                committed,
                complete: false,
                ..tip
            }
        });
        Self {
            root: self.root_of(tip.lineage),
            generation: self.generation,
            branches: [tip]
                .into_iter()
                .chain(inherited)
                .take(limits::ANCESTORS)
                .collect(),
        }
    }

    /// Finds the nearest common ancestor, and returns the part of its log that each side inherited.
    pub(crate) fn meet(&self, other: &Self) -> Option<(Branch, Branch)> {
        let mut own = self.branches.iter();
        own.find_map(|own| Some((*own, *other.branch_of(own.lineage)?)))
    }

    pub(crate) fn encode(&self, buf: &mut BytesMut) {
        put_varint(buf, self.branches.len() as u64);
        if self.branches.is_empty() {
            return;
        }
        buf.extend_from_slice(&self.root.0);
        put_varint(buf, self.generation);
        for branch in &self.branches {
            buf.extend_from_slice(&branch.lineage.0);
            put_position(buf, branch.last);
            put_varint(buf, branch.commands.0);
            put_varint(buf, branch.committed.index.0);
            put_varint(buf, branch.committed.commands.0);
            put_bool(buf, branch.complete);
        }
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let count = reader.count("ancestors", limits::ANCESTORS, 38)?;
        if count == 0 {
            return Ok(Self::default());
        }
        let (root, generation) = (Lineage(reader.array()?), reader.varint()?);
        let branches = (0..count).map(|_| {
            Ok(Branch {
                lineage: Lineage(reader.array()?),
                last: reader.position()?,
                commands: Index(reader.varint()?),
                committed: Prefix {
                    index: LogIndex(reader.varint()?),
                    commands: Index(reader.varint()?),
                },
                complete: reader.bool()?,
            })
        });
        let branches = branches.collect::<Result<_, WireError>>()?;
        Ok(Self {
            root,
            generation,
            branches,
        })
    }
}
