//! Starts a new lineage from the end of this member's log.
//!
//! This happens in three cases: an operator requests it, the `continuation` module decides to go on
//! without a lost majority, or this lineage was sealed for a merge that no winner accepts. The new
//! lineage inherits the log, the command indices and the deduplication window, and treats the whole
//! log as committed. It starts with one voter.

use crate::consensus::{
    ancestry::Branch,
    core::{Core, Role},
    entry::{Entry, EntryBody, Recovery},
    ids::Lineage,
    input::{Event, Output, Outputs},
    lineage::guarded::Attempt,
};

impl Core {
    /// Handles an operator's request to continue without the lost majority.
    pub(crate) fn recover(&mut self, out: &mut Outputs) {
        if self.is_observer() || self.damage.has_conflict() {
            return;
        }
        if self.lineage().is_none()
            && let Some(lineage) = self.lineage_to_copy()
        {
            self.adopt_lineage(lineage, out);
            self.track_leader();
        }
        if self.config.guarded {
            return self.on_order(out);
        }
        let must_copy = self.better_copy().is_some() || self.log.last_index().is_zero();
        let is_stalled = self.lineages.stall.is_some();
        match (&mut self.role, &mut self.lineages.leaderless) {
            (Role::Fresh(fresh), _) => fresh.recovering = is_stalled,
            (Role::Leader(_) | Role::Stopped, _) => self.lineages.gathering = None,
            (_, Some(state)) if must_copy => state.recovering = true,
            _ => self.continue_alone(false, out),
        }
    }

    /// Starts the new lineage. `complete` means that this member's log has every committed entry.
    pub(crate) fn continue_alone(&mut self, complete: bool, out: &mut Outputs) {
        if self.lineage().is_none() || self.log.last_index().is_zero() {
            return;
        }
        self.end_abstention();
        let (parent, survivor) = (self.lineage(), self.me());
        let last = self.log.last();
        let nonce = self.rng.next().to_le_bytes();
        let parts: [&[u8]; 5] = [
            b"mosaik consensus recovery",
            &parent.0,
            &survivor.peer.0,
            &survivor.incarnation.to_le_bytes(),
            &nonce,
        ];
        let lineage = Lineage(*mosaik_primitives::Digest::from_parts(&parts).as_bytes());
        let tip = Branch {
            complete,
            ..self.tip()
        };
        // If commands may have been lost, advance the term to the next epoch, which raises the
        // fencing tokens of locks.
        let hard = self.storing.change();
        hard.lineage = lineage;
        hard.term = if complete {
            hard.term.next()
        } else {
            hard.term.next_epoch()
        };
        let history = &mut hard.history;
        history.outvotes = None;
        history.former.clear();
        history.ancestry = history.ancestry.continued_from(tip);
        if let time @ 1.. = core::mem::take(&mut history.restored_at) {
            history.ancestry.generation = time.max(history.ancestry.generation.saturating_add(1));
        }
        hard.vote = Some(survivor);
        hard.continued = Some((last.index.next(), parent));
        self.storing.drop_held();
        self.append_recovery();
        self.lineages.foreign.clear();
        self.fetches.give_up(|_| true);
        self.role = Role::Follower;
        self.lineages.leaderless = None;
        self.lineages.gathering = None;
        self.installing = None;
        self.lineages.attempt = Attempt::default();
        self.reads.change_lineage();
        out.push(Output::Event(Event::Continued {
            from: parent,
            into: lineage,
            complete,
        }));
        out.push(Output::Event(Event::Lineage(lineage)));
        self.announce_membership(out);
        self.campaign(false, out);
    }

    /// Appends the `Recovery` entry if this member started its lineage by continuing an earlier
    /// one, and the log does not have that entry yet.
    pub(crate) fn append_recovery(&mut self) {
        let hard = self.storing.hard();
        let Some((index, parent)) = hard.continued else {
            return;
        };
        if self.log.last_index() >= index {
            return;
        }
        let body = EntryBody::Recovery(Recovery {
            parent,
            lineage: hard.lineage,
            survivor: hard.member,
        });
        let entry = Entry {
            index: self.log.last_index().next(),
            term: hard.term,
            body: body.encode(),
        };
        self.log.append(entry.clone(), &body);
        self.storing.append(entry);
    }
}
