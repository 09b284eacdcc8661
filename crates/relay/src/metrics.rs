//! The relay's metrics, exported in the Prometheus text format.

use {
    core::{
        fmt::Write as _,
        sync::atomic::{AtomicU64, Ordering},
    },
    std::sync::Arc,
};

/// Generates `Metrics` and its exporter from one list. Doc comments become the help texts.
macro_rules! counters {
    ($($(#[doc = $help:literal])+ $name:ident,)*) => {
        /// The counters of one relay.
        #[derive(Debug, Default)]
        pub(crate) struct Metrics {
            $($(#[doc = $help])+ pub(crate) $name: Counter,)*
        }

        impl Metrics {
            /// Renders all metrics in the Prometheus text format.
            pub(crate) fn show(&self) -> String {
                let mut text = String::new();
                $(
                    let name = concat!("mosaik_relay_", stringify!($name));
                    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
                    let help = concat!($($help),+).trim();
                    let value = self.$name.get();
                    let written = writeln!(
                        text,
                        "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}"
                    );
                    written.expect("writing to a String cannot fail");
                )*
                text
            }
        }
    };
}

counters! {
    /// Open connections, including unauthenticated ones.
    connections,
    /// Clients that are connected.
    clients,
    /// Connections that were accepted.
    accepted_total,
    /// Connections closed immediately because a connection limit was reached.
    refused_connections_total,
    /// Clients rejected at the handshake or on revalidation.
    refused_clients_total,
    /// Connections that closed or timed out before authenticating.
    failed_handshakes_total,
    /// Bytes that clients have sent to others.
    received_bytes_total,
    /// Bytes forwarded to clients.
    sent_bytes_total,
    /// Messages whose recipient is not connected in the sender's network.
    unroutable_total,
    /// Messages dropped because the recipient's queue was full.
    overflowed_total,
    /// Malformed or unknown messages, which are ignored.
    malformed_total,
    /// Reads delayed because a client or its network exceeded a rate limit.
    throttled_total,
    /// Messages dropped because their network exceeded its rate limit.
    dropped_total,
    /// Renewed tickets accepted from clients.
    renewed_tickets_total,
}

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A guard that increments a gauge and decrements it on drop.
#[derive(Debug)]
pub(crate) struct Counted(Arc<Metrics>, fn(&Metrics) -> &Counter);

impl Counted {
    pub(crate) fn new(metrics: &Arc<Metrics>, which: fn(&Metrics) -> &Counter) -> Self {
        which(metrics).add(1);
        Self(Arc::clone(metrics), which)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        (self.1)(&self.0).0.fetch_sub(1, Ordering::Relaxed);
    }
}
