//! Recovers a zone: first the register with its keys, then the groups.

use {
    super::{Owner, OwnerError, REPORT_TIMEOUT, Reports, SETTLE_TIME, are_members, pause},
    crate::zones::{
        ManifestError, OrderError,
        keyring::Backup,
        orders::{Order, Report},
    },
    core::time::Duration,
    mosaik_peers::util::{GroupId, PeerId},
    std::collections::{BTreeSet, HashMap},
    tokio::time::Instant,
};

/// How long a group has to continue from its disks. With the default timing, its members wait up to
/// 6 s for each other.
const RESUME_TIMEOUT: Duration = Duration::from_secs(15);

impl Owner {
    /// Restarts a zone whose members have all stopped, and lets groups that have lost their
    /// majority continue. A healthy zone is left as it is.
    ///
    /// A group continues once the disks of a majority of its voters are back. Nothing that was
    /// acknowledged is then lost, **unless the host has rolled back those disks**. Make sure that no
    /// member is running out of reach, because the zone would then exist twice.
    pub async fn recover(&self) -> Result<(), OwnerError> {
        let deadline = Instant::now() + self.timeout;
        self.publishing(async {
            let mut reports = self.gather(deadline).await?;
            let mut resumed = HashMap::new();
            while !are_members(&reports) {
                match self.recover_register(&reports).await {
                    Ok(groups) => resumed.extend(groups.into_iter().map(|it| (it, None))),
                    // A member that has just been killed takes a few seconds to be noticed.
                    Err(OwnerError::Refused(_, OrderError::AlreadyRunning)) => {}
                    Err(error) => return Err(error),
                }
                pause(deadline, "the guests to join").await?;
                reports = self.reports().await;
            }
            self.recover_groups(resumed, deadline).await
        })
        .await
    }

    /// Takes one step towards a register with a leader. Returns the groups that it has allowed to
    /// continue.
    async fn recover_register(&self, reports: &Reports) -> Result<Vec<GroupId>, OwnerError> {
        let members = reports.iter().filter(|(_, report)| report.secrets > 0);
        if let Some(member) = members.max_by_key(|(_, it)| (it.secrets, it.register.commands)) {
            if member.1.register.is_stalled && reports.values().all(|it| !it.register.has_leader) {
                self.order(member, &Order::ContinueRegister).await?;
            }
            return Ok(Vec::new());
        }
        let Some(first) = reports.first_key_value() else {
            return Ok(Vec::new());
        };
        let backup = self.newest_backup(reports)?;
        let groups = backup.groups.clone();
        let mut report = self.order(first, &Order::Start(backup)).await?;
        // The guest still has to open its envelope, and would look as if it needed the order again.
        let deadline = Instant::now() + REPORT_TIMEOUT;
        while report.secrets == 0 {
            pause(deadline, "the first guest to join").await?;
            report = self.order((first.0, &report), &Order::Report).await?;
        }
        Ok(groups)
    }

    /// Returns the newest of the guests' backups, with the secrets of all.
    fn newest_backup(&self, reports: &Reports) -> Result<Backup, OwnerError> {
        let zone = self.trust.id();
        let (key, token) = (self.secret.recovery_key(zone), self.secret.token(zone));
        let sealed: Vec<_> = reports
            .values()
            .filter_map(|it| it.backup.as_ref())
            .collect();
        let opened = sealed
            .iter()
            .filter_map(|it| Backup::open(&key, &token, zone, it));
        let mut backups: Vec<_> = opened.collect();
        backups.sort_by_key(|it| (it.keyring.secrets.len(), it.position));
        let rejected = sealed.len() - backups.len();
        let mut newest = backups.pop().ok_or(OwnerError::NoKeyring { rejected })?;
        if rejected > 0 {
            warn!(
                rejected,
                "ignoring keyrings that are forged, damaged or of another zone"
            );
        }
        let (version, stored) = (self.manifest.version(), newest.manifest_version);
        if version < stored {
            return Err(ManifestError::Outdated {
                version,
                newest: stored,
            }
            .into());
        }
        let has_backup = |voter: &&PeerId| {
            backups
                .iter()
                .chain([&newest])
                .any(|it| it.writer == Some(**voter))
        };
        let (found, members) = (
            newest.voters.iter().filter(has_backup).count(),
            newest.voters.len(),
        );
        if found * 2 <= members && !self.force {
            return Err(OwnerError::TooFewDisks { found, members });
        }
        for older in &backups {
            newest.keyring.merge(&older.keyring);
        }
        // A group may have reached a disk just before the keyring beside it was written again.
        newest
            .groups
            .extend(reports.values().flat_map(|it| &it.stored));
        newest.groups.sort_unstable();
        newest.groups.dedup();
        Ok(newest)
    }

