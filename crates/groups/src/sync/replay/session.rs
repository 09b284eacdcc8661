//! [`LogReplaySession`]: replays missing commands, starting from a snapshot if they were compacted.

use {
    super::{
        LogReplaySync, LogReplaySyncMessage,
        cache::run_blocking,
        fetch::{Fetch, State, Wanted},
        message::RESPONSE_COMMANDS,
        plan::Plan,
    },
    crate::{
        context::{Applying, Committed},
        cursor::Cursor,
        index::{Index, IndexRange, Term},
        machine::StateMachine,
        sync::{StateSyncSession, SyncSessionContext},
    },
    core::{
        pin::Pin,
        task::{Context, Poll, Waker},
        time::Duration,
    },
    mosaik_peers::util::{PeerId, impl_debug},
    mosaik_primitives::{Encoded, time::UnixMillis},
    std::{
        collections::{BTreeMap, BTreeSet},
        panic::{AssertUnwindSafe, catch_unwind},
        sync::Arc,
    },
    tokio::time::{Instant, Sleep, sleep_until},
};

/// Interval between availability requests while no member has the missing commands.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum new commands buffered during catch-up. Further ones are dropped and resent later.
const BUFFERED_COMMANDS: usize = 65_536;

type Driver<'a, M> = &'a mut dyn SyncSessionContext<LogReplaySync<M>>;
type Message<M> = LogReplaySyncMessage<<M as StateMachine>::Command>;

/// Catches up by fetching this member's missing commands from several peers and replaying them.
pub struct LogReplaySession<M: StateMachine> {
    plan: Plan,
    /// The position to catch up to, fixed when the session starts.
    target: Cursor,
    /// The index of the last committed command. Later commands are stored but not applied.
    commit: Index,
    /// New commands from the leader that come after `target`, buffered until catch-up is complete.
    tail: Vec<(M::Command, Term)>,
    /// Ranges received out of order, keyed by first index.
    arrived: BTreeMap<Index, Arrived<M>>,
    /// The snapshot download, used if the missing commands were compacted.
    state: Fetch,
    /// When the members were first and last asked which commands they hold.
    asked: Option<(Instant, Instant)>,
    timer: Pin<Box<Sleep>>,
    waker: Option<Waker>,
}

struct Arrived<M: StateMachine> {
    from: PeerId,
    commands: Vec<Committed<M::Command>>,
}

impl_debug! { [M: StateMachine] LogReplaySession<M> { target, commit, .. } }

impl<M: StateMachine> LogReplaySession<M> {
    pub(super) fn new(
        config: &LogReplaySync<M>,
        cx: Driver<'_, M>,
        target: Cursor,
        commit: Index,
        tail: Vec<(M::Command, Term)>,
    ) -> Self {
        let batch = config.batch_size.get().min(RESPONSE_COMMANDS);
        let wanted = position(cx).index().next()..=target.index();
        // Fetching the state from several members at once is cheap only if they support `freeze`.
        // All members run the same type of state machine, so checking the local one is enough.
        let can_share = cx.state_machine().freeze().is_some();
        let state = Fetch::new(
            target.index(),
            config.timeouts(),
            Arc::clone(&config.leftovers),
        );
        let mut this = Self {
            plan: Plan::new(&wanted, batch, config.fetch_timeout),
            target,
            commit,
            tail: Vec::new(),
            arrived: BTreeMap::new(),
            state: state.shared(can_share),
            asked: None,
            timer: Box::pin(sleep_until(Instant::now())),
            waker: None,
        };
        this.keep(target, tail);
        this
    }

    /// Buffers newly replicated commands, replacing any buffered ones that they overlap.
    fn keep(&mut self, position: Cursor, entries: Vec<(M::Command, Term)>) {
        let Some(kept) = position
            .index()
            .as_u64()
            .checked_sub(self.target.index().as_u64())
        else {
            return;
        };
        let kept = usize::try_from(kept).unwrap_or(usize::MAX);
        if kept > self.tail.len() {
            return;
        }
        self.tail.truncate(kept);
        let capacity = BUFFERED_COMMANDS - self.tail.len().min(BUFFERED_COMMANDS);
        self.tail.extend(entries.into_iter().take(capacity));
    }

