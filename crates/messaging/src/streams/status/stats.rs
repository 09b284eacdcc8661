//! [`Stats`]: counts of items and bytes.

use {
    core::{fmt, time::Duration},
    parking_lot::Mutex,
    std::{
        sync::atomic::{AtomicUsize, Ordering},
        time::Instant,
    },
};

/// Cumulative item and byte counters of a channel, consumer or producer.
#[derive(Debug)]
pub struct Stats {
    datums: AtomicUsize,
    bytes: AtomicUsize,
    missed: AtomicUsize,
    connected_at: Mutex<Option<Instant>>,
    network_label: [(&'static str, String); 2],
}

impl Stats {
    /// Creates zeroed counters with the given metric labels.
    pub const fn new(network_label: [(&'static str, String); 2]) -> Self {
        Self {
            datums: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            missed: AtomicUsize::new(0),
            connected_at: Mutex::new(None),
            network_label,
        }
    }

    /// Returns the number of items transferred.
    pub fn datums(&self) -> usize {
        self.datums.load(Ordering::Relaxed)
    }

    /// Returns the encoded size of the transferred items in bytes, without framing.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the number of items reported as lost.
    pub fn missed(&self) -> usize {
        self.missed.load(Ordering::Relaxed)
    }

    /// Returns the duration of the current connection, or `None` while disconnected.
    pub fn uptime(&self) -> Option<Duration> {
        self.connected_at.lock().map(|since| since.elapsed())
    }

    /// Returns the metric labels for these counters.
    pub const fn labels(&self) -> &[(&'static str, String); 2] {
        &self.network_label
    }

    pub(crate) fn add(&self, datums: usize, bytes: usize) {
        self.datums.fetch_add(datums, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn add_missed(&self, missed: usize) {
        self.missed.fetch_add(missed, Ordering::Relaxed);
    }

    pub(crate) fn set_connected(&self, connected: bool) {
        let mut since = self.connected_at.lock();
        *since = connected.then(|| since.unwrap_or_else(Instant::now));
    }
}

impl fmt::Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} items, {} bytes", self.datums(), self.bytes())?;
        match self.missed() {
            0 => Ok(()),
            missed => write!(f, ", {missed} missed"),
        }
    }
}
