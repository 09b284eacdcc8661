//! Merges the two sides of a forked queue: replays pushes, removes finished jobs, revokes claims.

use {
    super::{Carried, Form, Past, Report, Rules, Trailer},
    crate::collections::{
        OrderedKey,
        state::{Cx, Item, Notes, Pushed, Queue, QueueOperation, Queued, Raw, State},
    },
    std::collections::HashSet,
};

/// A job's key, priority and value. Omits the push order, which differs between the two sides.
type Job<'a> = (&'a [u8], &'a [u8], &'a [u8]);

fn job(item: &Item) -> Option<Job<'_>> {
    Queued::of(item).map(|queued| (item.key(), queued.priority, queued.value))
}

const fn pushed<'a>(entry: &Pushed<'a>) -> Job<'a> {
    (entry.key.0, entry.priority.0, entry.value.0)
}

impl<P: OrderedKey> Rules<Self> for Queue<P> {
    fn grants(operation: &QueueOperation<'_>) -> bool {
        matches!(operation, QueueOperation::Claim(_))
    }

    fn carry<'a>(
        operation: QueueOperation<'a>,
        past: Past<'a>,
    ) -> Option<Carried<QueueOperation<'a>>> {
        let found = past.found.unwrap_or_default();
        let exchange = |item: &'a Item, new| {
            let (key, _, value) = job(item)?;
            let (key, expected) = (Raw(key), Raw(value));
            let exchange = QueueOperation::Exchange { key, expected, new };
            Some(Carried::new(Form::Plain, exchange).blind(true))
        };
        Some(match (&operation, past.found) {
            (
                QueueOperation::Claim(_)
                | QueueOperation::Renew { .. }
                | QueueOperation::Settle { is_done: false, .. },
                _,
            )
            | (QueueOperation::Clear, Some([])) => return None,
            (QueueOperation::Insert(_) | QueueOperation::Extend(_), _) => {
                let form = if past.can_guard {
                    Form::Guarded
                } else {
                    Form::Plain
                };
                Carried::new(form, operation).blind(true).finding(found)
            }
            (QueueOperation::Exchange { .. }, _) => {
                Carried::new(Form::Plain, operation).finding(found)
            }
            (QueueOperation::SetValue { value, .. }, Some([item])) => {
                exchange(item, Some(*value))?.finding(found)
            }
            (QueueOperation::SetPriority { .. }, _) | (_, None) => {
                past.guard(operation).blind(true)
            }
            // All other operations removed jobs on the losing side, so remove those jobs on the
            // winning side too.
            (_, Some([item])) => exchange(item, None)?,
            (_, Some(items)) => {
                let keys = items.iter().map(|item| Raw(item.key())).collect();
                past.guard(QueueOperation::RemoveMany(keys)).blind(true)
            }
        })
    }

    fn apply_guarded(
        state: &mut Self,
        operation: QueueOperation<'_>,
        found: &[Item],
        cx: Cx,
        notes: &mut Notes,
    ) -> bool {
        let found: HashSet<_> = found.iter().filter_map(job).collect();
        let current = |key: &Raw<'_>| state.table.get(key.0).and_then(job);
        let is_unchanged = |key: &Raw<'_>| current(key).is_none_or(|job| found.contains(&job));
        let is_there = |entry: &Pushed<'_>| current(&entry.key) == Some(pushed(entry));
        let holds = match &operation {
            QueueOperation::Insert(entry) => is_unchanged(&entry.key),
            QueueOperation::Extend(entries) => {
                let fits = |entry: &Pushed<'_>| is_unchanged(&entry.key) || is_there(entry);
                entries.iter().all(fits)
            }
            QueueOperation::SetPriority { key, .. } => is_unchanged(key),
            QueueOperation::RemoveMany(keys) => keys.iter().all(is_unchanged),
            _ => false,
        };
        holds && state.apply(operation, cx, notes)
    }

    fn report(
        state: &Self,
        operation: QueueOperation<'_>,
        trailer: &Trailer,
        cx: Cx,
    ) -> Option<Report> {
        let current = |key: Raw<'_>| state.table.get(key.0);
        let item = |schema, (key, priority, value): Job<'_>| {
            let since = (cx.index, 0);
            Queued {
                since,
                priority,
                value,
            }
            .item(schema, key)
        };
        let changed = |key: Raw<'_>, priority: Option<Raw<'_>>, value: Option<Raw<'_>>| {
            let before = trailer.found.first().or_else(|| current(key))?;
            let was = Queued::of(before)?;
            let schema = value.map_or(before.schema(), |_| cx.schema);
            let priority = priority.map_or(was.priority, |priority| priority.0);
            let value = value.map_or(was.value, |value| value.0);
            Some(item(schema, (key.0, priority, value)))
        };
        let removing = |keys: &[Raw<'_>]| {
            let report = Report::new(cx, [], keys.iter().filter_map(|key| current(*key)).cloned());
            (!trailer.is_blind || !report.removed.is_empty()).then_some(report)
        };
        let written: Vec<Item> = match operation {
            QueueOperation::Insert(entry) => vec![item(cx.schema, pushed(&entry))],
            QueueOperation::Extend(entries) => {
                let jobs = entries.iter().map(pushed);
                jobs.map(|job| item(cx.schema, job)).collect()
            }
            QueueOperation::SetPriority { key, priority } => {
                changed(key, Some(priority), None).into_iter().collect()
            }
            QueueOperation::SetValue { key, value }
            | QueueOperation::Exchange {
                key,
                new: Some(value),
                ..
            } => changed(key, None, Some(value)).into_iter().collect(),
            QueueOperation::Remove(key) | QueueOperation::Exchange { key, new: None, .. } => {
                return removing(&[key]);
            }
            QueueOperation::RemoveMany(keys) => return removing(&keys),
            QueueOperation::Clear
            | QueueOperation::RemoveRange(..)
            | QueueOperation::Settle { is_done: true, .. } => Vec::new(),
            QueueOperation::Claim(_)
            | QueueOperation::Renew { .. }
            | QueueOperation::Settle { is_done: false, .. } => return None,
        };
        let is_there = |item: &Item| current(Raw(item.key())).and_then(job) == job(item);
        let is_done = trailer.is_blind && !written.is_empty() && written.iter().all(is_there);
        (!is_done).then(|| Report::new(cx, written, []))
    }
}
