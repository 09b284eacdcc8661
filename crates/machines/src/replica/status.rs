//! [`Status`]: what a member shows of its replica.

#![allow(missing_docs, reason = "these items are hidden")]

use {
    super::{Pause, Replica, Skip, outputs::OWN},
    crate::{Backlog, Error, Pair, Pairs, Types, entry::Subject, planted, tables::Rows},
    mosaik_primitives::Digest,
    std::{collections::BTreeMap, sync::Arc},
};

/// The part of a replica's state on which its member's tasks wait.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The versions that have been active. The last one is.
    pub versions: Vec<Types>,
    /// The term of the latest entry, and its era.
    pub term: u64,
    pub era: u64,
    /// Whether the member has replayed everything from before its start or its absence, and has
    /// neither stopped nor paused.
    pub is_current: bool,
    /// The index of a mark at which voters disagree without a majority.
    pub disputed: Option<u64>,
    pub pause: Option<Pause>,
    /// The number of skipped commands, and the latest one.
    pub skips: u64,
    pub last_skip: Option<Skip>,
    pub has_topic: bool,
    /// The number of outputs so far, and of those that the replica holds.
    pub outputs: u64,
    pub held_outputs: u64,
    /// The named outputs, for each name that has had one.
    pub named: Arc<BTreeMap<String, Backlog>>,
    /// Whether any topic is so far behind that all commands wait.
    pub is_outbox_full: bool,
    pub pairs: Pairs,
    pub timers: u64,
    /// When the earliest timer is due in Unix milliseconds, unless timers are waiting for room.
    pub next_timer_ms: Option<u64>,
    /// The index of the latest tick.
    pub tick: u64,
    /// By how much this member's clock is ahead of most others, if a timer has shown that to be
    /// more than a second in either direction.
    pub clock_offset_ms: Option<i64>,
    /// The lineage in which timers and leaders' tasks may run, and whether there are such tasks.
    pub lineage: Option<Digest>,
    pub has_tasks: bool,
    /// The approximate size of the tables, and of the other state when that was last hashed.
    pub state_bytes: u64,
    /// Why the tables cannot be read.
    pub loss: Option<String>,
    /// Why their files cannot be written, and whether the member refuses commands for that.
    pub write_failure: Option<(bool, String)>,
    /// Whether files with purged rows are still in use.
    pub is_purging: bool,
    /// Grows while a migration's rows are being converted.
    pub conversion_steps: u64,
    /// Grows whenever the member must replace its log by a snapshot.
    pub compactions: u64,
    /// Whether [`Replica::duties`] may return entries as time passes, apart from ticks.
    pub is_busy: bool,
}

pub(crate) const DAMAGED: &str = "a table's file cannot be read; see `mosaik inspect`";

/// Returns the active version, or why a member in this condition must not serve.
fn serving(
    versions: &[Types],
    is_current: bool,
    disputed: Option<u64>,
    is_paused: bool,
    is_lost: bool,
) -> Result<&Types, Error> {
    let why = if is_lost {
        DAMAGED.to_owned()
    } else if is_paused {
        "the machine is paused at a command that has panicked; see `mosaik inspect`".to_owned()
    } else if let Some(index) = disputed.filter(|_| !planted("serves-disputed")) {
        format!("the members' digests differ at command {index}, and no majority agrees")
    } else if let Some(active) = versions.last()
        && (is_current || planted("serves-replays"))
    {
        return Ok(active);
    } else {
        "the member is starting".to_owned()
    };
    Err(Error::Unavailable(why))
}

impl Status {
    /// Returns the active version, or why the member must not serve.
    pub fn serving(&self) -> Result<&Types, Error> {
        let (is_paused, is_lost) = (self.pause.is_some(), self.loss.is_some());
        serving(
            &self.versions,
            self.is_current,
            self.disputed,
            is_paused,
            is_lost,
        )
    }

