//! Asks a collection's nodes on this machine for the fields and variants of its types, which the
//! network does not publish.

use {
    core::time::Duration,
    mosaik::{
        GroupId, NetworkId, PeerId,
        collections::dynamic::CollectionType,
        dynamic::Shape,
        futures::{StreamExt, stream::FuturesUnordered},
        inspect::{LocalNode, local_nodes},
    },
    tokio::time::timeout,
};

/// How long a suspended process may hold a command up.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Adds the shapes that a node reports for `group`, asking its known `members` first. Returns `of`
/// unchanged if none does; the command then asks for `--type` or `--key-type` if it needs them.
pub(super) async fn learn(
    of: CollectionType,
    (network, group): (&NetworkId, GroupId),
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
    let nodes = local_nodes().into_iter();
    let (known, others): (Vec<_>, Vec<_>) = nodes
        .filter(|node| node.is_in(network) == Some(true))
        .partition(|node| ids.iter().any(|id| id.starts_with(node.short_id())));
    // A search can end with the first member that it hears of, which may be on another machine.
    for nodes in [known, others] {
        if let Some([key, value]) = ask(&nodes, group).await {
            // A node reports the types with which it opened the collection, and the registry may have corrected those since.
            return of.or_shapes(key, value);
        }
    }
    of
}

/// Returns the key's and the value's shape from the first node that has either.
async fn ask(nodes: &[LocalNode], group: GroupId) -> Option<[Option<Shape>; 2]> {
    let reports = nodes.iter().map(|node| timeout(TIMEOUT, node.report()));
    let mut reports: FuturesUnordered<_> = reports.collect();
    while let Some(report) = reports.next().await {
        let Ok(Ok(report)) = report else { continue };
        let Some(report) = report.groups.iter().find(|it| it.group.id == group) else {
            continue;
        };
        let shapes = [&report.key_type, &report.value_type].map(|it| it.parse().ok());
        if shapes.iter().any(Option::is_some) {
            return Some(shapes);
        }
    }
    None
}

/// Supplies those of the shapes that are known.
pub(super) fn with(of: CollectionType, key: Option<Shape>, value: Option<Shape>) -> CollectionType {
    let of = key.into_iter().fold(of, CollectionType::with_key);
    value.into_iter().fold(of, CollectionType::with_value)
}
