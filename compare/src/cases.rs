//! What is compared: the systems and the cases.

use {
    crate::job::{Task, TopicTask},
    std::time::Duration,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum System {
    Mosaik,
    ZenohTls,
    ZenohQuic,
    ZenohTcp,
    Nats,
    Etcd,
    JetStream,
    /// With `sync_interval: always`, which needs nats-server 2.10.
    JetStreamSynced,
}

use System::*;

impl System {
    pub(crate) const ALL: [Self; 8] = [
        Mosaik,
        ZenohTls,
        ZenohQuic,
        ZenohTcp,
        Nats,
        Etcd,
        JetStream,
        JetStreamSynced,
    ];

    pub(crate) const fn label(self) -> &'static str {
        match self {
            Mosaik => "mosaik",
            ZenohTls => "Zenoh TLS",
            ZenohQuic => "Zenoh QUIC",
            ZenohTcp => "Zenoh TCP",
            Nats => "NATS",
            Etcd => "etcd",
            JetStream => "JetStream",
            JetStreamSynced => "synced JetStream",
        }
    }

    /// Returns the name on the command line.
    pub(crate) fn name(self) -> String {
        self.label().to_lowercase().replace(' ', "-")
    }

    /// Returns the server that the system needs, and the Debian package that contains it.
    pub(crate) const fn server(self) -> Option<(&'static str, &'static str)> {
        match self {
            Nats | JetStream | JetStreamSynced => Some(("nats-server", "nats-server")),
            Etcd => Some(("etcd", "etcd-server")),
            Mosaik | ZenohTls | ZenohQuic | ZenohTcp => None,
        }
    }
}

/// The round-trip time of the long link.
pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(80);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Load {
    /// A stream over the long link, which loses this share of the packets in each direction.
    LongStream {
        loss: f64,
    },
    Stream,
    Calls,
    Writes {
        at_leader: bool,
    },
    /// A client process of three servers. The case's name is the client's role.
    Client(Task),
    /// Like `Client`, on a topic.
    Topic(TopicTask),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Case {
    /// The name that `--only` matches.
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    pub(crate) load: Load,
    pub(crate) bytes: usize,
}

impl Case {
    /// Returns the systems that take part: mosaik, the one whose guarantees are closest, and others.
    pub(crate) const fn systems(&self) -> &'static [System] {
        match self.load {
            Load::Writes { .. } => &[Mosaik, Etcd, JetStream],
            Load::Client(Task::Write | Task::Read) => &[Mosaik, Etcd],
            Load::Client(_) => &[Mosaik],
            Load::Topic(TopicTask::Publish) => &[Mosaik, JetStream, JetStreamSynced],
            Load::Topic(_) => &[Mosaik, JetStream],
            _ => &[Mosaik, ZenohTls, ZenohQuic, ZenohTcp, Nats],
        }
    }

    /// Returns the warm-up and the length of the measurement, given that of a case on loopback.
    pub(crate) fn timing(&self, window: Duration) -> (Duration, Duration) {
        match self.load {
            // Congestion control takes many round trips to find the rate, and to recover from loss.
            Load::LongStream { .. } => (25 * ROUND_TRIP, 2 * window),
            // These take as long as they need, and the window only bounds them.
            Load::Client(Task::Watch | Task::Migrate)
            | Load::Topic(TopicTask::Replay | TopicTask::Work { .. }) => {
                (Duration::ZERO, Duration::from_mins(2))
            }
            _ => (Duration::from_millis(500), window),
        }
    }
}

const fn case(name: &'static str, what: &'static str, load: Load, bytes: usize) -> Case {
    Case {
        name,
        what,
        load,
        bytes,
    }
}

#[rustfmt::skip]
pub(crate) const CASES: [Case; 18] = [
    case("long-clean", "1 KiB items, 80 ms round trip", Load::LongStream { loss: 0.0 }, 1 << 10),
    case("long-loss-0.1", "1 KiB items, 80 ms, 0.1 % loss", Load::LongStream { loss: 0.001 }, 1 << 10),
    case("long-loss-1", "1 KiB items, 80 ms, 1 % loss", Load::LongStream { loss: 0.01 }, 1 << 10),
    case("items-8", "8 B items, loopback", Load::Stream, 8),
    case("items-1k", "1 KiB items, loopback", Load::Stream, 1 << 10),
    case("items-16k", "16 KiB items, loopback", Load::Stream, 16 << 10),
    case("call", "64 B call, median time", Load::Calls, 64),
    case("writes-leader", "256 B durable writes at the leader", Load::Writes { at_leader: true }, 256),
    case("writes-follower", "256 B durable writes at a follower", Load::Writes { at_leader: false }, 256),
    case("client-write", "256 B durable writes of a client", Load::Client(Task::Write), 256),
    case("client-read", "256 B linearizable reads of a client", Load::Client(Task::Read), 256),
    case("client-watch", "time until 2,000 watchers have a change", Load::Client(Task::Watch), 256),
    case("client-migrate", "pause to migrate a million entries", Load::Client(Task::Migrate), 8),
    case("topic-publish", "256 B publishes to a topic", Load::Topic(TopicTask::Publish), 256),
    case("topic-publish-4k", "4 KiB publishes to a topic", Load::Topic(TopicTask::Publish), 4 << 10),
    case("topic-replay", "replay of 256 B items", Load::Topic(TopicTask::Replay), 256),
    case("topic-work", "four workers, 64 items each at a time", Load::Topic(TopicTask::Work { at_once: 64 }), 256),
    case("topic-work-1", "four workers, one item each at a time", Load::Topic(TopicTask::Work { at_once: 1 }), 256),
];
