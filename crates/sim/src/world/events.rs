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
    /// A node's timer expires.
    Wake {
        /// The node.
        node: usize,
        /// The node's start count when scheduled. The event is ignored after a restart.
        life: u32,
    },
    /// A disk sync completes.
    Synced {
        /// The node.
        node: usize,
        /// The node's start count when scheduled. The event is ignored after a restart.
        life: u32,
    },
    /// A delayed input reaches a node's consensus state machine.
    Tell {
        /// The node.
        node: usize,
        /// The node's start count when scheduled. The event is ignored after a restart.
        life: u32,
        /// The input.
        input: Box<Input>,
    },
    /// A snapshot transfer completes or fails.
    SnapshotArrives {
        /// The node that requested the snapshot.
        node: usize,
        /// The node's start count when scheduled. The event is ignored after a restart.
        life: u32,
        /// The requested snapshot.
        meta: Box<SnapshotMeta>,
        /// The member from which the node would prefer to fetch the snapshot.
        source: Member,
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
    /// A pause ends.
    Resume {
        /// The node.
        node: usize,
        /// The node's start count when scheduled. The event is ignored after a restart.
        life: u32,
    },
    /// A node starts.
    Start {
        /// The node.
        node: usize,
    },
    /// A timer that returns control to the caller of [`World::go_on`].
    Alarm(u64),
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
            Event::Wake { node, life } => {
                let now = self.now();
                let state = &mut self.nodes[node];
                if state.life != life || state.wake_at != Some(now) {
                    return Ok(());
                }
                state.wake_at = None;
                self.input(node, Input::Tick)
            }
            Event::Synced { node, life } => self.synced(node, life),
            Event::Tell { node, life, input } => {
                if self.nodes[node].life != life {
                    return Ok(());
                }
                self.input(node, *input)
            }
            Event::SnapshotArrives {
                node,
                life,
                meta,
                source,
            } => self.snapshot_arrives(node, life, &meta, source),
            Event::Link {
                node,
                peer,
                up,
                serial,
            } => self.report_link(node, peer, up, serial),
            Event::Discover { node } => self.discover(node),
            Event::Start { node } => self.start(node),
            Event::Resume { node, life } => {
                if self.nodes[node].life == life {
                    self.resume(node)
                } else {
                    Ok(())
                }
            }
            Event::Alarm(_) => Ok(()),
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
    fn synced(&mut self, node: usize, life: u32) -> Result<(), Failure> {
        let state = &mut self.nodes[node];
        if state.life != life || !state.is_up() {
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
                if self.nodes[node].lineage != self.nodes[node].subject().lineage {
                    return Ok(());
                }
                self.input(node, Input::SnapshotTaken { meta: *meta, upto })
            }
            Confirms::Installed(snapshot) => self.installed(node, *snapshot),
        }
    }

    pub(crate) fn schedule_input(&mut self, node: usize, after: Nanos, input: Input) {
        let life = self.nodes[node].life;
        let at = self.now() + after;
        self.queue.schedule(
            at,
            Event::Tell {
                node,
                life,
                input: Box::new(input),
            },
        );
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
