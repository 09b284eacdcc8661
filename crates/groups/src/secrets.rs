//! Groups that have a secret in addition to a key that others may know, as collections do.
//!
//! A wrong or missing secret opens another group, which starts empty. So that this is noticed, a
//! secret changes only the first half of a group's id. The ids that peers publish and that the
//! store holds then show which groups differ in nothing else.

use {
    super::{
        naming::closed_tag,
        registry::{Groups, Overview},
    },
    core::time::Duration,
    mosaik_peers::{
        discovery::Discovery,
        util::{
            GroupId, PeerId,
            inspection::{node, problem_kind, report::Problem},
            report,
        },
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_storage::{DiskStore, LogStore},
    std::collections::{BTreeSet, HashMap},
};

const HALF_ID_BYTES: usize = 16;
/// The shortest interval between two searches of the catalog.
const MIN_SEARCH_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Default)]
pub enum GroupSecret {
    #[default]
    None,
    /// The program has asked for a secret, but given an empty one. The group does not start.
    Empty,
    Some(Digest),
}

/// Returns the id of a group with a secret, from the ids that its key gives with and without it.
pub(super) fn combine(with: &GroupId, without: &GroupId) -> GroupId {
    let mut bytes = *with.as_bytes();
    bytes[HALF_ID_BYTES..].copy_from_slice(common_half(without));
    GroupId::from_bytes(bytes)
}

fn common_half(id: &GroupId) -> &[u8] {
    &id.as_bytes()[HALF_ID_BYTES..]
}

/// Returns whether two groups differ in their secret and in nothing else.
pub fn differ_in_secret(one: &GroupId, other: &GroupId) -> bool {
    one != other && common_half(one) == common_half(other)
}

/// Spawns the task that reports a group if a voter or the store has it with another secret.
pub(super) fn start(groups: Groups, discovery: Discovery, store: Option<DiskStore>) {
    let tasks = discovery.tasks().clone();
    // Closing the node must wait for the read, which keeps the data directory locked.
    tasks.clone().spawn_to_end(async move {
        let stored = stored_groups(store).await.unwrap_or_else(|error| {
            warn!(%error, "cannot check whether collections are stored with other secrets");
            Vec::new()
        });
        tasks.spawn(watch(groups, discovery, BTreeSet::from_iter(stored)));
    });
}

async fn stored_groups(store: Option<DiskStore>) -> Result<Vec<GroupId>, String> {
    let Some(mut store) = store else {
        return Ok(Vec::new());
    };
    let read =
        mosaik_peers::util::spawn_blocking(move || store.groups().map_err(|why| why.to_string()));
    read.await.map_err(|why| why.to_string())?
}

async fn watch(groups: Groups, discovery: Discovery, stored: BTreeSet<GroupId>) {
    let mut joins = groups.joins();
    if joins.wait_for(|has_joined| *has_joined).await.is_err() {
        return;
    }
    let (mut catalog, mut unused) = (discovery.catalog_watch(), stored.clone());
    loop {
        review(&groups.overview(), &discovery, &stored, &mut unused);
        tokio::time::sleep(MIN_SEARCH_INTERVAL.max(25 * groups.pause_after_pass())).await;
        tokio::select! {
            Ok(()) = joins.changed() => {}
            Ok(()) = catalog.changed() => {}
            else => return,
        }
    }
}

/// Reports the `joined` groups that also exist with another secret. `unused` are the `stored`
/// groups that the program has not opened since it started.
fn review(
    joined: &[Overview],
    discovery: &Discovery,
    stored: &BTreeSet<GroupId>,
    unused: &mut BTreeSet<GroupId>,
) {
    // A program that has both groups open, to copy one into the other, has made no mistake.
    let mut own: BTreeSet<_> = joined.iter().map(|group| *group.id()).collect();
    own.extend(
        joined
            .iter()
            .flat_map(|group| group.shared.predecessors.lock().clone()),
    );
    unused.retain(|id| !own.contains(id));
    let on_disk: HashMap<_, _> = unused.iter().map(|id| (common_half(id), id)).collect();
    let mut voters: HashMap<&[u8], Option<PeerId>> =
        own.iter().map(|id| (common_half(id), None)).collect();
    let catalog = discovery.catalog();
    for peer in catalog.peers() {
        for id in peer.groups() {
            if let Some(voter) = voters.get_mut(common_half(id))
                && !own.contains(id)
                && !peer.observes(id)
                && !peer.tags().contains(&closed_tag(id))
            {
                *voter = (*voter).max(Some(*peer.id()));
            }
        }
    }
    for group in joined {
        let id = group.id();
        let has_secret = group.config.has_secret();
        let is_trusted = |peer: &PeerId| {
            group.shared.grants().is_none_or(|grants| {
                discovery
                    .entry(peer)
                    .is_some_and(|peer| grants.access.trusts(&peer))
            })
        };
        let voter = voters[common_half(id)].filter(is_trusted);
        let holder = match (voter, on_disk.get(common_half(id))) {
            (Some(peer), _) => format!("node {}", peer.fmt_short()),
            (None, Some(other)) => format!("group {} in the data directory", other.short()),
            (None, None) => {
                group.shared.withdraw(problem_kind::DIFFERENT_SECRET);
                continue;
            }
        };
        let theirs = if has_secret {
            "another secret or none"
        } else {
            "a secret, and this node has none"
        };
        // Anyone can open a name with another secret. That must not make an established collection
        // count as broken.
        let is_established = stored.contains(id) || group.shared.status.lock().members.len() > 1;
        group.shared.raise(report!(Problem {
            is_error: !(has_secret && is_established),
            kind: problem_kind::DIFFERENT_SECRET.to_owned(),
            subject: group.config.subject(),
            peers: voter.iter().map(node).collect(),
            detail: format!("{holder} has this collection with {theirs}, so they share no content"),
            remedy: "Give all nodes the same secret. Open the unwanted collection with its own \
                     secret to copy or delete it."
                .to_owned(),
        }));
    }
}
