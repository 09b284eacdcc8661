//! A model of a machine's [`Topic`], and of the leader's task that stores outputs in it.

use {
    super::{
        consensus::{Reading, Waiter},
        member::{Happening, Process},
        report::Checked,
        tasks::RESTART_DELAY,
        world::{Event, World},
    },
    crate::{Entry, Output},
    core::time::Duration,
    std::collections::BTreeMap,
};

/// The shortest time between two entries that remove stored outputs from the outbox.
const NOTE_INTERVAL: Duration = Duration::from_millis(250);
/// How long the exporter waits for a lost message.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A topic that forgets ids as early as the exporter's rules allow.
#[derive(Default)]
pub(super) struct Topic {
    end: u64,
    /// The offsets of the items, by the counts and hashes of their links.
    ids: BTreeMap<(u64, u64), u64>,
    /// The number of outputs that have left the outbox.
    pub(super) noted: u64,
}

/// A batch on its way to the topic.
pub(super) struct Publication {
    node: usize,
    life: u64,
    run: u64,
    expected_end: u64,
    outputs: Vec<Output>,
}

#[derive(Clone, Copy)]
pub(super) enum Stored {
    /// The topic has the first `count` outputs, and the batch's last item is before `end`.
    Upto {
        count: u64,
        end: u64,
    },
    /// The topic ends at this offset.
    Conflict(u64),
    TimedOut,
}

#[derive(Default)]
pub(super) struct Export {
    /// Changes whenever the task is cancelled or fails.
    run: u64,
    sent: u64,
    noted: u64,
    end: u64,
    /// Whether the next page can be read without asking the group.
    is_confirmed: bool,
    is_publishing: bool,
    is_noting: bool,
}

impl Export {
    pub(super) fn reset(&mut self) {
        *self = Self {
            run: self.run + 1,
            ..Self::default()
        };
    }

    pub(super) fn restart(&mut self, run: u64) {
        if run == self.run {
            self.reset();
        }
    }

    pub(super) const fn may_note(&mut self, run: u64) {
        self.is_noting &= run != self.run;
    }
}

impl World<'_> {
    pub(super) fn export(&mut self, process: &mut Process) {
        let (status, export) = (&process.status, &mut process.export);
        let Some(era) = process.era.filter(|_| status.has_topic) else {
            return;
        };
        let (run, count) = (export.run, export.sent);
        let is_waiting = status.held_outputs > 0 && status.outputs > count;
        if count > export.noted && !core::mem::replace(&mut export.is_noting, true) {
            export.noted = count;
            process.propose(Entry::Stored { era, count }.encode(), Waiter::Note(run));
        }
        if is_waiting && !core::mem::replace(&mut process.export.is_publishing, true) {
            if process.export.is_confirmed {
                self.publish(process, run, true);
            } else {
                process.read(Reading::Export(run));
            }
        }
    }

    fn fail_export(&mut self, process: &mut Process) {
        process.export.reset();
        (process.export.is_publishing, process.export.is_noting) = (true, true);
        let restart = Happening::RestartExport(process.export.run);
        self.later(process, RESTART_DELAY, restart);
    }

    pub(super) fn publish(&mut self, process: &mut Process, run: u64, is_readable: bool) {
        let export = &mut process.export;
        if run != export.run {
            return;
        }
        let page = process.replica.outputs(export.sent).ok();
        let Some(mut outputs) = page.filter(|_| is_readable).map(|page| page.outputs) else {
            return self.fail_export(process);
        };
        export.is_confirmed = true;
        let Some(types) = outputs.first().map(|first| first.value.types) else {
            export.is_publishing = false;
            return;
        };
        outputs.truncate(outputs.partition_point(|output| output.value.types == types));
        let publication = Publication {
            node: process.node,
            life: process.life,
            run,
            expected_end: export.end,
            outputs,
        };
        match self.transit() {
            Some(delay) => self.queue.after(delay, Event::Publish(publication)),
            None => self.later(process, TIMEOUT, Happening::Stored(run, Stored::TimedOut)),
        }
    }

    pub(super) fn store(&mut self, publication: &Publication) -> Checked {
        let stored = self.append(publication)?;
        let Publication {
            node, life, run, ..
        } = *publication;
        if self.phase.has_faults() && self.settings.has_faults && self.random.chance(0.01) {
            // The leader dies between storing outputs and noting that.
            self.report.faults += 1;
            self.crash_for_a_while(node);
        }
        let (delay, stored) = self
            .transit()
            .map_or((TIMEOUT, Stored::TimedOut), |delay| (delay, stored));
        let happening = Happening::Stored(run, stored);
        self.queue
            .after(delay, Event::Process(node, life, happening));
        Ok(())
    }

    fn append(&mut self, publication: &Publication) -> Checked<Stored> {
        let id = |output: &Output| (output.link.count, output.link.hash);
        let mut outputs = publication.outputs.iter();
        let is_repeat = outputs.all(|output| self.topic.ids.contains_key(&id(output)));
        if !is_repeat && publication.expected_end != self.topic.end {
            return Ok(Stored::Conflict(self.topic.end));
        }
        let (mut count, mut end) = (0, 0);
        for output in &publication.outputs {
            let offset = *self.topic.ids.entry(id(output)).or_insert(self.topic.end);
            if offset == self.topic.end {
                self.topic.end += 1;
                self.read_item(output, offset)?;
            }
            (count, end) = (output.link.count, end.max(offset + 1));
        }
        // Only new items make a topic forget ids.
        if !is_repeat {
            self.topic.ids = self.topic.ids.split_off(&(self.topic.noted + 1, 0));
        }
        Ok(Stored::Upto { count, end })
    }

    pub(super) fn exported(&mut self, process: &mut Process, run: u64, stored: Stored) {
        let export = &mut process.export;
        if run != export.run {
            return;
        }
        export.is_publishing = false;
        match stored {
            Stored::Upto { count, end } => (export.sent, export.end) = (count, export.end.max(end)),
            Stored::Conflict(end) => (export.end, export.is_confirmed) = (end, false),
            Stored::TimedOut => self.fail_export(process),
        }
    }

    pub(super) fn noted(&mut self, process: &mut Process, run: u64, is_applied: bool) {
        if is_applied {
            self.later(process, NOTE_INTERVAL, Happening::MayNote(run));
        } else if run == process.export.run {
            self.fail_export(process);
        }
    }
}
