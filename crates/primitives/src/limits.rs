//! [`Limits`]: bounds on the resources that peers can make a node use.

use core::time::Duration;

/// Bounds on the memory, connections and other resources that peers can make this node use.
///
/// Exceeding a bound is a typed error or a typed close reason, and is counted in the metrics. It
/// never leads to an unbounded buffer or a panic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// How long a new connection may take to open its first valid sub-stream before it is closed.
    /// Default: 10 s.
    pub handshake_timeout: Duration,
    /// Incoming connections that can be in their handshake at the same time. Default: 512.
    pub pending_handshakes: usize,
    /// When more handshakes than this are pending, a new source address must first prove that
    /// it can receive packets (QUIC Retry). Default: 128.
    pub retry_above: usize,
    /// Open connections with all peers together. This counts mosaik's own connections (links),
    /// and incoming connections of protocols that do not use links (gossip). Default: 4,096.
    pub connections: usize,
    /// Open connections with one peer, counted separately for links and for other protocols.
    /// Usually there is one link, or two if both nodes dialled at the same time. At least 2.
    /// Default: 4.
    pub connections_per_peer: usize,
    /// Sub-streams that one peer can have open to this node. Default: 4,096.
    pub substreams_per_peer: u32,
    /// Size of a sub-stream's header and handshake message, in bytes. Default: 64 KiB.
    pub greeting_bytes: usize,
    /// Size of the reply to a sub-stream's handshake, in bytes. It must be large enough for a
    /// complete discovery entry. Default: 2 MiB.
    pub reply_bytes: usize,
    /// How many unread bytes a peer can send on a sub-stream. Default and maximum: 640 KiB.
    /// iroh closes the whole connection if a stream's unread data is split into more than 1,024
    /// pieces, which a larger window would make possible.
    pub substream_window_bytes: u32,
    /// How many more unread bytes the busy sub-streams of one connection can have together if the
    /// round trip takes 2 ms or longer. One sub-stream gets at most half of them. The lower value
    /// of the two nodes applies, and 0 turns this off. Default and maximum: 32 MiB.
    pub bulk_window_bytes: u32,
    /// TCP connections that carry busy sub-streams to one nearby peer, and as many from it. All nodes
    /// in a process use at most 64 together. 0 keeps all traffic on QUIC. At most 64. Default: 8.
    pub sockets_per_peer: usize,
    /// Size of a frame on any sub-stream, and therefore of one encoded datum, in bytes.
    /// Default: 64 MiB.
    pub frame_bytes: usize,
    /// Size of an encoded and signed discovery entry, in bytes. At most 16 MiB. Default: 1 MiB.
    pub entry_bytes: usize,
    /// Entries in the discovery catalog. Default: 65,536.
    pub catalog_entries: usize,
    /// Network size above which nodes keep only a partial view of the catalog. Default: 1,024.
    ///
    /// A partial view contains the peers that share a stream, function, group or tag with the node,
    /// and a few others. Networks that require a ticket for discovery ignore this limit. All nodes
    /// should use the same value.
    pub crowd_above: usize,
    /// Size of all entries in the catalog together, in bytes; at least
    /// [`Limits::entry_bytes`]. Default: 256 MiB.
    pub catalog_bytes: usize,
    /// Size of a gossip message, in bytes. Larger content is announced by its hash, and peers fetch
    /// it. At least 512. Default: 3,072.
    pub gossip_bytes: usize,
    /// Items that a consumer buffers until the program takes them. Default: 1,024.
    pub consumer_items: usize,
    /// Encoded size of the items that a consumer buffers until the program takes them, in bytes.
    /// One item is always accepted, whatever its size. Default: 8 MiB.
    pub consumer_bytes: usize,
    /// Encoded size of the items that a producer buffers, in bytes. One item is always accepted,
    /// whatever its size. A lossless producer also keeps up to twice as much that it has sent, until the
    /// consumer confirms it. Default: 8 MiB.
    pub producer_bytes: usize,
    /// Maximum number of nodes in the expression tree of a subscription's filter. Default: 1,024.
    pub criteria_nodes: usize,
}

