//! Keeps a topic's files equal to its state: writes, seals, checks, fetches and removes segments.

use {
    super::{TopicServer, agenda::INTERVAL, replica::Replica, store::Store},
    core::{convert::Infallible, pin::pin, time::Duration},
    mosaik_peers::util::inspection::{node, problem_kind},
    mosaik_primitives::Digest,
    mosaik_topics::{
        Error,
        state::{Operation, SHELF_POSITIONS, Segment},
    },
    std::{collections::BTreeSet, io, sync::Arc},
    tokio::time::{sleep, timeout},
};

/// Up to this many topics with disk trouble retry every `INTERVAL`. If there are more, each retries
/// less often.
const POLLING_TOPICS: usize = 16;
/// How often a server verifies further segments. Its topics take turns, with one segment each.
const SCRUB_INTERVAL: Duration = Duration::from_secs(2);
/// The server goes on to the next topic until it has verified this many bytes or segments, so that
/// many small topics do not keep a large one waiting.
const SCRUB_BYTES: u64 = 1 << 20;
const SCRUB_SEGMENTS: usize = 16;
/// How long writing may take before other servers get the items.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// From this number of holders on, those that have left the group are removed. Otherwise the state
/// would reach its own limit and forget the oldest holder, which may still run.
const MANY_HOLDERS: usize = 32;
const DISK_REMEDY: &str =
    "Free space, for example by lowering a topic's max_bytes, or repair the disk.";

/// Describes the first lost segment, and counts the items of the others, because `accept-loss`
/// gives up all of them.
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

/// Returns a holder that has left the group, if one must be removed before another is added. Should
/// that holder come back, it announces itself again.
fn departed(holders: &[(Digest, u64)], members: &[Digest]) -> Option<Digest> {
    let mut ids = holders.iter().map(|(id, _)| *id);
    ids.find(|id| holders.len() >= MANY_HOLDERS && !members.contains(id))
}

