//! [`Driver`]: the event loop.

use {
    super::{
        backlog::Backlog,
        holding::HoldRequest,
        inbox::{Action, Command, Inbox, Propose, Slot},
        io::Io,
        lanes,
        member::Member,
        membership::catalog::SeenVersions,
        setup::{Join, Machine},
        timers::Timer,
    },
    crate::{
        WAKING,
        config::Durability,
        error::Halted,
        store::{self, Disk, Done, Opened, Store},
    },
    core::time::Duration,
    mosaik_peers::discovery::{Catalog, SharedKey},
    mosaik_primitives::{Digest, time::Instant},
    mosaik_protocol::consensus::{NotDone, Outcome, ReadOutcome, Restored},
    mosaik_storage::{DiskStore, StoreError},
    std::{
        collections::{BTreeSet, HashMap, hash_map::Entry},
        sync::{Arc, atomic::AtomicU32},
    },
    tokio::sync::{oneshot, watch},
};

/// The driver yields to other tasks after handling at least this many commands in one iteration.
const YIELD_THRESHOLD: usize = 8;

/// Maximum number of commands and reads queued for a group that is starting. More are refused.
const MAX_STASHED: usize = 4_096;

struct Opening {
    machine: Arc<dyn Machine>,
    stashed: Vec<Command>,
}

impl Opening {
    fn new(join: &Join) -> Self {
        Self {
            machine: Arc::clone(&join.machine),
            stashed: Vec::new(),
        }
    }
}

pub(crate) struct Driver {
    pub(super) io: Io,
    pub(super) members: HashMap<Slot, Box<Member>>,
    /// The id of the keepers' registry, if this node is a member.
    pub(super) registry: Option<Digest>,
    /// Maps each group id to its slot, the number that identifies the group within this driver.
    pub(super) by_id: HashMap<Digest, Slot>,
    /// Joins that wait for this node to finish leaving the same group.
    waiting: HashMap<Digest, Box<Join>>,
    /// Requests to rejoin a group. Each waits until the previous member's pending writes are on
    /// disk, so that the new member does not load outdated state.
    settling: HashMap<Slot, Box<Join>>,
    opening: HashMap<Slot, Opening>,
    /// The groups that received input in the current iteration of the event loop.
    pub(super) dirty: BTreeSet<Slot>,
    /// The counter from which each joined group gets its number (`Slot`) within this driver.
    pub(super) slots: Arc<AtomicU32>,
    pub(super) seen: SeenVersions,
    pub(super) backlog: Backlog,
    /// The groups that check their peers' tickets or grants.
    pub(super) gated: BTreeSet<Slot>,
    catalog: watch::Receiver<Catalog>,
    /// Notified once a closing node has left all groups.
    closed: Option<oneshot::Sender<()>>,
    /// The hold that begins after the current round.
    next_hold: Option<HoldRequest>,
    /// An older process with this node's key, which prevents groups from running here.
    duplicate_identity: Option<SharedKey>,
}

/// Closes the inbox on drop, so that requests fail however the driver ends.
struct CloseInbox(Arc<Inbox>);

impl Drop for CloseInbox {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Driver {
    pub(crate) fn new(io: Io, slots: Arc<AtomicU32>) -> Self {
        lanes::serve(
            &io.links,
            &io.inbox,
            &io.peers.lane_ids(),
            io.config.handshake_timeout,
        );
        Self {
            catalog: io.discovery.catalog_watch(),
            io,
            members: HashMap::new(),
            registry: None,
            by_id: HashMap::new(),
            waiting: HashMap::new(),
            settling: HashMap::new(),
            opening: HashMap::new(),
            dirty: BTreeSet::new(),
            slots,
            seen: SeenVersions::default(),
            backlog: Backlog::default(),
            gated: BTreeSet::new(),
            closed: None,
            next_hold: None,
            duplicate_identity: None,
        }
    }

