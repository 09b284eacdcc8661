//! Remembers the peers with which no connection is possible, because of their release or their keys.
//!
//! Discovery decides whether such a peer may hold this network's data.

use {
    super::table::Links,
    crate::{
        transport::{
            close::{DifferentKey, DifferentUser, DifferentVersion, Reason},
            keys::HOW_TO_SHARE,
        },
        util::{PeerId, Unlogged, inspection::problem_kind, push_bounded},
    },
    core::{fmt, time::Duration},
    parking_lot::Mutex,
    std::collections::VecDeque,
    tokio::time::Instant,
};

const MAX_PEERS: usize = 256;
/// A peer is logged again only after this long.
const LOG_INTERVAL: Duration = Duration::from_mins(10);
/// The most peers that are logged per [`LOG_INTERVAL`], because a stranger can make any number of
/// ids.
const MAX_LOGGED: usize = 32;

static REFUSED: Unlogged = Unlogged::new();

/// Why a peer is incompatible with this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Mismatch {
    EarlierRelease,
    LaterRelease,
    /// Both nodes have network keys, but none in common.
    OtherKey,
    /// Only this node has a network key.
    PeerLacksKey,
    /// Only the peer has a network key.
    PeerNeedsKey,
    /// Neither node has a network key, and at least one admits only its own user.
    OtherUser,
}

impl Mismatch {
    pub const fn of_release(is_later: bool) -> Self {
        if is_later {
            Self::LaterRelease
        } else {
            Self::EarlierRelease
        }
    }

    pub(crate) const fn is_release(self) -> bool {
        matches!(self, Self::EarlierRelease | Self::LaterRelease)
    }

    pub(super) const fn reason(self) -> Reason {
        match self {
            Self::EarlierRelease | Self::LaterRelease => DifferentVersion::REASON,
            Self::OtherKey | Self::PeerLacksKey | Self::PeerNeedsKey => DifferentKey::REASON,
            Self::OtherUser => DifferentUser::REASON,
        }
    }
}

/// A node that cannot talk to this one, because the two differ in their release of mosaik, their network key or
/// their user. Its `Display` includes the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IncompatiblePeer {
    #[doc(hidden)]
    pub peer: PeerId,
    #[doc(hidden)]
    pub mismatch: Mismatch,
    /// The node's process, if it runs on this machine.
    #[doc(hidden)]
    pub process: Option<u32>,
}

#[doc(hidden)]
impl IncompatiblePeer {
    pub const fn kind(&self) -> &'static str {
        if self.mismatch.is_release() {
            problem_kind::OTHER_RELEASE
        } else {
            problem_kind::OTHER_KEY
        }
    }

    pub fn detail(&self) -> String {
        let process = self.process.map(|id| format!(" (process {id})"));
        let difference = match self.mismatch {
            Mismatch::EarlierRelease => {
                "runs mosaik 0.8.0 or earlier, which cannot work with this release"
            }
            Mismatch::LaterRelease => {
                "runs a later release of mosaik, which cannot work with this release"
            }
            Mismatch::OtherKey => "has another network key than this node",
            Mismatch::PeerLacksKey => "has no network key, which this node requires",
            Mismatch::PeerNeedsKey => "requires a network key, which this node lacks",
            Mismatch::OtherUser => {
                "shares neither a network key nor a user's runtime directory with this node"
            }
        };
        let (peer, process) = (self.peer.fmt_short(), process.unwrap_or_default());
        format!("the node {peer}{process} {difference}")
    }

    pub const fn remedy(&self) -> &'static str {
        match self.mismatch {
            Mismatch::EarlierRelease | Mismatch::LaterRelease => {
                "Stop every node of this network, clients and tools included, and start them all with one \
                 release of mosaik."
            }
            Mismatch::OtherKey | Mismatch::PeerLacksKey | Mismatch::PeerNeedsKey => {
                "Give both nodes the same key (MOSAIK_NETWORK_KEY_FILE, --network-key-file). If they are meant \
                 to stay apart, give their networks different names."
            }
            Mismatch::OtherUser => HOW_TO_SHARE,
        }
    }
}

impl fmt::Display for IncompatiblePeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let remedy = self.remedy().trim_end_matches('.');
        write!(f, "{}. {remedy}", self.detail())
    }
}

#[derive(Default)]
pub(super) struct Incompatible(Mutex<State>);

#[derive(Default)]
struct State {
    /// Each peer's latest refusal, the oldest first.
    refused: VecDeque<(IncompatiblePeer, Instant)>,
    logged: VecDeque<(PeerId, Instant)>,
    first_by_key: Option<Instant>,
}

impl State {
    /// Records a refusal, and returns whether it should be logged.
    fn record(&mut self, other: IncompatiblePeer, now: Instant) -> bool {
        self.forget(&other.peer);
        if !other.mismatch.is_release() {
            self.first_by_key.get_or_insert(now);
        }
        push_bounded(&mut self.refused, (other, now), MAX_PEERS);
        self.logged.retain(|(_, at)| now - *at < LOG_INTERVAL);
        let is_new = self.logged.len() < MAX_LOGGED
            && self.logged.iter().all(|(peer, _)| *peer != other.peer);
        if is_new {
            self.logged.push_back((other.peer, now));
        }
        is_new
    }

    fn forget(&mut self, peer: &PeerId) {
        self.refused.retain(|(known, _)| known.peer != *peer);
    }
}

impl Links {
    /// Records the mismatch with `peer`, and closes the peer's connections.
    pub(crate) fn refuse_peer(&self, peer: PeerId, mismatch: Mismatch) {
        self.record_mismatch(peer, mismatch);
        let conns = self.0.table.lock().links.get(&peer).cloned();
        for conn in conns.into_iter().flatten() {
            conn.note_refusal(mismatch.reason());
        }
    }

    pub(super) fn record_mismatch(&self, peer: PeerId, mismatch: Mismatch) {
        let other = IncompatiblePeer {
            peer,
            mismatch,
            process: None,
        };
        if self.0.incompatible.0.lock().record(other, Instant::now()) {
            warn!("{other}");
            REFUSED.tell(other);
        }
    }

    pub(super) fn forget_mismatch(&self, peer: &PeerId) {
        self.0.incompatible.0.lock().forget(peer);
    }

    /// Returns when a key mismatch with any peer was first recorded.
    pub(crate) fn first_refusal_by_key(&self) -> Option<Instant> {
        self.0.incompatible.0.lock().first_by_key
    }

    /// Returns the peers that were found incompatible `within` this time, the latest first.
    pub(crate) fn incompatible_peers(&self, within: Duration) -> Vec<IncompatiblePeer> {
        let state = self.0.incompatible.0.lock();
        let latest = state.refused.iter().rev();
        let recent = latest.take_while(|(_, at)| at.elapsed() < within);
        recent.map(|(other, _)| *other).collect()
    }
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    #[test]
    fn strangers_fill_neither_the_memory_nor_the_log() {
        let (mut state, now) = (State::default(), Instant::now());
        let stranger = || IncompatiblePeer {
            peer: SecretKey::generate().public(),
            mismatch: Mismatch::OtherKey,
            process: None,
        };
        let first = stranger();
        assert!(state.record(first, now) && !state.record(first, now));
        let logged = (0..2 * MAX_PEERS).filter(|_| state.record(stranger(), now));
        assert_eq!(1 + logged.count(), MAX_LOGGED);
        assert_eq!(state.refused.len(), MAX_PEERS);
        assert!(state.record(first, now + LOG_INTERVAL));
    }
}
