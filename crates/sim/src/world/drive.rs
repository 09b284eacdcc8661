//! The simulated driver: feeds inputs to a member's core and executes its outputs.

use {
    super::{ProcessEvent, World},
    crate::{
        disk::{Record, Snapshot},
        failure::Failure,
        history::Call,
        invariants::{Fact, node_name},
        machine::{Command, Machine},
        nemesis::Unsynced,
        node::{Confirms, Process, Sync},
        queue::MILLI,
        rng::hash_text,
        story,
    },
    bytes::Bytes,
    mosaik_protocol::consensus::{
        Body, CommittedEntry, EntryBody, Event as CoreEvent, HardState, Input, Lineage, LogIndex,
        Member, Message, Output, SnapshotMeta, Token, Write,
    },
};

/// The maximum number of inputs queued for a paused process.
const BACKLOG: usize = 20_000;

impl World {
    /// Passes an input to a node's core, or queues the input while the node is paused.
    pub fn input(&mut self, node: usize, input: Input) -> Result<(), Failure> {
        let state = &mut self.nodes[node];
        match state.process {
            Process::Absent | Process::Down => return Ok(()),
            Process::Paused => {
                if state.backlog.len() < BACKLOG {
                    state.backlog.push(input);
                }
                return Ok(());
            }
            Process::Running => {}
        }
        let Some(core) = state.core.as_mut() else {
            return Ok(());
        };
        let now = state.clock.shown(self.queue.now());
        let mut outputs = core::mem::take(&mut self.outputs);
        core.handle(now, input, &mut outputs);
        state.look();
        self.execute(node, &mut outputs)?;
        outputs.clear();
        self.outputs = outputs;
        self.after_step(node)
    }

    pub(crate) fn execute(
        &mut self,
        node: usize,
        outputs: &mut Vec<Output>,
    ) -> Result<(), Failure> {
        for output in outputs.drain(..) {
            match output {
                Output::Send(message) => self.send(node, &message)?,
                Output::Persist { .. } if self.nodes[node].process == Process::Down => {}
                Output::Persist { token, writes } => self.persist(node, token, writes)?,
                Output::Apply(entries) => self.apply(node, entries)?,
                Output::Fetch {
                    from,
                    upto,
                    max_bytes,
                } => self.fetch(node, from, upto, max_bytes),
                Output::FetchSnapshot { meta, source } => {
                    let at = self.now() + self.rng.between(MILLI, 60 * MILLI);
                    self.schedule(node, at, ProcessEvent::SnapshotArrives { meta, source });
                }
                Output::Proposal(id, outcome) => self.proposal_ended(node, id, outcome)?,
                Output::Read(id, outcome) => self.read_ended(node, id, outcome)?,
                Output::Event(core_event) => self.handle_core_event(node, &core_event)?,
                Output::CheckProcess { member, process } => {
                    let other = &self.nodes[crate::node::Node::of_key(member.peer)];
                    if other.host == self.nodes[node].host {
                        let running = other.is_up() && other.config.process == Some(process);
                        self.schedule_input(node, MILLI, Input::Process { member, running });
                    }
                }
                Output::SetAside => self.schedule_input(node, 20 * MILLI, Input::SetAside),
                Output::RecordGenesis(genesis) => self.geneses.push((node, genesis)),
                Output::ClaimSeat(incarnation) => self.claims.push((node, incarnation)),
                Output::AskPermit { permit, token } => self.permits.push((node, permit, token)),
                other => {
                    return Err(self.failure("all outputs are handled", format!("{other:?}")));
                }
            }
        }
        Ok(())
    }

    /// Records a new leader, takes a snapshot if one is due, and schedules the next tick.
    pub(crate) fn after_step(&mut self, node: usize) -> Result<(), Failure> {
        let state = &self.nodes[node];
        let member = state.member;
        let leads = state
            .leads()
            .then_some((state.view.lineage, state.view.term));
        if let Some((lineage, term)) = leads
            && state.led != leads
        {
            self.tell(term.0, || {
                format!("{} LEADS term {term} of {lineage}", node_name(node))
            });
            self.fact(node, &Fact::Leads)?;
            self.chronicle.leaders.insert((lineage, term), member);
            self.nodes[node].led = leads;
            self.acted.push(node);
        }
        if let Some(every) = self.habits.snapshot_every
            && self.nodes[node].since_snapshot >= every
        {
            self.take_snapshot(node);
        }
        self.schedule_wake(node)
    }

