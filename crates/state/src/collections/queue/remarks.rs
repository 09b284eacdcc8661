//! Keeps the latest worker and error of each job that has been tried, and describes jobs.

use {
    super::Queue,
    crate::{
        collections::{Item, Priority, Remark},
        work::{MAX_ERROR_BYTES, MAX_WORKER_BYTES, Stage, Standing, clip},
    },
    std::sync::Arc,
};

/// Remarks share a snapshot's header, whose size is limited. Those beyond this are not saved.
const MAX_SAVED_BYTES: usize = 8 << 20;

#[derive(Clone, Debug, Default)]
pub(super) struct Remarks {
    worker: Option<Arc<str>>,
    error: Option<Arc<str>>,
}

type Saved<'a> = (&'a [u8], Option<&'a str>, Option<&'a str>);

impl<P: Priority> Queue<P> {
    /// `held` is the key that the claim of an error had before the command with this `index`.
    pub(super) fn note(&mut self, remark: Remark<'_>, held: Option<&[u8]>, index: u64) {
        match remark {
            Remark::Worker(worker) => {
                if let Some(key) = self.claims.get(&index) {
                    let remarks = self.remarks.entry(Arc::clone(key)).or_default();
                    remarks.worker =
                        (!worker.is_empty()).then(|| clip(worker, MAX_WORKER_BYTES).into());
                }
            }
            Remark::Error(_, error) => {
                // A job that was replaced meanwhile has no remarks, and has not failed.
                if let Some(key) = held.filter(|key| self.is_held(key) || self.attempts(key) > 0) {
                    self.remarks.entry(key.into()).or_default().error =
                        Some(clip(error, MAX_ERROR_BYTES).into());
                }
            }
        }
    }

    /// Forgets the worker of an earlier attempt, because a claim need not name its worker.
    pub(super) fn note_attempt(&mut self, key: &[u8]) {
        if let Some(remarks) = self.remarks.get_mut(key) {
            remarks.worker = None;
        }
    }

    pub(super) fn note_failure(&mut self, key: &[u8], error: Option<&str>) {
        if let Some(remarks) = self.remarks.get_mut(key) {
            remarks.error = error.map(Arc::from);
        }
    }

    pub fn standing(&self, key: &[u8]) -> Standing {
        let (remarks, is_claimed) = (self.remarks.get(key), self.is_claimed(key));
        let next_try = self
            .delay_left(key)
            .map(|it| self.timers.seen().saturating_add(it));
        Standing {
            stage: match next_try {
                _ if is_claimed => Stage::Claimed,
                _ if self.dead.contains(key) => Stage::Dead,
                Some(_) => Stage::Delayed,
                None => Stage::Ready,
            },
            attempts: self.attempts(key),
            worker: remarks
                .and_then(|it| it.worker.as_deref())
                .map(str::to_owned),
            error: remarks
                .and_then(|it| it.error.as_deref())
                .map(str::to_owned),
            next_try,
        }
    }

    /// Returns all jobs, first those that have been tried, and then the others in their order.
    pub fn unfinished(&self) -> impl Iterator<Item = (&Item, Standing)> {
        let tried = self.progress.keys().filter_map(|key| self.table.get(key));
        let others = self.order.values().chain(self.unranked());
        let others = others.filter(|it| !self.progress.contains_key(it.key()));
        tried.chain(others).map(|it| (it, self.standing(it.key())))
    }

    pub(super) fn saved_remarks(&self) -> Vec<u8> {
        let mut saved = Vec::new();
        for (key, Remarks { worker, error }) in &self.remarks {
            if saved.len() >= MAX_SAVED_BYTES {
                break;
            }
            let one: Saved<'_> = (key, worker.as_deref(), error.as_deref());
            saved = postcard::to_extend(&one, saved).expect("text and bytes can be encoded");
        }
        saved
    }

    pub(super) fn restore_saved_remarks(&mut self, mut saved: &[u8]) {
        while let Ok(((key, worker, error), rest)) = postcard::take_from_bytes::<Saved<'_>>(saved) {
            let [worker, error] = [worker, error].map(|it| it.map(Arc::from));
            self.remarks.insert(key.into(), Remarks { worker, error });
            saved = rest;
        }
    }
}
