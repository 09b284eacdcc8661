//! Simulation events and the loop that dispatches them.

use {
    super::World,
    crate::{
        failure::Failure,
        node::{Confirms, Process},
        queue::Nanos,
    },
    bytes::Bytes,
    mosaik_protocol::consensus::{Input, LogIndex, Member, Message, SnapshotMeta},
};

/// A scheduled event.
#[derive(Clone, Debug)]
pub enum Event {
    /// A message arrives.
    Deliver {
        /// Sender.
        from: usize,
        /// Receiver.
        to: usize,
        /// The encoded message.
        bytes: Bytes,
    },
    /// Something happens in a node's process.
    Process {
        /// The node.
        node: usize,
        /// The node's start count when scheduled. The event is ignored after a restart.
        life: u32,
        /// What happens.
        event: ProcessEvent,
    },
    /// A node learns that a link is up or lost.
    Link {
        /// The node to notify.
        node: usize,
        /// The other end of the link.
        peer: usize,
        /// Whether the link is up.
        up: bool,
        /// Numbers this change of the link. The event is ignored if a later change has occurred.
        serial: u64,
    },
    /// A node discovers its peers.
    Discover {
        /// The node.
        node: usize,
    },
    /// A node starts.
    Start {
        /// The node.
        node: usize,
    },
    /// A timer that returns control to the caller of [`World::go_on`].
    Alarm(u64),
}

/// An event that concerns only the process that has scheduled it.
#[derive(Clone, Debug)]
pub enum ProcessEvent {
    /// The node's timer expires.
    Wake,
    /// A disk sync completes.
    Synced,
    /// A delayed input reaches the node's consensus state machine.
    Tell(Box<Input>),
    /// A snapshot transfer completes or fails.
    SnapshotArrives {
        /// The requested snapshot.
        meta: Box<SnapshotMeta>,
        /// The member from which the node would prefer to fetch the snapshot.
        source: Member,
    },
    /// A pause ends.
    Resume,
}

/// The reason why [`World::go_on`] returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Halt {
    /// The deadline was reached.
    Time,
    /// An alarm fired.
    Alarm(u64),
    /// This node acted as leader. Reported only while `World::watch_leaders` is set.
    Acted(usize),
}

impl World {
    /// Processes events until the time `until`, or until another [`Halt`] condition occurs.
    pub fn go_on(&mut self, until: Nanos) -> Result<Halt, Failure> {
        loop {
            if let Some(node) = self.acted.pop() {
                self.acted.clear();
                if self.watch_leaders {
                    return Ok(Halt::Acted(node));
                }
            }
            match self.queue.next(until) {
                None => return Ok(Halt::Time),
                Some(Event::Alarm(number)) => return Ok(Halt::Alarm(number)),
                Some(event) => self.happen(event)?,
            }
        }
    }

    fn happen(&mut self, event: Event) -> Result<(), Failure> {
        match event {
            Event::Deliver { from, to, bytes } => self.deliver(from, to, bytes),
            Event::Process { node, life, event } if self.nodes[node].life == life => {
                self.happen_in(node, event)
            }
            Event::Link {
                node,
                peer,
                up,
                serial,
            } => self.report_link(node, peer, up, serial),
            Event::Discover { node } => self.discover(node),
            Event::Start { node } => self.start(node),
            Event::Process { .. } | Event::Alarm(_) => Ok(()),
        }
    }

    fn happen_in(&mut self, node: usize, event: ProcessEvent) -> Result<(), Failure> {
        match event {
            ProcessEvent::Wake if self.nodes[node].wake_at == Some(self.now()) => {
                self.nodes[node].wake_at = None;
                self.input(node, Input::Tick)
            }
            ProcessEvent::Wake => Ok(()),
            ProcessEvent::Synced => self.synced(node),
            ProcessEvent::Tell(input) => self.input(node, *input),
            ProcessEvent::SnapshotArrives { meta, source } => {
                self.snapshot_arrives(node, &meta, source)
            }
            ProcessEvent::Resume => self.resume(node),
        }
    }

    fn deliver(&mut self, from: usize, to: usize, bytes: Bytes) -> Result<(), Failure> {
        if !self.nodes[to].is_up() || !self.network.passes(from, to) {
            return Ok(());
        }
        let message = Message::decode(bytes)
            .map_err(|error| self.failure("messages decode", error.to_string()))?;
        self.input(to, Input::Receive(message))
    }

    /// Completes the oldest sync, or defers it while the disk is stalled or the process paused.
    fn synced(&mut self, node: usize) -> Result<(), Failure> {
        let state = &mut self.nodes[node];
        if !state.is_up() {
            return Ok(());
        }
        if state.sync_time.is_none() || state.process == Process::Paused {
            state.overdue += 1;
            return Ok(());
        }
        let Some(sync) = state.syncing.pop_front() else {
            return Ok(());
        };
        self.make_durable(node, sync.record)?;
        match sync.confirms {
            Confirms::Writes(token) => self.input(node, Input::Persisted(token)),
            Confirms::Taken(meta, upto) => {
                self.nodes[node].snapshotting = false;
                if self.nodes[node].lineage != self.nodes[node].view.lineage {
                    return Ok(());
                }
                self.input(node, Input::SnapshotTaken { meta: *meta, upto })
            }
            Confirms::Installed(snapshot) => self.installed(node, *snapshot),
        }
    }

    /// Schedules an event for the node's current process.
    pub(crate) fn schedule(&mut self, node: usize, at: Nanos, event: ProcessEvent) {
        let life = self.nodes[node].life;
        self.queue
            .schedule(at, Event::Process { node, life, event });
    }

    pub(crate) fn schedule_input(&mut self, node: usize, after: Nanos, input: Input) {
        let at = self.now() + after;
        self.schedule(node, at, ProcessEvent::Tell(Box::new(input)));
    }

    /// Resumes a paused node and delivers its queued inputs.
    pub fn resume(&mut self, node: usize) -> Result<(), Failure> {
        if self.nodes[node].process != Process::Paused {
            return Ok(());
        }
        self.nodes[node].process = Process::Running;
        self.tell(20 + node as u64, || {
            format!("{} resumes", crate::invariants::node_name(node))
        });
        let sync_time = self.nodes[node].sync_time;
        self.set_sync_time(node, sync_time);
        for input in core::mem::take(&mut self.nodes[node].backlog) {
            self.input(node, input)?;
        }
        self.input(node, Input::Tick)
    }

    pub(crate) fn applied_later(&mut self, node: usize, index: LogIndex) {
        let lag = self.habits.apply_lag;
        let after = if lag == 0 { 0 } else { self.rng.below(lag) };
        self.schedule_input(node, after, Input::Applied(index));
    }
}