    /// Schedules the core's next tick. Fails if the core keeps setting expired deadlines, which
    /// would make a real driver spin.
    pub(crate) fn schedule_wake(&mut self, node: usize) -> Result<(), Failure> {
        const MAX_EXPIRED_DEADLINES: u32 = 500;
        let now = self.queue.now();
        let state = &mut self.nodes[node];
        let Some(core) = &state.core else {
            return Ok(());
        };
        let deadline = core.next_deadline().map(|at| state.clock.true_time(at));
        let wanted = deadline.map(|at| at.max(now + 1));
        if wanted == state.wake_at {
            return Ok(());
        }
        state.wake_at = wanted;
        if wanted == Some(now + 1) {
            let millisecond = now / MILLI;
            let (at, times) = state.haste;
            state.haste = (millisecond, if at == millisecond { times + 1 } else { 0 });
            if times > MAX_EXPIRED_DEADLINES {
                let role = core.role();
                let facts = format!(
                    "{} as {role:?} keeps setting deadlines that are already due",
                    node_name(node)
                );
                return Err(self.failure("deadlines advance", facts));
            }
        }
        if let Some(at) = wanted.filter(|at| *at < u64::MAX) {
            self.schedule(node, at, ProcessEvent::Wake);
        }
        Ok(())
    }

    fn send(&mut self, node: usize, message: &Message) -> Result<(), Failure> {
        self.fact(node, &Fact::Sends(message))?;
        let to = crate::node::Node::of_key(message.to.peer);
        if to == self.key_of(node) && self.had_duplicate() {
            // Drop messages to the node's own duplicate: processes with the same key have no link.
            return Ok(());
        }
        if to >= self.nodes.len() || to == node {
            return Err(self.failure("messages go to peers", format!("{message:?}")));
        }
        let bytes = message.encode();
        self.trace.mix_bytes(&bytes);
        if self.trace.is_read() {
            let text = story::tell(message);
            let key = to as u64;
            self.tell(key, || {
                format!("{} -> {} {text}", node_name(node), node_name(to))
            });
        }
        if !self.links.is_up(node, to) {
            return Ok(());
        }
        let end = self.end_of(node, to);
        self.transmit(
            node,
            end,
            story::kind(&message.body),
            bytes,
            self.count_large(&message.body),
        );
        Ok(())
    }

    fn count_large(&self, body: &Body) -> u64 {
        let is_large = |command: Bytes| matches!(Command::decode(command).call, Call::Swap(value) if self.large.contains(&value));
        let count =
            |commands: &mut dyn Iterator<Item = Bytes>| commands.map(is_large).map(u64::from).sum();
        match body {
            _ if self.large.is_empty() => 0,
            Body::Forward(forward) => count(&mut forward.commands.iter().cloned()),
            Body::Append { entries, .. } => entries
                .iter()
                .map(|entry| match entry.decode() {
                    Ok(EntryBody::Commands(commands)) => count(&mut commands.iter()),
                    _ => 0,
                })
                .sum(),
            _ => 0,
        }
    }

    fn persist(&mut self, node: usize, token: Token, writes: Vec<Write>) -> Result<(), Failure> {
        let mut lineage = self.nodes[node].disk.written().hard.lineage;
        for write in &writes {
            if let Write::HardState(bytes) = write {
                lineage = HardState::decode(bytes.clone())
                    .map_err(|error| self.failure("hard state decodes", error.to_string()))?
                    .lineage;
            }
        }
        let mut record = 0;
        let mut leads = false;
        for write in writes {
            self.fact(
                node,
                &Fact::Writes {
                    lineage,
                    write: &write,
                },
            )?;
            leads |= matches!(write, Write::Append(_)) && self.nodes[node].leads();
            if self.trace.is_read() {
                let text = describe(&write);
                self.tell(token.0, || format!("{} writes {text}", node_name(node)));
            }
            record = self.nodes[node].disk.write(Record::Core(write));
        }
        if leads {
            self.acted.push(node);
        }
        self.sync_later(node, record, Confirms::Writes(token))
    }

