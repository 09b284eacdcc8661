//! Tests a [`Machine`] under faults, in virtual time.
//!
//! A [`Simulation`] runs a group of members on mosaik's own consensus, with the leader's tasks,
//! clients and a reader of outputs. It crashes, pauses, partitions and wipes members, loses messages,
//! takes snapshots, and restarts members as another build. It checks each [`Promise`] throughout. A
//! seed decides everything, so a deterministic machine's run can be repeated.
//!
//! ```ignore
//! #[test]
//! fn the_chain_survives_faults_and_its_upgrade() -> Result<(), Failure> {
//!     let next = Simulation::<v2::Chain>::new()
//!         .while_leading(v2::seal_blocks)
//!         .commands(|random| v2::Command::Burn(random.below(100)));
//!     Simulation::<v1::Chain>::new()
//!         .while_leading(v1::seal_blocks)
//!         .commands(|random| v1::Command::Deposit(random.below(100)))
//!         .invariant(v1::Chain::check_supply)
//!         .upgrade_to(next)
//!         .run_seeds(0..100)
//!         .map(drop)
//! }
//! ```
//!
//! A mistake is found only if it changes an outcome, an output or the saved state in some run. All
//! members share one process, and a run takes milliseconds. A machine that reads the date, or an
//! environment variable, therefore gets the same value on all of them.
//!
//! Tables, timers and ids are kept in tiny simulated files, so that a short run has many merges. Files
//! are damaged or lost, reads fail, and disks fill up, on one member at a time. That member repairs
//! its files, or replaces its state. Invariants read tables without these faults.
//!
//! If the machine has timers, one member's clock is sometimes wrong, and all clocks leap forward to
//! distant timers. The simulation leaves out grants, merges of forks, and restores from backups.

mod clients;
mod clocks;
mod consensus;
mod disk;
mod drives;
mod duties;
mod export;
mod faults;
mod losses;
mod member;
mod named;
mod network;
mod oracle;
mod pauses;
mod phases;
mod queue;
mod random;
mod reader;
mod release;
mod report;
mod service;
mod shards;
mod snapshots;
mod tasks;
mod upgrade;
mod upkeep;
mod world;

pub use {
    random::Random,
    report::{Failure, Promise, Report},
};

use {
    crate::{Machine, Term},
    core::{fmt, marker::PhantomData, time::Duration},
    release::Release,
    world::Settings,
};

/// One build of the machine `M`, what its users do, and the builds that follow it.
#[must_use]
pub struct Simulation<M> {
    /// The first one is `M`.
    releases: Vec<Release>,
    settings: Settings,
    machine: PhantomData<fn() -> M>,
}

impl<M> fmt::Debug for Simulation<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulation")
            .field("builds", &self.releases.len())
            .field("settings", &self.settings)
            .finish()
    }
}

impl<M: Machine> Default for Simulation<M> {
    fn default() -> Self {
        Self::new()
    }
}

impl<M: Machine> Simulation<M> {
    /// Creates a simulation with faults, and without commands or tasks.
    pub fn new() -> Self {
        Self {
            releases: vec![Release::of::<M>()],
            settings: Settings {
                duration: Duration::from_secs(20),
                rate: 20,
                has_faults: true,
                shards: 1,
                allows_panics: false,
            },
            machine: PhantomData,
        }
    }

