//! Keeps a topic's files equal to its state: writes, seals, checks, fetches and removes segments.

use {
    super::{
        idle::{INTERVAL, Wakeup},
        machine::Store,
        replica::Replica,
    },
    crate::{
        topics::{
            Error,
            state::{Operation, SHELF_POSITIONS, Segment},
        },
        util::inspection::{node, problem_kind},
    },
    core::{pin::pin, time::Duration},
    mosaik_primitives::Digest,
    std::{io, sync::Arc},
    tokio::time::{sleep, timeout},
};

/// Up to this many topics with disk trouble retry every `INTERVAL`. If there are more, each retries
/// less often.
const POLLING_TOPICS: usize = 16;
/// How often a server verifies one more segment. Its topics take turns.
const SCRUB_INTERVAL: Duration = Duration::from_secs(2);
/// How long a few records stay in memory, so that one write takes many. The log has them meanwhile.
const WRITE_DELAY: Duration = Duration::from_secs(1);
/// How long writing may take before other servers get the items.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// From this number of holders on, those that have left the group are removed. Otherwise the state
/// would reach its own limit and forget the oldest holder, which may still run.
const MANY_HOLDERS: usize = 32;
const DISK: &str = "Free space, for example by lowering a topic's max_bytes, or repair the disk.";

/// Names the first segment, and sums up the others, because `accept-loss` gives up all of them.
fn describe_loss(lost: &[(Error, Segment)]) -> Option<String> {
    let ((first, _), others) = lost.split_first()?;
    let count: u64 = others
        .iter()
        .map(|(_, segment)| segment.end.offset - segment.start.offset)
        .sum();
    Some(match others.last() {
        Some((_, last)) => format!(
            "{first}, nor of {count} more before offset {}",
            last.end.offset
        ),
        None => first.to_string(),
    })
}

/// Returns the holder to remove before another is added. If it returns, it announces itself again.
fn departed(holders: &[(Digest, u64)], members: &[Digest]) -> Option<Digest> {
    let mut ids = holders.iter().map(|(id, _)| *id);
    ids.find(|id| holders.len() >= MANY_HOLDERS && !members.contains(id))
}

impl Store {
    /// Removes the files that the state does not list, and marks the segments whose files are too
    /// short as missing.
    pub(super) fn sweep(&self) -> io::Result<()> {
        let (segments, first) = {
            let state = self.state.read();
            let written = state.end.position - self.files.unwritten_bytes();
            let segments = state.files().map(|file| match file.id() {
                id if self.files.is_unwritten_shelf(id) => (file, id),
                SHELF_POSITIONS.. => (file, file.end.position),
                _ => (file, written.min(file.end.position)),
            });
            let oldest = state.file_from(0).map_or(u64::MAX, |file| file.id());
            (
                segments.collect::<Vec<_>>(),
                oldest.min(state.first().position),
            )
        };
        self.files.discard(first);
        let mut lengths = self.files.list()?;
        for (segment, written) in &segments {
            if segment.id() + lengths.remove(&segment.id()).unwrap_or(0) < *written {
                self.record_check(segment, false);
            }
        }
        lengths.into_keys().try_for_each(|id| {
            self.files.remove(id, || {
                self.state.read().segment(id).is_none() && self.is_current()
            })
        })
    }

    /// Verifies a segment unless it has a seal, and seals it if it is complete.
    fn check(&self, segment: &Segment) -> io::Result<()> {
        let is_missing = self
            .unverified
            .lock()
            .get(&segment.id())
            .is_some_and(|mark| mark.is_missing);
        let is_sealed = !is_missing && self.files.is_sealed(segment);
        let is_intact = is_sealed || self.files.is_intact(segment);
        self.record_check(segment, is_intact);
        let is_complete = {
            let state = self.state.read();
            state.segment(segment.id()) == Some(*segment) && segment.end != state.end
        };
        if is_intact && is_complete && !is_sealed {
            self.files.seal(segment)
        } else {
            Ok(())
        }
    }

    /// Returns the segments that have failed a check if `is_missing`, or else the unchecked ones.
    pub(super) fn unverified_segments(&self, is_missing: bool) -> Vec<Segment> {
        let (state, mut unverified) = (self.state.read(), self.unverified.lock());
        unverified.retain(|id, _| state.segment(*id).is_some());
        unverified
            .iter()
            .filter(|(_, mark)| mark.is_missing == is_missing)
            .filter_map(|(id, _)| state.segment(*id))
            .collect()
    }
}

impl Replica {
    pub(super) async fn maintain_files(&self) {
        tokio::join!(
            self.catch_up(),
            self.write(),
            self.tidy(),
            self.scrub(),
            self.repair(),
            self.announce()
        );
    }

    async fn catch_up(&self) {
        let mut changed = self.store.changed.subscribe();
        loop {
            if self.store.is_current() || self.group.leader().is_none() {
                // `self` keeps the channel open.
                let _ = changed.changed().await;
            } else if Box::pin(self.refresh()).await.is_err() {
                sleep(INTERVAL).await;
            }
            if self.store.is_current() {
                // Pause, so that this task does not wake for each command.
                sleep(INTERVAL).await;
            }
        }
    }