    /// Schedules a disk sync. An in-memory member's writes count as durable immediately.
    fn sync_later(&mut self, node: usize, record: u64, confirms: Confirms) -> Result<(), Failure> {
        if !self.nodes[node].durable {
            self.make_durable(node, record)?;
        }
        let now = self.queue.now();
        let state = &mut self.nodes[node];
        let takes = match state.sync_time {
            Some(takes @ 1..) if state.durable => self.disk_rng.between(takes / 2, takes),
            _ => 0,
        };
        let at = state.next_sync(now, takes);
        state.syncing.push_back(Sync { record, confirms });
        self.schedule(node, at, ProcessEvent::Synced);
        Ok(())
    }

    pub(crate) fn make_durable(&mut self, node: usize, record: u64) -> Result<(), Failure> {
        let disk = &self.nodes[node].disk;
        let (old, new) = (disk.durable().hard.member, disk.written().hard.member);
        if old != new {
            // This sync replaces the member id stored on the disk. Archive the old content, because
            // the invariant checks still need the votes that were cast under the old id.
            self.archive_disk(disk.durable().clone());
        }
        self.nodes[node].disk.sync(record);
        self.fact(node, &Fact::Synced)?;
        self.note_vote(node);
        Ok(())
    }

    pub(crate) fn note_vote(&mut self, node: usize) {
        let hard = &self.nodes[node].disk.durable().hard;
        if let Some(vote) = hard.vote {
            self.chronicle
                .votes
                .entry((hard.member, hard.lineage, hard.term))
                .or_insert(vote);
        }
    }

    fn apply(&mut self, node: usize, entries: Vec<CommittedEntry>) -> Result<(), Failure> {
        // The core may already have moved to a new lineage, but these entries belong to the state
        // machine's lineage. While applying them, put the state machine's lineage into `view`,
        // which the invariant checks read.
        let lineage = self.nodes[node].lineage;
        let after = core::mem::replace(&mut self.nodes[node].view.lineage, lineage);
        let mut last = self.nodes[node].applied;
        for applied in entries {
            self.fact(node, &Fact::Applies(&applied))?;
            let term = self.nodes[node].view.term.max(applied.entry.term);
            self.chronicle.note(lineage, &applied, term);
            last = applied.entry.index;
            if let Ok(EntryBody::Commands(commands)) = applied.entry.decode() {
                for bytes in commands.iter() {
                    self.apply_command(node, &Command::decode(bytes));
                }
            }
            let state = &mut self.nodes[node];
            state.applied = last;
            state.since_snapshot += 1;
            let digest = state.machine.digest;
            self.tell(digest, || {
                let body = applied.entry.decode().ok();
                let what = body.map_or_else(String::new, |body| brief(&body));
                format!(
                    "{} applies {} {what}",
                    node_name(node),
                    applied.entry.position()
                )
            });
        }
        self.nodes[node].view.lineage = after;
        self.applied_later(node, last);
        Ok(())
    }

    fn apply_command(&mut self, node: usize, command: &Command) {
        if self.has_silent_loss {
            self.applied_since_loss.insert(command.tag);
        }
        let state = &mut self.nodes[node];
        let reply = state.machine.apply(command);
        // The real states are slower than the model, so only some runs have them.
        if self.seed.is_multiple_of(8) {
            state.machine.check_states(command);
        }
        let waiting = state.waiting.values_mut().flatten();
        for waiting in waiting.filter(|waiting| waiting.tag == command.tag) {
            waiting.reply = Some(reply);
        }
    }

    /// Resets the state machine after a change of lineage.
    fn new_machine(&mut self, node: usize, lineage: Lineage) -> Result<(), Failure> {
        let state = &mut self.nodes[node];
        state.machine = Machine::default();
        state.applied = LogIndex::ZERO;
        state.lineage = lineage;
        state.since_snapshot = 0;
        self.fact(node, &Fact::Begins)
    }