    /// Runs until the network closes.
    pub(crate) async fn run(mut self) {
        let inbox = Arc::clone(&self.io.inbox);
        let mut connectivity = self.io.links.connectivity();
        let _close = CloseInbox(Arc::clone(&inbox));
        let mut commands = Vec::new();
        let mut busy = false;
        let mut alarm = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        loop {
            let mut stored = match self.next_hold.take() {
                Some(request) => Box::pin(self.hold(request)).await,
                None => Vec::new(),
            };
            let (wake_at, clock) = (self.io.wake_at(), self.io.clock());
            if let Some(at) = wake_at {
                // Reset a pending timer only if the new deadline is earlier. If the deadline is
                // later, a spurious wakeup costs less than resetting the timer.
                if at < alarm.deadline() || alarm.is_elapsed() {
                    alarm.as_mut().reset(at);
                }
            }
            let is_gathering = !self.io.gathering.is_empty();
            self.dirty.extend(self.io.gathering.drain(..));
            let has_work = is_gathering || !stored.is_empty();
            let catalog_changed = tokio::select! {
                biased;
                // The inbox comes last, so that constant requests cannot starve the other branches.
                done = stored_by(self.io.disk.as_mut(), clock) => {
                    stored.extend(done);
                    false
                }
                changed = self.catalog.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    true
                }
                Ok(()) = connectivity.changed() => {
                    self.io.peers.try_again(&mut self.io.timers);
                    false
                }
                () = alarm.as_mut(), if wake_at.is_some() => false,
                () = inbox.ready() => false,
                () = std::future::ready(()), if has_work => false,
            };
            self.io.update_now();
            let began = self.io.now;
            self.review_space();
            if catalog_changed {
                self.catalog.mark_unchanged();
                self.read_catalog();
            }
            for done in stored {
                if let Some(slot) = self.by_id.get(&done.group).copied() {
                    self.with(slot, |member, io| member.on_stored(done, io));
                }
            }
            self.settle();
            if is_gathering || busy {
                // Let the callers that just got replies send more requests, to form a larger batch.
                tokio::task::yield_now().await;
            }
            inbox.take(&mut commands);
            // Update the time. A command that has just arrived must not get an earlier one, or its
            // delay would end early.
            self.discount_overload(began);
            self.io.update_now();
            busy = commands.len() >= YIELD_THRESHOLD;
            for command in commands.drain(..) {
                self.on_command(command);
            }
            self.fire_timers();
            self.process_backlog();
            self.finish_round();
            self.release_throttled();
            self.watch_space();
            self.io.flush();
            self.discount_overload(began);
        }
    }

    fn discount_overload(&mut self, began: mosaik_primitives::time::Instant) {
        if self.members.len() > WAKING {
            self.io.discount_overload(began);
        }
    }