    /// Accepts commands sent by `from`, provided that they were requested and pass validation.
    fn take(
        &mut self,
        from: PeerId,
        range: &IndexRange,
        entries: Vec<(Encoded<M::Command>, Term)>,
        times: &[(UnixMillis, u32)],
    ) {
        let first = *range.start();
        if self.plan.is_late(from, first) {
            return;
        }
        if entries.is_empty() {
            self.plan.answered(from, first, None);
            return;
        }
        let counted = range.end().as_u64().checked_sub(first.as_u64());
        let complete = counted == Some(entries.len() as u64 - 1);
        let commands = with_times(entries, times).filter(|_| complete);
        let Some(commands) = commands.filter(|commands| self.is_plausible(commands)) else {
            self.distrust(from, "sent invalid commands");
            return;
        };
        if !self.plan.answered(from, first, Some(*range.end())) {
            self.distrust(from, "sent commands that it was not asked for");
            return;
        }
        self.arrived.insert(first, Arrived { from, commands });
    }

    /// Checks that `commands` are sorted by term and time, and each term is in `1..=target.term()`.
    fn is_plausible(&self, commands: &[Committed<M::Command>]) -> bool {
        let rising = commands.is_sorted_by_key(|command| (command.term, command.time));
        let (first, last) = (commands.first(), commands.last());
        let terms = first.zip(last).map(|(first, last)| (first.term, last.term));
        terms.is_some_and(|(first, last)| rising && !first.is_zero() && last <= self.target.term())
    }

    fn distrust(&mut self, peer: PeerId, why: &'static str) {
        warn!(%peer, why, "excluding a member from catch-up after an invalid response");
        self.plan.distrust(peer);
    }

    /// Applies received ranges in order, up to the first gap.
    fn replay(&mut self, driver: Driver<'_, M>) {
        loop {
            let last = position(driver);
            let Some(arrived) = self.arrived.remove(&last.index().next()) else {
                break;
            };
            if arrived.commands[0].term < last.term() {
                // Terms never decrease, so these commands are invalid. Ask another member for them.
                let first = last.index().next();
                let upto = last.index() + arrived.commands.len();
                self.plan.refuse(first, upto);
                self.distrust(arrived.from, "sent commands with a decreasing term");
                continue;
            }
            append(self.commit, arrived.commands, driver);
        }
    }

    /// Asks members which commands they hold: those that have not said yet, or all if sync is
    /// stuck.
    fn query_availability(&mut self, driver: Driver<'_, M>, now: Instant) {
        let peers: BTreeSet<_> = driver.bonds().peers().into_iter().collect();
        self.plan.keep(&peers);
        let due = self.asked.is_none_or(|(_, last)| now >= last + RETRY_DELAY);
        if !due {
            return;
        }
        let first = self.asked.map_or(now, |(first, _)| first);
        self.asked = Some((first, now));
        self.plan.forgive(&peers);
        let stuck = self.plan.is_stuck();
        for peer in peers {
            if stuck || !self.plan.knows(&peer) {
                // The result is ignored because encoding this request cannot fail.
                drop(driver.send_to(peer, Message::<M>::AvailabilityRequest));
            }
        }
    }

    fn request(&mut self, driver: Driver<'_, M>, now: Instant) {
        self.plan.expire(now.into_std());
        let applied = position(driver).index();
        for (peer, range) in self.plan.requests(applied, now.into_std()) {
            // The result is ignored because encoding this request cannot fail.
            drop(driver.send_to(peer, Message::<M>::FetchEntriesRequest(range)));
        }
    }

