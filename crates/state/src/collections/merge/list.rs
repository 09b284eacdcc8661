//! Merges vectors. Insertions are replayed, and removals match by value, because indices differ
//! between the two sides.

use {
    super::{Carried, Form, Past, Report, Rules, Trailer},
    crate::collections::{Cx, Item, List, ListOperation, Notes, Raw, State},
    std::collections::BTreeMap,
};

/// Finds each `wanted` value in `items`. Returns the indices, highest first, if all are present.
fn locate<'a>(items: impl Iterator<Item = (usize, &'a Item)>, wanted: &[Item]) -> Option<Vec<u64>> {
    let mut missing = BTreeMap::<&[u8], usize>::new();
    for item in wanted {
        *missing.entry(item.value()).or_default() += 1;
    }
    let matches = items.filter_map(|(position, item)| {
        let count = missing.get_mut(item.value())?;
        *count = count.checked_sub(1)?;
        Some(position as u64)
    });
    let mut positions: Vec<_> = matches.take(wanted.len()).collect();
    positions.sort_unstable_by(|one, other| other.cmp(one));
    (positions.len() == wanted.len()).then_some(positions)
}

impl Rules<Self> for List {
    fn carry<'a>(
        operation: ListOperation<'a>,
        past: Past<'a>,
    ) -> Option<Carried<ListOperation<'a>>> {
        match operation {
            ListOperation::PushBack(_)
            | ListOperation::PushFront(_)
            | ListOperation::Extend(_)
            | ListOperation::Insert(..) => Some(Carried::new(Form::Plain, operation)),
            _ if matches!(past.found, Some([])) => None,
            _ => Some(past.guard(operation)),
        }
    }

    fn apply_guarded(
        state: &mut Self,
        operation: ListOperation<'_>,
        found: &[Item],
        cx: Cx,
        notes: &mut Notes,
    ) -> bool {
        let holds = |position: u64, item: &Item| {
            let there = usize::try_from(position)
                .ok()
                .and_then(|at| state.0.get(at));
            there.map(Item::value) == Some(item.value())
        };
        let positions = match (&operation, found) {
            (ListOperation::Swap(one, other), [first, second]) => {
                return holds(*one, first)
                    && holds(*other, second)
                    && state.apply(operation, cx, notes);
            }
            (ListOperation::Remove(at), [item]) if holds(*at, item) => Some(vec![*at]),
            (ListOperation::PopFront, _) => locate(state.0.iter().enumerate(), found),
            _ => locate(state.0.iter().enumerate().rev(), found),
        };
        for position in positions.iter().flatten() {
            state.apply(ListOperation::Remove(*position), cx, notes);
        }
        positions.is_some()
    }

    fn report(_: &Self, operation: ListOperation<'_>, trailer: &Trailer, cx: Cx) -> Option<Report> {
        let item = |value: Raw<'_>| Item::new(cx.schema, &[], value.0);
        let found = trailer.found.iter().cloned();
        let (position, report) = match operation {
            ListOperation::PushBack(value) | ListOperation::PushFront(value) => {
                (0, Report::new(cx, [item(value)], []))
            }
            ListOperation::Extend(values) => (0, Report::new(cx, values.into_iter().map(item), [])),
            ListOperation::Insert(at, value) => (at, Report::new(cx, [item(value)], [])),
            ListOperation::Swap(at, _) => (at, Report::new(cx, found, [])),
            ListOperation::Remove(at) | ListOperation::Truncate(at) => {
                (at, Report::new(cx, [], found))
            }
            ListOperation::Clear | ListOperation::PopBack | ListOperation::PopFront => {
                (0, Report::new(cx, [], found))
            }
        };
        Some(Report { position, ..report })
    }
}
