//! [`FaultyStore`]: simulates delayed, failing and lost writes.

use {
    super::SplitMix,
    crate::{MemoryStore, checked_size},
    bytes::Bytes,
    core::{mem, ops::RangeInclusive, task::Waker},
    mosaik_protocol::store::{
        Completion, Entry, GroupId, GroupState, LogStore, StoreError, StoreLimits, SubmitError,
        Token, WriteBatch,
    },
    std::{
        collections::{BTreeMap, VecDeque},
        io,
    },
};

/// How often each fault happens, and what triggers a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultPlan {
    /// Whether [`LogStore::completed`] syncs. If not, only [`FaultyStore::sync`] and
    /// [`LogStore::write`] do.
    pub auto_sync: bool,
    /// The chance, out of 1,000, that a sync fails because the disk is full.
    pub no_space_permille: u32,
    /// The chance, out of 1,000, that a sync fails with an I/O error. This stops the store
    /// until [`FaultyStore::crash`].
    pub sync_error_permille: u32,
    /// The chance, out of 1,000, that a crash corrupts a record of a given group.
    pub damage_permille: u32,
}

impl FaultPlan {
    /// No faults except crashes. Batches complete as soon as the caller asks for completions.
    pub const NONE: Self = Self {
        auto_sync: true,
        no_space_permille: 0,
        sync_error_permille: 0,
        damage_permille: 0,
    };
}

/// A fault to inject into the next sync, regardless of the probabilities in the `FaultPlan`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The write fails with [`StoreError::Io`], and the store stops.
    WriteError,
    /// The sync fails with [`StoreError::Io`], and the store stops. It is unknown what was stored.
    SyncError,
    /// The disk is full: [`StoreError::NoSpace`]. Nothing is stored.
    NoSpace,
}

/// What happened in a crash to the batches that had not been acknowledged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Crash {
    /// Batches that were stored despite the crash, in submission order.
    pub survived: Vec<Token>,
    /// Batches that were not stored.
    pub lost: Vec<Token>,
    /// Groups with a damaged record.
    pub damaged: Vec<GroupId>,
}

/// A store wrapper that injects faults and simulates crashes, which can lose unsynced batches.
///
/// Behaviour depends only on the seed and the sequence of calls; there is no thread or clock. The
/// caller schedules syncs by calling [`Self::sync`]. The wrapped store contains exactly the durable
/// data, and serves all reads.
#[derive(Debug)]
pub struct FaultyStore<S = MemoryStore> {
    durable: S,
    plan: FaultPlan,
    rng: SplitMix,
    limits: StoreLimits,
    next_token: u64,
    unsynced: VecDeque<(Option<Token>, WriteBatch)>,
    unsynced_bytes: usize,
    /// Batches whose sync failed. The next crash randomly decides which of them were stored.
    doubtful: VecDeque<(Option<Token>, WriteBatch)>,
    next_fault: Option<Fault>,
    stopped: Option<StoreError>,
    damaged: BTreeMap<GroupId, StoreError>,
    completions: Vec<Completion>,
    waker: Option<Waker>,
}

const FILE: &str = "simulated";

impl<S: LogStore> FaultyStore<S> {
    /// Wraps `durable`, the store that holds what survives a crash.
    pub const fn new(durable: S, seed: u64, plan: FaultPlan) -> Self {
        Self {
            durable,
            plan,
            rng: SplitMix::new(seed),
            limits: StoreLimits::DEFAULT,
            next_token: 0,
            unsynced: VecDeque::new(),
            unsynced_bytes: 0,
            doubtful: VecDeque::new(),
            next_fault: None,
            stopped: None,
            damaged: BTreeMap::new(),
            completions: Vec::new(),
            waker: None,
        }
    }

    /// Replaces the plan for all later calls.
    pub const fn set_plan(&mut self, plan: FaultPlan) {
        self.plan = plan;
    }

    /// Makes the next sync fail with this fault.
    pub const fn inject(&mut self, fault: Fault) {
        self.next_fault = Some(fault);
    }

    /// The number of batches that are submitted but not synced.
    pub fn unsynced(&self) -> usize {
        self.unsynced.len()
    }

    /// Returns the wrapped store, which can be inspected without triggering faults.
    pub const fn durable(&mut self) -> &mut S {
        &mut self.durable
    }

    /// Syncs up to `max` of the oldest waiting batches. Returns how many completed, including
    /// failures.
    pub fn sync(&mut self, max: usize) -> usize {
        let count = max.min(self.unsynced.len());
        if count == 0 {
            return 0;
        }
        let fault = self.draw_fault();
        let taken: Vec<_> = self.unsynced.drain(..count).collect();
        self.unsynced_bytes -= taken
            .iter()
            .map(|(_, batch)| batch.size_bytes())
            .sum::<usize>();
        for (token, batch) in taken {
            let group = batch.group;
            let result = self.end_of(token, batch, fault);
            self.completions.extend(token.map(|token| Completion {
                token,
                group,
                result,
            }));
        }
        if let Some(Fault::SyncError | Fault::WriteError) = fault {
            let error = io_error(fault);
            self.stopped.get_or_insert_with(|| error.stopped());
        }
        self.wake();
        count
    }

    fn draw_fault(&mut self) -> Option<Fault> {
        let no_space = self.rng.chance(self.plan.no_space_permille);
        let sync_error = self.rng.chance(self.plan.sync_error_permille);
        self.next_fault
            .take()
            .or_else(|| sync_error.then_some(Fault::SyncError))
            .or_else(|| no_space.then_some(Fault::NoSpace))
    }

