//! Makes a running node's backup a *cut*: a copy of all its groups as of one moment (ADR 35).
//!
//! A leader hands each write to its store before the write can be acknowledged, and the store keeps
//! the order across groups. So one snapshot of the store is a cut through all the groups that the
//! node leads meanwhile. A spread cluster's cut is made in `cluster/keeper/cut`.

use {
    super::Refused,
    core::time::Duration,
    futures::future::join_all,
    mosaik_groups::{Groups, Overview, Term},
    mosaik_peers::util::{GroupId, PeerId},
    mosaik_primitives::{Digest, ShortFmtExt},
    std::{collections::BTreeMap, fs, io, path::Path},
    tokio::time::{sleep, timeout},
};

/// Lists the groups that a backup's cut does not cover. A backup without this file is no cut.
const FILE: &str = "outside-the-cut";
const TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The terms in which this node leads its groups.
pub(super) struct Cut(BTreeMap<GroupId, (Digest, Term)>);

async fn lead(group: &Overview, local: PeerId) -> Option<(Digest, Term)> {
    loop {
        if let Some(term) = group.confirmed_term().await {
            // The other voters can commit entries that still wait for this node's disk.
            let committed = group.shared.status.lock().commit_index;
            while group.shared.status.lock().durable_index < committed {
                sleep(RETRY_DELAY).await;
            }
            return Some(term);
        }
        let status = group.shared.status.lock().clone();
        status
            .voters()
            .find(|voter| voter.peer == local && status.stall.is_none())?;
        if let Some(leader) = status.leader {
            group.ask_to_lead(leader);
        }
        sleep(RETRY_DELAY).await;
    }
}

impl Cut {
    /// Takes over the leadership of as many groups as possible. On a server, hold
    /// `Keeper::item_files` for writing until [`Cut::end`]: it keeps the leaders from spreading
    /// (ADR 61).
    pub(super) async fn begin(groups: &Groups, local: PeerId) -> Self {
        let led = groups.overview().into_iter().map(|group| async move {
            Some((
                *group.id(),
                timeout(TIMEOUT, lead(&group, local)).await.ok()??,
            ))
        });
        Self(join_all(led).await.into_iter().flatten().collect())
    }

    /// Returns a line for each of the `stored` groups that another node may have led since
    /// [`Cut::begin`].
    pub(super) async fn end(self, groups: &Groups, stored: Vec<GroupId>) -> String {
        let mut outside: BTreeMap<_, _> = stored
            .into_iter()
            .map(|id| (id, format!("{} is not open on the node\n", id.short())))
            .collect();
        let terms = groups.overview().into_iter().map(|group| async move {
            (
                group.config.subject(),
                group.shared.is_disputed(),
                timeout(TIMEOUT, group.confirmed_term())
                    .await
                    .ok()
                    .flatten(),
            )
        });
        for (group, is_disputed, term) in join_all(terms).await {
            outside.remove(&group.id);
            let why = if is_disputed {
                "has another state on other nodes"
            } else if term.is_none() || term.as_ref() != self.0.get(&group.id) {
                "was not led by the node"
            } else {
                continue;
            };
            outside.insert(
                group.id,
                format!("{} {:?} {why}\n", group.id.short(), group.name),
            );
        }
        outside.into_values().collect()
    }
}

pub(super) fn record(backup: &Path, outside: &str) -> Result<(), Refused> {
    mosaik_peers::util::replace_file(&backup.join(FILE), outside.as_bytes()).map_err(|error| {
        Refused::new(format_args!(
            "the backup is complete, but its file {FILE} is not: {error}"
        ))
    })
}

/// Describes the groups that a backup's cut does not cover. Returns `None` if the backup is no cut,
/// because its node was stopped or ran an earlier release.
pub fn outside_the_cut(backup: &Path) -> io::Result<Option<Vec<String>>> {
    match fs::read_to_string(backup.join(FILE)) {
        Ok(text) => Ok(Some(text.lines().map(str::to_owned).collect())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
