//! [`Attempts`]: records connection attempts and their failures, for diagnostics.

use {
    crate::{
        discovery::{Error, incompatible::Vouched},
        peer::version::date,
        tickets::Denial,
        transport::{LinkError, close},
        util::{PeerId, push_bounded},
    },
    chrono::{DateTime, Utc},
    core::fmt,
    iroh::EndpointAddr,
    mosaik_primitives::time::UnixMillis,
    parking_lot::Mutex,
    std::collections::VecDeque,
};

/// Number of most recently tried peers to keep.
const MAX_PEERS: usize = 256;

/// How a peer was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FoundBy {
    /// The application supplied the peer's address.
    Address,
    /// The peer runs on the same machine, as the same user.
    Machine,
    /// The peer responded to multicast DNS on the local network.
    Multicast,
    /// The peer published a record in the DHT.
    Dht,
}

/// Why this node and a peer cannot connect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    /// The connection failed. Contains the transport error.
    Unreachable(String),
    /// The peer belongs to a different network.
    OtherNetwork,
    /// The peer runs a release of mosaik that cannot work with this one.
    OtherRelease,
    /// The two nodes have different network keys, or only one has a key.
    OtherKey,
    /// Neither node has a network key, and they are not one user's processes on one machine.
    OtherUser,
    /// The peer refused this node for another reason.
    Refused(String),
    /// This node rejects the peer's tickets. Contains the reason.
    TicketRefusedHere(String),
    /// The peer rejects this node's tickets. The reason is in the peer's log.
    TicketRefusedThere,
    /// The clocks differ so much that the nodes reject each other's entries.
    Clocks {
        /// The peer's time.
        theirs: DateTime<Utc>,
        /// The local time at the same moment.
        ours: DateTime<Utc>,
    },
}

/// An attempt to connect to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attempt {
    /// The peer's id and the addresses that were tried.
    pub address: EndpointAddr,
    /// How the peer was found.
    pub found_by: FoundBy,
    /// Why the last attempt failed, if it did.
    pub obstacle: Option<Obstacle>,
}

impl Attempt {
    /// Creates an attempt that is still in progress.
    pub const fn new(address: EndpointAddr, found_by: FoundBy) -> Self {
        Self {
            address,
            found_by,
            obstacle: None,
        }
    }
}

/// The latest attempt for each peer.
#[derive(Debug, Default)]
pub(in crate::discovery) struct Attempts {
    latest: Mutex<VecDeque<Attempt>>,
    pub(in crate::discovery) vouched: Vouched,
}

impl Attempts {
    pub(in crate::discovery) fn begin(&self, address: &EndpointAddr, found_by: FoundBy) {
        if found_by == FoundBy::Address {
            self.vouched.add_seed(address.id);
        }
        let mut attempts = self.latest.lock();
        let before = attempts.iter().position(|at| at.address.id == address.id);
        let before = before.and_then(|at| attempts.remove(at));
        let mut attempt = Attempt::new(address.clone(), found_by);
        attempt.obstacle = before.and_then(|before| before.obstacle);
        push_bounded(&mut attempts, attempt, MAX_PEERS);
    }

    /// Records the outcome of the latest attempt to reach `peer`.
    pub(in crate::discovery) fn ended(&self, peer: &PeerId, obstacle: Option<Obstacle>) {
        let mut attempts = self.latest.lock();
        if let Some(attempt) = attempts.iter_mut().find(|at| at.address.id == *peer) {
            attempt.obstacle = obstacle;
        }
    }

    pub(in crate::discovery) fn clocks_differ(
        &self,
        peer: &PeerId,
        theirs: UnixMillis,
        ours: UnixMillis,
    ) {
        let (theirs, ours) = (date(theirs.0), date(ours.0));
        self.ended(peer, Some(Obstacle::Clocks { theirs, ours }));
    }

    pub(in crate::discovery) fn all(&self) -> Vec<Attempt> {
        self.latest.lock().iter().cloned().collect()
    }
}

impl Obstacle {
    /// Classifies a discovery error. Returns `None` if the error is unrelated to the peer.
    pub fn of(error: &Error) -> Option<Self> {
        Some(match error {
            Error::DifferentNetwork { .. } => Self::OtherNetwork,
            Error::Link(link) => return Self::of_link(link),
            Error::Other(other) if other.is::<Denial>() => {
                Self::TicketRefusedHere(other.to_string())
            }
            Error::Cancelled => return None,
            other => Self::Refused(other.to_string()),
        })
    }

    pub(super) fn of_link(error: &LinkError) -> Option<Self> {
        let reason = error.refusal();
        Some(match error {
            LinkError::OwnId | LinkError::Shutdown => return None,
            _ if reason == Some(close::DifferentNetwork::REASON) => Self::OtherNetwork,
            _ if reason == Some(close::DifferentVersion::REASON) => Self::OtherRelease,
            _ if reason == Some(close::DifferentKey::REASON) => Self::OtherKey,
            _ if reason == Some(close::DifferentUser::REASON) => Self::OtherUser,
            _ if reason == Some(close::NotAllowed::REASON) => Self::TicketRefusedThere,
            LinkError::Refused(_) => Self::Refused(error.to_string()),
            _ => Self::Unreachable(error.to_string()),
        })
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable(why) => write!(f, "no connection: {why}"),
            Self::OtherNetwork => f.write_str("it is in a network with another name"),
            Self::OtherRelease => {
                f.write_str("it runs another release of mosaik, which cannot work with this one")
            }
            Self::OtherKey => f.write_str("the two nodes do not have the same network key"),
            Self::OtherUser => f.write_str(
                "the two nodes have no network key, and are not one user's processes on one machine",
            ),
            Self::Refused(why) => write!(f, "refused: {why}"),
            Self::TicketRefusedHere(why) => {
                write!(f, "this node does not accept its tickets: {why}")
            }
            Self::TicketRefusedThere => f.write_str("it does not accept this node's tickets"),
            Self::Clocks { theirs, ours } => write!(
                f,
                "the clocks differ: there it is {}, here {}",
                theirs.format("%FT%TZ"),
                ours.format("%FT%TZ")
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    #[test]
    fn only_the_latest_attempt_per_peer_is_kept() {
        let attempts = Attempts::default();
        let peer = |n: usize| {
            let mut seed = [0; 32];
            seed[..8].copy_from_slice(&n.to_le_bytes());
            SecretKey::from_bytes(&seed).public()
        };
        for n in 0..=MAX_PEERS {
            attempts.begin(&peer(n).into(), FoundBy::Dht);
        }
        attempts.ended(&peer(5), Some(Obstacle::OtherNetwork));
        attempts.begin(&peer(5).into(), FoundBy::Machine);
        let all = attempts.all();
        assert_eq!(all.len(), MAX_PEERS);
        let last = all.last().unwrap();
        assert_eq!(
            (last.address.id, last.found_by),
            (peer(5), FoundBy::Machine)
        );
        assert_eq!(last.obstacle, Some(Obstacle::OtherNetwork), "still pending");
        attempts.ended(&peer(5), None);
        assert_eq!(attempts.all().last().unwrap().obstacle, None);
    }
}
