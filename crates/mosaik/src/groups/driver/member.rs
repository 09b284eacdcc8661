//! [`Member`]: the consensus core and driver state of one group.

use {
    super::{
        bond::Bond,
        carrying::Carrying,
        catalog::Listed,
        compaction::Compaction,
        disposal::{Disposal, Leaving},
        health::Health,
        holders::holds_state,
        inbox::{Action, ErasedQuery, Propose, Reply, Slot},
        io::{Io, peer_key, wall_clock},
        linger::{Batch, Linger},
        pacing::Pacing,
        probe::Probing,
        space::LowSpace,
        timers::Timer,
    },
    crate::{
        groups::{
            admission::Admission,
            config::{Durability, GroupConfig},
            cursor::Cursor,
            error::Halted,
            event::Event,
            lanes::Hello,
            setup::{Join, Machine, SharedGuard, StoredState},
            stall::Stall,
            status::{self, GroupStatus},
            store::{Done, Purpose, Store},
            when::Leadership,
        },
        transport::close::{Cancelled, groups as reasons},
        util::PeerId,
    },
    core::time::Duration,
    mosaik_primitives::{Digest, time::Instant},
    mosaik_protocol::consensus::{
        self, Core, Entry, Horizon, Input, Lineage, LogIndex, NotDone, Outcome, Outputs, PeerKey,
        Proposal, Restored, RoleName, Standing, StartError, Status, Token,
    },
    mosaik_storage::StoreError,
    slab::Slab,
    std::{
        collections::{BTreeMap, BTreeSet, VecDeque},
        sync::Arc,
    },
};

/// How often the consensus core of an active group is told the wall-clock time.
const CLOCK_INTERVAL: Duration = Duration::from_secs(1);

/// Multiplies the timeout for leaving a group that has at most two voters. Such a group
/// would stall if a voter disappeared without handing over, so the voter tries for longer.
pub(crate) const HAND_OVER_WINDOWS: u32 = 4;

#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) reply: Reply,
    pub(super) since: Instant,
}

pub(super) struct NotStarted {
    pub(super) join: Box<Join>,
    pub(super) error: StartError,
}

pub(super) struct Member {
    pub(super) slot: Slot,
    pub(super) config: Arc<GroupConfig>,
    pub(super) core: Core,
    pub(super) store: Store,
    pub(super) machine: Arc<dyn Machine>,
    pub(super) shared: SharedGuard,
    pub(super) bonds: BTreeMap<PeerKey, Bond>,
    pub(super) admission: Admission,
    /// Whether the consensus core has been told that another member refuses to admit this node.
    pub(super) is_refused: bool,
    /// This group's key in the node's `Holdings`, while this member holds the group's state.
    pub(super) holding: Option<usize>,
    /// The other nodes on this machine that hold the group's state, with their process ids.
    pub(super) local_holders: Vec<(PeerId, u32)>,
    /// Peers waiting for the application to validate them, with any `Hello` they sent meanwhile.
    pub(super) asked: BTreeMap<PeerKey, Option<Hello>>,
    /// Peers that discovery shows in the group.
    pub(super) listed: Listed,
    /// The peers in `listed` with which this member tries to stay connected.
    pub(super) wanted: BTreeSet<PeerKey>,
    /// Whether this member has only ever been an observer.
    pub(super) observes: bool,
    pub(super) proposals: Slab<Waiting>,
    pub(super) reads: Slab<ErasedQuery>,
    /// Proposals to submit at the end of the round (one iteration of the driver's loop).
    batch: Vec<Proposal>,
    pub(super) linger: Linger,
    /// A finished store write, to be reported to the consensus core at the end of the round.
    pub(super) confirm: Option<Token>,
    /// Inputs, such as store results, to feed to the core at the end of the round.
    pub(super) inputs: VecDeque<Input>,
    /// The index of the last entry handed over to be applied to the state machine.
    pub(super) dispatched: LogIndex,
    pub(super) applied: LogIndex,
    /// How many times the state machine has been reset.
    pub(super) epoch: u64,
    pub(super) compaction: Compaction,
    pub(super) carrying: Carrying,
    /// Whether the core received input in this round.
    pub(super) touched: bool,
    /// This round's events, emitted after the published status reflects them.
    pub(super) events: Vec<Event>,
    timer: Option<Instant>,
    clock_at: Option<Instant>,
    pub(super) leaving: Option<Leaving>,
    leave_timer: Option<Instant>,
    /// The last known leader and its cached peer id.
    leader: Option<(consensus::Member, PeerId)>,
    pub(super) probing: Probing,
    pub(super) pacing: Pacing,
    /// The stall that the consensus core has reported.
    pub(super) stall: Option<Stall>,
    pub(super) health: Health,
    /// What the consensus core was last told about undiscovered members.
    pub(super) horizon: Horizon,
    pub(super) low_space: Option<LowSpace>,
    /// The state machine has stopped, but the member still votes and stores the log.
    stateless: bool,
    /// This member's incarnation number when [`is_role_settled`] last returned `true`. The
    /// member goes online only if that is still its incarnation.
    settled: Option<u64>,
    /// Identifies, by lineage and log index, the membership that `pacing` was last updated for.
    paced_as: Option<(Lineage, LogIndex)>,
    /// If set, the member is dropped at the end of the round.
    pub(super) over: Option<EndReason>,
}