    fn fetch(&mut self, node: usize, from: LogIndex, upto: LogIndex, max_bytes: usize) {
        let image = self.nodes[node].disk.written();
        let mut bytes = 0;
        let mut entries = Vec::new();
        let mut index = from;
        while index <= upto
            && let Some(entry) = image.entry(index)
        {
            bytes += entry.body.len();
            if !entries.is_empty() && bytes > max_bytes {
                break;
            }
            entries.push(entry.clone());
            index = index.next();
        }
        // Occasionally delay the read by up to 3 s. It still returns the entries as they were at
        // the time of the request, so they may be stale when they arrive.
        let slowest = if self.rng.chance(self.habits.stalled_reads) {
            3_000 * MILLI
        } else {
            3 * MILLI
        };
        let after = self.rng.below(slowest);
        self.schedule_input(node, after, Input::Fetched { from, entries });
    }

    /// Stores a snapshot of a node's state machine, unless the core provides no snapshot metadata.
    pub fn take_snapshot(&mut self, node: usize) {
        let keep = self.habits.keep_entries;
        let state = &mut self.nodes[node];
        let Some(core) = state.core.as_ref() else {
            return;
        };
        if state.snapshotting || state.lineage != state.view.lineage || state.applied.is_zero() {
            return;
        }
        let Some(meta) = core.snapshot_meta(state.applied) else {
            return;
        };
        let newer = state
            .disk
            .written()
            .snapshot
            .as_ref()
            .is_none_or(|snapshot| {
                snapshot.lineage != state.lineage || snapshot.meta.last.index < meta.last.index
            });
        if meta.last.index != state.applied || !newer {
            return;
        }
        state.snapshotting = true;
        state.since_snapshot = 0;
        let upto = LogIndex(meta.last.index.0.saturating_sub(keep));
        let (lineage, machine) = (state.lineage, state.machine.clone());
        let snapshot = Box::new(Snapshot {
            lineage,
            meta: meta.clone(),
            machine,
        });
        let record = state.disk.write(Record::Snapshot(snapshot));
        let confirms = Confirms::Taken(Box::new(meta), upto);
        self.tell(upto.0, || format!("{} takes a snapshot", node_name(node)));
        self.sync_later(node, record, confirms)
            .expect("taking a snapshot violates no invariant");
    }

    /// Fetches a snapshot from `source`, or else from any reachable node that has it.
    pub(crate) fn snapshot_arrives(
        &mut self,
        node: usize,
        meta: &SnapshotMeta,
        source: Member,
    ) -> Result<(), Failure> {
        if !self.nodes[node].is_up() {
            return Ok(());
        }
        let lineage = self.nodes[node].view.lineage;
        let mut donors = self.select(|donor| {
            donor.config.peer != self.nodes[node].config.peer
                && donor.is_up()
                && self.network.connected(donor.id, node)
        });
        donors.sort_by_key(|donor| self.nodes[*donor].member != source);
        let found = donors.iter().find_map(|donor| {
            let snapshot = self.nodes[*donor].disk.written().snapshot.as_ref()?;
            let fits = snapshot.lineage == lineage && snapshot.meta.last == meta.last;
            fits.then(|| snapshot.clone())
        });
        let state = &mut self.nodes[node];
        let Some(snapshot) = found.filter(|_| state.wants_snapshot(meta.last)) else {
            return self.input(node, Input::SnapshotFailed(meta.last));
        };
        let record = state.disk.write(Record::Snapshot(snapshot.clone()));
        self.sync_later(node, record, Confirms::Installed(snapshot))
    }

    /// Installs a fetched snapshot once it is durable, unless the core no longer needs it.
    pub(crate) fn installed(&mut self, node: usize, snapshot: Snapshot) -> Result<(), Failure> {
        let last = snapshot.meta.last;
        let lineage = self.nodes[node].view.lineage;
        let state = &mut self.nodes[node];
        if lineage != snapshot.lineage || !state.wants_snapshot(last) {
            return self.input(node, Input::SnapshotFailed(last));
        }
        state.machine = snapshot.machine;
        state.applied = last.index;
        state.lineage = lineage;
        state.since_snapshot = 0;
        self.tell(last.index.0, || {
            format!("{} installs a snapshot to {last}", node_name(node))
        });
        self.fact(node, &Fact::Installs(last.index))?;
        self.input(node, Input::SnapshotInstalled(last))
    }