    /// Waits until all open groups have a leader. `resumed` holds the groups that may continue, with
    /// the time since which each has been stalled nonetheless.
    async fn recover_groups(
        &self,
        mut resumed: HashMap<GroupId, Option<Instant>>,
        deadline: Instant,
    ) -> Result<(), OwnerError> {
        // Programs open their groups after they have joined, so look for a while.
        let (mut healthy_since, mut forced) = (Instant::now(), HashMap::new());
        while healthy_since.elapsed() < SETTLE_TIME {
            pause(deadline, "the groups to elect leaders").await?;
            let reports = self.reports().await;
            let all = || reports.values().flat_map(|report| &report.groups);
            let led: BTreeSet<_> = all()
                .filter(|(_, it)| it.has_leader)
                .map(|(id, _)| id)
                .collect();
            let leaderless = || all().filter(|(id, _)| !led.contains(id));
            if leaderless().next().is_some() || !are_members(&reports) {
                healthy_since = Instant::now();
            }
            if !are_members(&reports) {
                // The guest that is still joining may have the disk that a group is waiting for.
                for since in resumed.values_mut() {
                    *since = None;
                }
                continue;
            }
            let stalled = leaderless()
                .filter(|(_, it)| it.is_stalled)
                .map(|(id, _)| *id);
            let stalled: BTreeSet<_> = stalled.collect();
            let new = stalled.iter().filter(|id| !resumed.contains_key(id));
            let new: Vec<_> = new.copied().collect();
            if let Some(member) = reports
                .iter()
                .find(|(_, it)| it.secrets > 0 && !new.is_empty())
            {
                self.order(member, &Order::Resume(new.clone())).await?;
                resumed.extend(new.into_iter().map(|id| (id, None)));
                continue;
            }
            let mut is_overdue = |id: &GroupId| {
                let since = resumed
                    .entry(*id)
                    .or_default()
                    .get_or_insert_with(Instant::now);
                since.elapsed() >= RESUME_TIMEOUT
            };
            let overdue: Vec<_> = stalled.into_iter().filter(&mut is_overdue).collect();
            if !self.force && !overdue.is_empty() {
                return Err(OwnerError::Incomplete(overdue));
            }
            // Exactly one member continues a group, or the group would fork. That member drops the
            // order if it first has to join the others, so the order is repeated.
            let is_due = |id: &GroupId| {
                forced
                    .get(id)
                    .is_none_or(|(_, at): &(PeerId, Instant)| at.elapsed() >= SETTLE_TIME)
            };
            if let Some(group) = overdue.into_iter().find(is_due) {
                let commands = |report: &Report| report.groups.get(&group)?.commands;
                let is_chosen = |peer| forced.get(&group).is_none_or(|(chosen, _)| chosen == peer);
                let able = reports
                    .iter()
                    .filter(|(peer, it)| commands(it).is_some() && is_chosen(*peer));
                let best = able.max_by_key(|(_, it)| commands(it));
                let best = best.ok_or_else(|| OwnerError::Incomplete(vec![group]))?;
                self.order(best, &Order::Force(group)).await?;
                warn!(
                    ?group,
                    "forcing a group to continue; it may lose acknowledged writes"
                );
                forced.insert(group, (*best.0, Instant::now()));
            }
        }
        Ok(())
    }
}
