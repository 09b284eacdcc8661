//! Checks the replies to one map's clients against guarantees H1 to H3 of the parent module.
//!
//! Writes are issued one at a time, with increasing values. Each goes to [`SHARED`] or to a unique
//! key. A strong read must reflect every acknowledged write, with two exceptions. The oracle infers
//! these from the injected faults, without trusting the group's status:
//!
//! - The state is lost when the last process or directory that holds it is gone.
//! - The group may fork while a writer cannot reach the state. The check is then deferred until all
//!   members agree again: writes without a conflict must be there, and any loss must be reported.

use {
    super::{
        plan::{Role, State},
        program::{Content, Failure},
    },
    std::collections::{BTreeMap, BTreeSet},
};

/// The key that all writers overwrite.
pub(super) const SHARED: &str = "k";

/// The oracle's model of a member: a live process, or the data directory of a stopped one.
struct Member {
    role: Role,
    state: State,
    /// For each key, the highest value that the member has written or read. Empty if the member
    /// has never been online.
    held: Content,
}

#[derive(Default)]
pub(super) struct Oracle {
    members: BTreeMap<usize, Member>,
    sides: usize,
    /// The latest acknowledged value of each key.
    expected: Content,
    /// Writes with an unknown outcome, which may take effect at any time.
    unknown: BTreeSet<u64>,
    /// Writes that were rejected, or undone by a restore.
    forbidden: BTreeSet<u64>,
    /// Values that a reader still held after all voters had lost them. No voter may read such a
    /// value again, because it could only have come from a reader (guarantee H3).
    orphaned: BTreeSet<u64>,
    may_be_forked: bool,
    has_lost_voter: bool,
    has_restored: bool,
    /// The number of warnings about lost writes at the time when all members last agreed.
    reports: usize,
}

impl Oracle {
    pub(super) fn may_be_forked(&self) -> bool {
        self.may_be_forked
    }

    /// Returns whether a fork may be permanent. That is possible after a restore from backup,
    /// because a restored group never merges with the original.
    pub(super) fn may_stay_apart(&self) -> bool {
        self.may_be_forked && self.has_restored
    }

    pub(super) fn state(&self, member: usize) -> State {
        self.members
            .get(&member)
            .map_or(State::Down, |member| member.state)
    }

    pub(super) fn set_state(&mut self, member: usize, role: Role, state: State) {
        if state == State::Down && !role.is_durable {
            self.members.remove(&member);
            self.has_lost_voter |= role.votes;
        } else {
            let held = Content::new();
            self.members
                .entry(member)
                .or_insert(Member { role, state, held })
                .state = state;
        }
        if self.members.is_empty() {
            self.expected.clear();
            self.may_be_forked = false;
        }
        self.look_for_fork();
    }

    pub(super) fn partition(&mut self, sides: usize) {
        self.sides = sides;
        self.look_for_fork();
    }

    /// Returns the entries of `expected` that are absent or outdated in `content`.
    fn missing(&self, expected: &Content, content: &Content) -> Content {
        let mut missing = expected.clone();
        missing.retain(|key, value| {
            content
                .get(key)
                .is_none_or(|found| *found < *value && !self.unknown.contains(found))
        });
        missing
    }

    fn is_current(&self, member: &Member) -> bool {
        !member.held.is_empty() && self.missing(&self.expected, &member.held).is_empty()
    }

    fn look_for_fork(&mut self) {
        for side in 0..2 {
            let (mut near, mut far) = (Vec::new(), Vec::new());
            for (machine, member) in &self.members {
                let is_near = member.state == State::Running && (self.sides >> machine) & 1 == side;
                if is_near { &mut near } else { &mut far }.push(member);
            }
            if !near.iter().any(|member| member.role.votes) {
                continue;
            }
            let has_state = near.iter().any(|member| self.is_current(member));
            let has_voter = near
                .iter()
                .any(|member| member.role.votes && !member.held.is_empty());
            let mut rivals = far.iter().filter(|member| member.role.votes);
            self.may_be_forked |= match (has_voter, has_state) {
                (true, true) => false,
                // The voters on this side of the partition have only outdated state. They resume
                // from it, which forks the group, only if another voter is permanently gone.
                (true, false) => self.has_lost_voter,
                // On this side of the partition, only a reader has the current state, and a voter
                // without data will resume from it. That forks the group if an unreachable voter is
                // still alive.
                (false, true) => rivals.any(|member| member.state != State::Down),
                (false, false) => !self.expected.is_empty() || rivals.next().is_some(),
            };
            if !has_voter {
                self.orphaned.clear();
            }
        }
    }

