//! [`LogReplayProvider`]: serves lagging members and decides how far the log may be compacted.

use {
    super::{
        LogReplaySync, LogReplaySyncMessage,
        cache::{Lookup, SnapshotCache, can_save},
        fetch::LeftoverParts,
        message::{RESPONSE_BYTES, RESPONSE_COMMANDS},
    },
    crate::{
        index::{Index, IndexRange},
        log_store::Storage,
        machine::{Command, StateMachine},
        sync::{StateSyncProvider, SyncProviderContext},
    },
    core::{
        cell::OnceCell,
        marker::PhantomData,
        pin::Pin,
        task::{Context, Poll},
        time::Duration,
    },
    mosaik_peers::util::{PeerId, impl_debug},
    mosaik_primitives::{Encoded, datum::Audience, time::UnixMillis},
    std::{collections::BTreeMap, sync::Arc},
    tokio::time::{Sleep, sleep_until},
};

/// Serves log entries and snapshots to lagging members.
pub struct LogReplayProvider<M: StateMachine> {
    /// Whether the state machine can save snapshots. Determined when the log is first due for
    /// pruning.
    can_save: OnceCell<bool>,
    snapshots: SnapshotCache,
    /// Members waiting for a snapshot, each with the lowest snapshot index that it accepts.
    waiting: BTreeMap<PeerId, Index>,
    /// Snapshot parts that this member downloaded in sync sessions that did not finish.
    leftovers: Arc<LeftoverParts>,
    /// Fires when it is time to free a cached snapshot or an unfinished snapshot download.
    expiry: Option<Pin<Box<Sleep>>>,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> LogReplayProvider<M> {
    pub(super) fn new(leftovers: Arc<LeftoverParts>, ttl: Duration) -> Self {
        Self {
            can_save: OnceCell::new(),
            snapshots: SnapshotCache::new(ttl),
            waiting: BTreeMap::new(),
            leftovers,
            expiry: None,
            machine: PhantomData,
        }
    }
}

impl_debug! { [M: StateMachine] LogReplayProvider<M> { .. } }

impl<M: StateMachine> StateSyncProvider for LogReplayProvider<M> {
    type Owner = LogReplaySync<M>;

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        group: &mut dyn SyncProviderContext<LogReplaySync<M>>,
    ) -> Poll<()> {
        while self.snapshots.poll(cx).is_ready() {
            for (peer, min_index) in core::mem::take(&mut self.waiting) {
                if let Some(answer) = self.state(peer, min_index, group) {
                    // Sending fails only on encoding errors, which this message cannot have.
                    drop(group.send_to(peer, answer));
                }
            }
        }
        let mut next = || {
            self.snapshots
                .expire()
                .into_iter()
                .chain(self.leftovers.expire())
                .min()
        };
        while let Some(at) = next() {
            let expiry = self.expiry.insert(Box::pin(sleep_until(at)));
            if expiry.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
        }
        self.expiry = None;
        Poll::Ready(())
    }

    fn receive(
        &mut self,
        message: LogReplaySyncMessage<M::Command>,
        sender: PeerId,
        cx: &mut dyn SyncProviderContext<LogReplaySync<M>>,
    ) -> Result<(), LogReplaySyncMessage<M::Command>> {
        let answer = match message {
            LogReplaySyncMessage::AvailabilityRequest => {
                LogReplaySyncMessage::AvailabilityResponse(held(cx))
            }
            LogReplaySyncMessage::FetchEntriesRequest(range) => {
                let held = held(cx);
                entries(cx.log(), range, &held)
            }
            LogReplaySyncMessage::StateRequest(min_index) => {
                match self.state(sender, min_index, cx) {
                    Some(answer) => answer,
                    None => return Ok(()),
                }
            }
            LogReplaySyncMessage::PartRequest(part) => {
                LogReplaySyncMessage::PartResponse(part, self.snapshots.part(&part))
            }
            other => return Err(other),
        };
        if let Err(error) = cx.send_to(sender, answer) {
            // Logging is enough, because the requester times out and asks another member.
            warn!(%error, peer = %sender, "committed commands cannot be encoded");
        }
        Ok(())
    }

    /// Allows pruning all applied commands if the state machine can save snapshots to replace them.
    fn safe_to_prune_prefix(
        &self,
        cx: &mut dyn SyncProviderContext<LogReplaySync<M>>,
    ) -> Option<Index> {
        let can_save = if let Some(can) = self.can_save.get() {
            *can
        } else {
            let can = can_save(cx.state_machine())?;
            *self.can_save.get_or_init(|| can)
        };
        can_save.then(|| cx.committed().index())
    }
}

impl<M: StateMachine> LogReplayProvider<M> {
    /// Answers a request for a snapshot taken at `min_index` or later. Returns `None` if the
    /// snapshot is still being saved, in which case `peer` is answered afterwards.
    fn state(
        &mut self,
        peer: PeerId,
        min_index: Index,
        cx: &dyn SyncProviderContext<LogReplaySync<M>>,
    ) -> Option<LogReplaySyncMessage<M::Command>> {
        let at = (cx.committed(), cx.lineage());
        Some(
            match self.snapshots.get(min_index, at, cx.state_machine()) {
                Lookup::State(snapshot) => LogReplaySyncMessage::StateResponse {
                    position: snapshot.position,
                    lineage: snapshot.lineage,
                    parts: snapshot.parts(),
                },
                Lookup::Saving => {
                    self.waiting.insert(peer, min_index);
                    return None;
                }
                Lookup::None => LogReplaySyncMessage::StateUnavailable,
            },
        )
    }
}

/// Returns the range of committed commands in the log.
fn held<M: StateMachine>(cx: &dyn SyncProviderContext<LogReplaySync<M>>) -> IndexRange {
    let available = cx.log().available();
    *available.start()..=(*available.end()).min(cx.committed().index())
}

/// Returns the longest available prefix of `range` that fits in one response.
fn entries<C: Command>(
    log: &dyn Storage<C>,
    range: IndexRange,
    held: &IndexRange,
) -> LogReplaySyncMessage<C> {
    let mut entries = Vec::new();
    let mut times: Vec<(UnixMillis, u32)> = Vec::new();
    let mut scratch = bytes::BytesMut::new();
    let mut bytes = 0;
    let first = *range.start();
    let mut next = first;
    while held.contains(&next) && range.contains(&next) && entries.len() < MAX_ENTRIES {
        let Some((command, term)) = log.get(next) else {
            break;
        };
        scratch.clear();
        if command
            .encode_for(Audience::SameType, &mut scratch)
            .is_err()
        {
            break;
        }
        bytes += scratch.len();
        if bytes > RESPONSE_BYTES && !entries.is_empty() {
            break;
        }
        let time = log.time_at(next).unwrap_or_default();
        match times.last_mut() {
            Some((last, count)) if *last == time => *count += 1,
            _ => times.push((time, 1)),
        }
        entries.push((Encoded(command), term));
        next = next.next();
    }
    let range = if entries.is_empty() {
        range
    } else {
        first..=next.prev()
    };
    LogReplaySyncMessage::FetchEntriesResponse {
        range,
        entries,
        times,
    }
}

const MAX_ENTRIES: usize = RESPONSE_COMMANDS as usize;
