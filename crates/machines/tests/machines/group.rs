//! [`Group`]: replicas over one plain log, for scripted histories.

use {
    crate::{
        chain::{New, Old, v1::Command},
        folder::Folder,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_machines::{
        Batch, Build, Codec, Encoded, Entry, Error, Machine, Order, Origin, Place, Refused,
        Replica, Reply, Retention, Shard, Status, Stopped, Timers, Types, View,
    },
    mosaik_primitives::{Datum, Digest},
    mosaik_state::topics::Turn,
    std::sync::Arc,
};

pub(crate) fn build<M: Machine>() -> Build {
    Build::of::<M>().unwrap()
}

pub(crate) fn id(member: usize) -> Digest {
    Digest::from_bytes([member as u8 + 1; 32])
}

pub(crate) const fn deposit(amount: u64) -> Command {
    Command::Deposit { to: 1, amount }
}

pub(crate) fn client(session: u128, number: u64, after: u64) -> Origin {
    let turn = Turn {
        session,
        number,
        after,
    };
    Origin::Client { turn, sender: None }
}

/// Returns the outcome of a batch with one command.
pub(crate) fn outcome(reply: Reply) -> Result<u64, Refused> {
    let Reply::Executed(mut outcomes, _) = reply else {
        panic!("the batch was not executed: {reply:?}");
    };
    Ok(u64::decode(&outcomes.remove(0)?.bytes).unwrap())
}

struct Member {
    replica: Replica,
    timers: Timers,
    is_connected: bool,
}

pub(crate) struct Group {
    pub(crate) log: Vec<(Entry, Place)>,
    members: Vec<Member>,
    /// The first members vote. Member 0 leads.
    pub(crate) voters: usize,
    pub(crate) term: u64,
    pub(crate) now: Duration,
    pub(crate) has_topic: bool,
    pub(crate) shard: Shard,
    pub(crate) lineage: Option<Digest>,
    pub(crate) has_tasks: bool,
    pub(crate) retention: Option<Retention>,
    /// The members to which the leader has no connection.
    pub(crate) unreachable: Vec<usize>,
    /// A member, and by how much its clock is ahead.
    pub(crate) wrong_clock: (usize, i64),
    /// The positions that the next processes are ordered to skip.
    pub(crate) unwanted: Vec<u64>,
    /// The files of the first members. The others keep their tables in memory.
    pub(crate) folders: Vec<Arc<Folder>>,
    processes: u64,
    sessions: u128,
}

impl Group {
    /// Returns voters with these builds and an empty log.
    pub(crate) fn unfounded(builds: &[Build]) -> Self {
        let mut group = Self {
            log: Vec::new(),
            members: Vec::new(),
            voters: builds.len(),
            term: 1,
            now: Duration::ZERO,
            has_topic: false,
            shard: Shard::default(),
            lineage: None,
            has_tasks: false,
            retention: None,
            unreachable: Vec::new(),
            wrong_clock: (0, 0),
            unwanted: Vec::new(),
            folders: Vec::new(),
            processes: 0,
            sessions: 1 << 64,
        };
        for (member, build) in builds.iter().enumerate() {
            group.start(member, build.clone(), None, None);
        }
        group
    }

    pub(crate) fn of<M: Machine>(voters: usize) -> Self {
        let mut group = Self::unfounded(&vec![build::<M>(); voters]);
        group.settle();
        group
    }

    pub(crate) fn with_files<M: Machine>(voters: usize) -> Self {
        let mut group = Self::unfounded(&[]);
        group.voters = voters;
        for member in 0..voters {
            group.folders.push(Arc::default());
            group.start(member, build::<M>(), None, None);
        }
        group.settle();
        group
    }

    /// Returns three members of the old build, which have recorded a deposit of 10.
    pub(crate) fn launched() -> Self {
        let mut group = Self::of::<Old>(3);
        assert_eq!(group.execute(&deposit(10)), Ok(10));
        group.settle();
        group
    }

    /// Restarts all members as the new build, and activates version 2.
    pub(crate) fn upgrade(&mut self) {
        for member in 0..self.voters {
            self.restart::<New>(member);
        }
        self.activate(2).unwrap();
    }

    /// Starts a process, which applies nothing yet. The member may be the next new one.
    pub(crate) fn start(
        &mut self,
        member: usize,
        build: Build,
        snapshot: Option<&[u8]>,
        overruled: Option<u64>,
    ) {
        self.processes += 1;
        let name = format!("member {member}");
        let mut replica = Replica::new(build, id(member), self.processes, &name)
            .of_shard(self.shard)
            .skipping(self.unwanted.clone())
            .overruling(overruled);
        if let Some(folder) = self.folders.get(member) {
            replica = replica.with_store(folder.clone());
        }
        if let Some(snapshot) = snapshot {
            replica.restore(snapshot);
        }
        let process = Member {
            replica,
            timers: Timers::default(),
            is_connected: true,
        };
        match self.members.get_mut(member) {
            Some(earlier) => *earlier = process,
            None => self.members.push(process),
        }
    }

    /// Restarts a member, which replays the whole log.
    pub(crate) fn restart<M: Machine>(&mut self, member: usize) {
        self.start(member, build::<M>(), None, None);
        self.settle();
    }

    pub(crate) fn restart_from<M: Machine>(&mut self, member: usize, snapshot: &[u8]) {
        self.start(member, build::<M>(), Some(snapshot), None);
        self.settle();
    }

    pub(crate) fn connect(&mut self, member: usize, is_connected: bool) {
        self.members[member].is_connected = is_connected;
    }

    pub(crate) fn replica(&mut self, member: usize) -> &mut Replica {
        &mut self.members[member].replica
    }

    pub(crate) fn status(&self, member: usize) -> Status {
        self.members[member].replica.status()
    }

    pub(crate) fn serves(&self, member: usize) -> bool {
        self.status(member).serving().is_ok()
    }

    pub(crate) fn stopped(&mut self, member: usize) -> Option<Stopped> {
        self.replica(member).stopped().cloned()
    }

    pub(crate) fn save(&self, member: usize) -> Vec<u8> {
        let mut snapshot = Vec::new();
        self.members[member].replica.save(&mut snapshot).unwrap();
        snapshot
    }

    pub(crate) fn clock_ms(&self, member: usize) -> u64 {
        let (wrong, error_ms) = self.wrong_clock;
        (self.now.as_millis() as u64).saturating_add_signed(error_ms * i64::from(member == wrong))
    }

    pub(crate) fn active(&self) -> Types {
        self.status(0).versions.pop().unwrap()
    }

    pub(crate) fn voters(&self) -> Vec<Digest> {
        (0..self.voters).map(id).collect()
    }

    /// Applies a member's next entry, unless it has none or stops.
    pub(crate) fn step(&mut self, member: usize) -> Option<Reply> {
        let replica = &mut self.members[member].replica;
        let (entry, place) = self.log.get(replica.index() as usize)?;
        let reply = replica.apply(&entry.encode(), *place);
        if let Some(job) = replica.take_job() {
            job();
        }
        reply.filter(|_| replica.stopped().is_none())
    }

    /// Returns the first member's reply to the last entry.
    fn catch_up(&mut self) -> Option<Reply> {
        let mut first = None;
        for member in 0..self.members.len() {
            if self.members[member].is_connected {
                first = first.or(core::iter::from_fn(|| self.step(member)).last());
            }
        }
        first
    }

    pub(crate) fn append(&mut self, entry: Entry) -> Option<Reply> {
        let place = Place {
            term: self.term,
            time_ms: self
                .clock_ms(0)
                .max(self.log.last().map_or(0, |(_, place)| place.time_ms)),
        };
        self.log.push((entry, place));
        self.catch_up()
    }

    /// Appends what one member owes, and returns whether there was any.
    pub(crate) fn do_duties(&mut self, member: usize) -> bool {
        let view = View {
            now: self.now,
            leads: (member == 0).then_some(self.term),
            time_ms: self.clock_ms(member),
            voters: self.voters(),
            peers: (0..self.members.len())
                .filter(|peer| !self.unreachable.contains(peer))
                .map(id)
                .collect(),
            lineage: self.lineage,
            has_tasks: self.has_tasks,
            has_topic: self.has_topic,
            may_found: true,
            retention: self.retention,
        };
        let Member {
            replica, timers, ..
        } = &mut self.members[member];
        let entries = replica.duties(&view, timers);
        let has_any = !entries.is_empty();
        for entry in entries {
            self.append(entry);
        }
        has_any
    }

    /// Lets the members do their duties until none is left, or for a few seconds.
    pub(crate) fn settle(&mut self) {
        self.catch_up();
        for _ in 0..8 {
            self.now += Duration::from_secs(1);
            let mut has_acted = false;
            // Marks are a second apart, and votes follow them at once.
            for member in (0..self.members.len()).cycle().take(2 * self.members.len()) {
                has_acted |= self.members[member].is_connected && self.do_duties(member);
            }
            if !has_acted {
                break;
            }
        }
    }

    pub(crate) fn batch<C: Datum>(&self, origin: Origin, id: Option<u128>, command: &C) -> Entry {
        let types = self.active();
        let command = Codec::new(types.command()).encode_request(command, types.version());
        let command = command.unwrap();
        Entry::Execute(Batch {
            types: types.id(),
            origin,
            orders: vec![Some(Order { id, command })],
        })
    }

    /// Executes a command in a new session.
    pub(crate) fn execute_as<C: Datum>(
        &mut self,
        id: Option<u128>,
        command: &C,
    ) -> Result<u64, Refused> {
        self.sessions += 1;
        let origin = client(self.sessions, 1, self.log.len() as u64);
        outcome(self.append(self.batch(origin, id, command)).unwrap())
    }

    pub(crate) fn execute<C: Datum>(&mut self, command: &C) -> Result<u64, Refused> {
        self.execute_as(None, command)
    }

    /// Returns the balance of an account.
    pub(crate) fn query(&self, member: usize, account: u8) -> Result<u64, Error> {
        let replica = &self.members[member].replica;
        let query = Encoded {
            types: replica.status().versions.last().map_or(0, Types::id),
            bytes: Bytes::from(vec![account]),
        };
        Ok(u64::decode(&replica.query(&query, None)?.unwrap()).unwrap())
    }

    pub(crate) fn activate(&mut self, version: u32) -> Result<(), Error> {
        let Some(Reply::Roll(roll)) = self.append(Entry::RollCall) else {
            panic!("no member runs");
        };
        self.settle();
        let voters = self.voters();
        if let Some(entry) = self.replica(0).activation(version, roll, voters)? {
            assert_eq!(self.append(entry), Some(Reply::Done));
        }
        self.settle();
        Ok(())
    }
}
