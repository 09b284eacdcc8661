//! The ground truth for the invariants: the committed log of every lineage, assembled from the
//! entries that members applied.

use {
    crate::{disk::Image, machine::Command},
    mosaik_protocol::consensus::{
        CommittedEntry, Entry, EntryBody, Lineage, LogIndex, Member, Membership, Term,
    },
    std::{borrow::Cow, collections::BTreeMap},
};

/// One lineage's committed log.
#[derive(Clone, Debug, Default)]
pub struct Line {
    /// Every committed entry, from index 1.
    pub entries: Vec<CommittedEntry>,
    /// For each entry, the term in which a member first applied it. The entry was committed in
    /// that term or an earlier one.
    pub known_in: Vec<Term>,
    /// The tag of every committed command, in order.
    pub tags: Vec<u64>,
}

impl Line {
    /// The committed entry at `index`.
    pub fn entry(&self, index: LogIndex) -> Option<&CommittedEntry> {
        self.entries
            .get(usize::try_from(index.0.checked_sub(1)?).ok()?)
    }

    /// Returns the term in which a member first applied the entry at `index`.
    pub fn known_in(&self, index: LogIndex) -> Option<Term> {
        let at = usize::try_from(index.0.checked_sub(1)?).ok()?;
        self.known_in.get(at).copied()
    }

    /// The last index known to be committed.
    pub fn commit(&self) -> LogIndex {
        LogIndex(self.entries.len() as u64)
    }

    fn add(&mut self, applied: &CommittedEntry, term: Term) {
        self.entries.push(applied.clone());
        self.known_in.push(term);
        if let Ok(EntryBody::Commands(commands)) = applied.entry.decode() {
            let tags = commands.iter().map(|bytes| Command::decode(bytes).tag);
            self.tags.extend(tags);
        }
    }
}

/// The global record of a run: committed entries, votes, leaders and lost disks.
#[derive(Clone, Debug, Default)]
pub struct Chronicle {
    /// Every lineage in which anything was committed.
    pub lineages: BTreeMap<Lineage, Line>,
    /// For each lineage that began with the log of an earlier one, that earlier lineage.
    pub parents: BTreeMap<Lineage, Lineage>,
    /// The final disk content of each former member. It is kept because the votes and
    /// acknowledgements stored there still count towards past quorums.
    pub graves: BTreeMap<Member, Image>,
    /// The content that disks had just before they lost the end of their journal.
    pub undamaged: Vec<Image>,
    /// Every vote that was ever persisted, keyed by voter, lineage and term.
    pub votes: BTreeMap<(Member, Lineage, Term), Member>,
    /// The leader of each term.
    pub leaders: BTreeMap<(Lineage, Term), Member>,
}

impl Chronicle {
    /// Returns the committed log of `lineage`, if one was recorded.
    pub fn line(&self, lineage: Lineage) -> Option<&Line> {
        self.lineages.get(&lineage)
    }

    /// Returns the committed entries of `lineage`.
    pub fn entries(&self, lineage: Lineage) -> &[CommittedEntry] {
        self.line(lineage).map_or(&[], |line| &line.entries)
    }

    /// Returns the tags of the committed commands of `lineage`, in order.
    pub fn tags(&self, lineage: Lineage) -> &[u64] {
        self.line(lineage).map_or(&[], |line| &line.tags)
    }

    /// Records that the new lineage `into` continues `from`, inheriting its log up to `applied`.
    pub fn go_on(&mut self, from: Lineage, into: Lineage, applied: LogIndex) {
        let mut line = Line::default();
        for entry in self.entries(from) {
            if entry.entry.index <= applied {
                line.add(entry, entry.entry.term);
            }
        }
        self.lineages.insert(into, line);
        self.parents.insert(into, from);
    }

    /// Copies the committed entries of `from`, up to the index `applied`, to the recorded log
    /// of `into`. Returns whether the log of `into` begins with those entries afterwards.
    pub fn inherit(&mut self, from: Lineage, into: Lineage, applied: LogIndex) -> bool {
        let entries = self.entries(from).iter();
        let entries: Vec<_> = entries.take(applied.0 as usize).cloned().collect();
        for entry in &entries {
            self.note(into, entry, entry.entry.term);
        }
        self.line(into)
            .is_some_and(|line| line.entries.starts_with(&entries))
    }

    /// Returns whether `lineage` is `past` or a descendant of it.
    pub fn goes_on_from(&self, lineage: Lineage, past: Lineage) -> bool {
        core::iter::successors(Some(lineage), |at| self.parents.get(at).copied())
            .any(|at| at == past)
    }

    /// Appends `applied` to the log recorded for `lineage` if it is the next entry. `term` is the
    /// term in which a member applied it.
    pub fn note(&mut self, lineage: Lineage, applied: &CommittedEntry, term: Term) {
        let line = self.lineages.entry(lineage).or_default();
        if applied.entry.index == line.commit().next() {
            line.add(applied, term);
        }
    }
}

/// Returns the membership that `entry` establishes, if any.
pub fn membership_of(entry: &Entry) -> Option<Membership> {
    match entry.decode() {
        Ok(EntryBody::Membership(membership)) => Some(membership),
        Ok(EntryBody::Genesis(genesis)) => Some(genesis.membership),
        Ok(EntryBody::Recovery(recovery)) => {
            Membership::new(vec![recovery.survivor], vec![], vec![]).ok()
        }
        _ => None,
    }
}

/// Returns the latest membership stored on the disk `image`. A membership at or before the
/// snapshot's index is committed, so any voter replacement in it is returned as finished.
pub fn latest_membership(image: &Image) -> Option<Cow<'_, Membership>> {
    let snapshot = image.snapshot.as_ref().map(|snapshot| &snapshot.meta);
    match image.memberships.iter().next_back() {
        Some((at, membership)) => {
            let is_covered = snapshot.is_some_and(|meta| meta.last.index >= *at);
            Some(if is_covered {
                Cow::Owned(membership.settled())
            } else {
                Cow::Borrowed(membership)
            })
        }
        None => snapshot.map(|meta| Cow::Borrowed(&meta.membership)),
    }
}

/// Returns the newest membership on the disk `image`. Unlike [`latest_membership`], it leaves a
/// replacement of voters unfinished.
pub fn written_membership(image: &Image) -> Option<&Membership> {
    memberships(image, LogIndex(u64::MAX)).pop()
}

/// Returns the log's memberships, newest first, back to the one in force at `index`.
pub fn memberships(image: &Image, index: LogIndex) -> Vec<&Membership> {
    let mut found = Vec::new();
    for (at, membership) in image.memberships.iter().rev() {
        found.push(membership);
        if *at <= index {
            return found;
        }
    }
    if let Some(snapshot) = &image.snapshot {
        found.push(&snapshot.meta.membership);
    }
    found
}
