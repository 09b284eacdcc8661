//! [`World`]: everything of one shard in a run, and the loop over its events.

use {
    super::{
        Random, Report,
        clients::{Client, Notice},
        clocks::Clocks,
        drives::Drive,
        export::{Publication, Topic},
        faults::Remedy,
        member::{Happening, Member},
        network::Network,
        oracle::Oracle,
        phases::Phase,
        queue::Queue,
        release::Release,
        report::Checked,
        upgrade::Upgrade,
        upkeep::Upkeep,
    },
    crate::{Build, Link, Position, Shard},
    core::time::Duration,
    mosaik_protocol::consensus::{Lineage, Outputs},
    std::collections::BTreeMap,
};

const CLIENTS: usize = 3;

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) duration: Duration,
    pub(super) rate: u32,
    pub(super) has_faults: bool,
    pub(super) shards: u32,
    pub(super) allows_panics: bool,
}

/// The configuration of the members, which the seed chooses.
pub(super) struct Habits {
    pub(super) has_topic: bool,
    /// After how many missed heartbeats a voter counts as dead.
    pub(super) missed_heartbeats: u32,
    pub(super) snapshot_entries: u64,
    /// How many entries an ordinary snapshot leaves in the log.
    pub(super) kept_entries: u64,
    pub(super) max_sync_us: u64,
}

#[allow(clippy::large_enum_variant, reason = "most events are messages")]
pub(super) enum Event {
    /// Is dropped unless the member's process is still the one with this number.
    Process(usize, u64, Happening),
    /// Is dropped unless the client is still at the step with this number.
    Client(usize, u64, Notice),
    Commands,
    Publish(Publication),
    Fault,
    FileFault,
    Crash(usize),
    Remedy(Remedy),
    Supervise,
}

pub(super) struct World<'a> {
    pub(super) releases: &'a [Release],
    /// One for each release.
    pub(super) builds: Vec<&'a Build>,
    pub(super) settings: Settings,
    pub(super) shard: Shard,
    pub(super) habits: Habits,
    pub(super) random: Random,
    pub(super) queue: Queue<Event>,
    pub(super) phase: Phase,
    pub(super) members: Vec<Member>,
    /// The number of processes that have started.
    pub(super) starts: u64,
    pub(super) lineage: Option<Lineage>,
    pub(super) network: Network,
    pub(super) clients: Vec<Client>,
    pub(super) topic: Topic,
    /// This shard's last link in the topic of each named output.
    pub(super) named: BTreeMap<String, Link>,
    pub(super) reader: Position,
    pub(super) clocks: Clocks,
    /// The positions of the commands that the operator has ordered members to skip.
    pub(super) unwanted: Vec<u64>,
    pub(super) upgrade: Upgrade,
    pub(super) upkeep: Upkeep,
    pub(super) oracle: Oracle<'a>,
    pub(super) report: Report,
    /// The core's buffer, which is empty between steps.
    pub(super) outputs: Outputs,
}

impl<'a> World<'a> {
    pub(super) fn new(
        releases: &'a [Release],
        builds: Vec<&'a Build>,
        settings: Settings,
        shard: Shard,
        seed: u64,
    ) -> Self {
        let seed = seed ^ (u64::from(shard.index) << 48);
        let mut random = Random::new(seed);
        let mut habits = Habits {
            has_topic: random.chance(0.5),
            missed_heartbeats: *random.pick(&[15, 50]),
            snapshot_entries: *random.pick(&[20, 60, 200, 1_000]),
            kept_entries: *random.pick(&[0, 10, 10_000]),
            max_sync_us: *random.pick(&[300, 3_000, 20_000]),
        };
        let mut members = *random.pick(&[3, 3, 3, 3, 3, 5]);
        if !settings.has_faults {
            (members, habits.snapshot_entries, habits.max_sync_us) = (3, 10_000, 300);
        }
        let has_tables = builds.iter().any(|build| !build.types.tables().is_empty());
        Self {
            releases,
            builds,
            settings,
            shard,
            habits,
            random,
            queue: Queue::new(),
            phase: Phase::default(),
            members: (0..members).map(|_| Member::default()).collect(),
            starts: 0,
            lineage: None,
            network: Network::new(members),
            clients: (0..CLIENTS).map(Client::new).collect(),
            topic: Topic::default(),
            named: BTreeMap::new(),
            reader: Position::default(),
            clocks: Clocks::default(),
            unwanted: Vec::new(),
            upgrade: Upgrade::default(),
            upkeep: Upkeep::new(members, has_tables, seed),
            oracle: Oracle::new(releases),
            report: Report::default(),
            outputs: Outputs::new(),
        }
    }

    pub(super) const fn now(&self) -> Duration {
        self.queue.now()
    }

    pub(super) fn report(&self) -> Report {
        let received = self.oracle.received.values();
        let drives = (0..self.members.len()).map(|node| self.upkeep.drives.of(node));
        let sum = |count: fn(&Drive) -> u64| drives.clone().map(|drive| count(&drive)).sum();
        Report {
            files: sum(|drive| drive.written),
            repairs: sum(|drive| drive.repaired),
            refused_files: sum(|drive| drive.refused),
            commands: self.oracle.client_commands,
            leader_commands: self.oracle.leader_commands,
            shard_commands: received.map(|commands| commands.len() as u64).sum(),
            timers: self.oracle.timers.count,
            skips: self.oracle.skips,
            ..self.report.clone()
        }
    }

    pub(super) fn begin(&mut self) -> Checked {
        for node in 0..self.members.len() {
            self.start(node)?;
        }
        self.queue.after(Duration::ZERO, Event::Supervise);
        Ok(())
    }

    pub(super) fn run_until(&mut self, end: Duration) -> Checked {
        while let Some(event) = self.queue.pop_until(end) {
            match event {
                Event::Process(node, life, happening) => self.deliver(node, life, happening)?,
                Event::Client(client, step, notice) => self.notify(client, step, notice)?,
                Event::Commands => self.send_commands()?,
                Event::Publish(publication) => self.store(&publication)?,
                Event::Fault => self.inject_fault(),
                Event::FileFault => self.inject_file_fault(),
                Event::Crash(node) => self.crash_for_a_while(node),
                Event::Remedy(remedy) => self.remedy(remedy)?,
                Event::Supervise => self.supervise()?,
            }
        }
        Ok(())
    }
}
