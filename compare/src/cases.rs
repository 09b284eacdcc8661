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
    /// No product: the least that a durable publish can cost.
    Floor,
}

use System::*;

impl System {
    pub(crate) const ALL: [Self; 9] = [
        Mosaik,
        ZenohTls,
        ZenohQuic,
        ZenohTcp,
        Nats,
        Etcd,
        JetStream,
        JetStreamSynced,
        Floor,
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
            Floor => "floor",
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
            Mosaik | ZenohTls | ZenohQuic | ZenohTcp | Floor => None,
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
    /// A client process of three servers.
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
    pub(crate) callers: usize,
    objects: usize,
}

impl Case {
    /// Returns the systems that take part: mosaik, the one whose guarantees are closest, and others.
    pub(crate) const fn systems(&self) -> &'static [System] {
        match self.load {
            Load::Writes { .. } => &[Mosaik, Etcd, JetStream],
            Load::Client(Task::Write | Task::Read) => &[Mosaik, Etcd],
            Load::Client(_) | Load::Topic(TopicTask::BesideFlood) => &[Mosaik],
            Load::Topic(TopicTask::Replay) => &[Mosaik, JetStream],
            Load::Topic(TopicTask::Publish) => &[Mosaik, JetStreamSynced, JetStream, Floor],
            Load::Topic(_) => &[Mosaik, JetStreamSynced, JetStream],
            _ => &[Mosaik, ZenohTls, ZenohQuic, ZenohTcp, Nats],
        }
    }

    /// Returns the number of objects that `system` is given. JetStream needs no more to show its time for a creation.
    pub(crate) fn objects(&self, system: System) -> usize {
        if system == Mosaik {
            self.objects
        } else {
            self.objects.min(300)
        }
    }

    /// Returns whether the result is a time, of which less is better.
    pub(crate) const fn is_time(&self) -> bool {
        matches!(self.load, Load::Calls | Load::Topic(TopicTask::Create))
    }

    const fn one_caller(self) -> Self {
        Self { callers: 1, ..self }
    }

    const fn with_objects(self, objects: usize) -> Self {
        Self { objects, ..self }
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
            Load::Client(Task::Idle) | Load::Topic(TopicTask::Create) => {
                (Duration::from_secs(10), Duration::from_mins(15))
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
        callers: 64,
        objects: 1,
    }
}

#[rustfmt::skip]
pub(crate) const CASES: [Case; 24] = [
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
    case("client-write-1", "256 B durable writes of one caller", Load::Client(Task::Write), 256).one_caller(),
    case("client-read", "256 B linearizable reads of a client", Load::Client(Task::Read), 256),
    case("client-watch", "time until 2,000 watchers have a change", Load::Client(Task::Watch), 256),
    case("client-migrate", "pause to migrate a million entries", Load::Client(Task::Migrate), 8),
    case("topic-publish", "256 B publishes to a topic", Load::Topic(TopicTask::Publish), 256),
    case("topic-publish-4k", "4 KiB publishes to a topic", Load::Topic(TopicTask::Publish), 4 << 10),
    case("topic-publish-many", "256 B publishes to 64 topics", Load::Topic(TopicTask::Publish), 256).with_objects(64),
    case("topic-publish-1", "256 B publishes of one caller", Load::Topic(TopicTask::Publish), 256).one_caller(),
    case("topic-beside-flood", "the same beside a flood of 1 MiB items", Load::Topic(TopicTask::BesideFlood), 256).one_caller(),
    case("topic-work", "four workers, 64 items each at a time", Load::Topic(TopicTask::Work { at_once: 64 }), 256),
    case("topic-work-1", "four workers, one item each at a time", Load::Topic(TopicTask::Work { at_once: 1 }), 256),
    case("topic-create", "a new topic beside 5,000 (JetStream: 300)", Load::Topic(TopicTask::Create), 8).with_objects(5_000),
    case("topic-replay", "replay of 256 B items", Load::Topic(TopicTask::Replay), 256),
    case("idle", "10,000 idle topics and maps, each server", Load::Client(Task::Idle), 8).with_objects(10_000),
];
