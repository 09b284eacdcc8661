//! Decides when the members skip a command that has panicked (ADR 79).
//!
//! A member that panics *pauses*, and reports that in the log. One member is enough to confirm a
//! command to its caller, so a majority's reports are no ground for a skip. Only a process whose
//! statement the ledger has may serve. Once all that could have served since the command have
//! reported, nobody has seen an effect of that command or of any later entry. The last report then
//! skips the command, and voids the entries in between, whose proposers repeat them.

#![allow(missing_docs, reason = "these items are hidden")]

use {
    super::{Caller, Place, Replica, View, command::Witness},
    crate::{
        Entry, Skipped, Stopped,
        entry::{Failure, Process, process_of},
        panics::Panic,
        planted,
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::ids,
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet, VecDeque},
};

// These limits decide what is applied, so they are part of the stored format.
/// A command's position is its entry's index times this, plus the number of earlier commands there.
const POSITIONS_PER_ENTRY: u64 = 1_000_000;
const MAX_STATEMENTS: usize = 128;
const MAX_TRIALS: usize = 64;
const MAX_IDS: usize = 1_024;

pub(super) const fn first_position(index: u64) -> u64 {
    index.saturating_mul(POSITIONS_PER_ENTRY)
}

pub(super) const fn index_of(position: u64) -> u64 {
    position / POSITIONS_PER_ENTRY
}

/// A command that has been skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skip {
    pub position: u64,
    pub location: String,
    /// Only for operators.
    pub message: String,
    pub caller: Option<Caller>,
    /// When the command was skipped, in Unix milliseconds.
    pub time_ms: u64,
}

/// Why a member is paused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pause {
    pub position: u64,
    pub location: String,
    /// Only for operators.
    pub message: String,
    /// Whether the command is skipped once no report is missing. Otherwise an operator must act.
    pub has_caller: bool,
    /// The members whose reports are missing, with their names.
    pub missing: Vec<(Digest, String)>,
    /// The members of which any process has reported.
    pub reported: Vec<Digest>,
}

#[derive(Clone, Debug)]
pub(super) struct Paused {
    failure: Failure,
    /// Whether the member has not run the command, by the operator's order.
    is_ordered: bool,
}

impl Paused {
    pub(super) const fn position(&self) -> u64 {
        self.failure.position
    }
}

/// The first report about a command, and the processes that have reported.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Trial(Failure, BTreeSet<Process>);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Skips {
    pub(super) count: u64,
    pub(super) last: Option<Skip>,
    /// The members that must not serve until their next statement.
    pub(super) absent: BTreeSet<Digest>,
    /// No command up to this index can be skipped. A member has voted on a digest that covers the
    /// command, or a skip has followed it.
    settled: u64,
    /// The latest statements, with their indices.
    statements: VecDeque<(u64, Process)>,
    /// By position.
    trials: BTreeMap<u64, Trial>,
    /// The ids of skipped commands, with the times at which they expire.
    ids: VecDeque<(u128, u64, Skipped)>,
}

impl Skips {
    pub(super) fn note_statement(&mut self, process: Process, index: u64) {
        self.absent.remove(&process.0);
        if self.statements.len() == MAX_STATEMENTS {
            self.statements.pop_front();
        }
        self.statements.push_back((index, process));
    }

    pub(super) fn settle(&mut self, index: u64) {
        self.settled = self.settled.max(index);
        let settled = self.settled;
        self.trials
            .retain(|position, _| index_of(*position) > settled);
    }

    pub(super) fn of_id(&self, id: u128, now_ms: u64) -> Option<&Skipped> {
        let ids = self.ids.iter().rev();
        let mut live = ids.take_while(|(_, expiry, _)| now_ms < *expiry);
        let (_, _, skipped) = live.find(|(known, ..)| *known == id)?;
        (!planted("forgets-skipped-ids")).then_some(skipped)
    }

    pub(super) fn remember_id(&mut self, id: u128, skipped: Skipped, now_ms: u64) {
        if self.ids.len() == MAX_IDS {
            self.ids.pop_front();
        }
        self.ids.push_back((id, ids::expiry(now_ms), skipped));
    }

    fn has_reported(&self, position: u64, process: &Process) -> bool {
        let trial = self.trials.get(&position);
        trial.is_some_and(|Trial(_, reported)| reported.contains(process))
    }

    /// Returns the processes that may have shown an effect of a command.
    fn unreported(&self, failure: &Failure) -> BTreeSet<Process> {
        let index = index_of(failure.position);
        let statements = self.statements.iter();
        let since = statements.filter(|(at, _)| *at > index && !planted("ignores-new-processes"));
        let all = since.map(|(_, process)| process).chain(&failure.serving);
        all.filter(|process| !self.has_reported(failure.position, process))
            .copied()
            .collect()
    }

    fn is_unseen(&self, failure: &Failure) -> bool {
        let has_all_statements = self.statements.len() < MAX_STATEMENTS
            || self.statements[0].0 < index_of(failure.position);
        let tolerated = failure.serving.len() / 2 * usize::from(planted("skips-by-majority"));
        has_all_statements && self.unreported(failure).len() <= tolerated
    }
}

impl Replica {
    /// Returns the number of skipped commands, and the caller of the latest one.
    pub fn skips(&self) -> (u64, Option<&Caller>) {
        let Skips { count, last, .. } = &self.ledger.skips;
        (*count, last.as_ref().and_then(|skip| skip.caller.as_ref()))
    }

