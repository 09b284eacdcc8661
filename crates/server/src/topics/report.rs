//! Describes a topic's state for reports.

use {
    super::store::Store,
    mosaik_groups::Shared,
    mosaik_peers::util::{
        inspection::{
            node,
            report::{ConsumerGroupReport, TopicReport},
            unix_millis,
        },
        report,
    },
    mosaik_primitives::Digest,
    mosaik_topics::state::{Consumers, State},
};

/// Returns a group's voters as a topic's holders would list them. Locks the group's status.
pub(super) fn voters(group: &Shared) -> Vec<(Digest, u64)> {
    let status = group.status.lock();
    let voters = status.voters();
    voters
        .map(|voter| (node(&voter.peer), voter.incarnation))
        .collect()
}

pub(super) fn of_store(store: &Store, voters: &[(Digest, u64)], local: Digest) -> TopicReport {
    let state = store.state.read();
    let has_items = state.exists && state.file_from(0).is_some();
    let others = voters
        .iter()
        .filter(|voter| voter.0 != local && has_items && !state.holders.contains(voter));
    let own = (!store.is_complete()).then_some(local);
    report!(TopicReport {
        incomplete: others.map(|(id, _)| *id).chain(own).collect(),
        ..of_topic(&state, &store.name, unix_millis())
    })
}

fn of_topic(state: &State, name: &str, now: u64) -> TopicReport {
    report!(TopicReport {
        name: name.to_owned(),
        exists: state.exists,
        item_type: state
            .types
            .last()
            .map_or_default(|latest| latest.name.clone()),
        first: state.first().offset,
        next: state.end.offset,
        bytes: state.bytes(),
        max_bytes: state.settings.max_bytes(),
        max_age_ms: state.settings.max_age_ms.filter(|max| *max < u64::MAX),
        drops_oldest: state.settings.drops_oldest(),
        requires_tickets: state.settings.is_protected(),
        blocked_by: state.blocked_by().map(str::to_owned),
        groups: state
            .groups
            .iter()
            .zip(state.lags())
            .map(|((name, group), lag)| of_group(group, name, lag, now))
            .collect(),
        incomplete: Vec::new(),
        delayed: state.delayed_count(),
    })
}

fn of_group(group: &Consumers, name: &str, lag: u64, now: u64) -> ConsumerGroupReport {
    let (leased, failing) = group.leased_and_failing();
    report!(ConsumerGroupReport {
        name: name.to_owned(),
        offset: group.oldest(),
        lag,
        leased,
        failing,
        has_filter: group.filter().is_some(),
        dead_letters: group.dead_letter_count(),
        missed: group.missed,
        stalled_ms: if lag == 0 {
            0
        } else {
            now.saturating_sub(group.progressed_at)
        },
    })
}