    /// Returns whether a snapshot is needed: no member that replied in time has the next command.
    fn needs_state(&self, driver: Driver<'_, M>, now: Instant) -> bool {
        let Some((first, _)) = self.asked else {
            return false;
        };
        let peers = driver.bonds().peers();
        let is_known = peers.iter().all(|peer| self.plan.knows(peer)) || now >= first + RETRY_DELAY;
        is_known && self.plan.is_compacted(position(driver).index().next())
    }

    /// Advances the snapshot download. Returns whether a snapshot was restored.
    fn fetch_state(&mut self, driver: Driver<'_, M>, now: Instant) -> bool {
        let peers = sort_by_preference(driver.bonds().peers(), driver.local_id(), driver.leader());
        for (peer, wanted) in self.state.requests(&peers, now) {
            let request = match wanted {
                Wanted::State => Message::<M>::StateRequest(self.target.index()),
                Wanted::Part(part) => Message::<M>::PartRequest(part),
            };
            // The result is ignored because encoding these requests cannot fail.
            drop(driver.send_to(peer, request));
        }
        let Some((from, at, state)) = self.state.complete() else {
            return false;
        };
        match restore(driver.state_machine_mut(), state) {
            // No member has supplied a file of that snapshot. A later one may not need the file.
            Ok(true) if driver.state_machine().has_lost_state() => {
                self.state.retry_later(from, Instant::now());
            }
            Ok(true) => {
                driver.log_mut().reset_to(at);
                driver.set_committed(at);
                self.arrived.clear();
                self.state.done();
                return true;
            }
            Ok(false) => driver.fail(DOES_NOT_RESTORE.to_owned()),
            Err(why) => {
                warn!(peer = %from.fmt_short(), why, "failed to restore a member's snapshot");
                if self.state.refuse(from, &peers) {
                    driver.fail(format!("failed to restore any member's snapshot: {why}"));
                }
            }
        }
        false
    }

    /// Appends the buffered commands and returns the end of the log.
    fn finish(&mut self, driver: Driver<'_, M>) -> Cursor {
        let time = driver
            .log()
            .time_at(self.target.index())
            .unwrap_or_default();
        // A restored snapshot may end after `target`. Skip the buffered commands that it includes.
        let known = position(driver).index() - self.target.index();
        let tail = core::mem::take(&mut self.tail).into_iter();
        let tail = tail
            .skip(known.as_usize())
            .map(|(command, term)| Committed {
                command,
                term,
                time,
            });
        append(self.commit, tail.collect(), driver);
        position(driver)
    }
}

const DOES_NOT_RESTORE: &str = "other members compacted their logs, but the machine cannot \
                                restore their snapshot: implement `StateMachine::restore`";

/// Restores a snapshot. If that fails halfway, the next restore overwrites the partial state.
fn restore<M: StateMachine>(machine: &mut M, mut state: State) -> Result<bool, String> {
    let restored = AssertUnwindSafe(|| machine.restore(&mut state));
    match run_blocking(|| catch_unwind(restored)) {
        Ok(restored) => restored.map_err(|error| error.to_string()),
        Err(_) => Err("the state machine panicked".to_owned()),
    }
}

/// Returns the position of the last command that this member has stored or applied.
fn position<M: StateMachine>(driver: &dyn SyncSessionContext<LogReplaySync<M>>) -> Cursor {
    let (log, state) = (driver.log().last(), driver.committed());
    if log.index() < state.index() {
        state
    } else {
        log
    }
}

/// Appends commands to the log, and applies those of them that are committed.
fn append<M: StateMachine>(
    commit: Index,
    commands: Vec<Committed<M::Command>>,
    driver: Driver<'_, M>,
) {
    if commands.is_empty() {
        return;
    }
    let applied = driver.committed();
    if driver.log().last().index() < applied.index() {
        driver.log_mut().reset_to(applied);
    }
    let mut position = driver.log().last();
    let mut to_apply = Vec::new();
    for next in commands {
        let index = position.index().next();
        if index <= commit && index > applied.index() {
            to_apply.push(next.clone());
            position = Cursor::new(next.term, index);
        }
        driver
            .log_mut()
            .append_at(next.command, next.term, next.time);
    }
    if to_apply.is_empty() {
        return;
    }
    let mut applying = Applying::new(driver.network_id(), driver.group_id(), applied);
    applying.set_member(driver.log().last(), position.term());
    applying.apply(driver.state_machine_mut(), to_apply);
    driver.set_committed(position);
}