#[derive(Clone, Debug)]
pub(super) enum EndReason {
    Left,
    Halted(Halted),
}

impl Member {
    pub(super) fn start(
        mut join: Box<Join>,
        (store, restored, chunks): (Store, Restored, u32),
        io: &mut Io,
    ) -> Result<Self, NotStarted> {
        let commands = restored.snapshot.as_ref().map(|meta| meta.commands);
        join.core.guarded = io.warden.is_some();
        match &store {
            Store::Memory(_) => join.core.process = Some(io.process()),
            // The incarnation is a timestamp. Keep it from decreasing if the clock was set back.
            Store::Disk(log) => {
                join.core.incarnation = join.core.incarnation.max(log.incarnation());
            }
        }
        if join.core.guarded {
            // The host chooses both the clock and the disk, and could make a member that has lost its
            // log return under its old name. The step leaves room for the core's own renewals.
            io.incarnation += 1 << 34;
            join.core.incarnation = io.incarnation;
        }
        let carrier = join.machine.carrier();
        join.core.merge_fails_proposals = carrier.is_some_and(|carrier| carrier.has_leases());
        let observes = join.core.preference == consensus::Preference::Observer;
        let mut outputs = Outputs::new();
        let new_core = match &store {
            Store::Disk(log) if log.is_suspect => Core::after_damage,
            _ => Core::new,
        };
        let core = match new_core(join.core.clone(), restored, io.now, &mut outputs) {
            Ok(core) => core,
            Err(error) => return Err(NotStarted { join, error }),
        };
        let status = core.status();
        let returns = status.membership.standing(&status.me).is_some();
        let settled = returns.then_some(status.me.incarnation);
        let Status { applied, base, .. } = status;
        let mut member = Self {
            slot: join.slot,
            config: join.config,
            core,
            store,
            machine: join.machine,
            shared: join.shared,
            bonds: BTreeMap::new(),
            admission: join.admission,
            is_refused: false,
            holding: None,
            local_holders: Vec::new(),
            asked: BTreeMap::new(),
            listed: Listed::default(),
            wanted: BTreeSet::new(),
            observes,
            proposals: Slab::new(),
            reads: Slab::new(),
            batch: Vec::new(),
            linger: Linger::default(),
            confirm: None,
            inputs: VecDeque::new(),
            dispatched: applied,
            applied,
            epoch: 0,
            compaction: Compaction::start(applied, commands.unwrap_or_default(), base),
            carrying: Carrying::default(),
            touched: true,
            events: Vec::new(),
            timer: None,
            clock_at: None,
            leaving: None,
            leave_timer: None,
            leader: None,
            probing: Probing::default(),
            pacing: Pacing::new(io.now),
            stall: None,
            health: Health::default(),
            horizon: Horizon::default(),
            low_space: None,
            stateless: false,
            settled,
            paced_as: None,
            over: None,
        };
        member.shared.metrics.active.increment(1.0);
        if let (Store::Disk(log), Some(disk)) = (&member.store, &io.disk)
            && !applied.is_zero()
        {
            // Restore the state before any command is applied.
            let state = StoredState {
                store: disk.reader(),
                group: log.group(),
                chunks,
                last: applied,
            };
            member.machine.restore(state);
        }
        member.execute_outputs(&mut outputs, io);
        Ok(member)
    }

