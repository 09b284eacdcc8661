//! [`Pages`]: a copy-on-write vector.

use std::sync::Arc;

/// Elements per page. Modifying a shared page copies it.
const PAGE_LEN: usize = 16;
/// Number of pages that share one `Arc`. Cloning the vector clones one `Arc` per such group.
const PAGES_PER_GROUP: usize = 64;

type Page<T> = Arc<[T; PAGE_LEN]>;

/// A copy-on-write vector that grows and shrinks only at its end.
#[derive(Clone, Debug, Default)]
pub(super) struct Pages<T> {
    groups: Vec<Arc<Vec<Page<T>>>>,
    len: usize,
}

impl<T: Clone + Default> Pages<T> {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, at: usize) -> &T {
        &self.groups[at / (PAGE_LEN * PAGES_PER_GROUP)][at / PAGE_LEN % PAGES_PER_GROUP]
            [at % PAGE_LEN]
    }

    pub(super) fn get_mut(&mut self, at: usize) -> &mut T {
        let group = Arc::make_mut(&mut self.groups[at / (PAGE_LEN * PAGES_PER_GROUP)]);
        &mut Arc::make_mut(&mut group[at / PAGE_LEN % PAGES_PER_GROUP])[at % PAGE_LEN]
    }

    pub(super) fn push(&mut self, element: T) {
        let at = self.len;
        if at.is_multiple_of(PAGE_LEN * PAGES_PER_GROUP) {
            self.groups.push(Arc::default());
        }
        if at.is_multiple_of(PAGE_LEN) {
            let group = &mut self.groups[at / (PAGE_LEN * PAGES_PER_GROUP)];
            Arc::make_mut(group).push(Arc::new(core::array::from_fn(|_| T::default())));
        }
        self.len += 1;
        *self.get_mut(at) = element;
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let last = self.len.checked_sub(1)?;
        let element = core::mem::take(self.get_mut(last));
        self.len = last;
        if last.is_multiple_of(PAGE_LEN) {
            Arc::make_mut(&mut self.groups[last / (PAGE_LEN * PAGES_PER_GROUP)]).pop();
        }
        if last.is_multiple_of(PAGE_LEN * PAGES_PER_GROUP) {
            self.groups.pop();
        }
        Some(element)
    }

    /// Iterates over the elements of pages not shared with `other`.
    pub(super) fn unshared<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a T> {
        let groups = self.groups.iter().enumerate();
        let pages = groups.flat_map(|(nth, group)| {
            let theirs = other.groups.get(nth);
            let is_shared = theirs.is_some_and(|theirs| Arc::ptr_eq(group, theirs));
            let pages = if is_shared { &[] } else { &group[..] };
            pages.iter().enumerate().filter(move |(nth, page)| {
                let theirs = theirs.and_then(|theirs| theirs.get(*nth));
                theirs.is_none_or(|theirs| !Arc::ptr_eq(page, theirs))
            })
        });
        pages.flat_map(|(_, page)| page.iter())
    }
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    proptest! {
        #[test]
        fn clones_are_isolated_and_unshared_pages_are_listed(
            sizes in proptest::collection::vec(0..3_000usize, 1..6),
            changed in proptest::collection::vec(any::<prop::sample::Index>(), 0..5),
        ) {
            let (mut pages, mut model) = (Pages::default(), Vec::new());
            for size in sizes {
                let before = (pages.clone(), model.clone());
                while pages.len() < size {
                    pages.push(size);
                    model.push(size);
                }
                while pages.len() > size {
                    prop_assert_eq!(pages.pop(), model.pop());
                }
                for at in changed.iter().filter(|_| size > 0) {
                    let at = at.index(size);
                    (*pages.get_mut(at), model[at]) = (at, at);
                }
                let unshared = pages.unshared(&before.0).count();
                let added = size.saturating_sub(before.1.len());
                prop_assert!(unshared <= added + (changed.len() + 2) * PAGE_LEN);
                for (pages, model) in [(&pages, &model), (&before.0, &before.1)] {
                    prop_assert!((0..pages.len()).map(|at| pages.get(at)).eq(model));
                }
            }
            while pages.pop().is_some() {}
            prop_assert!(pages.groups.is_empty());
        }
    }
}
