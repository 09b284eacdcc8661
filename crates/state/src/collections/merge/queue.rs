//! Merges the two sides of a forked queue: replays pushes, removes finished jobs, revokes claims,
//! and keeps the failures of both sides.

use {
    super::{Carried, Form, Past, Report, Rules, Trailer},
    crate::{
        collections::{
            Cx, Item, Notes, Priority, Pushed, Queue, QueueOperation, Queued, Raw, Repair, State,
            snapshot::Content,
        },
        work::Due,
    },
    mosaik_primitives::Digest,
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

impl<P: Priority> Rules<Self> for Queue<P> {
    fn grants(operation: &QueueOperation<'_>) -> bool {
        matches!(
            operation,
            QueueOperation::Claim(_) | QueueOperation::Take { .. } | QueueOperation::Adopt { .. }
        )
    }

    /// A job that has gone keeps its delay, or it could run before its removal is replayed.
    fn anchor<'a>(
        state: &Self,
        operation: <Self as State>::Operation<'a>,
    ) -> <Self as State>::Operation<'a> {
        match operation {
            QueueOperation::Schedule(entry, _)
                if state.table.get(entry.key.0).and_then(job) == Some(pushed(&entry)) =>
            {
                QueueOperation::Schedule(entry, Due::At(state.due_at(entry.key.0).unwrap_or(0)))
            }
            other => other,
        }
    }

    /// Attempts cannot be replayed, because claims end in a merge and leases expire without a
    /// command. Each is replaced by the failures that its job has in the end.
    fn carry_effect<'a>(
        content: &Content<Self>,
        operation: &QueueOperation<'a>,
        past: Past<'a>,
    ) -> Option<Carried<QueueOperation<'a>>> {
        let (
            QueueOperation::Take { .. }
            | QueueOperation::Fail { .. }
            | QueueOperation::Adopt { .. },
            Some([item]),
        ) = (operation, past.found)
        else {
            return None;
        };
        let adopt = QueueOperation::Adopt {
            key: Raw(item.key()),
            failures: content.state.failures(item.key())?,
            value: Digest::hash(Queued::of(item)?.value),
            token: content.state.token(content.version),
        };
        Some(Carried::new(Form::Plain, adopt))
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
        let push = |operation| {
            Carried::new(Form::Guarded, operation)
                .blind(true)
                .finding(found)
        };
        Some(match (&operation, past.found) {
            (
                QueueOperation::Claim(_)
                | QueueOperation::Renew { .. }
                | QueueOperation::Settle { is_done: false, .. }
                | QueueOperation::Take { .. }
                | QueueOperation::Fail { .. }
                | QueueOperation::Adopt { .. },
                _,
            )
            | (QueueOperation::Clear | QueueOperation::Settle { .. }, Some([])) => return None,
            (QueueOperation::Requeue(_) | QueueOperation::Repair(_, Repair::Hasten), _)
            | (QueueOperation::Repair(..), None) => Carried::new(Form::Plain, operation),
            (QueueOperation::InsertIfAbsent(entry), _) => push(QueueOperation::Insert(*entry)),
            (
                QueueOperation::Insert(_)
                | QueueOperation::Extend(_)
                | QueueOperation::InsertEvicting(..)
                | QueueOperation::Schedule(..),
                _,
            ) => push(operation),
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
            QueueOperation::Insert(entry) | QueueOperation::Schedule(entry, _) => {
                is_unchanged(&entry.key)
            }
            // Only the entry whose eviction the caller was told of may make room.
            QueueOperation::InsertEvicting(entry, _) if is_unchanged(&entry.key) => {
                let evicted = found.iter().find(|(key, ..)| *key != entry.key.0);
                let evicted = evicted.filter(|evicted| current(&Raw(evicted.0)) == Some(**evicted));
                if let Some((key, ..)) = evicted.filter(|(key, ..)| !state.is_claimed(key)) {
                    state.apply(QueueOperation::Remove(Raw(key)), cx, notes);
                }
                return state.apply(QueueOperation::Insert(*entry), cx, notes);
            }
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
            QueueOperation::Insert(entry)
            | QueueOperation::InsertIfAbsent(entry)
            | QueueOperation::Schedule(entry, _)
            | QueueOperation::InsertEvicting(entry, _) => vec![item(cx.schema, pushed(&entry))],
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
            | QueueOperation::Settle { is_done: false, .. }
            | QueueOperation::Take { .. }
            | QueueOperation::Fail { .. }
            | QueueOperation::Requeue(_)
            | QueueOperation::Repair(..)
            | QueueOperation::Adopt { .. } => return None,
        };
        let is_there = |item: &Item| current(Raw(item.key())).and_then(job) == job(item);
        let is_done = trailer.is_blind && !written.is_empty() && written.iter().all(is_there);
        (!is_done).then(|| Report::new(cx, written, []))
    }
}
