//! The life of a job: free, claimed, delayed after a failure, or dead.
//!
//! Claimed and delayed jobs have a timer. A job that is not free is *held*.

use {
    super::{Failures, Next, Policy, Queue, Queued},
    crate::{
        collections::{Cx, Item, Notes, Priority, Raw, Timer},
        work::LEASE_ENDED,
    },
    core::time::Duration,
    mosaik_primitives::Digest,
    mosaik_primitives::backoff::Backoff,
    serde::{Deserialize, Serialize},
};

/// Maximum number of entries that `Claim` scans shortly after the group was recovered. At
/// that time, only entries pushed since the recovery may be claimed.
const MAX_SCANNED: usize = 1_024;
/// The `Timer::given` of a delay. No command has this index.
const NO_CLAIM: u64 = 0;

/// What a queue knows about the attempts at one job.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    /// The number of claims, including a current one, that were not handed back.
    attempts: u32,
    /// The policy of the latest claim.
    policy: Policy,
    /// Whether the job was inserted again during the current claim. The entry is then a new job,
    /// which the outcome of that claim does not affect.
    is_replaced: bool,
}

impl Progress {
    /// Returns the milliseconds until the next attempt, or `None` if there is none.
    fn delay(&self, next: Next) -> Option<u64> {
        let policy = self.policy;
        if policy.max_attempts.is_some_and(|max| self.attempts >= max) {
            return None;
        }
        match next {
            Next::AfterBackoff => {
                let min = Duration::from_millis(policy.min_backoff_ms);
                let backoff = Backoff::new(min, Duration::from_millis(policy.max_backoff_ms));
                Some(backoff.after(self.attempts.saturating_sub(1)).as_millis() as u64)
            }
            Next::AfterMillis(delay) => Some(delay),
            Next::Never => None,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Saved<'a> {
    key: &'a [u8],
    progress: Progress,
    is_dead: bool,
}

impl<P: Priority> Queue<P> {
    /// Returns the entry claimed by command `claim`, if the claim is still active.
    pub fn claimed(&self, claim: u64) -> Option<&Item> {
        self.table.get(self.claims.get(&claim)?)
    }

    pub const fn token(&self, claim: u64) -> u64 {
        self.timers.token(claim)
    }

    pub fn is_claimed(&self, key: &[u8]) -> bool {
        let timer = self.timers.get(key);
        timer.is_some_and(|timer| timer.given != NO_CLAIM)
    }

    pub(super) fn is_held(&self, key: &[u8]) -> bool {
        self.timers.get(key).is_some()
            || self.dead.contains(key)
            || self.schedule.by_key.contains_key(key)
    }

    pub fn has_free(&self) -> bool {
        !self.free.as_ref().unwrap_or(&self.order).is_empty()
    }

    /// Returns the entries that can be claimed for `lease` ms, lowest priority first.
    pub fn claimable(&self, lease: u64) -> impl Iterator<Item = &Item> {
        let free = self.free.as_ref().unwrap_or(&self.order).values();
        free.filter(move |item| !self.may_have_lost_claim(item, lease))
    }

    /// Returns whether a recent recovery of the group may have lost a claim on `item` that a worker
    /// still holds. Only entries pushed since then are safe to hand out.
    fn may_have_lost_claim(&self, item: &Item, lease: u64) -> bool {
        let start = self.timers.waiting_since(lease);
        start.is_some_and(|start| Queued::of(item).is_none_or(|queued| queued.since.0 < start))
    }

    pub fn attempts(&self, key: &[u8]) -> u32 {
        self.progress.get(key).map_or(0, |it| it.attempts)
    }

    /// Returns the failures of the job at `key`, or `None` if it has neither been tried nor delayed.
    pub fn failures(&self, key: &[u8]) -> Option<Failures> {
        let progress = self.progress.get(key).filter(|it| !it.is_replaced);
        let delay = self.delay_left(key);
        Some(Failures {
            attempts: progress.map(|it| it.attempts).or(delay.map(|_| 0))?,
            delay: (!self.dead.contains(key)).then(|| delay.unwrap_or(0)),
        })
    }

    pub fn dead_letters(&self) -> impl Iterator<Item = &Item> {
        self.dead.iter().filter_map(|key| self.table.get(key))
    }

    /// Takes an entry out of the free ones.
    pub(super) fn hold(&mut self, key: &[u8]) {
        let rank = self.table.get(key).and_then(|item| self.rank(item));
        let free = self.free.get_or_insert_with(|| self.order.clone());
        if let Some(rank) = rank {
            free.remove(&rank);
        }
    }

    /// Returns an entry that is no longer held to the free ones.
    pub(super) fn offer(&mut self, key: &[u8]) {
        if !self.timers.is_running() && self.dead.is_empty() {
            self.free = None;
            return;
        }
        let item = self.table.get(key).cloned();
        let rank = item.as_ref().and_then(|item| self.rank(item));
        if let (Some(free), Some(rank), Some(item)) = (&mut self.free, rank, item) {
            free.insert(rank, item);
        }
    }

    /// Ends the claim or delay of `key`. Returns whether there was one.
    pub(super) fn stop_timer(&mut self, key: &[u8]) -> bool {
        let timer = self.timers.remove(key);
        timer
            .map(|timer| self.claims.remove(&timer.given))
            .is_some()
    }

    /// Makes the entry at `key` a free job that has never been tried.
    pub(super) fn reset(&mut self, key: &[u8]) {
        let was_dead = self.progress.remove(key).is_some() && self.dead.remove(key).is_some();
        self.remarks.remove(key);
        if self.unschedule(key) | self.stop_timer(key) || was_dead {
            self.offer(key);
        }
    }

    /// Prepares for the insertion of a new job at `key`.
    pub(super) fn replace_job(&mut self, key: &[u8]) {
        if self.is_upgraded && self.is_claimed(key) {
            let progress = Progress {
                is_replaced: true,
                ..Progress::default()
            };
            self.progress.insert(key.into(), progress);
        } else {
            self.reset(key);
        }
    }

    fn grant(&mut self, key: &[u8], lease: u64, cx: Cx) {
        self.timers.set(key, lease, cx.index);
        self.claims.insert(cx.index, key.into());
        self.note_attempt(key);
        self.hold(key);
    }

    pub(super) fn claim_first(&mut self, lease: u64, cx: Cx) -> bool {
        let free = self.free.as_ref().unwrap_or(&self.order).values();
        let mut free = free.take(MAX_SCANNED);
        let first = free.find(|item| !self.may_have_lost_claim(item, lease));
        let Some(item) = first.cloned() else {
            return false;
        };
        self.grant(item.key(), lease, cx);
        true
    }

    pub(super) fn take(
        &mut self,
        candidates: &[Raw<'_>],
        lease: u64,
        policy: Policy,
        cx: Cx,
        notes: &mut Notes,
    ) -> bool {
        let free = candidates.iter().filter(|key| !self.is_held(key.0));
        let mut free = free.filter_map(|key| self.table.get(key.0));
        let first = free.find(|item| !self.may_have_lost_claim(item, lease));
        let Some(item) = first.cloned() else {
            return false;
        };
        self.grant(item.key(), lease, cx);
        let progress = self.progress.entry(item.key().into()).or_default();
        (progress.attempts, progress.policy) = (progress.attempts.saturating_add(1), policy);
        notes.findings.found.push(item);
        true
    }

    pub(super) fn renew(&mut self, claim: u64, lease: u64) -> bool {
        let key = self.claims.get(&claim);
        key.map(|key| self.timers.set(key, lease, claim)).is_some()
    }

    /// Ends a claim by completing the job, or by handing it back without counting the attempt.
    pub(super) fn settle(&mut self, claim: u64, is_done: bool, notes: &mut Notes) -> bool {
        let Some(key) = self.claims.get(&claim).cloned() else {
            return false;
        };
        let mut progress = self.progress.get(&key).copied().unwrap_or_default();
        if is_done && !progress.is_replaced {
            return self.remove(&key, notes);
        }
        let remarks = self.remarks.get(&key).cloned();
        self.reset(&key);
        if progress.attempts > 1 && !progress.is_replaced {
            self.remarks.extend(remarks.map(|it| (key.clone(), it)));
            progress.attempts -= 1;
            self.progress.insert(key, progress);
        }
        true
    }

    pub(super) fn fail(&mut self, claim: u64, next: Next, notes: &mut Notes) -> bool {
        let Some(item) = self.claimed(claim).cloned() else {
            return false;
        };
        self.stop_timer(item.key());
        self.note_failure(item.key(), None);
        self.after_failure(item.key(), next);
        notes.findings.found.push(item);
        true
    }

    /// Ends a delay, or a claim whose worker has not reported. `timer` has already been removed.
    pub(super) fn expire(&mut self, key: &[u8], timer: Timer) {
        if self.claims.remove(&timer.given).is_some() {
            // Before the upgrade, a worker that fails lets its lease end.
            if self.is_upgraded {
                self.note_failure(key, Some(LEASE_ENDED));
            }
            self.after_failure(key, Next::AfterBackoff);
        } else {
            self.offer(key);
        }
    }

    fn after_failure(&mut self, key: &[u8], next: Next) {
        // A claim from before the upgrade has no progress, and the default has no backoff.
        let progress = self.progress.get(key).copied().unwrap_or_default();
        if progress.is_replaced {
            self.progress.remove(key);
            self.remarks.remove(key);
            self.offer(key);
        } else {
            self.postpone(key, progress.delay(next));
        }
    }

    /// Delays an unclaimed job by `delay` ms, or makes it a dead letter if that is `None`.
    fn postpone(&mut self, key: &[u8], delay: Option<u64>) {
        match delay {
            Some(0) => return self.offer(key),
            Some(delay) => self.timers.set(key, delay, NO_CLAIM),
            None => {
                self.progress.entry(key.into()).or_default();
                self.dead.insert(key.into());
            }
        }
        self.hold(key);
    }

    pub(super) fn requeue(&mut self, key: &[u8]) -> bool {
        let is_dead = self.dead.contains(key);
        if is_dead {
            self.reset(key);
        }
        is_dead
    }

    /// Gives the job at `key` the greater of its own and `theirs` attempts and delays.
    pub(super) fn adopt(&mut self, key: &[u8], value: Digest, theirs: Failures, notes: &mut Notes) {
        let is_same =
            |item: &&Item| Queued::of(item).is_some_and(|it| Digest::hash(it.value) == value);
        let Some(item) = self.table.get(key).filter(is_same) else {
            return;
        };
        notes.findings.found.push(item.clone());
        let is_claimed = self.is_claimed(key);
        let progress = self.progress.entry(key.into()).or_default();
        progress.attempts = progress.attempts.max(theirs.attempts);
        if is_claimed {
            // The claim holds, but a job that the other side gave up gets no further attempt.
            if theirs.delay.is_none() {
                progress.policy.max_attempts = Some(0);
            }
        } else if !self.dead.contains(key) {
            let ours = self.delay_left(key).unwrap_or(0);
            self.unschedule(key);
            self.stop_timer(key);
            self.postpone(key, theirs.delay.map(|delay| delay.max(ours)));
        }
    }

    pub(super) fn restore_timer(&mut self, key: &[u8], timer: Timer) -> bool {
        if timer.given != NO_CLAIM {
            self.claims.insert(timer.given, key.into());
        }
        self.hold(key);
        self.table.get(key).is_some()
    }

    pub(super) fn saved_progress(&self) -> impl Iterator<Item = Vec<u8>> {
        self.progress.iter().map(|(key, progress)| {
            let saved = Saved {
                key,
                progress: *progress,
                is_dead: self.dead.contains(key),
            };
            postcard::to_stdvec(&saved).expect("numbers and bytes can be encoded")
        })
    }

    pub(super) fn restore_progress(&mut self, record: &[u8]) -> bool {
        let Ok(saved) = postcard::from_bytes::<Saved<'_>>(record) else {
            return false;
        };
        self.progress.insert(saved.key.into(), saved.progress);
        if saved.is_dead {
            self.postpone(saved.key, None);
        }
        self.table.get(saved.key).is_some()
    }
}
