//! A [`Member`], its [`Process`], and what happens to that process.

use {
    super::{
        Promise,
        clocks::MAX_SKEW_MS,
        consensus::{Reading, Waiter},
        disk::{Disk, Snapshot},
        duties::Duties,
        export::{Export, Stored},
        report::{Broken, Checked},
        service::Request,
        snapshots::Snapshots,
        tasks::{Answer, Tasks},
        upgrade::Activation,
        world::{Event, World},
    },
    crate::{Encoded, Error, Job, Replica, Reply, Status, Types},
    bytes::Bytes,
    core::{fmt, time::Duration},
    mosaik_primitives::{Digest, time::Instant},
    mosaik_protocol::consensus::{
        CommittedEntry, Config, Core, GroupKeyId, Input, LogIndex, PeerKey, Position, Token,
    },
    std::{
        collections::{BTreeMap, VecDeque},
        rc::Rc,
        sync::Arc,
    },
};

/// Shorter than the library's default, so that a short run has many terms.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Member {
    /// The build with which the member starts next.
    pub(super) release: usize,
    pub(super) disk: Disk,
    /// The number of the running process. Unlike `process`, this is set while that process acts.
    pub(super) life: Option<u64>,
    pub(super) process: Option<Box<Process>>,
}

pub(super) struct Process {
    pub(super) node: usize,
    pub(super) life: u64,
    pub(super) release: usize,
    pub(super) started: Duration,
    /// By how much the clock is ahead, even if it counts as correct.
    pub(super) skew_ms: u64,
    /// While the process is paused, what has happened meanwhile.
    pub(super) backlog: Option<Vec<Happening>>,

    pub(super) core: Core,
    pub(super) inbox: VecDeque<Input>,
    pub(super) tick_at: Option<Duration>,
    pub(super) synced_at: Duration,
    /// Whether the core has been told of a link, by peer.
    pub(super) links: Vec<bool>,
    pub(super) leader: Option<usize>,
    /// The term in which this member leads.
    pub(super) leads: Option<u64>,
    pub(super) voters: Vec<Digest>,
    /// The number of proposals and reads so far.
    pub(super) requests: u64,
    pub(super) proposals: BTreeMap<u64, Waiter>,
    pub(super) reads: BTreeMap<u64, Reading>,

    pub(super) replica: Replica,
    pub(super) applied: LogIndex,
    /// The committed entries that wait for a state, or for room on the drive.
    pub(super) committed: VecDeque<CommittedEntry>,
    /// The number of commands that the replica has been given, or that its state came with.
    pub(super) position: u64,
    /// Until when another member may fetch these files.
    pub(super) loan: (Duration, Vec<u128>),
    /// The latest replies, by their entries' indices.
    pub(super) replies: VecDeque<(u64, Reply)>,
    pub(super) status: Status,
    /// Whether the replica or the leader may have changed since `status` was read.
    pub(super) has_changed: bool,
    /// Since when the replica has been paused at a command.
    pub(super) paused_at: Option<Duration>,
    /// The positions of the commands that this process was ordered to skip.
    pub(super) unwanted: Vec<u64>,

    /// The era in which the leader's tasks run.
    pub(super) era: Option<u64>,
    pub(super) duties: Duties,
    pub(super) snapshots: Snapshots,
    pub(super) tasks: Tasks,
    pub(super) export: Export,
}

/// What a completed sync has made durable.
pub(super) enum Synced {
    Writes(Token, usize),
    /// The member's own snapshot, and the index up to which it replaces the log.
    Saved(Rc<Snapshot>, LogIndex),
    Fetched(Rc<Snapshot>),
}

pub(super) enum Happening {
    Nothing,
    Input(Input),
    Tick(Duration),
    Synced(Synced),
    /// The process notices whether it has a link to this peer.
    Link(usize),
    /// This peer has restarted, so its old link is gone.
    Unlink(usize),
    FetchSnapshot(Position),
    TakeSnapshot,
    Job(Job),
    /// The background check finds that this file is damaged.
    Check(u128),
    AskForState,
    /// Another member's state, with the number of its entries.
    State(u64, Vec<u8>),
    Duties,
    /// The earliest timer may be due.
    Alarm,
    /// The clock has been set.
    Clock,
    /// An entry whose result nobody waits for.
    Propose(Bytes),
    Request(Request),
    ReadOutputs,
    Activation(Activation),
    Slept(Answer<()>),
    Query(Encoded, Answer<Result<Option<Bytes>, Error>>),
    /// Has the number of the tasks' run, and the task.
    RestartTask(u64, usize),
    /// These have the number of the exporter's run.
    Stored(u64, Stored),
    MayNote(u64),
    RestartExport(u64),
}

