//! Records client operations and checks that they are linearizable.

use {
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

/// An operation id, unique across all processes and restarts.
pub(crate) type Id = u64;

/// An operation on one register. Each returns the previous value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Call {
    Swap(u64),
    /// Compare-and-swap: `(expected, new)`.
    Replace(u64, u64),
    Read,
}

impl Call {
    /// Returns the register's new value, given its current `value`.
    pub(crate) const fn after(self, value: u64) -> u64 {
        match self {
            Self::Swap(new) => new,
            Self::Replace(expected, new) if expected == value => new,
            Self::Replace(..) | Self::Read => value,
        }
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Note {
    Invoked {
        id: Id,
        at: u64,
        key: usize,
        call: Call,
    },
    /// The operation succeeded. `value` is the register's previous value, if known. For a
    /// write, `index` is the log index of its command. For a read, it is the index of the last
    /// command that had been applied when the register was read.
    Completed {
        id: Id,
        at: u64,
        value: Option<u64>,
        index: u64,
    },
    /// The operation failed and certainly had no effect.
    Refused { id: Id },
}

#[derive(Clone, Copy, Debug)]
struct Operation {
    asked: u64,
    key: usize,
    call: Call,
    /// The fields `at`, `value` and `index` of `Note::Completed`, once the operation has succeeded.
    told: Option<(u64, Option<u64>, u64)>,
    refused: bool,
}

#[derive(Debug, Default)]
pub(crate) struct History(BTreeMap<Id, Operation>);

impl History {
    pub(crate) fn of(notes: impl IntoIterator<Item = Note>) -> Self {
        let mut history = Self::default();
        for note in notes {
            history.note(note);
        }
        history
    }

    fn note(&mut self, note: Note) {
        match note {
            Note::Invoked { id, at, key, call } => {
                let operation = Operation {
                    asked: at,
                    key,
                    call,
                    told: None,
                    refused: false,
                };
                let known = self.0.insert(id, operation);
                assert!(known.is_none(), "operation {id} was asked twice");
            }
            Note::Completed {
                id,
                at,
                value,
                index,
            } => {
                let operation = self.0.get_mut(&id).expect("it was asked");
                operation.told = Some((at, value, index));
            }
            Note::Refused { id } => {
                self.0.get_mut(&id).expect("it was asked").refused = true;
            }
        }
    }

    /// Counts all operations.
    pub(crate) fn asked(&self) -> usize {
        self.0.len()
    }

    /// Counts the successful operations.
    pub(crate) fn told(&self) -> usize {
        let told = self.0.values().filter(|operation| operation.told.is_some());
        told.count()
    }

    /// Checks the history against `held`, the commands that the group applied, in order.
    pub(crate) fn check(&self, held: &[Id]) {
        let unique: BTreeSet<_> = held.iter().collect();
        assert_eq!(unique.len(), held.len(), "a command was applied twice");
        let numbers: BTreeMap<Id, u64> = held.iter().copied().zip(1..).collect();
        let mut order: Vec<(u64, u64, Id)> = Vec::new();
        for (id, operation) in &self.0 {
            let number = numbers.get(id).copied();
            assert!(
                number.is_none() || !operation.refused,
                "operation {id} was refused, and is there: {operation:?}"
            );
            match (operation.call, operation.told, number) {
                (Call::Read, Some((.., index)), _) => order.push((index, operation.asked, *id)),
                (Call::Read, None, _) | (_, None, None) => {}
                (_, Some((.., index)), number) => {
                    let there = number == Some(index);
                    assert!(
                        there,
                        "acknowledged at {index}, found at {number:?}: {operation:?}"
                    );
                    order.push((index, 0, *id));
                }
                (_, None, Some(number)) => order.push((number, 0, *id)),
            }
        }
        order.sort_unstable();
        self.explain(&order);
    }

    /// Asserts that running the operations in `order` gives the results that the clients saw, and
    /// that no operation comes before one that completed before it began. `order` lists the writes
    /// in log order, with each read placed after the last write that it observed.
    fn explain(&self, order: &[(u64, u64, Id)]) {
        let mut values: BTreeMap<usize, u64> = BTreeMap::new();
        let mut latest = (0, 0);
        for (_, _, id) in order {
            let operation = &self.0[id];
            let value = values.entry(operation.key).or_default();
            if let Some((at, told, _)) = operation.told {
                assert!(
                    told.is_none_or(|told| told == *value),
                    "operation {id} did not see {value}: {operation:?}"
                );
                assert!(
                    at >= latest.0,
                    "operation {id} ended at {at}, before {} began, and comes after it: \
                     {operation:?}",
                    latest.1
                );
            }
            latest = latest.max((operation.asked, *id));
            *value = operation.call.after(*value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn asked(id: Id, at: u64, call: Call) -> Note {
        let key = 0;
        Note::Invoked { id, at, key, call }
    }

    const fn told(id: Id, at: u64, value: u64, index: u64) -> Note {
        let value = Some(value);
        Note::Completed {
            id,
            at,
            value,
            index,
        }
    }

    /// Returns whether the checker accepts writing 7 and then reading `read` at log index `index`.
    fn check(read: u64, index: u64, held: &[Id]) -> bool {
        let notes = [
            asked(1, 10, Call::Swap(7)),
            told(1, 20, 0, 1),
            asked(2, 30, Call::Read),
            told(2, 40, read, index),
        ];
        let history = History::of(notes);
        let check = std::panic::AssertUnwindSafe(|| history.check(held));
        std::panic::catch_unwind(check).is_ok()
    }

    #[test]
    fn checker_detects_inconsistent_histories() {
        assert!(check(7, 1, &[1]));
        assert!(!check(0, 1, &[1]), "a read that does not see the write");
        assert!(!check(0, 0, &[1]), "a stale read");
        assert!(!check(7, 1, &[]), "a lost write");
        assert!(!check(7, 1, &[9, 1]), "a write that moved");
        assert!(!check(7, 1, &[1, 1]), "a write that was applied twice");
    }
}