    /// Moves a node to the descendant lineage `into`, which must share the node's applied entries.
    fn follow(&mut self, node: usize, into: Lineage) -> Result<(), Failure> {
        let (from, applied) = (self.nodes[node].lineage, self.nodes[node].applied);
        self.nodes[node].lineage = into;
        if !self.chronicle.inherit(from, into, applied) {
            let facts = format!("{} follows {into} at {applied}", node_name(node));
            return Err(self.failure("a descendant lineage contains its followers' state", facts));
        }
        self.fact(node, &Fact::Continues { from, applied })
    }

    fn handle_core_event(&mut self, node: usize, core_event: &CoreEvent) -> Result<(), Failure> {
        let text = format!("{core_event:?}");
        let key = hash_text(0, &text);
        self.tell(key, || format!("{}: {text}", node_name(node)));
        self.told.push((node, core_event.clone()));
        match core_event {
            CoreEvent::Followed { into, .. } => self.follow(node, *into)?,
            CoreEvent::Left if !self.nodes[node].leaving => self.crash(node, Unsynced::Kept),
            CoreEvent::Continued { from, into, .. } => {
                self.nodes[node].lineage = *into;
                let (from, applied) = (*from, self.nodes[node].applied);
                self.chronicle.go_on(from, *into, applied);
                self.fact(node, &Fact::Continues { from, applied })?;
            }
            CoreEvent::Lineage(lineage) if self.nodes[node].lineage == *lineage => {}
            CoreEvent::Lineage(lineage) => self.new_machine(node, *lineage)?,
            CoreEvent::Merged { dropped, .. } => {
                // Ignore what an observer drops in a merge, as writers resubmit the same commands.
                if !self.nodes[node].is_observer() {
                    self.dropped += dropped;
                }
                self.new_machine(node, Lineage::NONE)?;
            }
            CoreEvent::Left => {
                self.end_process(node, Process::Absent);
                self.crash_disk(node, Unsynced::Kept);
                // Real drivers may delete or keep their data after leaving, so simulate both.
                if self.rng.chance(500) {
                    self.lose_disk(node);
                }
            }
            CoreEvent::Stopped(why) if self.nodes[node].process == Process::Running => {
                if self.nodes[node].disk_failed {
                    self.end_process(node, Process::Down);
                } else {
                    return Err(self.failure("members do not stop by themselves", *why));
                }
            }
            CoreEvent::Repaired => self.nodes[node].disk.is_suspect = false,
            CoreEvent::Conflict { index, .. } => {
                if !self.has_silent_loss {
                    let facts = format!("{} at {index}", node_name(node));
                    return Err(self.failure("only lost data causes a conflict", facts));
                }
                self.wiped.insert(self.nodes[node].member);
            }
            CoreEvent::Reset => self.new_machine(node, Lineage::NONE)?,
            CoreEvent::Violation { peer, what } => {
                let facts = format!("{} of {peer}: {what}", node_name(node));
                return Err(self.failure("correct members report no protocol violations", facts));
            }
            _ => {}
        }
        Ok(())
    }
}

fn describe(write: &Write) -> String {
    match write {
        Write::HardState(bytes) => match HardState::decode(bytes.clone()) {
            Ok(hard) => format!(
                "lineage {} term {} vote {:?} commit {}",
                hard.lineage, hard.term, hard.vote, hard.commit
            ),
            Err(error) => error.to_string(),
        },
        Write::Append(entries) => {
            let each = entries.iter().map(|entry| {
                let body = entry
                    .decode()
                    .map_or_else(|e| e.to_string(), |body| brief(&body));
                format!("{} {body}", entry.position())
            });
            format!("entries {}", each.collect::<Vec<_>>().join(", "))
        }
        other => format!("{other:?}"),
    }
}

fn brief(body: &EntryBody) -> String {
    match body {
        EntryBody::Commands(commands) => {
            let each = commands
                .iter()
                .zip(commands.ops())
                .map(|(bytes, (_, seq))| {
                    let command = Command::decode(bytes);
                    format!(
                        "#{}/{seq} {:?} of {}",
                        command.tag, command.call, command.key
                    )
                });
            each.collect::<Vec<_>>().join("; ")
        }
        EntryBody::Membership(membership) => format!(
            "members {:?} learners {:?}",
            membership.voters(),
            membership.learners()
        ),
        other => format!("{other:?}"),
    }
}