    /// Waits until the state is current. With an old state, maintenance would report expired files
    /// as missing, and remove new ones.
    async fn caught_up(&self) {
        // `self` keeps the channel open.
        drop(
            self.store
                .changed
                .subscribe()
                .wait_for(|()| self.store.is_current())
                .await,
        );
    }

    async fn seal(&self, segment: Segment) {
        if let Err(error) = self.blocking(move |store| store.check(&segment)).await {
            tracing::debug!(%error, "a segment stays unsealed until it is verified again");
        }
    }

    /// Finds damage that no reader comes across, and adds the seals that a full disk or a repair
    /// has left out.
    async fn scrub(&self) {
        let (mut next, mut changed) = (0, self.store.changed.subscribe());
        loop {
            self.caught_up().await;
            while self.store.state.read().file_from(0).is_none() {
                // `self` keeps the channel open.
                let _ = changed.changed().await;
            }
            let _permit = self.node.scrubbing.lock().await;
            sleep(SCRUB_INTERVAL).await;
            let segment = [next, 0]
                .into_iter()
                .find_map(|id| self.store.state.read().file_from(id));
            if let Some(segment) = segment {
                Box::pin(self.verify(segment)).await;
                self.seal(segment).await;
                next = segment.end.position;
            }
        }
    }

    pub(super) fn show_trouble(&self) {
        let files = &self.store.files;
        let trouble = files.trouble_text();
        let failure = files.failure.get().cloned();
        if self.node.disks.note(&self.name, trouble.clone()) {
            self.store.wake();
        }
        self.show(
            problem_kind::NO_ROOM_FOR_ITEMS,
            true,
            trouble.filter(|_| failure.is_none()),
            DISK,
        );
        self.show(
            problem_kind::FAILED_DISK,
            true,
            failure,
            "Check the disk, and restart the server.",
        );
    }

    /// Writes queued records to the files, and reports a slow or failing disk.
    async fn write(&self) {
        let (files, mut wakeup) = (&self.store.files, Wakeup::new(&self.store));
        loop {
            if wakeup.takes_review(&self.store)
                || files.backlog_bytes() > 0
                || files.trouble.lock().is_some()
            {
                let mut flushed = pin!(self.blocking(|store| store.files.flush()));
                if timeout(WRITE_TIMEOUT, &mut flushed).await.is_err() {
                    *files.trouble.lock() = Some(super::files::Trouble::Slow(WRITE_TIMEOUT));
                    self.show_trouble();
                    flushed.await;
                }
                self.show_trouble();
            }
            let is_troubled = files.trouble.lock().is_some();
            let pause = if is_troubled { INTERVAL } else { WRITE_DELAY };
            let rounds = self.node.disks.troubled().div_ceil(POLLING_TOPICS);
            tokio::select! {
                () = wakeup.wait(pause, is_troubled.then(|| pause * rounds as u32)) => {}
                () = self.store.should_flush.notified() => {}
            }
        }
    }

    /// Verifies and seals segments, and removes the files that the state no longer lists.
    async fn tidy(&self) {
        let mut swept = [0; 3];
        let mut sealed = 0;
        let mut wakeup = Wakeup::new(&self.store);
        loop {
            self.caught_up().await;
            let mut unchecked = self.store.unverified_segments(false);
            let mut outcome = None;
            let removals = {
                let state = self.store.state.read();
                sealed = state.end.position.min(sealed);
                while let Some(segment) = state
                    .segment_from(sealed)
                    .filter(|segment| segment.end != state.end)
                {
                    unchecked.push(segment);
                    sealed = segment.end.position;
                }
                state.removals()
            };
            for batch in unchecked.chunks(64).map(<[_]>::to_vec) {
                outcome = outcome.or(self
                    .blocking(move |store| {
                        batch.iter().try_for_each(|segment| store.check(segment))
                    })
                    .await
                    .err());
            }
            let is_review = wakeup.takes_review(&self.store);
            if is_review {
                self.store.marks.forget_part();
            }
            // A running backup may still need the files of removed items.
            if (is_review || removals != swept)
                && let Ok(hold) = Arc::clone(&self.node.keeper.item_files).try_read_owned()
            {
                outcome = outcome.or(self
                    .blocking(move |store| (store.sweep(), hold).0)
                    .await
                    .err());
                swept = removals;
            }
            if is_review || outcome.is_some() {
                self.show(
                    problem_kind::FAILING_DISK,
                    false,
                    outcome.map(|error| format!("the topic's files cannot be maintained: {error}")),
                    DISK,
                );
            }
            let is_busy = removals != swept || !self.store.unverified_segments(false).is_empty();
            wakeup.pause(INTERVAL, is_busy).await;
        }
    }

    /// Returns this member as the topic's holders list it.
    fn as_holder(&self) -> (Digest, u64) {
        let incarnation = self.group.shared().status.lock().incarnation;
        (node(&self.group.local_id()), incarnation)
    }