    pub(super) fn handle(&mut self, input: Input, io: &mut Io) {
        self.touched = true;
        let Some(input) = self.compaction.defer(input) else {
            return;
        };
        let mut outputs = std::mem::take(&mut io.outputs);
        self.core.handle(io.now, input, &mut outputs);
        self.execute_outputs(&mut outputs, io);
        io.outputs = outputs;
    }

    pub(super) fn propose(&mut self, propose: Propose, now: Instant) {
        if self.stateless {
            // Reject the proposal, because reporting its outcome needs a running state machine.
            propose.reply.send(Outcome::NotDone(NotDone::Stopped));
            return;
        }
        if self.low_space.is_some() {
            propose.reply.send(Outcome::NotDone(NotDone::Offline));
            return;
        }
        let id = self.proposals.insert(Waiting {
            reply: propose.reply,
            since: now,
        });
        self.batch.push(Proposal {
            id: id as u64,
            commands: propose.commands,
        });
    }

    pub(super) fn read(&mut self, question: ErasedQuery, io: &mut Io) {
        let id = self.reads.insert(question);
        self.handle(Input::Read(id as u64), io);
    }

    pub(super) fn on_action(&mut self, action: Action, io: &mut Io) {
        match action {
            Action::Transfer(to) => {
                let member = to.map(|peer| self.member_of(&peer));
                // `Some(None)` means that the requested peer is not a member, so it cannot lead.
                if member != Some(None) {
                    self.handle(Input::Transfer(member.flatten()), io);
                }
            }
            Action::Recover => self.handle(Input::Recover, io),
            Action::Remove(peer) => {
                if let Some(member) = self.member_of(&peer) {
                    self.handle(Input::Remove(member), io);
                }
            }
            Action::Vote(preference) => {
                self.handle(Input::Vote(preference.into()), io);
                self.bond_as_voter(io);
            }
            Action::Leave { permanently } => self.leave(permanently, io),
            Action::CloseBond { peer, code } => self.close_bond(peer_key(&peer), code, io),
        }
    }

    fn member_of(&self, peer: &PeerId) -> Option<consensus::Member> {
        let key = peer_key(peer);
        let status = self.core.status();
        let mut members = status.membership.members();
        members
            .find(|(member, _)| member.peer == key)
            .map(|(member, _)| *member)
    }

    /// Starts to leave the group. A member stored on disk keeps its data unless `permanently` is set.
    pub(super) fn leave(&mut self, permanently: bool, io: &mut Io) {
        if self.leaving.is_some() {
            return;
        }
        if !self.batch.is_empty() {
            // Before leaving, submit the proposals that are still waiting to be batched.
            self.propose_batch(io);
        }
        let keeps_membership = !permanently && self.config.durability() == Durability::Disk;
        let status = self.core.status();
        let is_needed = status.leader.is_some()
            && status.membership.is_voter(&status.me)
            && status.membership.voters().len() <= 2;
        let windows = if is_needed { HAND_OVER_WINDOWS } else { 1 };
        let until = io.now + io.departure_window() * windows;
        self.leaving = Some(Leaving {
            keeps_membership,
            is_deliberate: !io.is_closing,
            is_confirmed: false,
        });
        io.timers
            .set(Timer::Leave(self.slot), &mut self.leave_timer, Some(until));
        io.unlist(*self.config.group_id());
        if keeps_membership {
            self.handle(Input::Stop, io);
        } else {
            self.handle(Input::Leave, io);
        }
        self.check_left();
    }

    /// Finishes leaving the group at once if no peer is connected that could take over.
    fn check_left(&mut self) {
        if self.leaving.is_some() && self.bonds.values().all(|bond| bond.up.is_none()) {
            self.over.get_or_insert(EndReason::Left);
        }
    }

    pub(super) fn on_leave_timer(&mut self) {
        self.leave_timer = None;
        self.over.get_or_insert(EndReason::Left);
    }

    pub(super) fn on_stored(&mut self, done: Done, io: &mut Io) {
        if done.result.is_ok() {
            self.shared.metrics.store_time.record(done.took);
            self.linger.note_stored(done.took);
        }
        match (done.purpose, done.result) {
            (Purpose::Install(attempt), result) => self.on_installed(attempt, result, io),
            (Purpose::Step(token), Ok(())) => self.confirm = self.confirm.max(token),
            (Purpose::Step(_), Err(error)) => {
                self.halt(Halted::Storage(error.to_string().into()));
            }
        }
    }