    fn end_of(
        &mut self,
        token: Option<Token>,
        batch: WriteBatch,
        fault: Option<Fault>,
    ) -> Result<(), StoreError> {
        self.check_running(batch.group)?;
        match fault {
            None => self.durable.write(batch),
            Some(Fault::NoSpace) => Err(StoreError::NoSpace {
                file: FILE.to_owned(),
            }),
            Some(Fault::WriteError | Fault::SyncError) => {
                self.doubtful.push_back((token, batch));
                Err(io_error(fault))
            }
        }
    }

    fn check_running(&self, group: GroupId) -> Result<(), StoreError> {
        let stopped = self.stopped.as_ref().or_else(|| self.damaged.get(&group));
        stopped.cloned().map_or(Ok(()), Err)
    }

    fn wake(&self) {
        if let Some(waker) = &self.waker {
            waker.wake_by_ref();
        }
    }

    /// Simulates a process crash and reopens the store.
    ///
    /// A random prefix of the unacknowledged batches survives. Uncollected completions are lost,
    /// and damaged records stay damaged.
    pub fn crash(&mut self) -> Crash {
        let mut in_doubt = mem::take(&mut self.doubtful);
        if self.stopped.take().is_none() {
            in_doubt.append(&mut self.unsynced);
        }
        // Batches left in `unsynced` were queued behind a failed sync, so they cannot survive.
        let mut crash = Crash::default();
        let surviving = self.rng.below(in_doubt.len() as u64 + 1) as usize;
        for (number, (token, batch)) in in_doubt.into_iter().enumerate() {
            // Count an invalid batch as lost, because the store rejects it.
            let stored = number < surviving && self.durable.write(batch).is_ok();
            let fate = if stored {
                &mut crash.survived
            } else {
                &mut crash.lost
            };
            fate.extend(token);
        }
        crash
            .lost
            .extend(self.unsynced.drain(..).filter_map(|(token, _)| token));
        self.unsynced_bytes = 0;
        self.next_fault = None;
        self.completions.clear();
        self.waker = None;
        if self.plan.damage_permille > 0 {
            for group in self.durable.groups().unwrap_or_default() {
                if self.rng.chance(self.plan.damage_permille) {
                    self.damage(group);
                    crash.damaged.push(group);
                }
            }
        }
        crash
    }

    /// Simulates a corrupt record in `group`, which makes the group permanently unusable.
    pub fn damage(&mut self, group: GroupId) {
        let position = format!("record {} of group {group}", self.rng.below(1 << 20));
        let what = "checksum does not match".to_owned();
        let error = StoreError::Corrupt {
            file: FILE.to_owned(),
            position,
            what,
        };
        self.damaged.entry(group).or_insert(error);
    }
}

impl<S: LogStore + Default> FaultyStore<S> {
    /// Simulates a crash in which the disk is replaced by an empty one.
    pub fn wipe(&mut self) {
        self.crash();
        self.durable = S::default();
        self.damaged.clear();
    }
}

fn io_error(fault: Option<Fault>) -> StoreError {
    let operation = if fault == Some(Fault::WriteError) {
        "write"
    } else {
        "fsync"
    };
    StoreError::Io {
        file: FILE.to_owned(),
        operation,
        kind: io::ErrorKind::Other,
        detail: "injected error".to_owned(),
    }
}

impl<S: LogStore> LogStore for FaultyStore<S> {
    /// Returns true, because acknowledged batches survive [`FaultyStore::crash`].
    fn is_durable(&self) -> bool {
        true
    }

    fn groups(&mut self) -> Result<Vec<GroupId>, StoreError> {
        match &self.stopped {
            Some(stopped) => Err(stopped.clone()),
            None => self.durable.groups(),
        }
    }

    fn submit(&mut self, batch: WriteBatch) -> Result<Token, SubmitError> {
        let bytes = match checked_size(&batch, &self.limits) {
            Ok(bytes) => bytes,
            Err(reason) => {
                let batch = Box::new(batch);
                return Err(SubmitError::Refused { batch, reason });
            }
        };
        let count = self.unsynced.len() + self.completions.len();
        let fits = self.unsynced_bytes + bytes <= self.limits.queued_bytes;
        if count >= self.limits.queued_batches || !(fits || count == 0) {
            return Err(SubmitError::Full(Box::new(batch)));
        }
        let token = Token(self.next_token);
        self.next_token += 1;
        self.unsynced.push_back((Some(token), batch));
        self.unsynced_bytes += bytes;
        if self.plan.auto_sync {
            self.wake();
        }
        Ok(token)
    }

    fn completed(&mut self, out: &mut Vec<Completion>) {
        if self.plan.auto_sync {
            self.sync(usize::MAX);
        }
        out.append(&mut self.completions);
    }

    fn wake_on_completion(&mut self, waker: &Waker) {
        self.waker = Some(waker.clone());
    }

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        checked_size(&batch, &self.limits)?;
        self.sync(usize::MAX);
        let fault = self.draw_fault();
        let result = self.end_of(None, batch, fault);
        if let Err(error @ StoreError::Io { .. }) = &result {
            self.stopped.get_or_insert_with(|| error.stopped());
        }
        result
    }

    fn load(&mut self, group: GroupId) -> Result<Option<GroupState>, StoreError> {
        self.check_running(group)?;
        self.durable.load(group)
    }

    fn entries(
        &mut self,
        group: GroupId,
        range: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        self.check_running(group)?;
        self.durable.entries(group, range, max_bytes)
    }

    fn chunk(&mut self, group: GroupId, number: u32) -> Result<Option<Bytes>, StoreError> {
        self.check_running(group)?;
        self.durable.chunk(group, number)
    }
}