    /// Adds a task that runs in each term of a leader, as with `Member::while_leading`. Each process
    /// gets a clone of `task`.
    ///
    /// The task must wait only through its [`Term`], because there is no runtime. After an error it
    /// starts again, and a panic fails the run.
    pub fn while_leading<F, E>(mut self, task: impl FnMut(Term<M>) -> F + Clone + 'static) -> Self
    where
        F: Future<Output = Result<(), E>> + 'static,
        E: fmt::Display,
    {
        self.releases[0].add_task(task);
        self
    }

    /// Adds a source of the commands that clients send. Each command comes from a random source.
    ///
    /// Clients send commands in batches, give some of them ids, and send some of those again. A
    /// command goes to the shard of its [key](Machine::key), or else to every shard at the full rate.
    pub fn commands(self, source: impl Fn(&mut Random) -> M::Command + 'static) -> Self {
        self.add_commands(None, source)
    }

    /// Like [`commands`](Self::commands), for the commands of the service `sender`.
    pub fn commands_from(
        self,
        sender: &str,
        source: impl Fn(&mut Random) -> M::Command + 'static,
    ) -> Self {
        self.add_commands(Some(sender), source)
    }

    fn add_commands(
        mut self,
        sender: Option<&str>,
        source: impl Fn(&mut Random) -> M::Command + 'static,
    ) -> Self {
        self.releases[0].add_commands(sender, move |random| {
            let command = source(random);
            (M::key(&command).map(str::to_owned), command)
        });
        self
    }

    /// Like [`commands`](Self::commands), for a source that also returns the key of each command's
    /// shard.
    pub fn commands_with_keys(
        mut self,
        source: impl Fn(&mut Random) -> (String, M::Command) + 'static,
    ) -> Self {
        self.releases[0].add_commands(None, move |random| {
            let (key, command) = source(random);
            (Some(key), command)
        });
        self
    }

    /// Adds a source of the queries of the service `sender`, and a condition on their answers. A
    /// query that panics fails the run.
    pub fn queries(
        mut self,
        sender: Option<&str>,
        source: impl Fn(&mut Random) -> M::Query + 'static,
        check: impl Fn(&M::Query, &M::Answer) -> Result<(), String> + 'static,
    ) -> Self {
        self.releases[0].add_queries::<M>(sender, source, check);
        self
    }

    /// Adds a condition on the state. It is checked after each batch of commands on the first member
    /// to apply that, and on every member after an activation or the loading of a snapshot.
    ///
    /// A later build's invariant must also hold before its version is active.
    pub fn invariant(mut self, check: impl Fn(&M) -> Result<(), String> + 'static) -> Self {
        self.releases[0].add_invariant(check);
        self
    }

    /// Adds a condition on the states of all shards, in order. It is checked at the end of a run, when
    /// no command is on its way between shards. With upgrades, only the last build's is checked.
    pub fn final_invariant(
        mut self,
        check: impl Fn(&[&M]) -> Result<(), String> + 'static,
    ) -> Self {
        self.releases[0].add_final_invariant(check);
        self
    }

    /// Runs this many shards, each with its own members, faults and upgrades. Default: 1.
    pub const fn with_shards(mut self, count: u32) -> Self {
        self.settings.shards = count;
        self
    }

    /// Upgrades the members to the build `next` during each run, after any upgrade added earlier.
    ///
    /// Members restart as `next` one at a time, and some go back with a snapshot that it has written.
    /// Once all run `next`, its version is activated. Clients of both builds send commands meanwhile.
    ///
    /// `next` brings its own tasks, commands and invariants. Its other settings are ignored.
    pub fn upgrade_to<N: Machine>(mut self, next: Simulation<N>) -> Self {
        self.releases.extend(next.releases);
        self
    }

    /// Sets for how much virtual time faults occur. Default: 20 s. The run then continues until the
    /// upgrades are complete and the machine has recovered.
    pub const fn with_duration(mut self, duration: Duration) -> Self {
        self.settings.duration = duration;
        self
    }

    /// Sets how many commands all clients together send in a virtual second, on average. Default: 20.
    pub const fn with_rate(mut self, commands_per_second: u32) -> Self {
        self.settings.rate = commands_per_second;
        self
    }

    /// Lets commands with a caller panic, so that the members skip them. Otherwise any panic fails
    /// the run. If a crash has kept a member from reporting, an operator orders the skip.
    pub const fn with_panics(mut self) -> Self {
        self.settings.allows_panics = true;
        self
    }

    /// Leaves out all faults. Members then restart only for an upgrade.
    pub const fn without_faults(mut self) -> Self {
        self.settings.has_faults = false;
        self
    }

    /// Runs the simulation once.
    ///
    /// # Errors
    /// Fails at the first broken [`Promise`].
    pub fn run(&self, seed: u64) -> Result<Report, Failure> {
        shards::run(&self.releases, self.settings, seed)
    }

    /// Runs the simulation with each seed, and returns the sum of the reports.
    ///
    /// # Errors
    /// Returns the first failure.
    pub fn run_seeds(&self, seeds: impl IntoIterator<Item = u64>) -> Result<Report, Failure> {
        let mut sum = Report::default();
        for seed in seeds {
            sum.add(&self.run(seed)?);
        }
        Ok(sum)
    }
}
