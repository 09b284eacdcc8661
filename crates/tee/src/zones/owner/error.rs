//! [`OwnerError`].

use {
    crate::zones::{ManifestError, OrderError},
    mosaik_peers::util::{GroupId, PeerId},
    mosaik_primitives::ShortFmtExt,
};

/// Why the owner's operation failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OwnerError {
    /// The secret key is not the one of the zone's owner.
    #[error("the key is not the key of the zone's owner")]
    WrongKey,
    /// The manifest was refused, or the zone already has a newer one.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// Too few guests answered. Nothing was changed.
    #[error("{found} of {wanted} guests of the zone answered{}", reasons(.refused))]
    TooFewGuests {
        /// The number of attested guests that answered.
        found: usize,
        /// The number that was waited for.
        wanted: usize,
        /// The guests that were not accepted, with the reason.
        refused: Vec<(PeerId, String)>,
    },
    /// The zone cannot be founded, because a member is running or a guest has its data.
    #[error("the zone was founded before; if it has stopped, recover it")]
    AlreadyFounded,
    /// No guest has a keyring that a member of this zone wrote. Nothing was changed.
    #[error(
        "no guest has a keyring of this zone ({rejected} forged or damaged); start the guests that have \
         its data directories, or found the zone again if it has none"
    )]
    NoKeyring {
        /// The number of keyrings that were refused.
        rejected: usize,
    },
    /// The disks of a majority of the members are not back. Nothing was changed.
    #[error(
        "the disks of only {found} of the zone's {members} last members are back; start the other \
         guests and recover again, or accept the loss of what only they hold and force the recovery"
    )]
    TooFewDisks {
        /// The number of these members whose keyring was found.
        found: usize,
        /// The number of members that voted when the newest keyring was written.
        members: usize,
    },
    /// The manifest would evict so many members that the rest have no majority. It was not
    /// published.
    #[error(
        "the manifest evicts {evicted} of {members} members, which would stop the zone; replace them \
         first, or force it and then recover the zone"
    )]
    EvictsMajority {
        /// The number of running members that the manifest does not admit.
        evicted: usize,
        /// The number of running members.
        members: usize,
    },
    /// The zone runs, but these groups lack the disks of a majority of their voters.
    #[error(
        "these groups lack the disks of a majority of their last voters: {}. Start the guests that \
         have them and recover again, or accept the loss of writes and force the recovery", ids(.0)
    )]
    Incomplete(Vec<GroupId>),
    /// A guest refused an order.
    #[error("the guest {} refused: {}", .0.fmt_short(), .1)]
    Refused(PeerId, #[source] OrderError),
    /// The operation did not finish in time. It may have taken effect in part, and can be repeated.
    #[error("timed out while waiting for {0}")]
    Timeout(&'static str),
}

impl OwnerError {
    /// Returns whether the operation took effect, or `None` if that is unknown.
    ///
    /// After `Some(false)`, it is safe to try again. Most errors give `None`, because guests may
    /// already have adopted the manifest or executed an earlier order.
    pub const fn has_run(&self) -> Option<bool> {
        match self {
            Self::Manifest(..)
            | Self::TooFewGuests { .. }
            | Self::AlreadyFounded
            | Self::NoKeyring { .. }
            | Self::TooFewDisks { .. }
            | Self::Incomplete(..)
            | Self::Refused(..)
            | Self::Timeout(..) => None,
            Self::WrongKey | Self::EvictsMajority { .. } => Some(false),
        }
    }
}

fn ids(groups: &[GroupId]) -> String {
    let ids: Vec<_> = groups.iter().map(|id| id.short().to_string()).collect();
    ids.join(", ")
}

fn reasons(refused: &[(PeerId, String)]) -> String {
    let each = refused
        .iter()
        .map(|(peer, why)| format!("; {} is refused: {why}", peer.fmt_short()));
    each.collect::<Vec<_>>().concat()
}