pub(super) const fn key(node: usize) -> PeerKey {
    PeerKey([node as u8 + 1; 32])
}

pub(super) const fn node_of(key: PeerKey) -> usize {
    key.0[0] as usize - 1
}

pub(super) const fn instant(time: Duration) -> Instant {
    Instant::from_nanos(time.as_nanos() as u64)
}

/// Names a process in a failure's facts.
#[derive(Clone, Copy)]
pub(super) struct Name {
    node: usize,
    release: usize,
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {} (build {})", self.node + 1, self.release + 1)
    }
}

impl Process {
    pub(super) const fn name(&self) -> Name {
        Name {
            node: self.node,
            release: self.release,
        }
    }

    /// Returns the active version, if this member can execute commands.
    pub(super) fn online(&self) -> Option<&Types> {
        self.leader
            .filter(|_| self.backlog.is_none() && self.replica.loss().is_none())?;
        self.status.serving().ok()
    }

    pub(super) fn check_running(&mut self) -> Checked {
        let name = self.name();
        let stopped = self.replica.stopped();
        stopped.map_or(Ok(()), |why| Err(Broken::stopped(&name, why)))
    }
}

impl World<'_> {
    pub(super) fn process(&self, node: usize) -> Option<&Process> {
        self.members[node].process.as_deref()
    }

    /// Lets something happen to a process itself, after a delay.
    pub(super) fn later(&mut self, process: &Process, delay: Duration, happening: Happening) {
        let event = Event::Process(process.node, process.life, happening);
        self.queue.after(delay, event);
    }

    /// Lets something happen to the process that a member has now, if it has one.
    pub(super) fn tell(&mut self, node: usize, delay: Duration, happening: Happening) {
        if let Some(life) = self.members[node].life {
            let event = Event::Process(node, life, happening);
            self.queue.after(delay, event);
        }
    }

    fn config(&mut self, node: usize) -> Config {
        // The core counts on gaps between incarnations, which are timestamps.
        let incarnation = self.starts * 10_000;
        Config {
            heartbeat_interval: ELECTION_TIMEOUT / 5,
            heartbeat_jitter: ELECTION_TIMEOUT / 20,
            max_missed_heartbeats: self.habits.missed_heartbeats,
            election_timeout: ELECTION_TIMEOUT,
            election_timeout_jitter: ELECTION_TIMEOUT / 4,
            bootstrap_delay: ELECTION_TIMEOUT,
            // A wiped member must not found a second group.
            min_voters: self.members.len() as u32,
            ..Config::new(
                GroupKeyId([1; 32]),
                key(node),
                incarnation,
                self.random.bits(),
            )
        }
    }

    /// Starts a member's process from its disk, unless one is running.
    pub(super) fn start(&mut self, node: usize) -> Checked {
        if self.members[node].life.is_some() {
            return Ok(());
        }
        self.starts += 1;
        let (life, now, config) = (self.starts, self.now(), self.config(node));
        let Member { release, disk, .. } = &self.members[node];
        let (release, snapshot) = (*release, disk.snapshot().cloned());
        let mut outputs = Vec::new();
        let core = Core::new(config, disk.restored(), instant(now), &mut outputs)
            .map_err(|why| Broken(Promise::Consensus, why.to_string()))?;
        let (build, id) = (
            self.builds[release].clone(),
            Digest::from_bytes(key(node).0),
        );
        let peers = (0..self.members.len()).filter(|peer| *peer != node);
        let mut process = Box::new(Process {
            node,
            life,
            release,
            started: now,
            skew_ms: self.random.below(MAX_SKEW_MS),
            backlog: None,
            core,
            inbox: [Input::Discovered(peers.map(key).collect())].into(),
            tick_at: None,
            synced_at: now,
            links: vec![false; self.members.len()],
            leader: None,
            leads: None,
            voters: Vec::new(),
            requests: 0,
            proposals: BTreeMap::new(),
            reads: BTreeMap::new(),
            replica: Replica::new(build, id, life, &format!("member {}", node + 1))
                .of_shard(self.shard)
                .with_store(Arc::new(self.upkeep.folder(node)))
                .skipping(self.unwanted.clone()),
            applied: LogIndex::ZERO,
            committed: VecDeque::new(),
            position: 0,
            loan: Default::default(),
            replies: VecDeque::new(),
            status: Status::default(),
            has_changed: true,
            paused_at: None,
            unwanted: self.unwanted.clone(),
            era: None,
            duties: Duties::default(),
            snapshots: Snapshots::default(),
            tasks: Tasks::new(&self.releases[release]),
            export: Export::default(),
        });
        self.members[node].life = Some(life);
        if let Some(snapshot) = snapshot {
            self.upkeep.drives.of(node).unknown = None;
            self.load(&mut process, &snapshot)?;
            if let Some(id) = self.upkeep.drives.of(node).unknown {
                let facts = format!(
                    "{} has removed the file {id:032x} of its snapshot",
                    process.name()
                );
                return Err(Broken(Promise::Files, facts));
            }
        }
        self.read_clock(&mut process);
        process.read_leadership();
        self.execute(&mut process, &mut outputs)?;
        self.drive(&mut process)?;
        self.members[node].process = Some(process);
        self.reconnect(node);
        Ok(())
    }

    pub(super) fn crash(&mut self, node: usize) {
        let member = &mut self.members[node];
        (member.life, member.process) = (None, None);
        member.disk.crash(&mut self.random);
        self.upkeep.drives.of(node).crash();
        self.review_links();
    }

    pub(super) fn resume(&mut self, node: usize) {
        let process = self.members[node].process.as_mut();
        for happening in process.and_then(|it| it.backlog.take()).unwrap_or_default() {
            self.tell(node, Duration::ZERO, happening);
        }
    }

    pub(super) fn deliver(&mut self, node: usize, life: u64, happening: Happening) -> Checked {
        let Some(mut process) = self.members[node].process.take_if(|it| it.life == life) else {
            return Ok(());
        };
        if let Some(backlog) = &mut process.backlog {
            backlog.push(happening);
        } else {
            self.happen(&mut process, happening)?;
            self.drive(&mut process)?;
        }
        self.members[node].process = Some(process);
        Ok(())
    }

    fn happen(&mut self, process: &mut Process, happening: Happening) -> Checked {
        match happening {
            Happening::Nothing => {}
            Happening::Input(input) => process.inbox.push_back(input),
            Happening::Tick(at) => process.tick(at, self.now()),
            Happening::Synced(synced) => self.synced(process, synced)?,
            Happening::Link(peer) => process.set_link(peer, self.has_link(process.node, peer)),
            Happening::Unlink(peer) => process.set_link(peer, false),
            Happening::FetchSnapshot(last) => self.fetch_snapshot(process, last),
            Happening::TakeSnapshot => self.take_snapshot(process, self.habits.kept_entries)?,
            Happening::Job(job) => {
                job();
                process.has_changed = true;
            }
            Happening::Check(id) => self.check_file(process, id),
            Happening::AskForState => self.ask_for_state(process),
            Happening::State(index, state) => self.take_state(process, index, &state)?,
            Happening::Duties => process.duties.ring(),
            Happening::Alarm => process.duties.ring_alarm(),
            Happening::Clock => self.read_clock(process),
            Happening::Propose(entry) => process.propose(entry, Waiter::Nobody),
            Happening::Request(request) => self.serve(process, request),
            Happening::ReadOutputs => process.read(Reading::Reader),
            Happening::Activation(activation) => self.activate(process, activation)?,
            Happening::Slept(answer) => answer.give(()),
            Happening::Query(query, answer) => answer.give(process.replica.query(&query, None)),
            Happening::RestartTask(run, nth) => process.tasks.restart(run, nth, process.era),
            Happening::Stored(run, stored) => self.exported(process, run, stored),
            Happening::MayNote(run) => process.export.may_note(run),
            Happening::RestartExport(run) => process.export.restart(run),
        }
        Ok(())
    }
}