    /// Returns whether at most a bare majority of the voters is connected and has all items.
    fn is_endangered(&self) -> bool {
        let (status, bonds) = (self.group.status(), self.group.bonds());
        let holders = self.store.state.read().holders.clone();
        let complete = status.voters().filter(|voter| {
            bonds.contains_peer(&voter.peer)
                && holders.contains(&(node(&voter.peer), voter.incarnation))
        });
        complete.count() <= status.voters().count() / 2 + 1
    }

    /// Fetches missing and damaged segments from the other keepers.
    async fn repair(&self) {
        let mut was_complete = false;
        let (mut had_failed, mut wakeup) = (false, Wakeup::new(&self.store));
        loop {
            self.caught_up().await;
            let missing = self.store.unverified_segments(true);
            let mut lost = Vec::new();
            let own = self.as_holder();
            was_complete |= self.store.state.read().holders.contains(&own);
            if !missing.is_empty() {
                // Trigger a readiness check, because a server that lacks items is not ready.
                self.group.shared().note_change();
            }
            if !missing.is_empty() && !had_failed && self.store.files.trouble.lock().is_none() {
                let (topic, segments) = (&self.name, missing.len());
                if was_complete {
                    tracing::warn!(
                        topic,
                        segments,
                        "fetching missing or damaged items from other keepers"
                    );
                } else {
                    tracing::info!(topic, segments, "copying items from other keepers");
                }
            }
            let (throttle, mut precedence) = (&self.node.fetching, None);
            for segment in missing {
                // Give up precedence after a failure, so that items that may be lost for good do
                // not hold up other topics.
                precedence = (!had_failed && lost.is_empty() && self.is_endangered())
                    .then(|| throttle.precedence());
                let _permit = throttle.take(precedence.as_ref()).await;
                if self.store.files.trouble.lock().is_some() {
                    break;
                }
                match Box::pin(self.whole(segment, false)).await {
                    Ok(_) => self.seal(segment).await,
                    Err(_) if self.store.state.read().segment(segment.id()).is_none() => {}
                    Err(error) => lost.push((error, segment)),
                }
            }
            drop(precedence);
            let failure = describe_loss(&lost);
            // Report only a repeated failure, because the first attempt may precede the connections
            // to the other keepers.
            let has_lasted = core::mem::replace(&mut had_failed, failure.is_some());
            let remedy = "Start the other keepers, or copy the topic's files from a backup. A restart writes the latest \
                          items again from the log. If nothing helps, run `mosaik topic accept-loss`.";
            self.show(
                problem_kind::MISSING_ITEMS,
                true,
                failure.filter(|_| has_lasted),
                remedy,
            );
            let pause = if had_failed { 8 * INTERVAL } else { INTERVAL };
            let is_busy = had_failed || !self.store.unverified_segments(true).is_empty();
            wakeup.pause(pause, is_busy).await;
        }
    }

    /// Waits until the topic exists. A command that is proposed earlier could land in the middle of
    /// an import.
    async fn created(&self) {
        let mut changes = self.store.changed.subscribe();
        while !self.store.state.read().exists {
            changes.changed().await.expect("the store has the sender");
        }
    }

    /// Tells the other keepers whether this one has every item.
    async fn announce(&self) {
        let mut wakeup = Wakeup::new(&self.store);
        loop {
            self.created().await;
            self.caught_up().await;
            let own = self.as_holder();
            let is_listed = self.store.state.read().holders.contains(&own);
            let has_changed = {
                let unverified = self.store.unverified.lock();
                if is_listed {
                    unverified.values().any(|mark| mark.is_missing)
                } else {
                    unverified.is_empty()
                }
            };
            let is_due = has_changed && self.group.leader().is_some();
            if is_due {
                let members = self.group.status().members;
                let members: Vec<_> = members.iter().map(|member| node(&member.peer)).collect();
                let departed = departed(&self.store.state.read().holders, &members);
                let operation = match departed {
                    Some(holder) if !is_listed => Operation::Holds(holder, None),
                    _ => Operation::Holds(own.0, (!is_listed).then_some(own.1)),
                };
                if let Err(refusal) = self.commit(operation).await {
                    tracing::debug!(?refusal, "cannot tell the keepers about this copy");
                }
            }
            wakeup.pause(INTERVAL, is_due).await;
        }
    }
}

#[test]
fn a_server_stays_a_holder_while_hundreds_of_others_are_replaced() {
    use crate::topics::state::{Command, State};
    let (mut state, veteran) = (State::default(), Digest::zero());
    let holds = |state: &mut State, server, incarnation| {
        let command = Command(None, Operation::Holds(server, incarnation));
        state.apply_entry(command.into(), 0, &mut Vec::new());
    };
    state.exists = true;
    holds(&mut state, veteran, Some(1));
    for newcomer in (0..500u32).map(|number| Digest::hash(&number.to_le_bytes())) {
        while let Some(holder) = departed(&state.holders, &[veteran, newcomer]) {
            holds(&mut state, holder, None);
        }
        holds(&mut state, newcomer, Some(1));
        assert!(state.holders.contains(&(veteran, 1)) && state.holders.len() <= MANY_HOLDERS);
    }
}
