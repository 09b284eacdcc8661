//! Going on alone, in a new lineage that starts where this member's log ends.
//!
//! This happens at an operator's request, on the grounds in `continuation`, and for a sealed lineage
//! that nobody takes in. The new lineage shares the old one's past, the numbering of its commands
//! and the operations known to be applied, and treats this member's whole log as committed. It
//! starts with one voter.

use super::{
    ancestry::Branch,
    core::{Core, Role},
    entry::{Entry, EntryBody, Recovery},
    ids::Lineage,
    input::{Event, Output, Outputs},
};

impl Core {
    /// An operator says that the majority is lost for good.
    pub(super) fn recover(&mut self, out: &mut Outputs) {
        if self.is_observer() {
            return;
        }
        if self.lineage().is_none()
            && let Some(lineage) = self.lineage_to_copy()
        {
            self.adopt_lineage(lineage, out);
            self.track_leader();
        }
        let must_copy = self.better_copy().is_some() || self.log.last_index().is_zero();
        let is_stalled = self.stall.is_some();
        match (&mut self.role, &mut self.leaderless) {
            (Role::Fresh(fresh), _) => fresh.recovering = is_stalled,
            (Role::Leader(_) | Role::Stopped, _) => self.gathering = None,
            (_, Some(state)) if must_copy => state.recovering = true,
            _ => self.go_on_alone(false, out),
        }
    }

    /// Begins the new lineage. `complete`: the old one has committed nothing that this log lacks.
    pub(super) fn go_on_alone(&mut self, complete: bool, out: &mut Outputs) {
        if self.lineage().is_none() || self.log.last_index().is_zero() {
            return;
        }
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
        // Earlier versions know no epochs, and would derive other fencing tokens from the same log.
        let knows_epochs = self
            .survey
            .reports
            .values()
            .all(|report| report.hello.profile.is_some());
        let hard = self.storing.change();
        hard.lineage = lineage;
        hard.term = if complete || !knows_epochs {
            hard.term.next()
        } else {
            hard.term.next_epoch()
        };
        let history = &mut hard.history;
        history.outvotes = None;
        history.ancestry = history.ancestry.continued_from(tip);
        if let time @ 1.. = core::mem::take(&mut history.restored_at) {
            history.ancestry.generation = time.max(history.ancestry.generation.saturating_add(1));
        }
        hard.vote = Some(survivor);
        hard.continued = Some((last.index.next(), parent));
        self.storing.drop_held();
        self.append_recovery();
        self.foreign.clear();
        self.fetches.give_up(|_| true);
        self.role = Role::Follower;
        self.leaderless = None;
        self.gathering = None;
        self.installing = None;
        self.reads.change_lineage();
        out.push(Output::Event(Event::Continued {
            from: parent,
            into: lineage,
            complete,
        }));
        out.push(Output::Event(Event::Lineage(lineage)));
        self.announce_membership(out);
        self.stand(false, out);
    }

    /// The first entry of the new lineage, unless the log has it.
    pub(super) fn append_recovery(&mut self) {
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
