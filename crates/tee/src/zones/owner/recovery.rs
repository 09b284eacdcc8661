//! Recovers a zone: first the register with its keys, then the groups.

use {
    super::{
        Owner, OwnerError, REPORT_TIMEOUT, Reports, SETTLE_TIME, are_members, wait_for_next_poll,
    },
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
    /// acknowledged is then lost, **unless the host has rolled back those disks**. Make sure that
    /// no member is running out of reach, because the zone would then exist twice.
    pub async fn recover(&self) -> Result<(), OwnerError> {
        let deadline = Instant::now() + self.timeout;
        self.publishing(async {
            let mut reports = self.gather(deadline).await?;
            let mut resumed = HashMap::new();
            while !are_members(&reports) {
                match self.recover_register(&reports).await {
                    Ok(groups) => resumed.extend(groups.into_iter().map(|group| (group, None))),
                    // A member that has just been killed takes a few seconds to be noticed.
                    Err(OwnerError::Refused(_, OrderError::AlreadyRunning)) => {}
                    Err(error) => return Err(error),
                }
                wait_for_next_poll(deadline, "the guests to join").await?;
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
        if let Some(member) =
            members.max_by_key(|(_, report)| (report.secrets, report.register.commands))
        {
            if member.1.register.is_stalled
                && reports.values().all(|report| !report.register.has_leader)
            {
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
        // Wait until the guest has opened its envelope. Until then, it looks as if it needed the
        // order again.
        let deadline = Instant::now() + REPORT_TIMEOUT;
        while report.secrets == 0 {
            wait_for_next_poll(deadline, "the first guest to join").await?;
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
            .filter_map(|report| report.backup.as_ref())
            .collect();
        let opened = sealed
            .iter()
            .filter_map(|sealed| Backup::open(&key, &token, zone, sealed));
        let mut backups: Vec<_> = opened.collect();
        backups.sort_by_key(|backup| (backup.keyring.secrets.len(), backup.position));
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
                .any(|backup| backup.writer == Some(**voter))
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
        // Add the groups found on the disks. One may have been stored just before the backup on
        // that disk was updated.
        newest
            .groups
            .extend(reports.values().flat_map(|report| &report.stored));
        newest.groups.sort_unstable();
        newest.groups.dedup();
        Ok(newest)
    }

    /// Waits until all open groups have a leader. `resumed` holds the groups that are allowed to
    /// continue, each with the time since which it has stayed stalled anyway.
    async fn recover_groups(
        &self,
        mut resumed: HashMap<GroupId, Option<Instant>>,
        deadline: Instant,
    ) -> Result<(), OwnerError> {
        // Programs open their groups after they have joined, so keep checking for a while.
        let (mut healthy_since, mut forced) = (Instant::now(), HashMap::new());
        while healthy_since.elapsed() < SETTLE_TIME {
            wait_for_next_poll(deadline, "the groups to elect leaders").await?;
            let reports = self.reports().await;
            let all = || reports.values().flat_map(|report| &report.groups);
            let with_leader: BTreeSet<_> = all()
                .filter(|(_, group)| group.has_leader)
                .map(|(id, _)| id)
                .collect();
            let leaderless = || all().filter(|(id, _)| !with_leader.contains(id));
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
                .filter(|(_, group)| group.is_stalled)
                .map(|(id, _)| *id);
            let stalled: BTreeSet<_> = stalled.collect();
            let new = stalled.iter().filter(|id| !resumed.contains_key(id));
            let new: Vec<_> = new.copied().collect();
            if let Some(member) = reports
                .iter()
                .find(|(_, report)| report.secrets > 0 && !new.is_empty())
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
                let candidates = reports
                    .iter()
                    .filter(|(peer, report)| commands(report).is_some() && is_chosen(*peer));
                let best = candidates.max_by_key(|(_, report)| commands(report));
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