    pub(super) fn on_fetched(&mut self, from: LogIndex, entries: Result<Vec<Entry>, StoreError>) {
        match entries {
            Ok(entries) => self.inputs.push_back(Input::Fetched { from, entries }),
            // The core fetches again after an empty result.
            Err(StoreError::NoSpace { .. }) => self.on_fetched(from, Ok(Vec::new())),
            Err(error) => self.halt(Halted::Storage(error.to_string().into())),
        }
    }

    pub(super) fn on_core_timer(&mut self, io: &mut Io) {
        self.timer = None;
        if self.core.is_leader() {
            return self.handle(Input::Tick, io);
        }
        // Tell the core whether any connected peer has yet to send its first consensus message.
        // While one has not, the core waits longer before it bootstraps a group. No separate `Tick`
        // is needed, because every input advances the core's timers.
        let mut bonds = self.bonds.values();
        let connecting = bonds.any(|bond| {
            !bond.evidence.is_rejected
                && !self.core.has_heard(&peer_key(&bond.peer))
                && io.links.path(&bond.peer).is_some()
        });
        self.handle(Input::Connecting(connecting), io);
    }

    /// Ends an iteration of the driver's loop: proposes the pending batch, reports finished
    /// writes to the core and publishes status changes. Returns `false` if the group has ended.
    pub(super) fn finish_round(&mut self, io: &mut Io) -> bool {
        if self.compaction.is_frozen() {
            return self.over.is_none();
        }
        self.review_horizon(io);
        self.update_clock(io);
        self.review_holders(io);
        let applied = if self.stateless {
            self.dispatched
        } else {
            self.machine.applied(self.epoch)
        };
        if applied > self.applied && applied <= self.dispatched {
            self.applied = applied;
            self.handle(Input::Applied(applied), io);
        }
        self.maybe_compact(io);
        loop {
            if !self.batch.is_empty() && !self.should_linger(io.now) {
                self.propose_batch(io);
            } else if let Some(token) = self.confirm.take() {
                self.handle(Input::Persisted(token), io);
            } else if let Some(input) = self.inputs.pop_front() {
                self.handle(input, io);
            } else {
                break;
            }
        }
        if self.touched {
            self.touched = false;
            self.check_left();
            self.publish(io);
        }
        if !self.batch.is_empty() && self.linger.wants_yield() {
            io.gathering.push(self.slot);
        }
        let held = self.linger.until().filter(|_| !self.batch.is_empty());
        let next = [self.core.next_deadline(), held, self.health.deadline()];
        let next = next.into_iter().flatten().min();
        io.timers.set(Timer::Core(self.slot), &mut self.timer, next);
        self.over.is_none()
    }

    /// Returns whether to delay the current batch so that more proposals can join it.
    fn should_linger(&mut self, now: Instant) -> bool {
        let commands = self.batch.iter().map(|one| one.commands.len());
        let batch = Batch {
            calls: self.batch.len(),
            commands: commands.sum(),
            in_flight: self.proposals.len().saturating_sub(self.batch.len()),
        };
        // Each batch that a follower forwards becomes an entry, and costs every member an fsync.
        let may_linger = self.core.is_leader() || matches!(self.store, Store::Disk(_));
        self.leaving.is_none() && may_linger && self.linger.should_wait(batch, now)
    }

    fn propose_batch(&mut self, io: &mut Io) {
        let batch = std::mem::take(&mut self.batch);
        let commands: usize = batch.iter().map(|one| one.commands.len()).sum();
        self.shared.metrics.batch_commands.record(commands as f64);
        self.handle(Input::Propose(batch), io);
    }

    /// Gives the core the wall-clock time, which a leader uses to timestamp entries.
    fn update_clock(&mut self, io: &mut Io) {
        if !self.touched && self.batch.is_empty() {
            return;
        }
        let due = self
            .clock_at
            .is_none_or(|at| io.now.since(at) >= CLOCK_INTERVAL);
        if due {
            self.clock_at = Some(io.now);
            self.handle(Input::Clock(wall_clock()), io);
        }
    }

    /// Resets the state machine and the applied index, so that the log is applied from the start.
    pub(super) fn start_over(&mut self) {
        self.dispatched = LogIndex::ZERO;
        self.applied = LogIndex::ZERO;
        self.epoch += 1;
        self.compaction.start_over();
        self.machine.start_over();
    }