    fn on_command(&mut self, command: Command) {
        match command {
            // Do not wake the group: when the registry loses its leader, the peer policies of all
            // groups change at once.
            Command::Action {
                action: Action::ReviewPeerPolicy,
                ..
            } => {}
            Command::Propose(Propose { slot, .. })
            | Command::Read { slot, .. }
            | Command::Action { slot, .. } => self.wake(slot),
            _ => {}
        }
        match command {
            Command::Join(join) => self.join(join),
            Command::Propose(Propose { slot, .. })
            | Command::Read { slot, .. }
            | Command::Action { slot, .. }
                if self.opening.contains_key(&slot) =>
            {
                self.stash(slot, command);
            }
            Command::Propose(propose) => self.propose(propose),
            Command::Read { slot, question } => {
                // If the group is gone, `question` is dropped, which fails the caller's read.
                self.with(slot, |member, io| member.read(question, io));
            }
            Command::Action { slot, action } => {
                self.with(slot, |member, io| member.on_action(action, io));
            }
            Command::Lane {
                peer,
                lane,
                kind,
                event,
            } => self.on_lane(peer, lane, kind, event),
            Command::Opened { join, opened } => self.opened(join, opened),
            Command::Fetched {
                slot,
                from,
                entries,
            } => self.with(slot, |member, io| {
                member.charge_read(entries.as_deref().unwrap_or_default(), io);
                member.on_fetched(from, entries);
            }),
            Command::SetAside { slot, result } => {
                self.with(slot, |member, _| member.on_set_aside(result));
            }
            Command::Applied(slot) => self.with(slot, |_, _| {}),
            Command::Halted { slot, why } => {
                self.with(slot, |member, _| member.on_halted(why));
            }
            Command::Sync {
                slot,
                peer,
                message,
            } => self.with(slot, |member, io| {
                member.send_sync_throttled(peer, message, io);
            }),
            Command::Synced {
                slot,
                position,
                installed,
            } => self.with(slot, |member, io| member.on_synced(position, installed, io)),
            Command::MayCompact { slot, epoch, safe } => {
                self.with(slot, |member, _| member.on_may_compact(epoch, safe));
            }
            Command::Saved {
                slot,
                group,
                attempt,
                saved,
            } => {
                if let Some(disk) = &mut self.io.disk {
                    disk.end_saving(&group);
                }
                self.settle();
                self.with(slot, |member, io| member.on_saved(attempt, saved, io));
            }
            Command::Resolved { peer, slot } => {
                self.with(slot, |member, io| member.want(peer, io));
            }
            Command::Validated { peer, slot, nonce } => {
                self.with(slot, |member, io| member.on_validated(peer, nonce, io));
            }
            Command::Permit { request, granted } => self.on_permit(request, granted),
            Command::DuplicateIdentity(by) => self.duplicate_identity(by),
            Command::Hold(request) => self.next_hold = Some(request),
            Command::Close(done) => self.close(done),
        }
    }

    pub(super) fn with(&mut self, slot: Slot, what: impl FnOnce(&mut Member, &mut Io)) {
        if let Some(member) = self.members.get_mut(&slot) {
            what(member, &mut self.io);
            self.dirty.insert(slot);
        }
    }

    fn propose(&mut self, propose: Propose) {
        if self.members.contains_key(&propose.slot) {
            let now = self.io.now;
            self.with(propose.slot, |member, _| member.propose(propose, now));
        } else {
            let outcome = Outcome::NotDone(NotDone::Stopped);
            propose.reply.send(outcome);
        }
    }

    /// Starts a group, or queues the join if this node is still leaving that group.
    fn join(&mut self, join: Box<Join>) {
        let id = *join.config.group_id();
        if self.io.is_closing {
            join.refuse(None);
            return;
        }
        match self.by_id.entry(id) {
            Entry::Occupied(_) => {
                self.opening.insert(join.slot, Opening::new(&join));
                if let Some(before) = self.waiting.insert(id, join) {
                    self.opening.remove(&before.slot);
                    before.refuse(None);
                }
            }
            Entry::Vacant(free) => {
                free.insert(join.slot);
                self.open(join);
            }
        }
    }

