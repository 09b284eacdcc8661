//! What a member does when its replica or its leader has changed, as the library's tasks do it.

use {
    super::{
        consensus::Waiter,
        member::{Happening, Process, key},
        phases::Phase,
        report::Checked,
        world::World,
    },
    crate::{Retention, Status, Timers, View},
    core::time::Duration,
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::Input,
};

/// How often a busy replica is asked for its duties.
const INTERVAL: Duration = Duration::from_millis(100);
/// So short that a run drops segments for their size and for their age.
const RETENTION: Retention = Retention {
    age_ms: 10_000,
    bytes: 64 << 10,
};

#[derive(Default)]
pub(super) struct Duties {
    timers: Timers,
    /// The number of proposals that have not ended.
    pub(super) pending: usize,
    pub(super) is_due: bool,
    has_timer: bool,
    /// When the next [`Happening::Alarm`] comes.
    alarm: Option<Duration>,
}

impl Duties {
    pub(super) const fn ring(&mut self) {
        (self.has_timer, self.is_due) = (false, true);
    }

    pub(super) const fn ring_alarm(&mut self) {
        (self.alarm, self.is_due) = (None, true);
    }
}

/// Returns whether the tables' new rows cannot be written.
pub(super) const fn lacks_room(status: &Status) -> bool {
    matches!(status.write_failure, Some((true, _)))
}

impl World<'_> {
    pub(super) fn review(&mut self, process: &mut Process) -> Checked {
        // A query can lose the state too.
        let is_lost = process.replica.loss().is_some();
        if core::mem::take(&mut process.has_changed) || is_lost != process.status.loss.is_some() {
            self.review_status(process)?;
            self.apply(process)?;
        }
        self.review_era(process);
        self.review_snapshots(process)?;
        if process.duties.is_due && process.duties.pending == 0 {
            self.propose_duties(process);
        }
        if process.era.is_some() {
            self.poll_tasks(process);
            self.export(process);
        }
        Ok(())
    }

    fn review_status(&mut self, process: &mut Process) -> Checked {
        if let Some(job) = process.replica.take_job() {
            let takes = self.random.millis(0..50);
            self.later(process, takes, Happening::Job(job));
        }
        process.check_running()?;
        self.start_jobs(process);
        let status = process.replica.status();
        if status == process.status {
            return Ok(());
        }
        if status.versions.len() != process.status.versions.len() {
            self.oracle.check_invariants(process)?;
            let activations = status.versions.len().saturating_sub(1) as u64;
            self.report.activations = self.report.activations.max(activations);
        }
        self.topic.noted = self.topic.noted.max(status.outputs - status.held_outputs);
        process.tasks.show(&status);
        if status.loss.is_some() && process.status.loss.is_none() {
            self.begin_loss(process);
        }
        let is_unfit = |status: &Status| status.clock_offset_ms.is_some() || lacks_room(status);
        if is_unfit(&status) && !is_unfit(&process.status) && process.leads.is_some() {
            process.inbox.push_back(Input::Transfer(None));
        }
        (process.status, process.duties.is_due) = (status, true);
        self.check_pause(process)
    }

    fn review_era(&mut self, process: &mut Process) {
        let led = process.leads.and_then(|term| process.status.era_of(term));
        if core::mem::replace(&mut process.era, led) != led {
            process.tasks.cancel();
            process.export.reset();
            if let Some((era, term)) = led.zip(process.leads) {
                self.report.terms += 1;
                self.oracle.begin_era(era, term);
                process.tasks.start(era);
            }
        }
        if matches!(self.phase, Phase::Draining(_)) {
            process.tasks.cancel();
        }
    }

    fn propose_duties(&mut self, process: &mut Process) {
        process.duties.is_due = false;
        // Timers end with the clients and the tasks, because they may set each other for ever.
        let is_draining = matches!(self.phase, Phase::Draining(_));
        let time_ms = self.clock_ms(process) * u64::from(!is_draining);
        if process.leader.is_some() {
            let peers = (0..process.links.len()).filter(|peer| process.links[*peer]);
            let view = View {
                now: self.now().saturating_sub(process.started),
                time_ms,
                peers: peers.map(|peer| Digest::from_bytes(key(peer).0)).collect(),
                lineage: self.habits.has_topic.then(|| Digest::hash(b"lineage")),
                has_tasks: !self.releases[process.release].tasks.is_empty(),
                leads: process.leads,
                voters: process.voters.clone(),
                has_topic: self.habits.has_topic,
                may_found: true,
                retention: self.habits.has_topic.then_some(RETENTION),
            };
            for entry in process.replica.duties(&view, &mut process.duties.timers) {
                process.duties.pending += 1;
                process.propose(entry.encode(), Waiter::Duty);
            }
        }
        if let Some(due_ms) = process.status.next_timer_ms.filter(|_| !is_draining) {
            let left = due_ms.checked_sub(time_ms).filter(|left| *left > 0);
            let delay = left.map_or(INTERVAL, |left| Duration::from_millis(left.min(60_000)));
            let at = self.now() + delay;
            if process.duties.alarm.is_none_or(|set| at < set) {
                process.duties.alarm = Some(at);
                self.later(process, delay, Happening::Alarm);
            }
        }
        // A proposal can end without changing the status, so its timer outlasts it.
        let is_busy = process.status.is_busy || process.duties.pending > 0;
        if is_busy && !core::mem::replace(&mut process.duties.has_timer, true) {
            self.later(process, INTERVAL, Happening::Duties);
        }
    }
}
