//! The methods of [`Cluster`] that show and change its servers.

use {
    super::{Cluster, Error},
    core::time::Duration,
    mosaik_node::cluster::{Order, Outcome, client::send_order},
    mosaik_peers::util::inspection::{millis, plan::Plan},
    mosaik_primitives::Digest,
};

/// With credentials, these methods take an admin's. [`Self::feature_level`] lists the servers' ids,
/// and under `server:N`, so does the plan.
///
/// A change returns once it is recorded, and the votes move afterwards. It fails with
/// [`Error::Invalid`] if the servers refuse it. After [`Error::Unknown`], look at the plan before
/// you try again.
impl Cluster {
    /// Returns the servers, what they are doing to repair the cluster, and why they wait. The plan
    /// reflects every recorded change, but its progress may be a second old.
    #[mosaik_macros::precompiled]
    pub async fn plan(&self) -> Result<Plan, Error> {
        Ok(self.order(Order::Show).await?.plan)
    }

    /// Gives a running spare a vote in all groups, which raises the number of copies by one. Under
    /// `server:N`, its role must have the new number.
    pub async fn add_server(&self, new: Digest) -> Result<(), Error> {
        self.change_servers(Some(new), None).await
    }

    /// Takes a server's votes away.
    ///
    /// If the servers have the role `server:N`, it keeps them until other servers can take its
    /// data. Keep it running until [`may_stop`](crate::PlannedServer::may_stop) is set.
    /// Under `keeper:N`, or if the others have been restarted with a lower N, the number of copies
    /// falls by one.
    pub async fn retire_server(&self, old: Digest) -> Result<(), Error> {
        self.change_servers(None, Some(old)).await
    }

    /// Moves the votes of `old`, whether or not it runs, to the running spare `new`.
    pub async fn replace_server(&self, old: Digest, new: Digest) -> Result<(), Error> {
        self.change_servers(Some(new), Some(old)).await
    }

    async fn change_servers(
        &self,
        added: Option<Digest>,
        retired: Option<Digest>,
    ) -> Result<(), Error> {
        self.order(Order::Change { added, retired }).await.map(drop)
    }

    /// Keeps the servers from replacing each other for `duration` from now, instead of any earlier
    /// pause. Zero ends the pause.
    pub async fn pause_repairs(&self, duration: Duration) -> Result<(), Error> {
        self.order(Order::Pause {
            duration_ms: millis(duration),
        })
        .await
        .map(drop)
    }

    /// Moves the objects with this name, or with a prefix such as `logs.*`, to the servers that
    /// have `tag` in their [discovery entries](mosaik_peers::discovery::Config). `None` removes the rule.
    ///
    /// The rule with the longest pattern counts. A new object may begin on any server, so this is
    /// no access rule. While too few servers have the tag, the objects keep working, and that is a
    /// problem.
    pub async fn require_tag(&self, objects: &str, tag: Option<&str>) -> Result<(), Error> {
        self.order(Order::RequireTag {
            objects: objects.to_owned(),
            tag: tag.map(str::to_owned),
        })
        .await
        .map(drop)
    }

    #[mosaik_macros::precompiled]
    pub(super) async fn order(&self, order: Order) -> Result<Outcome, Error> {
        let outcome =
            send_order::<Error>(&self.functions, &self.locator, order, self.timeout).await;
        outcome.map_err(|refusal| {
            if refusal.may_have_run {
                super::answers::unknown(&refusal)
            } else {
                refusal.into()
            }
        })
    }
}