impl Limits {
    /// The default values, as given for each field.
    pub const DEFAULT: Self = Self {
        handshake_timeout: Duration::from_secs(10),
        pending_handshakes: 512,
        retry_above: 128,
        connections: 4_096,
        connections_per_peer: 4,
        substreams_per_peer: 4_096,
        greeting_bytes: 64 << 10,
        reply_bytes: 2 << 20,
        substream_window_bytes: 640 << 10,
        bulk_window_bytes: 32 << 20,
        sockets_per_peer: 8,
        frame_bytes: 64 << 20,
        entry_bytes: 1 << 20,
        catalog_entries: 65_536,
        crowd_above: 1_024,
        catalog_bytes: 256 << 20,
        gossip_bytes: 3_072,
        consumer_items: 1_024,
        consumer_bytes: 8 << 20,
        producer_bytes: 8 << 20,
        criteria_nodes: 1_024,
    };

    /// Checks that every limit is within its allowed range.
    pub fn validate(&self) -> Result<(), LimitsError> {
        if self.handshake_timeout < Duration::from_millis(1) {
            return Err(LimitsError::HandshakeTimeout(self.handshake_timeout));
        }
        let (substreams, window) = (self.substreams_per_peer, self.substream_window_bytes);
        for (name, value, min, max) in [
            ("pending_handshakes", self.pending_handshakes, 1, MAX_COUNT),
            ("connections", self.connections, 1, MAX_COUNT),
            (
                "connections_per_peer",
                self.connections_per_peer,
                2,
                MAX_COUNT,
            ),
            ("substreams_per_peer", substreams as usize, 1, MAX_COUNT),
            ("greeting_bytes", self.greeting_bytes, 1, MAX_UNIT_BYTES),
            ("entry_bytes", self.entry_bytes, 1, MAX_ENTRY_BYTES),
            (
                "reply_bytes",
                self.reply_bytes,
                self.entry_bytes,
                MAX_UNIT_BYTES,
            ),
            (
                "substream_window_bytes",
                window as usize,
                1,
                MAX_WINDOW_BYTES,
            ),
            (
                "bulk_window_bytes",
                self.bulk_window_bytes as usize,
                0,
                MAX_BULK_WINDOW_BYTES,
            ),
            ("sockets_per_peer", self.sockets_per_peer, 0, MAX_SOCKETS),
            ("frame_bytes", self.frame_bytes, 1, MAX_UNIT_BYTES),
            ("catalog_entries", self.catalog_entries, 1, MAX_COUNT),
            ("crowd_above", self.crowd_above, 1, MAX_COUNT),
            (
                "catalog_bytes",
                self.catalog_bytes,
                self.entry_bytes,
                usize::MAX,
            ),
            (
                "gossip_bytes",
                self.gossip_bytes,
                MIN_GOSSIP_BYTES,
                MAX_ENTRY_BYTES,
            ),
            ("consumer_items", self.consumer_items, 1, usize::MAX),
            ("consumer_bytes", self.consumer_bytes, 1, usize::MAX),
            ("producer_bytes", self.producer_bytes, 1, usize::MAX),
            ("criteria_nodes", self.criteria_nodes, 1, MAX_COUNT),
        ] {
            if !(min..=max).contains(&value) {
                return Err(LimitsError::OutOfRange {
                    name,
                    value,
                    min,
                    max,
                });
            }
        }
        Ok(())
    }
}

/// Maximum for limits that are counts, which must fit in 32 bits.
const MAX_COUNT: usize = u32::MAX as usize;
/// Maximum for limits on message size, in bytes. Lengths must fit well within 32 bits.
const MAX_UNIT_BYTES: usize = 1 << 30;
/// The highest allowed value of [`Limits::entry_bytes`]. A message that carries a larger
/// entry would not fit into discovery's buffers.
const MAX_ENTRY_BYTES: usize = 16 << 20;
/// The highest allowed value of [`Limits::substream_window_bytes`].
const MAX_WINDOW_BYTES: usize = 640 << 10;
/// The highest allowed value of [`Limits::bulk_window_bytes`]. A connection has too few QUIC streams
/// for more.
const MAX_BULK_WINDOW_BYTES: usize = 32 << 20;
/// The highest allowed value of [`Limits::sockets_per_peer`].
const MAX_SOCKETS: usize = 64;
/// The lowest allowed value of [`Limits::gossip_bytes`].
const MIN_GOSSIP_BYTES: usize = 512;