    /// Loads the group's stored state. Disk reads run on a blocking thread.
    fn open(&mut self, mut join: Box<Join>) {
        let is_durable = join.config.durability() == Durability::Disk;
        let Some(disk) = self.io.disk.as_ref().filter(|_| is_durable) else {
            self.start(join, (Store::memory(), Restored::default(), 0));
            return;
        };
        let opening = self.opening.entry(join.slot);
        opening.or_insert_with(|| Opening::new(&join));
        if disk.is_busy(join.config.group_id()) {
            self.settling.insert(join.slot, join);
            return;
        }
        let mut reader = disk.reader().map(DiskStore::essential);
        let inbox = Arc::clone(&self.io.inbox);
        let (records, mut alternatives) = (Arc::clone(&self.io.records), join.alternatives());
        alternatives.retain(|(id, _)| !self.by_id.contains_key(id));
        let unopened = self.io.unopened.clone();
        self.io.spawn_blocking(move || {
            let (id, fresh) = (*join.config.group_id(), join.core.incarnation);
            let opened = reader.inner().place().and_then(|place| {
                let mut opened = store::open(&mut reader, id, fresh)?;
                opened.log.is_suspect = reader.inner().is_suspect(id)?;
                opened.restored.place = place;
                opened.restored.backup = reader.inner().copy_id();
                // The core detects a copied store when the saved location fingerprint,
                // `hard.place`, differs from the actual one, `place`. A backup may have no saved
                // fingerprint (0), so give it one that differs.
                if reader.inner().is_copy()
                    && let Some(hard) = &mut opened.restored.hard_state
                    && hard.place == 0
                {
                    hard.place = place.wrapping_add(1).max(1);
                }
                Ok(Box::new(opened))
            });
            if opened.is_ok() {
                join.objection = join
                    .check_store(
                        &mut reader.inner().clone(),
                        (&records, unopened.as_deref()),
                        alternatives,
                    )
                    .err();
            }
            // Drop first, so that this handle cannot keep the store open after the result is sent.
            drop(reader);
            inbox.notify(Command::Opened { join, opened });
        });
    }

    fn opened(&mut self, join: Box<Join>, opened: Result<Box<Opened>, StoreError>) {
        match opened {
            Ok(opened) => {
                let from = (Store::Disk(opened.log), opened.restored, opened.chunks);
                self.start(join, from);
            }
            Err(error) => {
                self.opening.remove(&join.slot);
                let why = match (&error, self.io.shortage) {
                    (StoreError::NoSpace { .. }, Some(shortage)) => format!(
                        "{error}: free at least {} MiB, and join the group again",
                        shortage.needed_bytes >> 20
                    ),
                    _ => error.to_string(),
                };
                join.refuse(Some(Halted::Storage(why.into())));
                self.free(join.config.group_id());
            }
        }
    }

    fn stash(&mut self, slot: Slot, command: Command) {
        let Some(Opening { machine, stashed }) = self.opening.get_mut(&slot) else {
            return;
        };
        let is_full = stashed.len() >= MAX_STASHED;
        match command {
            Command::Propose(propose) if is_full => {
                let outcome = Outcome::NotDone(NotDone::Overloaded);
                propose.reply.send(outcome);
            }
            Command::Read { question, .. } if is_full => {
                machine.refuse(question, ReadOutcome::Overloaded);
            }
            // These are not repeated, so keep them even if the stash is full.
            Command::Action {
                action:
                    Action::Leave { .. }
                    | Action::Keep
                    | Action::ReviewPeerPolicy
                    | Action::Forget
                    | Action::Erase,
                ..
            } => stashed.push(command),
            Command::Action { .. } if is_full => {
                warn!("a request was dropped: too many are waiting for the group to start");
            }
            _ => stashed.push(command),
        }
    }

    /// Retries the joins that were waiting for pending disk writes.
    fn settle(&mut self) {
        for (_, join) in std::mem::take(&mut self.settling) {
            self.open(join);
        }
    }

    /// Releases a group id and starts any join that waits for it.
    fn free(&mut self, id: &Digest) {
        self.by_id.remove(id);
        if let Some(join) = self.waiting.remove(id) {
            self.join(join);
        }
    }

    fn start(&mut self, join: Box<Join>, from: (Store, Restored, u32)) {
        let (slot, id) = (join.slot, *join.config.group_id());
        let shared_key = self.duplicate_identity.clone().map(Halted::SharedKey);
        let started = match shared_key.or_else(|| join.objection.clone()) {
            Some(why) => Err((join, why)),
            None => Member::start(join, from, &mut self.io),
        };
        match started {
            Ok(mut member) => {
                member.on_shortage(&self.io);
                if member.config.is_registry() {
                    self.registry = Some(id);
                }
                let listed_as = self.registry.filter(|_| member.config.naming.is_unlisted);
                if listed_as.is_none() {
                    self.io.list(id, member.membership.observes());
                }
                if member.membership.needs_tickets() || member.shared.grants().is_some() {
                    self.gated.insert(slot);
                }
                self.members.insert(slot, Box::new(member));
                self.dirty.insert(slot);
                self.read_catalog_for(slot, &listed_as.unwrap_or(id));
            }
            Err((join, why)) => {
                join.refuse(Some(why));
                self.free(&id);
            }
        }
        let opening = self.opening.remove(&slot);
        for command in opening.into_iter().flat_map(|opening| opening.stashed) {
            self.on_command(command);
        }
    }

