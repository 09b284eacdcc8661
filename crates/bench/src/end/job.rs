//! What one process of a comparison is told to do, and what it answers.
//!
//! The runner and the other systems' clients in `compare/` include this file.

use {
    serde::{Deserialize, Serialize},
    std::{net::SocketAddr, path::PathBuf, str::FromStr, time::Duration},
};

pub(crate) type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The line that a publisher or a server prints once the other end can connect.
pub(crate) const READY: &str = "ready";

/// The line that a server prints once it is an up-to-date voter.
pub(crate) const VOTING: &str = "voting";
/// The lines that enclose a measurement, at which the runner looks at the servers.
pub(crate) const BEGUN: &str = "begun";
pub(crate) const ENDED: &str = "ended";

/// The extension of the socket on which a server tells the number and size of its allocations.
pub(crate) const ALLOCATIONS: &str = "allocations";

pub(crate) const USAGE: &str = "\
end ROLE --bind IP:PORT [--peer IP:PORT]… [OPTION]…

  publish, serve, keep
                    print `ready` and run until they are killed
  subscribe         prints the items received per second
  call              prints the median time of a call in microseconds
  write-leader, write-follower
                    print the durable writes per second at that member
  client-write, client-read
                    print the same for a client of three `keep` processes, or its linearizable reads
  client-watch      prints the longest time in microseconds until 2,000 watchers have a change
  client-migrate    prints for how many microseconds a migration of a million entries pauses writes
  topic-publish, topic-replay, topic-work, topic-work-1
                    print the items per second of a topic's client
  topic-beside-flood
                    prints the same while another node publishes items of 1 MiB to another topic
  topic-create      prints the median time in microseconds to create a topic and publish once
  client-idle       creates topics and maps, and leaves them idle
  large-topic       starts three servers on the next ports, fills a topic with --bytes, and reports on it

  --bytes N         the size of an item, a request or a value, at least 8 (64)
  --answer-bytes N  the size of the answers of `serve` (that of a request)
  --callers N       the number of concurrent callers (64)
  --objects N       the topics to publish to or to create beforehand, or the idle objects (1)
  --warm-up S       the time between the first success and the measurement (0.5)
  --seconds S       the length of the measurement (2)
  --counts          makes `keep` count its allocations
  --directory DIR   where this process finds and keeps files (.)
";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Publish,
    Subscribe,
    Serve,
    Call,
    Write { at_leader: bool },
    Keep,
    Client(Task),
    Topic(TopicTask),
    LargeTopic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TopicTask {
    Publish,
    BesideFlood,
    Create,
    Replay,
    Work { at_once: usize },
}

impl TopicTask {
    /// Returns how many items the topic has when the measurement begins.
    pub(crate) const fn items(self) -> usize {
        match self {
            Self::Publish | Self::BesideFlood | Self::Create => 1_000,
            Self::Replay => 500_000,
            Self::Work { at_once: 1 } => 5_000,
            Self::Work { .. } => 100_000,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    Write,
    Read,
    Watch,
    Migrate,
    Idle,
}

#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) role: Role,
    pub(crate) bind: SocketAddr,
    pub(crate) peers: Vec<SocketAddr>,
    pub(crate) bytes: usize,
    pub(crate) answer_bytes: usize,
    pub(crate) callers: usize,
    pub(crate) objects: usize,
    pub(crate) warm_up: Duration,
    pub(crate) window: Duration,
    #[allow(dead_code, reason = "only the servers of mosaik count")]
    pub(crate) counts: bool,
    pub(crate) directory: PathBuf,
}

impl Job {
    /// Parses the arguments that [`USAGE`] describes.
    pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> Result<Self> {
        let role = match words.next().unwrap_or_default().as_str() {
            "publish" => Role::Publish,
            "subscribe" => Role::Subscribe,
            "serve" => Role::Serve,
            "call" => Role::Call,
            "write-leader" => Role::Write { at_leader: true },
            "write-follower" => Role::Write { at_leader: false },
            "keep" => Role::Keep,
            "client-write" => Role::Client(Task::Write),
            "client-read" => Role::Client(Task::Read),
            "client-watch" => Role::Client(Task::Watch),
            "client-migrate" => Role::Client(Task::Migrate),
            "topic-publish" | "topic-publish-4k" => Role::Topic(TopicTask::Publish),
            "client-idle" => Role::Client(Task::Idle),
            "topic-beside-flood" => Role::Topic(TopicTask::BesideFlood),
            "topic-create" => Role::Topic(TopicTask::Create),
            "topic-replay" => Role::Topic(TopicTask::Replay),
            "topic-work" => Role::Topic(TopicTask::Work { at_once: 64 }),
            "topic-work-1" => Role::Topic(TopicTask::Work { at_once: 1 }),
            "large-topic" => Role::LargeTopic,
            other => return Err(format!("unknown role `{other}`").into()),
        };
        let (mut bind, mut peers, mut bytes, mut answer_bytes) = (None, Vec::new(), 64, None);
        let (mut warm_up, mut window, mut directory) = (0.5, 2.0, PathBuf::from("."));
        let (mut callers, mut objects, mut counts) = (64, 1, false);
        while let Some(option) = words.next() {
            match option.as_str() {
                "--bind" => bind = Some(value(&option, words.next())?),
                "--peer" => peers.push(value(&option, words.next())?),
                "--bytes" => bytes = value(&option, words.next())?,
                "--answer-bytes" => answer_bytes = Some(value(&option, words.next())?),
                "--callers" => callers = value(&option, words.next())?,
                "--objects" => objects = value(&option, words.next())?,
                "--warm-up" => warm_up = value(&option, words.next())?,
                "--seconds" => window = value(&option, words.next())?,
                "--counts" => counts = true,
                "--directory" => directory = value(&option, words.next())?,
                _ => return Err(format!("unknown argument {option}").into()),
            }
        }
        if bytes < size_of::<u64>() {
            return Err("--bytes must be at least 8".into());
        }
        if callers == 0 || objects == 0 {
            return Err("--callers and --objects must be at least 1".into());
        }
        Ok(Self {
            role,
            callers,
            objects,
            bind: bind.ok_or("--bind is required")?,
            peers,
            bytes,
            answer_bytes: answer_bytes.unwrap_or(bytes),
            warm_up: Duration::try_from_secs_f64(warm_up)?,
            window: Duration::try_from_secs_f64(window)?,
            counts,
            directory,
        })
    }
}

/// Parses the word that follows `option`.
pub(crate) fn value<T: FromStr>(option: &str, word: Option<String>) -> Result<T> {
    let word = word.ok_or_else(|| format!("{option} needs a value"))?;
    (word.parse()).map_err(|_| format!("`{word}` is not a valid value for {option}").into())
}

/// The result of a job, which is printed as one line of JSON.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Measured {
    /// A rate per second, or a time in microseconds.
    pub(crate) value: f64,
    /// Whether a subscriber missed items.
    pub(crate) lost_items: bool,
    /// The operations between [`BEGUN`] and [`ENDED`].
    pub(crate) operations: u64,
    /// The median and the 99th percentile of their times, in microseconds.
    pub(crate) latencies: Option<[f64; 2]>,
}

impl Measured {
    pub(crate) const fn new(value: f64) -> Self {
        Self {
            value,
            lost_items: false,
            operations: 0,
            latencies: None,
        }
    }

    /// Fails if items were lost, for systems that promise to lose none.
    pub(crate) fn lossless(self) -> Result<Self> {
        if self.lost_items {
            return Err("an item is missing from a lossless stream".into());
        }
        Ok(self)
    }
}