/// Why a node cannot work with the given limits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LimitsError {
    /// A limit is outside its allowed range.
    #[error("{name} must be {min} to {max}, is {value}")]
    OutOfRange {
        /// The name of the field of [`Limits`] that is out of range.
        name: &'static str,
        /// The given value.
        value: usize,
        /// The lowest allowed value, given the other limits.
        min: usize,
        /// The highest allowed value.
        max: usize,
    },
    /// The handshake timeout is shorter than one millisecond.
    #[error("handshake_timeout must be at least one millisecond, is {0:?}")]
    HandshakeTimeout(Duration),
}

impl Default for Limits {
    fn default() -> Self {
        Self::DEFAULT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies `change` to the defaults and returns the name of the limit that is refused.
    fn refused(change: impl FnOnce(&mut Limits)) -> String {
        let mut limits = Limits::DEFAULT;
        change(&mut limits);
        let problem = limits.validate().unwrap_err().to_string();
        problem.split(' ').next().unwrap().to_owned()
    }

    #[test]
    fn too_small_limits_are_refused_by_name() {
        assert_eq!(Limits::DEFAULT.validate(), Ok(()));
        let zero = Duration::ZERO;
        assert_eq!(refused(|l| l.handshake_timeout = zero), "handshake_timeout");
        assert_eq!(refused(|l| l.pending_handshakes = 0), "pending_handshakes");
        assert_eq!(refused(|l| l.connections = 0), "connections");
        // With a limit of 1, two nodes that dial simultaneously would close each other's
        // connection.
        let name = refused(|l| l.connections_per_peer = 1);
        assert_eq!(name, "connections_per_peer");
        let name = refused(|l| l.substreams_per_peer = 0);
        assert_eq!(name, "substreams_per_peer");
        assert_eq!(refused(|l| l.greeting_bytes = 0), "greeting_bytes");
        let name = refused(|l| l.reply_bytes = l.entry_bytes - 1);
        assert_eq!(name, "reply_bytes");
        let name = refused(|l| l.substream_window_bytes = 0);
        assert_eq!(name, "substream_window_bytes");
        assert_eq!(refused(|l| l.frame_bytes = 0), "frame_bytes");
        assert_eq!(refused(|l| l.entry_bytes = 0), "entry_bytes");
        assert_eq!(refused(|l| l.catalog_entries = 0), "catalog_entries");
        let name = refused(|l| l.catalog_bytes = l.entry_bytes - 1);
        assert_eq!(name, "catalog_bytes");
        assert_eq!(refused(|l| l.gossip_bytes = 0), "gossip_bytes");
        assert_eq!(refused(|l| l.consumer_items = 0), "consumer_items");
        assert_eq!(refused(|l| l.consumer_bytes = 0), "consumer_bytes");
        assert_eq!(refused(|l| l.producer_bytes = 0), "producer_bytes");
        assert_eq!(refused(|l| l.criteria_nodes = 0), "criteria_nodes");
    }

    #[test]
    fn too_large_limits_are_refused_by_name() {
        let max = usize::MAX;
        assert_eq!(
            refused(|l| l.pending_handshakes = max),
            "pending_handshakes"
        );
        assert_eq!(refused(|l| l.greeting_bytes = max), "greeting_bytes");
        assert_eq!(refused(|l| l.reply_bytes = max), "reply_bytes");
        assert_eq!(refused(|l| l.frame_bytes = max), "frame_bytes");
        assert_eq!(refused(|l| l.entry_bytes = max), "entry_bytes");
        // A larger window could make iroh close the whole connection.
        let name = refused(|l| l.substream_window_bytes += 1);
        assert_eq!(name, "substream_window_bytes");
        assert_eq!(refused(|l| l.bulk_window_bytes += 1), "bulk_window_bytes");
        assert_eq!(refused(|l| l.sockets_per_peer = max), "sockets_per_peer");
    }
}
