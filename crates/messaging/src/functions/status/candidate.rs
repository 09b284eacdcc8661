//! [`CandidateInfo`]: a handler that a caller can call.

use {
    crate::functions::caller::Record,
    core::time::Duration,
    mosaik_peers::{
        peer::{PeerEntry, PeerInfo},
        util::{PeerId, impl_debug},
    },
    std::{collections::HashMap, sync::Arc},
};

/// A node that answers the function, as a caller sees it. Cheap to clone.
#[derive(Clone)]
pub struct CandidateInfo {
    pub(in crate::functions) peer: PeerInfo,
    pub(in crate::functions) record: Arc<Record>,
    /// How many parts of the caller's location the handler does not share.
    pub(in crate::functions) distance: u32,
}

/// Candidate handlers by peer id.
pub type CandidatesMap = HashMap<PeerId, CandidateInfo>;

impl CandidateInfo {
    /// The node's discovery entry.
    pub fn entry(&self) -> &PeerEntry {
        &self.peer
    }

    /// The smoothed round-trip time. `None` until the node has been measured.
    pub const fn rtt(&self) -> Option<Duration> {
        self.peer.rtt()
    }

    /// Returns the number of this caller's calls that the handler has not answered yet.
    pub fn open_calls(&self) -> usize {
        self.record.open()
    }

    /// Estimates how many calls the handler is running: this caller's unanswered calls, plus
    /// the other callers' calls that the handler reported recently.
    pub fn load(&self) -> usize {
        self.record.load()
    }
}

impl_debug! {
    CandidateInfo {
        node: .entry().id().fmt_short().to_string(),
        rtt: .rtt(),
        open_calls: .open_calls(),
        load: .load(),
        ..
    }
}
