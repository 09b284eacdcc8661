//! [`PeerInfo`]: a peer as this node sees it.

use {
    super::{PeerEntry, SignedPeerEntry},
    core::ops::Deref,
    std::{sync::Arc, time::Duration},
};

/// A peer's entry, together with what this node has measured about the peer. Cheap to clone.
#[derive(Clone, Debug)]
pub struct PeerInfo {
    entry: Held,
    rtt: Option<Duration>,
}

#[derive(Clone, Debug)]
enum Held {
    Signed(Arc<SignedPeerEntry>),
    Unsigned(Arc<PeerEntry>),
    /// A caller for which a gateway acts. No catalog has it.
    Guest(Arc<PeerEntry>),
}

impl PeerInfo {
    pub(crate) const fn guest(entry: Arc<PeerEntry>) -> Self {
        Self {
            entry: Held::Guest(entry),
            rtt: None,
        }
    }

    /// The smoothed round-trip time. `None` until the peer has been measured.
    pub const fn rtt(&self) -> Option<Duration> {
        self.rtt
    }

    /// Whether the peer has been measured and its round-trip time is below `threshold`.
    pub fn rtt_below(&self, threshold: Duration) -> bool {
        self.rtt.is_some_and(|rtt| rtt < threshold)
    }

    /// Returns only the entry.
    pub fn into_entry(self) -> PeerEntry {
        match self.entry {
            Held::Signed(entry) => Arc::unwrap_or_clone(entry).into_unsigned(),
            Held::Unsigned(entry) | Held::Guest(entry) => Arc::unwrap_or_clone(entry),
        }
    }
}

#[doc(hidden)]
impl PeerInfo {
    pub const fn signed(entry: Arc<SignedPeerEntry>, rtt: Option<Duration>) -> Self {
        Self {
            entry: Held::Signed(entry),
            rtt,
        }
    }

    pub const fn unsigned(entry: Arc<PeerEntry>, rtt: Option<Duration>) -> Self {
        Self {
            entry: Held::Unsigned(entry),
            rtt,
        }
    }

    pub const fn is_guest(&self) -> bool {
        matches!(self.entry, Held::Guest(_))
    }

    #[must_use]
    pub fn with_rtt(&self, rtt: Duration) -> Self {
        Self {
            entry: self.entry.clone(),
            rtt: Some(rtt),
        }
    }

    pub fn as_signed(&self) -> Option<&Arc<SignedPeerEntry>> {
        match &self.entry {
            Held::Signed(entry) => Some(entry),
            Held::Unsigned(_) | Held::Guest(_) => None,
        }
    }
}

impl Deref for PeerInfo {
    type Target = PeerEntry;

    fn deref(&self) -> &PeerEntry {
        match &self.entry {
            Held::Signed(entry) => entry,
            Held::Unsigned(entry) | Held::Guest(entry) => entry,
        }
    }
}

impl AsRef<PeerEntry> for PeerInfo {
    fn as_ref(&self) -> &PeerEntry {
        self
    }
}

impl From<PeerInfo> for PeerEntry {
    fn from(info: PeerInfo) -> Self {
        info.into_entry()
    }
}
