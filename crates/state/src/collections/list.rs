//! [`List`]: the state of vectors.

use {
    super::{
        Cx, ItemChange, Notes, State,
        item::{Item, Raw},
    },
    imbl::Vector,
    serde::{Deserialize, Serialize},
};

/// An operation on a vector. Add new variants last, as their order is part of the encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListOperation<'a> {
    Clear,
    PushBack(#[serde(borrow)] Raw<'a>),
    PushFront(#[serde(borrow)] Raw<'a>),
    Extend(#[serde(borrow)] Vec<Raw<'a>>),
    Insert(u64, #[serde(borrow)] Raw<'a>),
    Swap(u64, u64),
    PopBack,
    PopFront,
    Remove(u64),
    Truncate(u64),
}

#[derive(Clone, Debug, Default)]
pub struct List(pub Vector<Item>);

impl List {
    /// Inserts `item` at `index`, which must not exceed the length.
    fn insert(&mut self, index: usize, item: Item, notes: &mut Notes) {
        notes.put(index as u64, None, notes.keep(&item));
        self.0.insert(index, item);
    }

    fn remove(&mut self, index: usize, notes: &mut Notes) -> bool {
        let removed = self.0.remove(index);
        notes.remove(index as u64, removed);
        true
    }

    fn swap(&mut self, one: usize, other: usize, notes: &mut Notes) {
        if one == other {
            return;
        }
        let found = [one, other].map(|index| self.0[index].clone());
        notes.findings.found.extend(found);
        self.0.swap(one, other);
        for (index, before) in [(one, other), (other, one)] {
            notes.add(|| {
                let (before, after) = (self.0[before].clone(), self.0[index].clone());
                ItemChange::Replaced(index as u64, before, after)
            });
        }
    }

    fn within(index: u64, len: usize) -> Option<usize> {
        usize::try_from(index).ok().filter(|index| *index < len)
    }
}

impl State for List {
    const KIND: &'static str = "vec";
    const SIZE: &'static str = "mosaik.collections.vec.size";
    const IS_ORDERED: bool = true;
    type Operation<'a> = ListOperation<'a>;
    type Merge = Self;

    fn apply(&mut self, operation: ListOperation<'_>, cx: Cx, notes: &mut Notes) -> bool {
        let item = |value: Raw<'_>| Item::new(cx.schema, &[], value.0);
        let len = self.0.len();
        match operation {
            ListOperation::Clear => {
                notes.clear(self);
                self.0 = Vector::new();
            }
            ListOperation::PushBack(value) => self.insert(len, item(value), notes),
            ListOperation::PushFront(value) => self.insert(0, item(value), notes),
            ListOperation::Extend(values) => {
                for (index, value) in (len..).zip(values) {
                    self.insert(index, item(value), notes);
                }
            }
            ListOperation::Insert(index, value) => {
                let Some(index) = Self::within(index, len + 1) else {
                    return false;
                };
                self.insert(index, item(value), notes);
            }
            ListOperation::Swap(one, other) => {
                let (Some(one), Some(other)) = (Self::within(one, len), Self::within(other, len))
                else {
                    return false;
                };
                self.swap(one, other, notes);
            }
            ListOperation::PopBack => return len > 0 && self.remove(len - 1, notes),
            ListOperation::PopFront => return len > 0 && self.remove(0, notes),
            ListOperation::Remove(index) => {
                return Self::within(index, len).is_some_and(|index| self.remove(index, notes));
            }
            ListOperation::Truncate(wanted) => {
                let Some(wanted) = Self::within(wanted, len) else {
                    return false;
                };
                let removed = self.0.split_off(wanted);
                for (index, item) in (wanted..len).zip(removed).rev() {
                    notes.remove(index as u64, item);
                }
            }
        }
        true
    }

    fn values<'a>(operation: &Self::Operation<'a>) -> Vec<Raw<'a>> {
        match operation {
            ListOperation::PushBack(value)
            | ListOperation::PushFront(value)
            | ListOperation::Insert(_, value) => vec![*value],
            ListOperation::Extend(values) => values.clone(),
            _ => Vec::new(),
        }
    }

    fn grows(operation: &ListOperation<'_>) -> bool {
        matches!(
            operation,
            ListOperation::PushBack(_)
                | ListOperation::PushFront(_)
                | ListOperation::Extend(_)
                | ListOperation::Insert(..)
        )
    }

    fn len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0 = Vector::new();
    }

    fn items(&self) -> impl Iterator<Item = &Item> {
        self.0.iter()
    }

    fn add(&mut self, item: Item) -> bool {
        self.0.push_back(item);
        true
    }
}
