//! What the runner tells a node to do, and what the node answers. Each is one line of JSON.

use {
    serde::{Deserialize, Serialize},
    std::time::Duration,
};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Order {
    /// Wait until this many other nodes are known.
    Meet { peers: usize },
    /// Open the map as a writer, and wait until it is online.
    Join,
    /// Wait until the map has this many voters, all up to date. Fails unless this node leads.
    Lead { voters: usize },
    /// Insert this many entries of `bytes` each.
    Fill { entries: u64, bytes: usize },
    /// Open the map as a reader, and answer with the [`Duration`] until it has these entries.
    Fetch { entries: u64 },
    /// Answer calls with this many bytes.
    Serve { bytes: usize },
    /// Send a lossless stream as fast as possible.
    Publish,
    /// Receive that stream, and wait for its first item.
    Subscribe,
    /// Answer with the bytes received from the stream so far.
    Received,
    /// Write and call, and answer with [`Measured`].
    Load(Load),
    /// Answer with the [`Incidents`](super::incidents::Incidents) since this order was last given.
    Incidents,
}

/// Tasks that each wait for one operation before they start the next.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Load {
    pub(super) writers: u64,
    pub(super) callers: u64,
    /// The size of a value or a request.
    pub(super) bytes: usize,
    pub(super) window: Duration,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Measured {
    pub(super) writes: Times,
    pub(super) calls: Times,
}

/// The rate and the durations of successful operations.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Times {
    pub(super) per_second: f64,
    pub(super) median: Duration,
    pub(super) p99: Duration,
    pub(super) longest: Duration,
}
