//! [`Single`]: the state of `Cell` and `Once`.

use {
    super::{
        Cx, Notes, State,
        item::{Item, Raw},
    },
    core::marker::PhantomData,
    serde::{Deserialize, Serialize},
};

/// An operation on a cell. Add new variants at the end, to keep the encoding stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SingleOperation<'a> {
    Clear,
    Write(#[serde(borrow)] Raw<'a>),
    /// Replaces the value if it equals `expected`. `None` stands for an empty cell.
    Exchange {
        #[serde(borrow)]
        expected: Option<Raw<'a>>,
        #[serde(borrow)]
        new: Option<Raw<'a>>,
    },
}

/// Distinguishes `Cell` from `Once`.
pub trait Kind: Send + Sync + 'static {
    const KIND: &'static str;
    const SIZE: &'static str;
    /// Whether the first value is permanent.
    const IS_ONCE: bool;
}

#[derive(Clone, Copy, Debug)]
pub struct CellKind;

impl Kind for CellKind {
    const KIND: &'static str = "cell";
    const SIZE: &'static str = "mosaik.collections.cell.size";
    const IS_ONCE: bool = false;
}

#[derive(Clone, Copy, Debug)]
pub struct OnceKind;

impl Kind for OnceKind {
    const KIND: &'static str = "once";
    const SIZE: &'static str = "mosaik.collections.once.size";
    const IS_ONCE: bool = true;
}

#[derive(Debug)]
pub struct Single<K> {
    pub item: Option<Item>,
    kind: PhantomData<fn() -> K>,
}

impl<K> Clone for Single<K> {
    fn clone(&self) -> Self {
        Self {
            item: self.item.clone(),
            kind: PhantomData,
        }
    }
}

impl<K> Default for Single<K> {
    fn default() -> Self {
        Self {
            item: None,
            kind: PhantomData,
        }
    }
}

impl<K: Kind> State for Single<K> {
    const KIND: &'static str = K::KIND;
    const SIZE: &'static str = K::SIZE;
    const IS_ORDERED: bool = true;
    type Operation<'a> = SingleOperation<'a>;
    type Merge = Self;

    fn apply(&mut self, operation: SingleOperation<'_>, cx: Cx, notes: &mut Notes) -> bool {
        if K::IS_ONCE && self.item.is_some() {
            return false;
        }
        let item = |value: Raw<'_>| Item::new(cx.schema, &[], value.0);
        let after = match operation {
            SingleOperation::Clear => None,
            SingleOperation::Write(value) => Some(item(value)),
            SingleOperation::Exchange { expected, new } => {
                let current = self.item.as_ref().map(Item::value);
                if current != expected.map(|value| value.0) {
                    return false;
                }
                new.map(item)
            }
        };
        let kept = after.as_ref().and_then(|item| notes.keep(item));
        match (core::mem::replace(&mut self.item, after), &self.item) {
            (before, Some(_)) => notes.put(0, before, kept),
            (Some(before), None) => notes.remove(0, before),
            (None, None) => {}
        }
        true
    }

    fn values<'a>(operation: &Self::Operation<'a>) -> Vec<Raw<'a>> {
        match operation {
            SingleOperation::Write(value)
            | SingleOperation::Exchange {
                new: Some(value), ..
            } => vec![*value],
            _ => Vec::new(),
        }
    }

    fn grows(operation: &SingleOperation<'_>) -> bool {
        matches!(
            operation,
            SingleOperation::Write(_) | SingleOperation::Exchange { new: Some(_), .. }
        )
    }

    fn len(&self) -> usize {
        usize::from(self.item.is_some())
    }

    fn clear(&mut self) {
        self.item = None;
    }

    fn items(&self) -> impl Iterator<Item = &Item> {
        self.item.iter()
    }

    fn add(&mut self, item: Item) -> bool {
        self.item.replace(item).is_none()
    }
}
