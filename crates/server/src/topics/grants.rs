//! What each request to a topic needs, and how the changes among them are logged.

use {
    mosaik_state::{
        cluster::grants::{Need, Target},
        topics::{Operation, Rules, Settings},
    },
    mosaik_topics::wire::{Action, Repair, Request},
};

pub(super) fn need(topic: &str, request: &Request) -> (Need, Target) {
    let (need, group) = match request {
        Request::Hello { create: true, .. } => (Need::Prepare, None),
        Request::Hello { .. } | Request::Status | Request::List | Request::Preview(_) => {
            (Need::See, None)
        }
        Request::Seek(_) => (Need::Seek, None),
        Request::Read(_) | Request::Select { .. } => (Need::Read, None),
        // Readers may list every group's items, and workers those of their own.
        Request::Pending(group, _) => (Need::Seek, Some(group)),
        Request::Repair(..) => (Need::Manage, None),
        Request::Lease(_, claim, _) | Request::LeaseOnce(_, claim, ..) => {
            (Need::Work, Some(&claim.group))
        }
        Request::Execute(_, operation) => match operation {
            Operation::Publish(_)
            | Operation::Append(..)
            | Operation::Outputs(..)
            | Operation::Cancel(_)
            | Operation::Declare(..) => (Need::Write, None),
            Operation::Join(group, _)
            | Operation::Select(group, ..)
            | Operation::Settle(group, _)
            | Operation::SettleOnce(group, _) => (Need::Work, Some(group)),
            Operation::Configure(_)
            | Operation::Delete
            | Operation::Reset(..)
            | Operation::Leave(_)
            | Operation::Buried(..) => (Need::Manage, None),
            Operation::Create { .. }
            | Operation::Found { .. }
            | Operation::Feed(..)
            | Operation::KeepIds
            | Operation::Claim(..)
            | Operation::Lease(..)
            | Operation::LeaseOnce(..)
            | Operation::Advance(..)
            | Operation::Hasten(..)
            | Operation::Skip(..)
            | Operation::Resolve(_)
            | Operation::Shelve(..)
            | Operation::CountExactly
            | Operation::Tick
            | Operation::Holds(..)
            | Operation::Roll => (Need::Administer, None),
        },
        Request::Fetch { .. } => (Need::Administer, None),
    };
    let mut target = Target::topic(topic);
    // Truncate the name, so that a refusal does not echo a huge one. The state rejects such names
    // anyway.
    target.group = group.map(|group| group[..group.floor_char_boundary(512)].to_owned());
    (need, target)
}

/// Describes an administrative operation, up to the topic's name.
pub(super) fn action(operation: &Operation) -> Option<String> {
    Some(match operation {
        Operation::Configure(settings) => configured(settings),
        Operation::Delete => "deleted".to_owned(),
        Operation::Reset(group, offset) => {
            format!("reset the consumer group {group:?} to offset {offset} of")
        }
        Operation::Leave(group) => format!("deleted the consumer group {group:?} of"),
        _ if operation.is_accept_loss() => "gave up the lost items of".to_owned(),
        _ => return None,
    })
}

pub(super) fn repaired(repair: &Repair, count: u32) -> String {
    let verb = match repair.action {
        Action::Retry => "retried",
        Action::Skip => "skipped",
        Action::Discard => "discarded",
    };
    let items = repair.offset.map_or_else(
        || format!("{count} dead letters"),
        |offset| format!("item {offset}"),
    );
    format!(
        "{verb} {items} for the consumer group {:?} of",
        repair.group
    )
}

pub(super) fn configured(settings: &Settings) -> String {
    let all = [
        settings.max_bytes.map(|max| format!("max_bytes {max}")),
        settings.max_age_ms.map(|max| format!("max_age_ms {max}")),
        settings
            .when_full
            .map(|policy| format!("when_full {policy:?}")),
        settings
            .rules
            .as_ref()
            .map(|rules| format!("{} ticket rules", rules.all().count())),
    ];
    format!(
        "configured [{}] for",
        all.into_iter().flatten().collect::<Vec<_>>().join(", ")
    )
}

/// Says who may do what, for reports.
pub(super) fn summary(rules: &Rules, has_grants: bool) -> String {
    let (readers, workers) = rules.readers_and_workers();
    let needs = [
        ("publish", !rules.publishers.is_empty()),
        ("read", !readers.is_empty()),
        (
            "work in any group",
            !readers.is_empty() || !workers.is_empty(),
        ),
        ("manage", rules.all().next().is_some()),
    ];
    let who = if has_grants {
        ["with a grant", "with a grant and tickets"]
    } else {
        ["any node", "with tickets"]
    };
    let parts = who
        .into_iter()
        .zip([false, true])
        .filter_map(|(who, has_ticket)| {
            let actions: Vec<_> = needs
                .iter()
                .filter(|need| need.1 == has_ticket)
                .map(|need| {
                    if has_grants {
                        need.0.trim_end_matches(" in any group")
                    } else {
                        need.0
                    }
                })
                .collect();
            (!actions.is_empty()).then(|| format!("{who}: {}", actions.join(", ")))
        });
    // Mention the workers' own rule, or the text would suggest that every reader may work.
    let apart = (!readers.is_empty() && !workers.is_empty())
        .then(|| "workers need a further ticket".to_owned());
    parts.chain(apart).collect::<Vec<_>>().join("; ")
}