/// Pairs commands with their times. Returns `None` if the counts differ.
fn with_times<C>(
    entries: Vec<(Encoded<C>, Term)>,
    times: &[(UnixMillis, u32)],
) -> Option<Vec<Committed<C>>> {
    let counted: u64 = times.iter().map(|(_, count)| u64::from(*count)).sum();
    if !times.is_empty() && counted != entries.len() as u64 {
        return None;
    }
    let times = times
        .iter()
        .flat_map(|(time, count)| core::iter::repeat_n(*time, *count as usize))
        .chain(core::iter::repeat(UnixMillis::default()));
    let commands = entries.into_iter().zip(times);
    let commands = commands.map(|((command, term), time)| Committed {
        command: command.0,
        term,
        time,
    });
    Some(commands.collect())
}

impl<M: StateMachine> StateSyncSession for LogReplaySession<M> {
    type Owner = LogReplaySync<M>;

    fn poll(&mut self, cx: &mut Context<'_>, driver: Driver<'_, M>) -> Poll<Cursor> {
        self.waker = Some(cx.waker().clone());
        loop {
            let now = Instant::now();
            self.replay(driver);
            if position(driver).index() >= self.target.index() {
                return Poll::Ready(self.finish(driver));
            }
            self.query_availability(driver, now);
            if !self.needs_state(driver, now) {
                self.request(driver, now);
            } else if self.fetch_state(driver, now) {
                continue;
            }
            let expiry = self.plan.deadline().map(Instant::from_std);
            let dues = [expiry, self.state.due(now)].into_iter().flatten();
            let due = dues.fold(now + RETRY_DELAY, Instant::min);
            self.timer.as_mut().reset(due);
            if self.timer.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
        }
    }

    fn receive(&mut self, message: Message<M>, sender: PeerId, driver: Driver<'_, M>) {
        match message {
            LogReplaySyncMessage::AvailabilityResponse(held) => self.plan.available(sender, held),
            LogReplaySyncMessage::FetchEntriesResponse {
                range,
                entries,
                times,
            } => self.take(sender, &range, entries, &times),
            LogReplaySyncMessage::StateResponse {
                position,
                lineage,
                parts,
            } => {
                let ours = driver.lineage();
                if ours.is_some() && lineage.is_some() && ours != lineage {
                    self.state.unavailable(sender, Instant::now());
                } else {
                    self.state
                        .available(sender, position, parts, Instant::now());
                }
            }
            LogReplaySyncMessage::StateUnavailable => {
                self.state.unavailable(sender, Instant::now());
            }
            LogReplaySyncMessage::PartResponse(hash, part) => {
                self.state.part(sender, hash, part, Instant::now());
            }
            // A session only consumes responses. Requests are answered by the sync provider.
            LogReplaySyncMessage::AvailabilityRequest
            | LogReplaySyncMessage::FetchEntriesRequest(_)
            | LogReplaySyncMessage::StateRequest(_)
            | LogReplaySyncMessage::PartRequest(_) => {}
        }
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    fn buffer(&mut self, position: Cursor, entries: Vec<(M::Command, Term)>, _: Driver<'_, M>) {
        self.keep(position, entries);
    }
}

/// Sorts the peers in the order in which they are asked for a snapshot. Saving one can pause a
/// member, so the leader comes last. The peer whose id follows ours comes first, so that different
/// nodes ask different members.
fn sort_by_preference(mut peers: Vec<PeerId>, local: PeerId, leader: PeerId) -> Vec<PeerId> {
    peers.sort_by_key(|peer| (*peer == leader, *peer < local, *peer));
    peers
}
