//! Recovers all groups of a restored node whose other voters are gone.
//!
//! The order to recover is a file in the data directory, so it outlasts a crash. It lists only the
//! groups that have had no leader since the restore, so it never applies to a later outage.

use {
    super::{GroupOverview, Refused, blocking, stopped},
    core::time::Duration,
    mosaik_groups::Groups,
    mosaik_peers::{discovery::Discovery, util::GroupId},
    mosaik_storage::LogStore,
    std::{
        fs, io,
        path::{Path, PathBuf},
    },
    tokio::time::Instant,
};

const FILE: &str = "recover";
const INTERVAL: Duration = Duration::from_millis(500);

/// Orders the stopped node in `directory` to recover each of its groups that it finds without a
/// majority. Blocks.
pub fn order_recovery(directory: &Path) -> Result<(), Refused> {
    let groups = stopped::open_store(directory)?
        .groups()
        .map_err(Refused::new)?;
    write(&directory.join(FILE), &groups)
}

fn write(path: &Path, groups: &[GroupId]) -> Result<(), Refused> {
    let bytes: Vec<_> = groups.iter().flat_map(|id| *id.as_bytes()).collect();
    let written = if groups.is_empty() {
        fs::remove_file(path)
    } else {
        mosaik_peers::util::replace_file(path, &bytes)
    };
    written.map_err(|error| Refused::at(path, error))
}

pub(super) async fn run(directory: PathBuf, groups: Groups, discovery: Discovery) {
    if let Err(error) = follow_order(directory.join(FILE), &groups, &discovery).await {
        error!(%error, "cannot follow the order to recover; delete the file `{FILE}`, and use `mosaik group recover`");
    }
}

async fn follow_order(
    path: PathBuf,
    groups: &Groups,
    discovery: &Discovery,
) -> Result<(), Refused> {
    let (local, tasks) = (&discovery.links().local_id(), discovery.tasks());
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read.map_err(Refused::new)?,
    };
    let mut pending: Vec<_> = bytes
        .as_chunks()
        .0
        .iter()
        .copied()
        .map(GroupId::from_bytes)
        .collect();
    // Count the time before a recovery towards the other voters' absence in later groups. A server
    // opens most groups only after its registry's recovery, and need not wait for the same voters
    // again.
    let (started, mut absence) = (Instant::now(), Duration::ZERO);
    while !pending.is_empty() {
        tokio::time::sleep(INTERVAL).await;
        let before = pending.len();
        for group in groups.overview() {
            let now = GroupOverview::joined_after(&group, local, absence);
            if now.leader.is_some() {
                pending.retain(|id| *id != now.id);
            } else if now.stall.is_some()
                && now.not_alone.is_none()
                && pending.contains(&now.id)
                && now.incompatible_voter(discovery).is_none()
            {
                group.recover();
                absence = started.elapsed();
            }
        }
        if pending.len() < before {
            let (path, pending) = (path.clone(), pending.clone());
            blocking(tasks, move || write(&path, &pending)).await?;
        }
    }
    Ok(())
}
