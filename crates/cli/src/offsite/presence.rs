//! Shows at the location which epochs are running, because the newest one may be a finished drill.

use {
    super::{
        Backups,
        catalog::{Catalog, Epoch},
        location::{Location, Mode},
    },
    crate::failure::Failure,
    chrono::{DateTime, SubsecRound, Utc},
    core::time::Duration,
};

const MAX_BYTES: u64 = 64;
const MAX_INTERVAL: Duration = Duration::from_mins(1);

impl Epoch {
    /// Returns until when the epoch has counted as running, or will.
    pub(super) async fn last_seen(
        self,
        location: &Location,
    ) -> Result<Option<DateTime<Utc>>, Failure> {
        let stored = location.get(&self.running(), MAX_BYTES).await?;
        Ok(stored.and_then(|bytes| str::from_utf8(&bytes).ok()?.parse().ok()))
    }

    /// Like [`Self::last_seen`], unless that time has passed.
    async fn runs_until(self, location: &Location) -> Result<Option<DateTime<Utc>>, Failure> {
        let until = self.last_seen(location).await?;
        Ok(until.filter(|until| *until > Utc::now()))
    }
}

impl Backups {
    pub(super) fn presence_interval(&self) -> Duration {
        self.every.min(MAX_INTERVAL)
    }

    /// Says that `epoch` is running, for long enough to survive an election and a lost write.
    pub(super) async fn show_presence(&self, epoch: Epoch) -> Result<(), Failure> {
        let until = Utc::now() + 3 * self.presence_interval() + Duration::from_secs(3);
        let text = until.trunc_subsecs(0).to_rfc3339();
        let name = epoch.running();
        self.location.put(&name, text.into(), Mode::Replace).await?;
        Ok(())
    }
}

impl Catalog {
    /// Fails if `epoch` is running, or has the newest backup and no running epoch has any.
    pub(crate) async fn check_ended(
        &self,
        location: &Location,
        epoch: Epoch,
    ) -> Result<(), Failure> {
        if let Some(until) = epoch.runs_until(location).await? {
            return Err(Failure::new(format!(
                "epoch {epoch} is running. If all its servers have stopped, try again after {until}"
            )));
        }
        if self.newest().is_none_or(|newest| newest.epoch != epoch) {
            return Ok(());
        }
        for (other, backups) in &self.0 {
            if !backups.is_empty() && other.runs_until(location).await?.is_some() {
                return Ok(());
            }
        }
        Err(Failure::new(format!(
            "epoch {epoch} has the newest backup; wait until another epoch runs and has made one"
        )))
    }
}
