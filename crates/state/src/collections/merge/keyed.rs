//! Merges diverged copies of a map or set by replaying the losing side's writes on the winning
//! side. A map write becomes a transaction that applies only if it finds the same old values.
//!
//! The winning side may still hold an entry that expired on the losing side. A later write to that
//! key therefore carries the expired entry, so that the winning side treats the entry as absent.

use {
    super::{Carried, Form, Past, Report, Rules, Trailer},
    crate::collections::{
        Cx, Edit, Entry, Item, Keyed, KeyedOperation, Notes, Raw, State,
        keyed::{Kind, Pair},
    },
    std::collections::{BTreeMap, BTreeSet},
};

const fn result<'a>(edit: &Edit<'a>) -> Pair<'a> {
    match *edit {
        Edit::Insert(entry) => (entry.key, Some(entry.value)),
        Edit::Remove(key) => (key, None),
    }
}

/// Returns the value that each key must have for a conditional operation to apply.
fn conditions<'a>(operation: &KeyedOperation<'a>) -> Vec<Pair<'a>> {
    match operation {
        KeyedOperation::Exchange { key, expected, .. } => vec![(*key, *expected)],
        KeyedOperation::Transact { expected, .. } => expected.clone(),
        _ => Vec::new(),
    }
}

/// Returns the insertions and removals that an operation lists explicitly.
fn edits<'a>(operation: &KeyedOperation<'a>) -> Vec<Edit<'a>> {
    match operation {
        KeyedOperation::Insert(entry) => vec![Edit::Insert(*entry)],
        KeyedOperation::Extend(entries) => entries.iter().copied().map(Edit::Insert).collect(),
        KeyedOperation::Remove(key) | KeyedOperation::Exchange { key, new: None, .. } => {
            vec![Edit::Remove(*key)]
        }
        KeyedOperation::RemoveMany(keys) => keys.iter().copied().map(Edit::Remove).collect(),
        &KeyedOperation::Exchange {
            key,
            new: Some(value),
            ..
        } => {
            vec![Edit::Insert(Entry {
                key,
                value,
                ttl: None,
            })]
        }
        KeyedOperation::Transact { changes, .. } => changes.clone(),
        KeyedOperation::Clear | KeyedOperation::SetTtl(..) | KeyedOperation::Add { .. } => {
            Vec::new()
        }
    }
}

/// Converts a write to a transaction that applies only if its keys still have the values
/// that the write originally replaced. `found` lists those replaced items.
fn transaction<'a>(operation: &KeyedOperation<'a>, found: &'a [Item]) -> KeyedOperation<'a> {
    let (mut expected, changes) = (conditions(operation), edits(operation));
    let mut before = BTreeMap::<&[u8], Vec<Raw<'a>>>::new();
    for item in found {
        before
            .entry(item.key())
            .or_default()
            .push(Raw(item.value()));
    }
    // If the write sets a key twice, `found` also lists the first value that it set. Remove that
    // value, because the transaction must expect only values from before the write.
    let mut is_written = BTreeMap::new();
    for (key, value) in changes.iter().map(result) {
        if is_written.insert(key.0, value.is_some()) == Some(true) {
            before.entry(key.0).or_default().pop();
        }
    }
    for (key, _) in &expected {
        is_written.remove(key.0);
    }
    let original = |key: &[u8]| before.get(key)?.first().copied();
    expected.extend(is_written.into_keys().map(|key| (Raw(key), original(key))));
    KeyedOperation::Transact { expected, changes }
}

/// If `operation` found a key absent because its entry had expired, attaches the expired
/// entry. The winning side may still hold that entry, and must treat it as absent too.
fn after_expiry<'a>(operation: KeyedOperation<'a>, past: Past<'_>) -> Carried<KeyedOperation<'a>> {
    let absent: Vec<_> = match &operation {
        KeyedOperation::Insert(entry) => vec![entry.key],
        KeyedOperation::Extend(entries) => entries.iter().map(|entry| entry.key).collect(),
        KeyedOperation::Add { key, .. } => vec![*key],
        other => {
            let absent = conditions(other)
                .into_iter()
                .filter(|(_, value)| value.is_none());
            absent.map(|(key, _)| key).collect()
        }
    };
    let expired: Vec<_> = absent
        .iter()
        .filter_map(|key| (past.expired)(key.0))
        .collect();
    if expired.is_empty() {
        return Carried::new(Form::Plain, operation);
    }
    Carried::new(Form::Guarded, operation).finding(&expired)
}

