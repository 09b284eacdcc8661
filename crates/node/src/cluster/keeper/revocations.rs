//! Lets the tool store a server's revocations at its backup location, and repeat them after a
//! restore or recovery. The tool reads and writes the location.

use {
    super::{Keeper, Refusal, registry::Command},
    crate::{Network, refused::Refused},
    core::time::Duration,
    mosaik_peers::util::{impl_debug, inspection::unix_millis},
    mosaik_state::cluster::{Revocations, grants::Change},
    std::sync::Arc,
    tokio::time::timeout,
};

/// How long a revocation waits for the backup location.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// The grants of a server with credentials, as its backup location needs them.
pub struct Rights(Arc<Keeper>);

impl_debug! { Rights { .. } }

impl Rights {
    /// Returns `None` unless the node is a server with credentials.
    pub fn of(network: &Network) -> Option<Self> {
        let keeper = network.keeper()?;
        keeper.access().map(|_| Self(Arc::clone(keeper)))
    }

    /// Returns the id of the epoch and the revision of its grants, unless they may lack
    /// revocations.
    pub fn revision(&self) -> Option<(u64, u64)> {
        let state = self.0.state.borrow();
        let revision = (state.directory.epoch.id, state.grants.revision);
        state.doubted_before().is_none().then_some(revision)
    }

    /// Returns what has been revoked, if the grants still have this [revision](Self::revision).
    pub fn revocations(&self, revision: (u64, u64)) -> Option<Revocations> {
        let state = self.0.state.borrow();
        (revision == (state.directory.epoch.id, state.grants.revision))
            .then(|| Revocations::of(&state.grants))
    }

    /// Returns the id of the epoch that the data has been restored or recovered from, until the
    /// grants are confirmed.
    pub fn restored_from(&self) -> Option<u64> {
        let state = self.0.state.borrow();
        state.doubted_before().and(state.directory.previous_epoch())
    }

    /// Repeats the `last` revocations of the epoch that the data is [from](Self::restored_from).
    /// Returns whether they are at least as recent as the data, and so complete for that epoch.
    pub async fn repeat(&self, last: &Revocations) -> Result<bool, Refused> {
        let is_complete = self.0.state.borrow().grants.revision <= last.revision;
        for change in self.missing(last) {
            // Earlier revocations would take away the grants that were given after them.
            if is_complete || matches!(change, Change::RevokeCredentials(_)) {
                self.execute(Command::AmendGrants(change)).await?;
            }
        }
        Ok(is_complete)
    }

    /// Returns whether the grants allow nothing that `revocations` have ended.
    pub fn includes(&self, revocations: &Revocations) -> bool {
        self.missing(revocations).is_empty()
    }

    /// States that no revocation is missing.
    pub async fn confirm(&self) -> Result<(), Refused> {
        let confirmation = Command::Grants(Change::confirmation());
        self.execute(confirmation).await?;
        tracing::info!(target: "mosaik::audit", "the server confirmed the grants, with the revocations at its backup location");
        Ok(())
    }

    fn missing(&self, revocations: &Revocations) -> Vec<Change> {
        let now = unix_millis();
        revocations.missing_from(&self.0.state.borrow().grants, now)
    }

    async fn execute(&self, command: Command) -> Result<(), Refused> {
        let done = async {
            self.0.execute(command).await?;
            self.0.refresh().await
        };
        done.await.map_err(|why| Refused(why.to_string()))
    }
}

impl Keeper {
    /// Returns whether the registry has begun the epoch of its lineage. Only then does its state
    /// tell whether the grants may have been rolled back.
    pub(super) fn has_begun_epoch(&self) -> bool {
        self.identity().is_some_and(|own| own.epoch.time != 0)
    }

    /// Waits until the backup location, if there is one, has every revocation so far. Grants that
    /// may have been rolled back are stored only once they are confirmed.
    pub async fn await_stored_revocations(&self) -> Result<(), Refusal> {
        let Some(mut offsite) = self.offsite.clone() else {
            return Ok(());
        };
        self.refresh().await?;
        let revision = {
            let state = self.state.borrow();
            state.doubted_before().map_or(state.grants.revision, |_| 0)
        };
        let stored = offsite.wait_for(|offsite| offsite.stored_revision >= revision);
        if timeout(STORE_TIMEOUT, stored)
            .await
            .is_ok_and(|stored| stored.is_ok())
        {
            return Ok(());
        }
        Err(Refusal::unavailable(
            format!(
                "the revocation is in effect, but {} has not stored it yet, so a restore would undo it",
                offsite.borrow().location
            ),
            "Repair the backup location. The servers keep trying.",
        ))
    }
}
