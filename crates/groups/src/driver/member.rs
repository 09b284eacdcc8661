//! [`Member`]: the consensus core and driver state of one group.

use {
    super::{
        health::Health,
        inbox::{Action, Slot},
        io::{Io, peer_key},
        leaving::Leaving,
        log::Log,
        membership::Membership,
        proposing::Requests,
        publishing::Published,
        setup::{Join, Machine, SharedGuard},
        timers::Timer,
    },
    crate::{config::GroupConfig, error::Halted, event::Event, store::Store},
    core::time::Duration,
    mosaik_peers::util::PeerId,
    mosaik_primitives::time::Instant,
    mosaik_protocol::{
        consensus::{self, Body, Core, Input, Outputs, Restored},
        founding::Bar,
    },
    std::{collections::VecDeque, sync::Arc},
};

/// How often the consensus core of an active group is told the wall-clock time.
const CLOCK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Member {
    pub(super) slot: Slot,
    pub(super) config: Arc<GroupConfig>,
    pub(super) core: Core,
    pub(super) machine: Arc<dyn Machine>,
    pub(super) shared: SharedGuard,
    pub(super) membership: Membership,
    pub(super) requests: Requests,
    pub(super) log: Log,
    pub(super) published: Published,
    /// Inputs, such as store results, to feed to the core at the end of the round.
    pub(super) inputs: VecDeque<Input>,
    /// Whether the core received input in this round.
    pub(super) touched: bool,
    /// This round's events, emitted after the published status reflects them.
    pub(super) events: Vec<Event>,
    timer: Option<Instant>,
    clock_at: Option<Instant>,
    /// [`Io::discounted`], as of the latest commands.
    discounted: Duration,
    pub(super) leaving: Option<Leaving>,
    pub(super) health: Health,
    /// If set, the member is dropped at the end of the round.
    pub(super) end_reason: Option<EndReason>,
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
    ) -> Result<Self, (Box<Join>, Halted)> {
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
            // The host controls both the clock and the disk, and could make a member that has lost
            // its log return with its old incarnation. So count instead, in steps that leave
            // numbers free for the core's own renewals.
            io.incarnation += 1 << 34;
            join.core.incarnation = io.incarnation;
        }
        let carrier = join.machine.carrier();
        join.core.merge_fails_proposals = carrier.is_some_and(|carrier| carrier.has_leases());
        let mut outputs = Outputs::new();
        let new_core = match &store {
            Store::Disk(log) if log.is_suspect => Core::after_damage,
            _ => Core::new,
        };
        let mut config = join.core.clone();
        // Servers with credentials ignore a client that asks to vote. A client with an old log
        // would ask, so make it an observer.
        if join.shared.enforces_grants() && !join.shared.is_keeper() {
            config.preference = consensus::Preference::Observer;
        }
        let preference = config.preference;
        let mut core = match new_core(config, restored, io.now, &mut outputs) {
            Ok(core) => core,
            Err(error) => return Err((join, Halted::Other(error.to_string().into()))),
        };
        core.handle(io.now, Input::Barred(Some(Bar::Refused)), &mut outputs);
        if let Some(kept) = &join.shared.kept {
            core.handle(
                io.now,
                Input::Keeping(kept.keeping.lock().clone()),
                &mut outputs,
            );
        }
        let observes = preference == consensus::Preference::Observer || core.must_observe();
        let status = core.status();
        let alternatives = join.alternatives();
        let mut member = Self {
            slot: join.slot,
            config: join.config,
            core,
            machine: join.machine,
            shared: join.shared,
            membership: Membership::new(join.admission, observes, alternatives),
            requests: Requests::default(),
            log: Log::new(store, &status, commands.unwrap_or_default(), io.now),
            published: Published::new(&status),
            inputs: VecDeque::new(),
            touched: true,
            events: Vec::new(),
            timer: None,
            clock_at: None,
            discounted: io.discounted,
            leaving: None,
            health: Health::default(),
            end_reason: None,
        };
        member.shared.metrics.active.increment(1.0);
        member.note_preference(preference);
        member.restore_state(chunks, io);
        member.execute_outputs(&mut outputs, io);
        if member.shared.kept.is_some() {
            // From now on, the servers' registry knows whether the group exists.
            member.forget_origin(io);
        }
        member.review_founding(io);
        Ok(member)
    }

    pub(super) fn handle(&mut self, input: Input, io: &mut Io) {
        self.touched = true;
        // The driver's clock falls behind under overload. Timestamps of commands must not, because
        // leases depend on them.
        if self.discounted != io.discounted && has_commands(&input) {
            self.discounted = io.discounted;
            self.handle(Input::Clock(io.wall_time()), io);
        }
        let Some(input) = self.log.compaction.defer(input) else {
            return;
        };
        let mut outputs = std::mem::take(&mut io.outputs);
        self.core.handle(io.now, input, &mut outputs);
        self.execute_outputs(&mut outputs, io);
        io.outputs = outputs;
    }

    pub(super) fn on_action(&mut self, action: Action, io: &mut Io) {
        match action {
            Action::AskToLead(leader) => self.ask_to_lead(leader),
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
            Action::Keep => {
                self.review_founding(io);
                if let Some(keeping) = self
                    .shared
                    .kept
                    .as_ref()
                    .map(|kept| kept.keeping.lock().clone())
                {
                    self.handle(Input::Keeping(keeping), io);
                }
            }
            Action::ReviewPeerPolicy => self.review_peer_policy(io),
            Action::ReviewFitness => self.touched = true,
            Action::Allow(peer, intent) => self.release_held_commands(peer_key(&peer), intent, io),
            Action::Forget => self.handle(Input::Forget, io),
            Action::Erase => self.erase(),
            Action::Compact(upto) => self.compact_whole_log(consensus::LogIndex(upto)),
            Action::Vote(_) if self.core.must_observe() => {}
            Action::Vote(preference) => {
                self.note_preference(preference.into());
                self.handle(Input::Vote(preference.into()), io);
                self.bond_as_voter(io);
            }
            Action::Leave { permanently } => self.leave(permanently, io),
            Action::CloseBond { peer, code } => self.close_bond(peer_key(&peer), code, io),
        }
    }

    fn note_preference(&self, preference: consensus::Preference) {
        if matches!(preference, consensus::Preference::Reluctant { .. }) {
            self.shared
                .with_leading(|leading| leading.is_reluctant = true);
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

    pub(super) fn on_core_timer(&mut self, io: &mut Io) {
        self.timer = None;
        if self.core.is_leader() {
            return self.handle(Input::Tick, io);
        }
        // Tell the core whether any connected peer has yet to send its first consensus message.
        // While one has not, the core waits longer before it bootstraps a group. No separate `Tick`
        // is needed, because every input advances the core's timers.
        let connecting = self.membership.is_connecting(&self.core, io);
        self.handle(Input::Connecting(connecting), io);
    }

    /// Ends an iteration of the driver's loop: proposes the pending batch, reports finished
    /// writes to the core and publishes status changes. The group has ended if `end_reason` is set.
    pub(super) fn finish_round(&mut self, io: &mut Io) {
        if self.log.compaction.is_frozen() {
            return;
        }
        self.review_founding(io);
        self.update_clock(io);
        self.review_holders(io);
        self.report_applied(io);
        self.maybe_compact(io);
        loop {
            if self.is_batch_due(io.now) {
                self.propose_batch(io);
            } else if let Some(token) = self.log.take_stored() {
                self.handle(Input::Persisted(token), io);
            } else if let Some(input) = self
                .inputs
                .pop_front()
                .or_else(|| self.next_hand_over(io.now))
            {
                self.handle(input, io);
            } else {
                break;
            }
        }
        self.review_copying(io);
        if self.touched {
            self.touched = false;
            self.check_left();
            self.publish(io);
        }
        if self.requests.wants_yield() {
            io.gathering.push(self.slot);
        }
        let held = self.requests.deadline();
        let next = [
            self.core.next_deadline(),
            held,
            self.health.deadline(),
            self.hand_over_due(),
            self.log.stall_warning.deadline(),
            self.log.copying.deadline(),
        ];
        let next = next.into_iter().flatten().min();
        self.set_timer(next, io);
    }

    pub(super) fn set_timer(&mut self, at: Option<Instant>, io: &mut Io) {
        io.timers.set(Timer::Core(self.slot), &mut self.timer, at);
    }

    /// Gives the core the wall-clock time, which a leader uses to timestamp entries.
    fn update_clock(&mut self, io: &mut Io) {
        if !self.touched && !self.requests.has_batch() {
            return;
        }
        let due = self
            .clock_at
            .is_none_or(|at| io.now.since(at) >= CLOCK_INTERVAL);
        if due {
            self.clock_at = Some(io.now);
            self.handle(Input::Clock(io.wall_time()), io);
        }
    }

    pub(super) fn halt(&mut self, why: Halted) {
        if self.shared.should_log_halt(&why) {
            let (group, machine) = (self.config.group_id(), self.shared.machine_name());
            error!(?group, machine, %why, "group has stopped on this node");
        }
        self.end_reason = Some(EndReason::Halted(why));
    }
}

const fn has_commands(input: &Input) -> bool {
    match input {
        Input::Receive(message) => matches!(message.body, Body::Forward(_) | Body::Resubmit(_)),
        other => matches!(other, Input::Propose(_)),
    }
}