    /// Returns the processes that may serve.
    fn serving_processes(&self) -> impl Iterator<Item = Process> {
        let absent = &self.ledger.skips.absent;
        let stated = self.ledger.versions.processes();
        stated.filter(|(member, _)| !absent.contains(member))
    }

    /// Returns whether a skip would wait for this member's report.
    pub(super) fn is_listed(&self) -> bool {
        let (ledger, member) = (&self.ledger, &self.own.member);
        ledger.versions.statement(member).is_some() && !ledger.skips.absent.contains(member)
    }

    /// Returns the leader's entry about the members that it cannot reach, whose reports would be missing.
    pub(super) fn absences(&self, view: &View) -> Option<Entry> {
        let members = self.serving_processes().map(|(member, _)| member);
        let is_absent =
            |member: &Digest| *member != self.own.member && !view.peers.contains(member);
        let members: Vec<_> = members.filter(is_absent).collect();
        (!members.is_empty()).then_some(Entry::Absent(members))
    }

    /// Pauses at a command, which has not run if there is no `panic`.
    pub(super) fn pause(&mut self, position: u64, has_caller: bool, panic: Option<Panic>) {
        let (shard, is_ordered) = (self.ledger.shard.index, panic.is_none());
        let panic = panic.unwrap_or_else(by_order);
        if !is_ordered {
            let Panic { location, message } = &panic;
            tracing::error!(
                shard,
                position,
                location,
                ?message,
                "a command has panicked"
            );
        }
        let failure = Failure {
            position,
            serving: self.serving_processes().collect(),
            has_caller: has_caller || planted("skips-without-caller"),
            panic,
        };
        self.own.paused = Some(Paused {
            failure,
            is_ordered,
        });
    }

    pub(super) fn describe_pause(&self) -> Option<Pause> {
        let failure = &self.own.paused.as_ref()?.failure;
        let named = |(member, _): Process| {
            let statement = self.ledger.versions.statement(&member);
            let name = statement.map_or("", |statement| &statement.name);
            let name = format!("{} ({})", name.escape_debug(), member.short());
            (member, name)
        };
        let missing = self.ledger.skips.unreported(failure).into_iter();
        let missing: BTreeMap<_, _> = missing.map(named).collect();
        let trial = self.ledger.skips.trials.get(&failure.position);
        let reported = trial.into_iter().flat_map(|Trial(_, reported)| reported);
        Some(Pause {
            reported: reported.map(|(member, _)| *member).collect(),
            position: failure.position,
            location: failure.panic.location.clone(),
            message: failure.panic.message.clone(),
            has_caller: failure.has_caller,
            missing: missing.into_iter().collect(),
        })
    }

    /// Returns what a paused member has yet to propose.
    pub(super) fn report(&self, paused: &Paused) -> Option<Entry> {
        let (skips, era, position) = (&self.ledger.skips, self.ledger.era, paused.position());
        let process = process_of(self.own.member, self.own.process);
        if index_of(position) <= skips.settled {
            None
        } else if paused.is_ordered {
            Some(Entry::Skip { era, position })
        } else {
            (!skips.has_reported(position, &process)).then(|| Entry::Panicked {
                era,
                process,
                failure: Box::new(paused.failure.clone()),
            })
        }
    }

    pub(super) fn note_report(
        &mut self,
        process: Process,
        failure: Failure,
        place: Place,
        witness: Witness<'_>,
    ) -> Result<(), Stopped> {
        let (skips, position) = (&mut self.ledger.skips, failure.position);
        if index_of(position) <= skips.settled {
            return Ok(());
        }
        if skips.trials.len() == MAX_TRIALS {
            skips.trials.pop_first();
        }
        let trial = skips.trials.entry(position);
        let Trial(first, reported) = trial.or_insert(Trial(failure, BTreeSet::new()));
        reported.insert(process);
        let first = first.clone();
        if first.has_caller && skips.is_unseen(&first) {
            return self.skip(position, first.panic, place, witness);
        }
        Ok(())
    }

    pub(super) fn skip_by_order(
        &mut self,
        position: u64,
        place: Place,
        witness: Witness<'_>,
    ) -> Result<(), Stopped> {
        let skips = &self.ledger.skips;
        if index_of(position) <= skips.settled && !planted("skips-settled-commands") {
            return Ok(());
        }
        let trial = skips.trials.get(&position);
        let panic = trial.map_or_else(by_order, |Trial(first, _)| first.panic.clone());
        self.skip(position, panic, place, witness)
    }

    fn skip(
        &mut self,
        position: u64,
        Panic { location, message }: Panic,
        place: Place,
        witness: Witness<'_>,
    ) -> Result<(), Stopped> {
        let skip = Skip {
            position,
            location,
            message,
            caller: None,
            time_ms: place.time_ms,
        };
        let skip = self.go_back_to(skip, witness)?;
        let (ledger, shard) = (&mut self.ledger, self.own.shard.index);
        tracing::warn!(shard, position, skip.location, "a command was skipped");
        ledger.skips.settle(ledger.index);
        ledger.skips.count += 1;
        ledger.skips.last = Some(skip);
        ledger.audit.note_change(position);
        // A snapshot spares each restart the panic. Without servers, it would keep forks apart.
        self.own.compactions += u64::from(ledger.lineage.is_some());
        self.take_checkpoint()
    }
}

fn by_order() -> Panic {
    Panic {
        location: "an operator's request".to_owned(),
        message: "an operator has asked to skip the command".to_owned(),
    }
}