    /// Marks the entries up to `upto` as sent to the applier and applied.
    pub(super) fn note_applied(&mut self, upto: LogIndex) {
        self.dispatched = self.dispatched.max(upto);
        self.applied = self.applied.max(upto);
    }

    /// Returns the leader's id, which is cached because deriving it from a key is expensive.
    fn leader_of(&mut self, status: &Status) -> Option<PeerId> {
        let leader = status.leader?;
        match self.leader {
            Some((known, peer)) if known == leader => Some(peer),
            _ => {
                let peer = status::peer_id(&leader)?;
                self.leader = Some((leader, peer));
                Some(peer)
            }
        }
    }

    fn publish(&mut self, io: &mut Io) {
        let status = self.core.status();
        let leader = self.leader_of(&status);
        self.set_holding(holds_state(&status), io);
        if is_role_settled(&status) {
            self.settled = Some(status.me.incarnation);
        }
        let settled = self.settled == Some(status.me.incarnation);
        let can_lose = status.strength.map(|strength| strength.spare);
        self.log_fault_tolerance(can_lose, &status);
        let leadership = Leadership {
            leader,
            term: status.term.into(),
            online: settled && !self.stateless && is_online(&status),
            can_lose,
        };
        let log = Cursor::new(status.last.term.into(), status.last_command.into());
        let membership = Some((status.lineage, status.membership_index));
        if std::mem::replace(&mut self.paced_as, membership) != membership {
            let others = status.membership.members();
            let others = others.filter(|(_, standing)| *standing != Standing::Voter);
            self.pacing.pace(others.map(|(member, _)| member.peer));
        }
        // Update the status first, so that woken tasks see it.
        self.publish_status(&status, leader);
        self.review_health(&status, io.now);
        self.shared.leadership.send_if_modified(|shown| {
            // Stay online while the leader is unchanged, even if this member lags briefly.
            let stays = !self.stateless
                && shown.online
                && leadership.leader == shown.leader
                && leader.is_some();
            let online = leadership.online || stays;
            let next = Leadership {
                online,
                ..leadership
            };
            std::mem::replace(shown, next) != next
        });
        self.shared.progress.send_if_modified(|shown| {
            let changed = shown.log != log;
            shown.log = log;
            changed
        });
        self.emit_events();
    }

    /// On the leader, logs changes in how many voter failures the group tolerates.
    fn log_fault_tolerance(&self, can_lose: Option<u32>, status: &Status) {
        let before = self.shared.leadership.borrow().can_lose;
        let Some(losses) = can_lose.filter(|_| status.role == RoleName::Leader) else {
            return;
        };
        let (group, voters) = (self.config.group_id(), status.membership.voters().len());
        if before.is_some_and(|before| losses < before) {
            tracing::warn!(
                ?group,
                voters,
                losses,
                "the group can survive fewer voter failures than before"
            );
        } else if before != can_lose {
            tracing::info!(
                ?group,
                voters,
                losses,
                "the group can survive this many voter failures"
            );
        }
    }

    fn emit_events(&mut self) {
        for event in self.events.drain(..) {
            self.shared.notify(event);
        }
    }

    fn publish_status(&self, status: &Status, leader: Option<PeerId>) {
        let log_entries = status.last.index.distance(status.base);
        self.shared.metrics.log_entries.set(log_entries as f64);
        let mut shown = self.shared.status.lock();
        let members = if shown.membership_index == status.membership_index.0
            && shown.lineage.map(|id| *id.as_bytes()) == Some(status.lineage.0)
        {
            std::mem::take(&mut shown.members)
        } else {
            let metrics = &self.shared.metrics;
            let voters = status.membership.voters().len();
            metrics.voters.set(voters as f64);
            metrics.committee.set(status.membership.len() as f64);
            metrics
                .non_voters
                .set((status.membership.len() - voters) as f64);
            status::members(&status.membership)
        };
        *shown = GroupStatus {
            role: status.role.into(),
            incarnation: status.me.incarnation,
            lineage: (!status.lineage.is_none()).then(|| Digest::from_bytes(status.lineage.0)),
            term: status.term.into(),
            leader,
            last: status.last_command.into(),
            committed: status.committed.into(),
            log_entries,
            snapshot: self.compaction.snapshot().into(),
            members,
            can_lose: status.strength.map(|strength| strength.spare),
            membership_index: status.membership_index.0,
            is_membership_committed: status.membership_index <= status.commit,
            refused_by: shown.refused_by,
            problems: std::mem::take(&mut shown.problems),
            lost_voters: self
                .core
                .lost_voters()
                .filter_map(status::peer_id)
                .collect(),
            outdated: self.outdated(),
            quiet: status.quiet,
            stall: shown.stall.take(),
            halted: shown.halted.take(),
        };
    }