    /// Halts all groups if `by` names an older process that runs with this node's key. Otherwise
    /// the two processes would keep taking each other's place in those groups.
    fn duplicate_identity(&mut self, by: Option<SharedKey>) {
        if let Some(first) = &by {
            for slot in self.members.keys().copied().collect::<Vec<_>>() {
                let why = Halted::SharedKey(first.clone());
                self.with(slot, |member, _| member.halt(why));
            }
        }
        self.duplicate_identity = by;
    }

    fn close(&mut self, done: oneshot::Sender<()>) {
        self.io.is_closing = true;
        for (_, join) in self.waiting.drain() {
            self.opening.remove(&join.slot);
            join.refuse(None);
        }
        for slot in self.opening.keys().copied().collect::<Vec<_>>() {
            let action = Action::Leave { permanently: false };
            self.stash(slot, Command::Action { slot, action });
        }
        for (slot, member) in &mut self.members {
            member.leave(false, &mut self.io);
            self.dirty.insert(*slot);
        }
        self.closed = Some(done);
    }

    fn fire_timers(&mut self) {
        while let Some(Timer::Bond(slot, key)) = self.io.expiries.pop(self.io.real_now()) {
            self.with(slot, |member, io| member.on_expiry(key, io));
        }
        while let Some(timer) = self.io.timers.pop(self.io.now) {
            match timer {
                Timer::Core(slot) => self.with(slot, Member::on_core_timer),
                Timer::Bond(slot, key) => {
                    self.with(slot, |member, io| member.on_bond_timer(key, io));
                }
                Timer::Leave(slot) => self.with(slot, |member, _| member.on_leave_timer()),
                Timer::Probe(slot) => self.on_probe_timer(slot),
                Timer::Pacing(slot) => self.with(slot, Member::on_pacing_timer),
                Timer::Lane(peer) => self.io.peers.on_timer(peer),
                // These only wake the driver, which does their work at the end of each round.
                Timer::Flush | Timer::Backlog | Timer::Throttle => {}
                Timer::Space => self.on_space_timer(),
            }
        }
    }

    fn release_throttled(&mut self) {
        self.io.throttle.refill(self.io.now);
        while let Some(slot) = self.io.throttle.next() {
            self.with(slot, Member::copy_next);
            self.finish_round();
        }
        let io = &mut self.io;
        let due = io.throttle.wake_at(io.now);
        io.timers.set(Timer::Throttle, &mut io.throttle.timer, due);
    }

    fn finish_round(&mut self) {
        while let Some(slot) = self.dirty.pop_first() {
            let Some(member) = self.members.get_mut(&slot) else {
                continue;
            };
            member.finish_round(&mut self.io);
            member.shared.note_change();
            if let Some(end_reason) = member.end_reason.clone()
                && let Some(member) = self.members.remove(&slot)
            {
                self.gated.remove(&slot);
                let id = *member.config.group_id();
                member.end(&end_reason, &mut self.io);
                self.free(&id);
            }
        }
        if self.members.is_empty()
            && self.opening.is_empty()
            && let Some(done) = self.closed.take()
        {
            // The caller may have stopped waiting.
            let _ = done.send(());
        }
    }
}

async fn stored_by(disk: Option<&mut Disk>, clock: impl Fn() -> Instant) -> Vec<Done> {
    match disk {
        Some(disk) => disk.done(clock).await,
        None => std::future::pending().await,
    }
}
