//! Which entries a member proposes without being asked.

#![allow(missing_docs, reason = "these items are hidden")]

use {
    super::Replica,
    crate::{
        Retention, Shard,
        entry::{Entry, Statement, Subject},
        planted,
    },
    core::time::Duration,
    mosaik_primitives::Digest,
};

/// How long the first voters wait for the versions of the others.
const FOUNDING_PATIENCE: Duration = Duration::from_secs(5);
/// The shortest time between two marks of one subject.
const MARK_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two marks of the state, for each of its parts. Hashing one takes about 20 ns,
/// so that digests get the share of a processor that ADR 27 gives them.
const STATE_INTERVAL_PER_PART: Duration = Duration::from_micros(5);

/// What a member knows about its group.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The time since the member started.
    pub now: Duration,
    /// The member's clock, in Unix milliseconds.
    pub time_ms: u64,
    /// The term in which this member leads, if it does.
    pub leads: Option<u64>,
    pub voters: Vec<Digest>,
    /// The members to which this one is connected.
    pub peers: Vec<Digest>,
    /// The group's lineage, if the group runs on servers. There, only a restore changes it.
    pub lineage: Option<Digest>,
    /// Whether the program has given this member a task for the leader.
    pub has_tasks: bool,
    /// Whether this member would store outputs in a topic.
    pub has_topic: bool,
    /// Whether the first shard has confirmed this build's number of shards, or this is the first.
    pub may_found: bool,
    /// How much history this member's settings keep, if it has a place for any.
    pub retention: Option<Retention>,
}

/// When this member last did what it does at intervals.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timers {
    unfounded_since: Option<Duration>,
    /// Indexed by [`Subject`].
    marked_at: [Option<Duration>; 2],
}

impl Replica {
    pub(super) fn owes_statement(&self) -> bool {
        let (versions, own) = (&self.ledger.versions, &self.own);
        // A statement of an earlier process can be committed after this one's.
        let is_replaced = versions
            .statement(&own.member)
            .is_some_and(|latest| latest.process != own.process);
        is_replaced
            || !self.is_listed()
            || own.stated.is_none_or(|(_, roll)| roll < versions.roll())
    }

    /// Returns the entries that this member should propose now. Call this again once they have been
    /// applied or have failed, whenever the status or the leader changes, and at short intervals
    /// while the status is busy.
    pub fn duties(&self, view: &View, timers: &mut Timers) -> Vec<Entry> {
        let (ledger, era) = (&self.ledger, self.ledger.era);
        if self.own.stopped.get().is_some() || self.loss().is_some() {
            return Vec::new();
        }
        if let Some(paused) = &self.own.paused {
            return self.report(paused).into_iter().collect();
        }
        if self.owes_statement() {
            // The history begins before any member serves.
            let retention = self.retention(view).into_iter();
            return retention
                .chain([Entry::Statement(self.statement())])
                .collect();
        }
        let mut entries: Vec<_> = self.votes().collect();
        match view.leads {
            Some(term) if term != ledger.term => entries.push(Entry::Lead),
            Some(_) if view.has_topic != ledger.outbox.is_for_topic => {
                let is_topic = view.has_topic;
                entries.push(Entry::Destination { era, is_topic });
            }
            Some(_) => {
                entries.extend(self.retention(view));
                entries.extend(self.conversion());
                entries.extend(self.absences(view));
                entries.extend(self.resumption(view));
                entries.extend(self.marks(view, timers));
            }
            None => {}
        }
        if view.lineage.is_none()
            || view.lineage == ledger.lineage
            || planted("ticks-after-restore")
        {
            entries.extend(self.own_tick(view));
        }
        entries.extend(self.founding(view, timers));
        entries
    }

    /// Returns the entry that lets timers and tasks run, unless they may have run before a restore.
    fn resumption(&self, view: &View) -> Option<Entry> {
        let (ledger, lineage, has_tasks) = (&self.ledger, view.lineage?, view.has_tasks);
        let is_due = match ledger.lineage {
            None => true,
            Some(known) if known == lineage => has_tasks && !ledger.has_tasks,
            Some(_) => !ledger.has_tasks && ledger.schedule.len() == 0,
        };
        is_due.then_some(Entry::Resume {
            era: ledger.era,
            lineage,
            has_tasks,
        })
    }

    fn statement(&self) -> Statement {
        let (versions, own) = (&self.ledger.versions, &self.own);
        let newest = own.build.types.version();
        let is_news = versions
            .active()
            .is_none_or(|active| active.version() < newest);
        Statement {
            member: own.member,
            process: own.process,
            name: own.name.clone(),
            roll: versions.roll(),
            oldest: own.build.oldest,
            newest,
            types: is_news.then(|| own.build.types.clone()),
        }
    }

    /// The voter with the oldest build founds the machine, because only that one has the types of
    /// the highest version that all voters share.
    fn founding(&self, view: &View, timers: &mut Timers) -> Option<Entry> {
        if self.program.is_some() || !view.may_found || !view.voters.contains(&self.own.member) {
            timers.unfounded_since = None;
            return None;
        }
        let has_waited =
            view.now >= *timers.unfounded_since.get_or_insert(view.now) + FOUNDING_PATIENCE;
        let build = &self.own.build;
        let is_oldest = view.voters.iter().all(|voter| {
            let statement = self.ledger.versions.statement(voter);
            statement.map_or(has_waited, |theirs| theirs.newest >= build.types.version())
        });
        if !is_oldest && !planted("founds-at-own-version") {
            return None;
        }
        // `Build::of` has reported any error.
        let (types, state) = (build.types.clone(), build.initial_state().ok()?);
        Some(match self.own.shard {
            Shard { count: 1, .. } => Entry::Found { types, state },
            shard => Entry::FoundShard {
                types,
                state,
                shard,
            },
        })
    }

    fn marks(&self, view: &View, timers: &mut Timers) -> Vec<Entry> {
        let parts = u32::try_from(self.own.digests.size.parts).unwrap_or(u32::MAX);
        let intervals = [
            (Subject::Effects, MARK_INTERVAL),
            (
                Subject::State,
                MARK_INTERVAL.max(STATE_INTERVAL_PER_PART * parts),
            ),
        ];
        let mut marks = Vec::new();
        for (subject, interval) in intervals {
            let marked_at = &mut timers.marked_at[subject as usize];
            if self.ledger.audit.needs_mark(subject)
                && marked_at.is_none_or(|at| view.now >= at + interval)
            {
                *marked_at = Some(view.now);
                marks.push(Entry::Mark {
                    era: self.ledger.era,
                    subject,
                    voters: view.voters.clone(),
                });
            }
        }
        marks
    }
}
