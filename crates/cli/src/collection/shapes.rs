//! Asks a collection's nodes on this machine for the fields and variants of its types, which the
//! network does not publish.

use {
    core::time::Duration,
    mosaik::{
        GroupId, PeerId,
        collections::dynamic::CollectionType,
        dynamic::Shape,
        futures::{StreamExt, stream::FuturesUnordered},
        inspect::local_nodes,
    },
    tokio::time::timeout,
};

/// How long a suspended process may hold a command up.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Adds the shapes that the first of `members` reports for `group`. Returns `of` unchanged if none
/// does; the command then asks for `--type` or `--key-type` if it needs them.
pub(super) async fn learn(
    of: CollectionType,
    group: GroupId,
    members: &[PeerId],
) -> CollectionType {
    let is_complete = |outline: &&str| outline.is_empty() || outline.parse::<Shape>().is_ok();
    if [of.key_outline(), of.value_outline()]
        .iter()
        .all(is_complete)
    {
        return of;
    }
    let ids: Vec<_> = members.iter().map(ToString::to_string).collect();
    let mut nodes = local_nodes();
    nodes.retain(|node| {
        !node.short_id().is_empty() && ids.iter().any(|id| id.starts_with(node.short_id()))
    });
    let reports = nodes.iter().map(|node| timeout(TIMEOUT, node.report()));
    let mut reports: FuturesUnordered<_> = reports.collect();
    while let Some(report) = reports.next().await {
        let Ok(Ok(report)) = report else { continue };
        let Some(report) = report.groups.iter().find(|it| it.group.id == group) else {
            continue;
        };
        let [key, value] =
            [&report.key_type, &report.value_type].map(|it| it.parse::<Shape>().ok());
        if key.is_some() || value.is_some() {
            // A node reports the types with which it opened the collection, and the registry may have corrected those since.
            return of.or_shapes(key, value);
        }
    }
    of
}

/// Supplies those of the shapes that are known.
pub(super) fn with(of: CollectionType, key: Option<Shape>, value: Option<Shape>) -> CollectionType {
    let of = key.into_iter().fold(of, CollectionType::with_key);
    value.into_iter().fold(of, CollectionType::with_value)
}