impl Store {
    /// Removes the files that the state does not list, and marks the segments whose files are too
    /// short as missing.
    pub(super) fn sweep(self: &Arc<Self>) -> io::Result<()> {
        // The directory of a closed group may have the files of its successor.
        if self.has_ended() {
            return Ok(());
        }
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
    fn check(self: &Arc<Self>, segment: &Segment) -> io::Result<()> {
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

impl TopicServer {
    /// Finds damage that no reader comes across, and adds the seals that a full disk or a repair
    /// has left out.
    pub(super) async fn scrub(&self) -> Infallible {
        let has_files =
            |store: &Store| store.is_current() && store.state.read().file_from(0).is_some();
        let mut last = String::new();
        loop {
            sleep(SCRUB_INTERVAL).await;
            let (mut visited, mut bytes) = (BTreeSet::new(), 0);
            while bytes < SCRUB_BYTES
                && visited.len() < SCRUB_SEGMENTS
                && let Some(replica) = self.next_in_turn(&mut last, has_files)
                && visited.insert(replica.store.id)
            {
                bytes += replica.scrub_next().await;
            }
        }
    }
}

impl Replica {
    /// Verifies one more segment, and returns its size.
    async fn scrub_next(&self) -> u64 {
        let next = self.store.progress.lock().scrubbed;
        let segment = [next, 0]
            .into_iter()
            .find_map(|id| self.store.state.read().file_from(id));
        let Some(segment) = segment else {
            return 0;
        };
        self.verify(segment).await;
        self.seal(segment).await;
        self.store.progress.lock().scrubbed = segment.end.position;
        segment.end.position - segment.start.position
    }

    async fn seal(&self, segment: Segment) {
        if let Err(error) = self.blocking(move |store| store.check(&segment)).await {
            debug!(%error, "a segment stays unsealed until it is verified again");
        }
    }

    pub(super) fn show_trouble(&self) {
        let files = &self.store.files;
        let trouble = files.trouble_text();
        let failure = files.failure.get().cloned();
        if self.node.disks.note(&self.store.name, trouble.clone()) {
            self.store.wake();
        }
        self.show(
            problem_kind::NO_ROOM_FOR_ITEMS,
            true,
            trouble.filter(|_| failure.is_none()),
            DISK_REMEDY,
        );
        self.show(
            problem_kind::FAILED_DISK,
            true,
            failure,
            "Check the disk, and restart the server.",
        );
    }

    /// Writes queued records to the files, and reports a slow or failing disk.
    pub(super) async fn write(self) -> Option<Duration> {
        let files = &self.store.files;
        let is_measured = core::mem::replace(&mut self.store.progress.lock().is_measured, true);
        if !is_measured || files.backlog_bytes() > 0 || files.trouble.lock().is_some() {
            let mut flushed = pin!(self.blocking(|store| store.files.flush()));
            if timeout(WRITE_TIMEOUT, &mut flushed).await.is_err() {
                *files.trouble.lock() = Some(super::files::Trouble::Slow(WRITE_TIMEOUT));
                self.show_trouble();
                flushed.await;
            }
            self.show_trouble();
        }
        let rounds = self.node.disks.troubled().div_ceil(POLLING_TOPICS).max(1);
        let is_troubled = files.trouble.lock().is_some();
        is_troubled.then(|| INTERVAL * rounds as u32)
    }

    /// Verifies and seals segments, and removes the files that the state no longer lists.
    pub(super) async fn tidy(self) -> Option<Duration> {
        let store = &self.store;
        // The server measures the sizes of the objects that have changed.
        self.node.groups.changes().note([store.id]);
        let mut unchecked = store.unverified_segments(false);
        let (removals, is_swept, is_review) = {
            let (state, mut progress) = (store.state.read(), store.progress.lock());
            progress.sealed = state.end.position.min(progress.sealed);
            while let Some(segment) = state
                .segment_from(progress.sealed)
                .filter(|segment| segment.end != state.end)
            {
                unchecked.push(segment);
                progress.sealed = segment.end.position;
            }
            let is_review = !core::mem::replace(&mut progress.is_listed, true);
            (
                state.removals(),
                state.removals() == progress.swept,
                is_review,
            )
        };
        let mut failure = None;
        for batch in unchecked.chunks(64).map(<[_]>::to_vec) {
            let checked = self
                .blocking(move |store| batch.iter().try_for_each(|segment| store.check(segment)));
            failure = failure.or(checked.await.err());
        }
        if is_review {
            store.marks.forget_part();
        }
        let mut is_busy = !is_swept;
        // A running backup may still need the files of removed items.
        if (is_review || !is_swept)
            && let Ok(hold) = Arc::clone(&self.node.keeper.item_files).try_read_owned()
        {
            failure = failure.or(self
                .blocking(move |store| (store.sweep(), hold).0)
                .await
                .err());
            (store.progress.lock().swept, is_busy) = (removals, false);
        }
        if is_review || failure.is_some() {
            self.show(
                problem_kind::FAILING_DISK,
                false,
                failure.map(|error| format!("the topic's files cannot be maintained: {error}")),
                DISK_REMEDY,
            );
        }
        (is_busy || !store.unverified_segments(false).is_empty()).then_some(INTERVAL)
    }

    /// Returns this member as the topic's holders list it.
    fn as_holder(&self) -> (Digest, u64) {
        let incarnation = self.log.group.shared().status.lock().incarnation;
        (node(&self.log.group.local_id()), incarnation)
    }

    /// Returns whether at most a bare majority of the voters is connected and has all items.
    fn is_endangered(&self) -> bool {
        let (status, bonds) = (self.log.group.status(), self.log.group.bonds());
        let holders = self.store.state.read().holders.clone();
        let complete = status.voters().filter(|voter| {
            bonds.contains_peer(&voter.peer)
                && holders.contains(&(node(&voter.peer), voter.incarnation))
        });
        complete.count() <= status.voters().count() / 2 + 1
    }

    /// Fetches missing and damaged segments from the other keepers.
    pub(super) async fn repair(self) -> Option<Duration> {
        let missing = self.store.unverified_segments(true);
        let mut lost = Vec::new();
        let own = self.as_holder();
        let is_holder = self.store.state.read().holders.contains(&own);
        let (was_complete, had_failed) = {
            let mut progress = self.store.progress.lock();
            progress.was_complete |= is_holder;
            (progress.was_complete, progress.has_failed_repair)
        };
        if !missing.is_empty() {
            // Trigger a readiness check, because a server that lacks items is not ready.
            self.log.group.shared().note_change();
        }
        if !missing.is_empty() && !had_failed && self.store.files.trouble.lock().is_none() {
            let (topic, segments) = (&self.store.name, missing.len());
            if was_complete {
                warn!(
                    topic,
                    segments, "fetching missing or damaged items from other keepers"
                );
            } else {
                info!(topic, segments, "copying items from other keepers");
            }
        }
        let (throttle, mut precedence) = (&self.node.fetching, None);
        for segment in missing {
            // Give up precedence after a failure, so that items that may be lost for good do
            // not hold up other topics.
            precedence = (!had_failed && lost.is_empty() && self.is_endangered())
                .then(|| throttle.precedence());
            let _permit = throttle.take(precedence.as_ref()).await;
            if self.store.files.trouble.lock().is_some() || self.store.is_retired() {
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
        let has_failed = failure.is_some();
        self.store.progress.lock().has_failed_repair = has_failed;
        let remedy = "Start the other keepers, or copy the topic's files from a backup. A restart writes the latest \
                          items again from the log. If nothing helps, run `mosaik topic accept-loss`.";
        self.show(
            problem_kind::MISSING_ITEMS,
            true,
            failure.filter(|_| had_failed),
            remedy,
        );
        if has_failed {
            return Some(8 * INTERVAL);
        }
        (!self.store.unverified_segments(true).is_empty()).then_some(INTERVAL)
    }

    /// Tells the other keepers whether this one has every item.
    pub(super) async fn announce(self) -> Option<Duration> {
        let own = self.as_holder();
        let is_listed = {
            // Wait until the topic exists. An earlier command could land in the middle of an
            // import.
            let state = Some(self.store.state.read()).filter(|state| state.exists)?;
            state.holders.contains(&own)
        };
        let has_changed = {
            let unverified = self.store.unverified.lock();
            if is_listed {
                unverified.values().any(|mark| mark.is_missing)
            } else {
                unverified.is_empty()
            }
        };
        self.log.group.leader().filter(|_| has_changed)?;
        let members = self.log.group.status().members;
        let members: Vec<_> = members.iter().map(|member| node(&member.peer)).collect();
        let departed = departed(&self.store.state.read().holders, &members);
        let operation = match departed {
            Some(holder) if !is_listed => Operation::Holds(holder, None),
            _ => Operation::Holds(own.0, (!is_listed).then_some(own.1)),
        };
        if let Err(refusal) = self.commit(operation).await {
            debug!(?refusal, "cannot tell the keepers about this copy");
        }
        Some(INTERVAL)
    }
}

#[test]
fn a_server_stays_a_holder_while_hundreds_of_others_are_replaced() {
    use mosaik_topics::state::{Command, State};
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
