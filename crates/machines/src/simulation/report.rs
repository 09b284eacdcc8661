//! The results of a run: a [`Report`], or the [`Failure`] of a [`Promise`].

use {
    crate::Stopped,
    core::{fmt, time::Duration},
};

/// What has happened in runs that passed. Check it to see that a test exercises what it should.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The virtual time.
    pub elapsed: Duration,
    /// The clients' commands that were applied.
    pub commands: u64,
    /// The clients' commands that certainly failed, as when the active version cannot express them.
    pub refused_commands: u64,
    /// The clients' commands whose errors said that they may have run.
    pub unconfirmed_commands: u64,
    /// The commands of leaders' tasks that were applied.
    pub leader_commands: u64,
    /// The commands and replies from shards that were applied.
    pub shard_commands: u64,
    /// The timers that have run.
    pub timers: u64,
    /// The commands that have panicked, and were skipped.
    pub skips: u64,
    /// The queries that were answered.
    pub queries: u64,
    /// How often a leader's task has returned an error.
    pub task_errors: u64,
    /// The outputs that the reader got, and the named ones that their topics have stored.
    pub outputs: u64,
    /// The terms in which a leader has started its tasks.
    pub terms: u64,
    /// The crashes, pauses, partitions and other faults.
    pub faults: u64,
    /// The snapshots that members have loaded, at a start or from another member.
    pub loaded_snapshots: u64,
    /// The versions that were activated after the first.
    pub activations: u64,
    /// The files that members have written for tables, timers and ids.
    pub files: u64,
    /// The background jobs that members have started, to write or merge such files.
    pub merges: u64,
    /// The attempts to write a file that a full disk or a crash has ended.
    pub refused_files: u64,
    /// The damaged or missing files that were replaced.
    pub repairs: u64,
    /// How often a member has needed another's state, because a file was beyond repair.
    pub lost_states: u64,
}

impl Report {
    pub(super) fn add(&mut self, other: &Self) {
        self.elapsed += other.elapsed;
        self.commands += other.commands;
        self.refused_commands += other.refused_commands;
        self.unconfirmed_commands += other.unconfirmed_commands;
        self.leader_commands += other.leader_commands;
        self.shard_commands += other.shard_commands;
        self.timers += other.timers;
        self.skips += other.skips;
        self.queries += other.queries;
        self.task_errors += other.task_errors;
        self.outputs += other.outputs;
        self.terms += other.terms;
        self.faults += other.faults;
        self.loaded_snapshots += other.loaded_snapshots;
        self.activations += other.activations;
        self.files += other.files;
        self.merges += other.merges;
        self.refused_files += other.refused_files;
        self.repairs += other.repairs;
        self.lost_states += other.lost_states;
    }
}

/// What a simulation checks. If `AtMostOnce`, `Outputs`, `Terms`, `Consensus`, `Messages`, `Timers`
/// or `Files` fails, the defect is most likely mosaik's; please report it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Promise {
    /// A command means the same on every member and in every replay.
    Determinism,
    /// Every build can run the active version, so members can go back until the next is activated.
    Versions,
    /// A client's command is applied at most once, and the client is told the truth about it.
    AtMostOnce,
    /// Every output reaches its reader once and in order.
    Outputs,
    /// A leader's command takes effect in its own term, or never.
    Terms,
    /// The program's own [invariants](super::Simulation::invariant) hold.
    Invariant,
    /// Once the faults end, all members serve, clients get answers, and upgrades complete.
    Progress,
    /// Neither the machine nor a task panics, except [where allowed](super::Simulation::with_panics).
    NoPanic,
    /// The members keep one log.
    Consensus,
    /// A shard applies the commands that another sends it once and in order, and replies to each call.
    Messages,
    /// A timer runs once and in order, and never early.
    Timers,
    /// A table's file stays while it is needed, and a read that fails has no result.
    Files,
}

impl fmt::Display for Promise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Determinism => "a command means the same on every member",
            Self::Versions => "every build can run the active version",
            Self::AtMostOnce => "a command is applied at most once, as its client is told",
            Self::Outputs => "every output reaches its reader once and in order",
            Self::Terms => "a leader's command takes effect in its term or never",
            Self::Invariant => "the machine's invariant holds",
            Self::Progress => "the machine makes progress without faults",
            Self::NoPanic => "nothing panics",
            Self::Consensus => "the members keep one log",
            Self::Messages => "a command for a shard is applied once and in order",
            Self::Timers => "a timer runs once and in order, and never early",
            Self::Files => {
                "a table's files stay while they are needed, and a failed read has no result"
            }
        })
    }
}

/// A run has broken a promise. `Debug` prints the same text as `Display`, for tests that return this.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("seed {seed} breaks the promise that {promise}, after {elapsed:.3?}: {facts}")]
#[non_exhaustive]
pub struct Failure {
    /// Repeats the run, as far as the machine is deterministic.
    pub seed: u64,
    /// What does not hold.
    pub promise: Promise,
    /// The virtual time since the run began.
    pub elapsed: Duration,
    /// What was observed, for people.
    pub facts: String,
}

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A broken promise, and the facts.
pub(super) struct Broken(pub(super) Promise, pub(super) String);

pub(super) type Checked<T = ()> = Result<T, Broken>;

impl Broken {
    pub(super) fn stopped(member: &dyn fmt::Display, why: &Stopped) -> Self {
        let promise = match why {
            Stopped::Diverged { .. } => Promise::Determinism,
            _ => Promise::Versions,
        };
        Self(promise, format!("{member} has stopped: {why}"))
    }
}