    pub fn pair(&self, shard: u32) -> Pair {
        self.pairs.get(&shard).copied().unwrap_or_default()
    }

    /// Returns the era in which the leader's tasks run, if this member leads in `term`.
    pub fn era_of(&self, term: u64) -> Option<u64> {
        (self.term == term && self.serving().is_ok()).then_some(self.era)
    }

    /// Returns whether timers or tasks wait for an operator, because the machine's state is from
    /// before the restore that has begun `lineage`.
    pub fn is_held(&self, lineage: Option<Digest>) -> bool {
        let is_restored = self.lineage.zip(lineage);
        is_restored.is_some_and(|(known, now)| known != now) && (self.has_tasks || self.timers > 0)
    }
}

impl Replica {
    pub(super) fn is_current(&self) -> bool {
        let own = &self.own;
        (own.stated.is_some() && self.is_listed() || own.is_offline)
            && own.paused.is_none()
            && own.stopped.get().is_none()
            && self.loss().is_none()
    }

    /// Returns the active version, or why the member must not serve.
    pub fn serving(&self) -> Result<&Types, Error> {
        let (ledger, is_paused) = (&self.ledger, self.own.paused.is_some());
        let (versions, disputed) = (ledger.versions.all(), ledger.audit.disputed());
        serving(
            versions,
            self.is_current(),
            disputed,
            is_paused,
            self.loss().is_some(),
        )
    }

    pub fn status(&self) -> Status {
        let (ledger, own) = (&self.ledger, &self.own);
        let needs_mark = |subject| ledger.audit.needs_mark(subject);
        let next_timer_ms = self.next_timer_ms();
        let offset = |due_ms| ledger.clocks.offset_ms(&own.member, due_ms);
        let (mut state_bytes, mut write_failure) = (own.digests.size.bytes, None);
        let (mut is_merging, mut is_purging) = (false, own.is_purging);
        self.each_table(|rows| {
            state_bytes += rows.bytes();
            is_merging |= rows.is_merging();
            is_purging |= rows.is_purging();
            let failure = rows.write_failure();
            let failure = failure.map(|(is_flush, why)| (is_flush, why.to_owned()));
            write_failure = write_failure.take().max(failure);
        });
        state_bytes -= ledger.history.tables().map(Rows::bytes).sum::<u64>();
        Status {
            versions: ledger.versions.all().to_vec(),
            term: ledger.term,
            era: ledger.era,
            is_current: self.is_current(),
            disputed: ledger.audit.disputed(),
            pause: self.describe_pause(),
            skips: ledger.skips.count,
            last_skip: ledger.skips.last.clone(),
            has_topic: ledger.outbox.is_for_topic,
            outputs: ledger.outbox.count(),
            held_outputs: ledger.outbox.waiting() as u64 + ledger.unsent.waiting(OWN),
            named: Arc::new(ledger.named.backlogs(&ledger.unsent)),
            is_outbox_full: ledger.lacks_room_for_outputs(),
            pairs: Pairs::clone(&ledger.exchange.pairs),
            timers: ledger.schedule.len(),
            next_timer_ms,
            tick: ledger.clocks.latest,
            clock_offset_ms: next_timer_ms.and_then(offset),
            lineage: ledger.lineage,
            has_tasks: ledger.has_tasks,
            state_bytes,
            loss: self.loss().map(str::to_owned),
            write_failure,
            is_purging,
            conversion_steps: own.conversion_steps,
            compactions: own.compactions,
            is_busy: match &own.paused {
                Some(paused) => self.report(paused).is_some(),
                None => {
                    self.program.is_none()
                        || is_merging
                        || self.conversions() > 0
                        || self.owes_statement()
                        || needs_mark(Subject::Effects)
                        || needs_mark(Subject::State)
                        || own.digests.is_hashing()
                }
            },
        }
    }

    /// Returns the number of entries that have been applied.
    pub const fn index(&self) -> u64 {
        self.ledger.index
    }
}