    /// Ends the group on this node and resolves all pending requests.
    pub(super) fn end(mut self, over: &EndReason, io: &mut Io) {
        let disposal = match over {
            EndReason::Left => self.disposal(io),
            EndReason::Halted(_) => Disposal::Keep,
        };
        if let EndReason::Halted(why) = over {
            // Set the reason before waking callers, whose errors include it.
            self.shared.status.lock().halted = Some(why.clone());
        }
        // Fail all pending requests. Proposals still in `batch` never reached the consensus core,
        // so they were certainly not executed. For other proposals, the outcome may be unknown.
        for held in std::mem::take(&mut self.batch) {
            if let Some(waiting) = self.proposals.try_remove(held.id as usize) {
                let outcome = Outcome::NotDone(NotDone::Stopped);
                self.machine.resolve(waiting.reply, outcome);
            }
        }
        drop(self.compaction.thaw());
        self.handle(Input::StorageFailed, io);
        let code = match over {
            EndReason::Left => reasons::GroupNotFound::REASON.code,
            EndReason::Halted(_) => Cancelled::REASON.code,
        };
        self.leaving.get_or_insert(Leaving {
            keeps_membership: true,
            is_deliberate: false,
            is_confirmed: false,
        });
        let keys: Vec<_> = self.bonds.keys().copied().collect();
        for key in keys {
            self.close_bond(key, code, io);
        }
        self.stop_probing(io);
        self.set_holding(false, io);
        let pacing = Timer::Pacing(self.slot);
        io.timers.set(pacing, &mut self.pacing.timer, None);
        io.timers.set(Timer::Core(self.slot), &mut self.timer, None);
        io.timers
            .set(Timer::Leave(self.slot), &mut self.leave_timer, None);
        io.unlist(*self.config.group_id());
        for waiting in self.proposals.drain() {
            self.machine.resolve(waiting.reply, Outcome::Unknown);
        }
        self.shared.metrics.active.decrement(1.0);
        let why = match over {
            EndReason::Left => None,
            EndReason::Halted(why) => Some(why.clone()),
        };
        self.emit_events();
        self.shared.end(why);
        if disposal != Disposal::Keep
            && let (Store::Disk(log), Some(disk)) = (&self.store, &mut io.disk)
        {
            disk.remove(log.group(), io.now);
        }
        if disposal == Disposal::Release {
            io.release(*self.config.group_id());
        }
        self.machine.close();
    }

    /// Handles a halted state machine. Usually this stops the group on this node. If the
    /// machine only failed to reset after a merge, the member keeps voting and storing the log.
    pub(super) fn on_halted(&mut self, why: Halted) {
        if why != Halted::CannotStartOver {
            self.halt(why);
            return;
        }
        tracing::error!(
            group = ?self.config.group_id(), %why,
            "this node still votes and stores the group's log, but executes no commands and \
             answers no queries",
        );
        self.stateless = true;
        self.touched = true;
        self.shared.status.lock().halted = Some(why);
    }

    pub(super) fn halt(&mut self, why: Halted) {
        tracing::error!(group = ?self.config.group_id(), %why, "group has stopped on this node");
        self.over = Some(EndReason::Halted(why));
    }
}

/// Returns whether a newly joined member has reached its final role. Every voter must be
/// responsive or already considered dead, and if this member is a learner, there must be no
/// vacancy that it is about to fill.
fn is_role_settled(status: &Status) -> bool {
    let standing = status.membership.standing(&status.me);
    status.strength.is_some_and(|strength| match standing {
        Some(Standing::Voter | Standing::Observer) => strength.whole,
        Some(Standing::Learner) => strength.whole && !strength.open,
        None => false,
    })
}

/// Returns whether a leader recognizes this member and all entries known to be committed have been
/// sent to the applier.
fn is_online(status: &Status) -> bool {
    let works = matches!(status.role, RoleName::Leader | RoleName::Follower);
    works
        && status.leader.is_some()
        && !status.suspended
        && status.membership.standing(&status.me).is_some()
        && !status.commit.is_zero()
        && status.emitted == status.commit
}
