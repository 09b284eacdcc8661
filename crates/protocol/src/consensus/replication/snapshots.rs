//! Snapshot metadata, log compaction and snapshot installation.

use crate::consensus::{
    core::{Core, Role, violation},
    ids::{LogIndex, Member, Position},
    input::{Output, Outputs},
    mutants::mutant,
    replication::{
        apply::Applying,
        log::{Log, Mark},
    },
    state::SnapshotMeta,
    window::Window,
};

impl Core {
    /// Returns the metadata for a snapshot at the applied index `at`.
    ///
    /// Returns `None` if nothing is applied, if `at` is not the index last reported as applied, or
    /// during a merge in which this member must resubmit its log to the winning side.
    pub fn snapshot_meta(&self, at: LogIndex) -> Option<SnapshotMeta> {
        if at != self.applying.applied() || at.is_zero() || self.is_giving_way() {
            return None;
        }
        let mark = self.log.mark(at)?;
        let window = if mutant!("window-dropped") {
            Window::default()
        } else {
            self.log.window().as_of(mark.commands)
        };
        Some(SnapshotMeta {
            last: mark.at,
            commands: mark.commands,
            time: mark.time,
            // This membership is committed, so record any voter replacement in it as finished.
            membership: self.log.membership_at(at)?.settled(),
            window,
        })
    }

    pub(crate) fn on_snapshot_taken(&mut self, meta: SnapshotMeta, upto: LogIndex) {
        let newer = self
            .snapshot
            .as_ref()
            .is_none_or(|old| old.last.index < meta.last.index);
        if !newer || meta.last.index > self.applying.applied() {
            return;
        }
        if self.is_giving_way() {
            // Do not compact, because this member lost a merge and must resubmit its whole log.
            // Record the snapshot anyway: it has replaced the previous snapshot on disk, so this
            // member needs it if the merge is abandoned.
            self.snapshot = Some(Box::new(meta));
            return;
        }
        // After compaction, the log must know how many commands precede its first entry. That
        // count is known only at cached entries and at snapshots, so compact up to one of those.
        let cut = if upto >= meta.last.index {
            Some(Mark::of(&meta))
        } else {
            let earlier = self.snapshot.as_deref().map(Mark::of);
            self.log
                .mark(upto)
                .or(earlier.filter(|earlier| earlier.at.index <= upto))
        };
        self.snapshot = Some(Box::new(meta));
        if let Some(cut) = cut
            && cut.at.index > self.log.base().at.index
        {
            self.log.compact(cut);
            self.storing.compact(cut.at.index);
        }
    }

    pub(crate) fn on_snapshot(&mut self, from: Member, meta: Box<SnapshotMeta>, out: &mut Outputs) {
        self.following.quiet = false;
        let last = meta.last;
        let stale = last.index <= self.commit && !mutant!("snapshot-over-newer");
        if last.term > self.storing.hard().term
            || meta.membership.voters().is_empty()
            || last.index.0.max(meta.commands.0) > u64::MAX / 4
        {
            violation(from.peer, "offered an invalid snapshot", out);
        } else if self.following.leader == Some(from) && self.contradicts_commit(last) {
            self.on_conflict(from, last.index, out);
        } else if stale || self.log.term(last.index) == Some(last.term) {
            // This member's log already has every entry that the snapshot covers. Commit those
            // entries instead of fetching the snapshot.
            self.commit_to(last.index, out);
            self.following.matched = self.following.matched.max(last.index);
            self.following.ack_due = true;
        } else if self
            .installing
            .as_ref()
            .is_none_or(|other| other.last.index < last.index)
        {
            self.installing = Some(meta.clone());
            out.push(Output::FetchSnapshot { meta, source: from });
        }
    }

    pub(crate) fn on_snapshot_installed(&mut self, position: Position, out: &mut Outputs) {
        let wanted = self.wants_snapshot(position);
        let Some(meta) = self.installing.take_if(|meta| meta.last == position) else {
            return;
        };
        if !wanted {
            return;
        }
        if self.log.term(position.index) == Some(position.term) {
            // Keep the entries after the snapshot, because they may have been acknowledged.
            self.commit = self.commit.max(position.index);
        } else {
            self.log = Log::after(&meta);
            self.storing.reset(position);
            self.fetches.give_up(|_| true);
            self.commit = position.index;
            self.following.matched = position.index;
        }
        self.storing.note_commit(self.commit);
        self.applying = Applying::after(&meta);
        self.snapshot = Some(meta);
        self.announce_membership(out);
        self.following.matched = self.following.matched.max(position.index);
        self.following.ack_due = true;
    }

    pub(crate) fn on_snapshot_failed(&mut self, position: Position) {
        // Abandon this snapshot without retrying. The leader offers it again after a timeout.
        self.installing.take_if(|meta| meta.last == position);
    }

    /// Returns whether the requested snapshot should still be installed. Returns `false` once the
    /// commit index has reached `position`, and while this member leads or resubmits its log.
    ///
    /// [`Input::SnapshotInstalled`] is ignored for an unwanted snapshot, so the entries that it
    /// covers are still emitted. The driver must either call this right before replacing the state,
    /// or skip commands that the state already includes.
    ///
    /// [`Input::SnapshotInstalled`]: crate::consensus::Input::SnapshotInstalled
    pub fn wants_snapshot(&self, position: Position) -> bool {
        let follows = !matches!(self.role, Role::Retired(_) | Role::Leader(_));
        let fetched = self.installing.as_ref();
        follows
            && fetched.is_some_and(|meta| meta.last == position)
            && (position.index > self.commit || mutant!("snapshot-over-newer"))
    }
}