impl<K: Kind> Rules<Self> for Keyed<K> {
    fn keys<'a>(operation: &<Self as State>::Operation<'a>) -> Vec<Raw<'a>> {
        if let KeyedOperation::Add { key, .. } | KeyedOperation::SetTtl(key, _) = operation {
            return vec![*key];
        }
        let edits = edits(operation);
        let pairs = edits.iter().map(result).chain(conditions(operation));
        let keys: BTreeSet<_> = pairs
            .filter_map(|(key, value)| value.and(Some(key.0)))
            .collect();
        keys.into_iter().map(Raw).collect()
    }

    fn item<'a>(state: &'a Self, key: &[u8]) -> Option<&'a Item> {
        state.table.get(key)
    }

    fn carry<'a>(
        operation: KeyedOperation<'a>,
        past: Past<'a>,
    ) -> Option<Carried<KeyedOperation<'a>>> {
        let found = past.found.unwrap_or_default();
        let mut schema = None;
        let operation = match (operation, past.found) {
            (KeyedOperation::Clear, Some([])) => return None,
            (KeyedOperation::Clear | KeyedOperation::RemoveMany(_), Some(items)) => {
                KeyedOperation::RemoveMany(items.iter().map(|item| Raw(item.key())).collect())
            }
            (KeyedOperation::SetTtl(key, ttl), Some([item])) if K::REPLACES => {
                schema = Some(item.schema());
                let value = Raw(item.value());
                KeyedOperation::Insert(Entry { key, value, ttl })
            }
            (operation @ KeyedOperation::Add { .. }, Some([])) => {
                return Some(after_expiry(operation, past));
            }
            (operation @ KeyedOperation::Add { .. }, _)
            | (operation @ KeyedOperation::SetTtl(..), Some(_)) => {
                return Some(Carried::new(Form::Plain, operation).finding(found));
            }
            (
                operation @ (KeyedOperation::Clear
                | KeyedOperation::RemoveMany(_)
                | KeyedOperation::SetTtl(..)),
                None,
            ) => return Some(Carried::new(Form::Displaced, operation).blind(true)),
            (operation, _) => operation,
        };
        let is_blind = conditions(&operation).is_empty();
        let operation = if K::REPLACES && !matches!(operation, KeyedOperation::Exchange { .. }) {
            transaction(&operation, found)
        } else {
            operation
        };
        Some(Carried {
            schema,
            ..after_expiry(operation, past).blind(is_blind)
        })
    }

    fn apply_guarded(
        state: &mut Self,
        mut operation: KeyedOperation<'_>,
        expired: &[Item],
        cx: Cx,
        notes: &mut Notes,
    ) -> bool {
        let value = |key: &[u8]| state.table.get(key).map(Item::value);
        let is_stale = |item: &&Item| {
            value(item.key()) == Some(item.value()) && state.left(item.key()).is_some()
        };
        let stale: BTreeSet<_> = expired.iter().filter(is_stale).map(Item::key).collect();
        let holds = conditions(&operation).iter().all(|(key, expected)| {
            value(key.0).filter(|_| !stale.contains(key.0)).map(Raw) == *expected
        });
        if !holds {
            return false;
        }
        let mut written: Vec<_> = edits(&operation)
            .iter()
            .map(|edit| result(edit).0)
            .collect();
        match &mut operation {
            KeyedOperation::Add { key, .. } => written.push(*key),
            // Drop the "key is absent" conditions. They passed above, where expired entries count
            // as absent, but could fail if the transaction checked them again.
            KeyedOperation::Transact { expected, .. } => {
                expected.retain(|(_, value)| value.is_some());
            }
            _ => {}
        }
        for key in written.iter().filter(|key| stale.contains(key.0)) {
            if let Some(timer) = state.timers_mut().and_then(|timers| timers.remove(key.0)) {
                state.end(key.0, timer, notes);
            }
        }
        state.apply(operation, cx, notes)
    }

    fn report(
        state: &Self,
        operation: KeyedOperation<'_>,
        trailer: &Trailer,
        cx: Cx,
    ) -> Option<Report> {
        let current = |key: &[u8]| state.table.get(key);
        let found = trailer.found.first();
        let written = match operation {
            KeyedOperation::Clear => None,
            KeyedOperation::SetTtl(key, _) => found.or_else(|| current(key.0)).cloned(),
            KeyedOperation::Add { key, delta, of } => {
                let sum = of.add(found.map(Item::value), delta);
                sum.map(|sum| Item::new(cx.schema, key.0, &sum))
            }
            other => return report_edits(state, &edits(&other), trailer, cx),
        };
        Some(Report::new(cx, written, []))
    }
}

fn report_edits<K: Kind>(
    state: &Keyed<K>,
    edits: &[Edit<'_>],
    trailer: &Trailer,
    cx: Cx,
) -> Option<Report> {
    let last: BTreeMap<_, _> = edits.iter().map(|edit| (result(edit).0.0, edit)).collect();
    let (mut written, mut removed) = (Vec::new(), Vec::new());
    let mut is_done = trailer.is_blind && !trailer.outlives(state);
    for (key, edit) in last {
        let current = state.table.get(key);
        match edit {
            Edit::Insert(entry) => {
                is_done &= current.map(Item::value) == Some(entry.value.0)
                    && state.left(key).is_some() == entry.ttl.is_some();
                written.push(Item::new(cx.schema, key, entry.value.0));
            }
            Edit::Remove(_) => removed.extend(current.cloned()),
        }
    }
    (!is_done || !removed.is_empty()).then(|| Report::new(cx, written, removed))
}
