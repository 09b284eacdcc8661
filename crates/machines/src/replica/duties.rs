//! What a member shows of its replica, and which entries it proposes without being asked.

#![allow(missing_docs, reason = "these items are hidden")]

use {
    super::Replica,
    crate::{
        Error, Pair, Pairs, Shard, Types,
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

/// The part of a replica's state on which its member's tasks wait.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The versions that have been active. The last one is.
    pub versions: Vec<Types>,
    /// The term of the latest entry, and its era.
    pub term: u64,
    pub era: u64,
    /// Whether the member has replayed everything from before its start, and has not stopped.
    pub is_current: bool,
    /// The index of a mark at which voters disagree without a majority.
    pub disputed: Option<u64>,
    pub has_topic: bool,
    /// The number of outputs so far, and of those that the replica holds.
    pub outputs: u64,
    pub held_outputs: u64,
    pub is_outbox_full: bool,
    pub pairs: Pairs,
    /// Grows whenever the member must replace its log by a snapshot.
    pub compactions: u64,
    /// Whether [`Replica::duties`] may return entries as time passes.
    pub is_busy: bool,
}

impl Status {
    /// Returns the active version, or why the member must not serve.
    pub fn serving(&self) -> Result<&Types, Error> {
        if let Some(index) = self.disputed.filter(|_| !planted("serves-disputed")) {
            return Err(Error::Unavailable(format!(
                "the members' digests differ at command {index}, and no majority agrees"
            )));
        }
        let active = self.versions.last();
        active
            .filter(|_| self.is_current || planted("serves-replays"))
            .ok_or_else(|| Error::Unavailable("the member is starting".to_owned()))
    }

    pub fn pair(&self, shard: u32) -> Pair {
        self.pairs.get(&shard).copied().unwrap_or_default()
    }

    /// Returns the era in which the leader's tasks run, if this member leads in `term`.
    pub fn era_of(&self, term: u64) -> Option<u64> {
        (self.term == term && self.serving().is_ok()).then_some(self.era)
    }
}

/// What a member knows about its group.
#[derive(Clone, Debug)]
pub struct View {
    /// The time since the member started.
    pub now: Duration,
    /// The term in which this member leads, if it does.
    pub leads: Option<u64>,
    pub voters: Vec<Digest>,
    /// Whether this member would store outputs in a topic.
    pub has_topic: bool,
    /// Whether the first shard has confirmed this build's number of shards, or this is the first.
    pub may_found: bool,
}

/// When this member last did what it does at intervals.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timers {
    unfounded_since: Option<Duration>,
    /// Indexed by [`Subject`].
    marked_at: [Option<Duration>; 2],
}

impl Replica {
    pub fn status(&self) -> Status {
        let (ledger, own) = (&self.ledger, &self.own);
        let needs_mark = |subject| ledger.audit.needs_mark(subject);
        Status {
            versions: ledger.versions.all().to_vec(),
            term: ledger.term,
            era: ledger.era,
            is_current: own.stated.is_some() && own.stopped.get().is_none(),
            disputed: ledger.audit.disputed(),
            has_topic: ledger.outbox.is_for_topic,
            outputs: ledger.outbox.count(),
            held_outputs: ledger.outbox.waiting() as u64,
            is_outbox_full: ledger.outbox.is_full(),
            pairs: Pairs::clone(&ledger.exchange.pairs),
            compactions: own.compactions,
            is_busy: self.program.is_none()
                || self.owes_statement()
                || needs_mark(Subject::Effects)
                || needs_mark(Subject::State)
                || own.digests.is_hashing(),
        }
    }

    /// Returns the number of entries that have been applied.
    pub const fn index(&self) -> u64 {
        self.ledger.index
    }

    fn owes_statement(&self) -> bool {
        let (versions, own) = (&self.ledger.versions, &self.own);
        // A statement of an earlier process can be committed after this one's.
        let is_replaced = versions
            .statement(&own.member)
            .is_some_and(|latest| latest.process != own.process);
        is_replaced || own.stated.is_none_or(|(_, roll)| roll < versions.roll())
    }

    /// Returns the entries that this member should propose now. Call this again once they have been
    /// applied or have failed, whenever the status or the leader changes, and at short intervals
    /// while the status is busy.
    pub fn duties(&self, view: &View, timers: &mut Timers) -> Vec<Entry> {
        let (ledger, era) = (&self.ledger, self.ledger.era);
        if self.own.stopped.get().is_some() {
            return Vec::new();
        }
        if self.owes_statement() {
            return vec![Entry::Statement(self.statement())];
        }
        let mut entries: Vec<_> = self.votes().collect();
        match view.leads {
            Some(term) if term != ledger.term => entries.push(Entry::Lead),
            Some(_) if view.has_topic != ledger.outbox.is_for_topic => {
                let is_topic = view.has_topic;
                entries.push(Entry::Destination { era, is_topic });
            }
            Some(_) => entries.extend(self.marks(view, timers)),
            None => {}
        }
        entries.extend(self.founding(view, timers));
        entries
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
        let parts = u32::try_from(self.own.digests.parts).unwrap_or(u32::MAX);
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
