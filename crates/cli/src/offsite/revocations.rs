//! Stores each revision of the revocations at the location at once, so that a restore of an earlier backup
//! does not undo them.

use {
    super::{
        Backups, INTERVAL,
        catalog::{Catalog, Epoch},
        location::{Location, Mode},
        sealing,
    },
    crate::{
        failure::Failure,
        session::{say, warn},
    },
    core::{convert::Infallible, future::pending, time::Duration},
    mosaik::{
        Network,
        network::control::{Membership, Owner, Revocations, Rights},
    },
    tokio::time::{sleep, timeout},
};

/// More than the most grants and revocations take.
const MAX_BYTES: u64 = 2 << 20;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Epoch {
    /// Returns the stored revisions in ascending order.
    async fn revisions(self, location: &Location) -> Result<Vec<u64>, Failure> {
        let names = location.list(&self.revocations()).await?.objects;
        let mut revisions: Vec<_> = names.keys().filter_map(|name| name.parse().ok()).collect();
        revisions.sort_unstable();
        Ok(revisions)
    }

    fn revision(self, revision: u64) -> String {
        format!("{}/{revision}", self.revocations())
    }

    /// Returns `None` if the epoch has stored none.
    async fn last_revocations(self, location: &Location) -> Result<Option<Revocations>, Failure> {
        let Some(revision) = self.revisions(location).await?.pop() else {
            return Ok(None);
        };
        let name = self.revision(revision);
        let stored = location.get(&name, MAX_BYTES).await?;
        stored
            .and_then(|stored| Revocations::decode(&sealing::open(&name, &stored, None)?))
            .map(Some)
            .ok_or_else(|| location.damaged(&name))
    }

    /// Each revision has its own name, so that a server that lags cannot replace a later one.
    async fn store(self, location: &Location, revocations: &Revocations) -> Result<(), Failure> {
        let name = self.revision(revocations.revision);
        let sealed = sealing::seal(&name, revocations.encode(), None)?;
        location.put(&name, sealed, Mode::Replace).await?;
        for earlier in self.revisions(location).await? {
            if earlier < revocations.revision {
                location.delete(&self.revision(earlier)).await?;
            }
        }
        Ok(())
    }
}

/// What a server has done already.
#[derive(Default)]
struct Progress {
    /// The id of the epoch, and the revision.
    stored: Option<(u64, u64)>,
    /// The epoch for which the location has been searched for lost revocations.
    searched: Option<Epoch>,
}

impl Backups {
    pub(super) async fn follow_revocations(&self, network: &Network) -> Infallible {
        match Rights::of(network) {
            Some(rights) => self.follow_rights(network, rights).await,
            None => pending().await,
        }
    }

    async fn follow_rights(&self, network: &Network, rights: Rights) -> Infallible {
        let (mut progress, mut reported) = (Progress::default(), None);
        loop {
            let step = self.exchange_revocations(network, &rights, &mut progress);
            let failure = match timeout(ATTEMPT_TIMEOUT, step).await {
                Ok(outcome) => outcome.err().map(|why| why.to_string()),
                Err(_) => Some(self.location.silent().to_string()),
            };
            let delay = failure.as_ref().map_or(INTERVAL, |_| RETRY_DELAY);
            if let Some(why) = failure.as_ref().filter(|_| failure != reported) {
                warn(format_args!(
                    "warning: cannot store or read the revocations: {why}"
                ));
            }
            reported = failure;
            sleep(delay).await;
        }
    }

    async fn exchange_revocations(
        &self,
        network: &Network,
        rights: &Rights,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let owner = self.shown.borrow().owner.clone();
        let own = Membership::of(network).filter(|own| owner == Owner::Cluster(own.cluster));
        let Some((own, epoch)) = own.and_then(|own| Some((own, Epoch::new(own.epoch?)))) else {
            return Ok(());
        };
        if let Some(earlier) = rights.restored_from() {
            if own.leads && progress.searched != Some(epoch) {
                self.repeat_revocations(rights, earlier, epoch).await?;
                progress.searched = Some(epoch);
            }
            return Ok(());
        }
        let due = rights
            .revision()
            .filter(|due| due.0 == epoch.id && progress.stored != Some(*due));
        if let Some(revocations) = due.and_then(|due| rights.revocations(due)) {
            epoch.store(&self.location, &revocations).await?;
            progress.stored = due;
            self.shown
                .send_modify(|shown| shown.stored_revision = revocations.revision);
        }
        Ok(())
    }

    /// Repeats the revocations of the epoch with the id `earlier`, and confirms the grants if the location
    /// shows that no other is missing.
    async fn repeat_revocations(
        &self,
        rights: &Rights,
        earlier: u64,
        own: Epoch,
    ) -> Result<(), Failure> {
        let location = &self.location;
        let epochs = Catalog::read(location).await?.0.into_keys();
        let mut epochs = epochs.skip_while(|epoch| epoch.id != earlier);
        let last = match epochs.next() {
            Some(earlier) => earlier.last_revocations(location).await?,
            None => None,
        };
        let is_complete = match last {
            Some(last) => rights.repeat(&last).await?,
            None => false,
        };
        if !is_complete {
            say!("{location} lacks the latest revocations from before the restore or recovery");
            return Ok(());
        }
        // A later epoch may be a drill, whose revocations must not reach the real cluster.
        for later in epochs.filter(|epoch| *epoch != own) {
            let theirs = later.last_revocations(location).await?;
            if !theirs.is_some_and(|theirs| rights.includes(&theirs)) {
                say!("epoch {later} in {location} may have revocations that this cluster lacks");
                return Ok(());
            }
        }
        rights.confirm().await?;
        say!("repeated the revocations in {location}, and confirmed the grants");
        Ok(())
    }
}