    /// Records that all writers were wiped and that `member` was restored from `backup`.
    pub(super) fn restored(&mut self, member: usize, backup: &Content) {
        self.forbidden
            .extend(self.missing(&self.expected, backup).into_values());
        self.members
            .retain(|machine, other| *machine == member || !other.role.votes);
        for other in self.members.values_mut() {
            other.held.clear();
        }
        self.hold(member, backup);
        self.expected.clone_from(backup);
        self.has_restored = true;
    }

    fn hold(&mut self, member: usize, content: &Content) {
        let held = &mut self.members.get_mut(&member).expect("a member").held;
        for (key, value) in content {
            let highest = held.entry(key.clone()).or_default();
            *highest = (*highest).max(*value);
        }
    }

    pub(super) fn wrote(&mut self, member: usize, key: &str, value: u64, error: Option<&Failure>) {
        match error {
            None => {
                self.expected.insert(key.to_owned(), value);
                self.hold(member, &[(key.to_owned(), value)].into());
            }
            Some(error) if error.is_certain => self.forbidden.extend([value]),
            Some(_) => self.unknown.extend([value]),
        }
    }

    pub(super) fn read(&mut self, member: usize, content: &Content) {
        let votes = self.members[&member].role.votes;
        for value in content.values() {
            let is_back = self.forbidden.contains(value) && !self.may_stay_apart();
            assert!(
                !is_back,
                "H2: #{member} reads {value}, which was rejected or undone"
            );
            let is_from_reader = votes && self.orphaned.contains(value);
            assert!(
                !is_from_reader,
                "H3: #{member} reads {value}, which only readers held"
            );
        }
        if !self.may_be_forked {
            let missing = self.missing(&self.expected, content);
            let promise = if content.is_empty() { "H1" } else { "H2" };
            assert!(missing.is_empty(), "{promise}: #{member} lacks {missing:?}");
        }
        self.hold(member, content);
    }

    /// Records that `members` agree on `content`, and checks that no write was lost silently.
    /// `reports` is the number of warnings about lost writes so far.
    pub(super) fn agreed(&mut self, members: &[usize], content: &Content, reports: usize) {
        let absent = self
            .members
            .iter()
            .filter(|(machine, _)| !members.contains(machine));
        let absent: Vec<_> = absent.map(|(_, member)| member).collect();
        if absent.iter().any(|member| member.role.votes) {
            return;
        }
        for reader in &absent {
            self.orphaned
                .extend(self.missing(&reader.held, content).into_values());
        }
        if !absent.is_empty() {
            return;
        }
        for (machine, member) in &self.members {
            let lost = self.missing(&member.held, content);
            let is_silent = !lost.is_empty() && reports == self.reports;
            assert!(!is_silent, "H2: #{machine} silently lost {lost:?}");
            let must_carry = member.role.votes && !self.has_restored;
            let is_dropped = must_carry && lost.keys().any(|key| key != SHARED);
            assert!(
                !is_dropped,
                "H2: #{machine} lost {lost:?} without a conflict"
            );
        }
        for member in self.members.values_mut() {
            member.held.clone_from(content);
        }
        self.expected.clone_from(content);
        self.may_be_forked = false;
        self.reports = reports;
    }
}

mod tests {
    use super::*;

    const WRITER: Role = Role {
        votes: true,
        is_durable: false,
    };
    const READER: Role = Role {
        votes: false,
        is_durable: false,
    };

    fn shared(value: u64) -> Content {
        [(SHARED.to_owned(), value)].into()
    }

    /// Returns an oracle for this history: a writer writes the value 2, a reader reads it, and
    /// the writer then loses its data.
    fn replaced_beside(reader: State) -> Oracle {
        let mut oracle = Oracle::default();
        oracle.set_state(0, WRITER, State::Running);
        oracle.set_state(1, READER, State::Running);
        oracle.wrote(0, SHARED, 2, None);
        oracle.read(1, &shared(2));
        oracle.set_state(1, READER, reader);
        oracle.set_state(0, WRITER, State::Down);
        oracle.set_state(0, WRITER, State::Running);
        oracle
    }

    #[test]
    #[should_panic(expected = "H1")]
    fn an_empty_start_beside_a_reader_is_caught() {
        replaced_beside(State::Running).read(0, &Content::new());
    }

    #[test]
    #[should_panic(expected = "H2")]
    fn an_earlier_value_is_caught() {
        replaced_beside(State::Running).read(0, &shared(1));
    }

    #[test]
    #[should_panic(expected = "silently")]
    fn an_unreported_loss_is_caught() {
        replaced_beside(State::Paused).agreed(&[0, 1], &Content::new(), 0);
    }

    #[test]
    #[should_panic(expected = "H3")]
    fn a_write_by_a_reader_is_caught() {
        let mut oracle = replaced_beside(State::Paused);
        oracle.agreed(&[0], &Content::new(), 0);
        oracle.read(0, &shared(2));
    }
}
