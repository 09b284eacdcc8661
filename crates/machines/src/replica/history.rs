//! Records a replica's entries in its history, and replays those of a restore.

use {
    super::{Place, Replica, View, command::Witness, skips::index_of},
    crate::{
        Entry, Error, HistoryPage, Reply, Retention, Since, Step, Stopped,
        history::{Head, Record},
        planted,
        tables::catch_loss,
    },
    bytes::Bytes,
};

impl Replica {
    /// Returns the entry that gives the history this member's retention. Only a leader changes an
    /// earlier one.
    pub(super) fn retention(&self, view: &View) -> Option<Entry> {
        let known = self.ledger.history.retention;
        let is_due = |own: &_| known.is_none_or(|known| known != *own && view.leads.is_some());
        view.retention.filter(is_due).map(Entry::Retain)
    }

    pub(super) fn retain(&mut self, retention: Retention, place: Place) {
        let ledger = &mut self.ledger;
        let last = Head {
            index: ledger.index - 1,
            hash: 0,
            time_ms: place.time_ms,
        };
        (ledger.history).retain(retention, last, self.program.is_some());
    }

    /// Drops the history, also from the copy for undoing and from the stored snapshot.
    pub(super) fn forget(&mut self) {
        self.ledger.history.forget();
        self.own.is_purging = true;
        self.own.compactions += 1;
    }

    /// Adds the entry after the history's head, in which the commands in `own.ran` have run.
    pub(super) fn record(&mut self, entry: &[u8], place: Place, is_paused: bool) {
        let ledger = &mut self.ledger;
        let (history, active) = (&mut ledger.history, ledger.versions.active());
        if history.retention.is_none() {
            return;
        }
        let head = history.head.after(entry, place);
        let skipped = self.undo.skipped().filter(|at| index_of(*at) == head.index);
        let record = Record {
            step: Step {
                head,
                previous: history.head.hash,
                term: place.term,
                entry: Bytes::copy_from_slice(entry),
                version: active.map_or(0, crate::Types::version),
                skipped,
                is_paused: is_paused || skipped.is_some(),
                pairs: ledger.exchange.counts(),
            },
            types: active.map_or(0, crate::Types::id),
            ran: core::mem::take(&mut self.own.ran),
        };
        history.push(&record, &self.own.shelf);
    }

    /// Applies the entries that a restore has taken from a backup location.
    pub(super) fn replay(
        &mut self,
        steps: &[Step],
        is_last: bool,
        witness: Witness<'_>,
    ) -> Result<Reply, Stopped> {
        for step in steps {
            if step.head.index != self.ledger.index + 1 {
                let what = "the restored history";
                return Err(Stopped::Format { what });
            }
            let own = &mut self.own;
            if own.replayed.end != step.head.index {
                own.replayed.start = step.head.index;
            }
            own.replayed.end = step.head.index + 1;
            // The command may abort the process.
            own.unwanted.extend(step.skipped);
            self.apply_logged(
                Entry::decode(&step.entry),
                &step.entry,
                step.place(),
                witness,
            )?;
        }
        if is_last {
            // The restored group's terms repeat those of the history, and must begin other eras.
            self.ledger.term = 0;
            self.own.compactions += 1;
            self.take_checkpoint()?;
        }
        Ok(Reply::Done)
    }

    /// Returns whether the current entry is one that a restore replays.
    pub(super) fn is_replayed(&self) -> bool {
        self.own.replayed.contains(&self.ledger.index) && !planted("trusts-restored-topics")
    }

    /// Runs `read`, which may meet a damaged file.
    pub(super) fn reading<T>(read: impl FnOnce() -> T) -> Result<T, Error> {
        catch_loss(read).ok_or_else(|| Error::Unavailable(super::DAMAGED.to_owned()))
    }

    /// Returns the first commands from `since` on, of one service or of all.
    pub fn history(&self, since: Since, sender: Option<&str>) -> Result<HistoryPage, Error> {
        self.serving()?;
        let history = &self.ledger.history;
        if !history.is_kept() {
            let why = "the machine keeps no history: that needs servers with data directories, \
                       outside a zone, and a `history_bytes` above 0";
            return Err(Error::Invalid(why.to_owned()));
        }
        Self::reading(|| history.page(since, sender))?
    }

    /// Returns about `max_bytes` of the entries from the index `first` on, or from the oldest that
    /// the history has.
    pub fn steps(&self, first: u64, max_bytes: usize) -> Result<Vec<Step>, Error> {
        self.serving()?;
        Self::reading(|| self.ledger.history.steps(first, max_bytes))
    }
}
