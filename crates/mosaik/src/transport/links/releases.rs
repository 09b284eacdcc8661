//! Remembers the peers that were refused because their release has another wire version.
//!
//! Whether such a peer may hold this network's data is for discovery to say.

use {
    super::{header::VERSION, table::Links},
    crate::{transport::close::DifferentVersion, util::PeerId},
    core::{fmt, time::Duration},
    parking_lot::Mutex,
    std::collections::VecDeque,
    tokio::time::Instant,
};

const MAX_PEERS: usize = 256;
/// A peer is logged again only after this long.
const LOG_INTERVAL: Duration = Duration::from_mins(10);
/// Most peers in the log per [`LOG_INTERVAL`], because a stranger can make any number of ids.
const MAX_LOGGED: usize = 32;

/// A node whose release of mosaik cannot talk to this one. Its `Display` includes the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OtherRelease {
    pub(crate) peer: PeerId,
    pub(crate) is_later: bool,
    /// The node's process, if it runs on this machine.
    pub(crate) process: Option<u32>,
}

impl OtherRelease {
    pub(crate) const REMEDY: &str = "Stop every node of this network, clients and tools included, and start them all with \
                                     one release of mosaik.";

    pub(crate) fn detail(&self) -> String {
        let process = self.process.map(|id| format!(" (process {id})"));
        let release = if self.is_later {
            "a later release of mosaik"
        } else {
            "mosaik 0.8.0 or earlier"
        };
        format!(
            "the node {}{} runs {release}, which cannot work with this release",
            self.peer.fmt_short(),
            process.unwrap_or_default()
        )
    }
}

impl fmt::Display for OtherRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let remedy = Self::REMEDY.trim_end_matches('.');
        write!(f, "{}. {remedy}", self.detail())
    }
}

#[derive(Default)]
pub(super) struct Releases(Mutex<State>);

#[derive(Default)]
struct State {
    /// Each peer's latest refusal, the oldest first.
    refused: VecDeque<(OtherRelease, Instant)>,
    logged: VecDeque<(PeerId, Instant)>,
}

impl State {
    /// Returns whether the refusal belongs in the log.
    fn record(&mut self, other: OtherRelease, now: Instant) -> bool {
        self.refused.retain(|(known, _)| known.peer != other.peer);
        if self.refused.len() == MAX_PEERS {
            self.refused.pop_front();
        }
        self.refused.push_back((other, now));
        self.logged.retain(|(_, at)| now - *at < LOG_INTERVAL);
        let is_new = self.logged.len() < MAX_LOGGED
            && self.logged.iter().all(|(peer, _)| *peer != other.peer);
        if is_new {
            self.logged.push_back((other.peer, now));
        }
        is_new
    }
}

impl Links {
    /// Records that `peer` has another wire version, and closes its connections.
    pub(crate) fn refuse_release(&self, peer: PeerId, is_later: bool) {
        let other = OtherRelease {
            peer,
            is_later,
            process: None,
        };
        if self.0.releases.0.lock().record(other, Instant::now()) {
            tracing::warn!(wire_version = VERSION, "{other}");
        }
        let conns = self.0.table.lock().links.get(&peer).cloned();
        for conn in conns.into_iter().flatten() {
            conn.note_refusal(DifferentVersion::REASON);
        }
    }

    /// Returns the peers that were refused for their wire version `within` this time, the latest first.
    pub(crate) fn other_releases(&self, within: Duration) -> Vec<OtherRelease> {
        let state = self.0.releases.0.lock();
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
        let stranger = || OtherRelease {
            peer: SecretKey::generate().public(),
            is_later: false,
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
