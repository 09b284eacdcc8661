//! Jobs that are inserted with a delay, and the repairs that depend on a job's state.
//!
//! Such a job is due by the leader's clock, unlike leases and backoffs, so that the servers' downtime does not postpone it.

use {
    super::{Queue, Repair},
    crate::{
        collections::{Notes, Priority},
        stored::SCHEDULE_MARK,
    },
    imbl::{OrdMap, OrdSet},
    std::sync::Arc,
};

const MAX_RELEASED_PER_COMMAND: usize = 1_000;

/// The jobs that are not due, with their Unix times.
#[derive(Clone, Debug, Default)]
pub(super) struct Schedule {
    pub(super) by_key: OrdMap<Arc<[u8]>, u64>,
    by_time: OrdSet<(u64, Arc<[u8]>)>,
}

impl<P: Priority> Queue<P> {
    fn set_alarm(&mut self) {
        self.timers.alarm = self.schedule.by_time.get_min().map(|it| it.0);
    }

    pub(super) fn schedule(&mut self, key: &[u8], due: u64) {
        let key: Arc<[u8]> = key.into();
        self.schedule.by_key.insert(Arc::clone(&key), due);
        self.hold(&key);
        self.schedule.by_time.insert((due, key));
        self.set_alarm();
    }

    /// Returns whether the job was not due.
    pub(super) fn unschedule(&mut self, key: &[u8]) -> bool {
        if self.schedule.by_key.is_empty() {
            return false;
        }
        let Some((key, due)) = self.schedule.by_key.remove_with_key(key) else {
            return false;
        };
        self.schedule.by_time.remove(&(due, key));
        self.set_alarm();
        true
    }

    pub(super) fn release_due(&mut self, now: u64) {
        for _ in 0..MAX_RELEASED_PER_COMMAND {
            let first = self.schedule.by_time.get_min().filter(|it| it.0 <= now);
            let Some((_, key)) = first.cloned() else {
                return;
            };
            self.unschedule(&key);
            self.offer(&key);
        }
    }

    /// Returns the Unix time of a job that is not due.
    pub fn due_at(&self, key: &[u8]) -> Option<u64> {
        self.schedule.by_key.get(key).copied()
    }

    /// Returns the milliseconds until an unclaimed job is free, as of the latest command.
    pub fn delay_left(&self, key: &[u8]) -> Option<u64> {
        match self.due_at(key) {
            Some(due) => Some(due.saturating_sub(self.timers.seen()).max(1)),
            None => self.timers.left(key).filter(|_| !self.is_claimed(key)),
        }
    }

    pub(super) fn repair(&mut self, key: &[u8], repair: Repair, notes: &mut Notes) -> bool {
        let (is_delayed, is_tried) = (self.delay_left(key).is_some(), self.attempts(key) > 0);
        match repair {
            Repair::Hasten if is_delayed && is_tried => {
                self.stop_timer(key);
                self.offer(key);
                true
            }
            Repair::Cancel if is_delayed && !is_tried => self.remove(key, notes),
            Repair::Discard if self.dead.contains(key) => self.remove(key, notes),
            _ => false,
        }
    }

    /// The first record only says that the queue has had such operations.
    pub(super) fn saved_schedule(&self) -> impl Iterator<Item = Vec<u8>> {
        let jobs = self.schedule.by_key.iter();
        let jobs = jobs.map(|(key, due)| [&SCHEDULE_MARK[..], &due.to_le_bytes(), key].concat());
        self.is_extended
            .then(|| SCHEDULE_MARK.to_vec())
            .into_iter()
            .chain(jobs)
    }

    /// Returns `None` for the record of another kind, and otherwise whether it is valid.
    pub(super) fn restore_schedule(&mut self, record: &[u8]) -> Option<bool> {
        let job = record.strip_prefix(&SCHEDULE_MARK)?;
        self.is_extended = true;
        let Some((due, key)) = job.split_first_chunk() else {
            return Some(job.is_empty());
        };
        self.schedule(key, u64::from_le_bytes(*due));
        Some(self.table.get(key).is_some())
    }
}
