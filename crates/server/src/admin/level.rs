//! The methods of [`Cluster`] that finish an upgrade.

use {
    super::{Cluster, Error},
    mosaik_node::cluster::{FeatureLevel, Order},
};

impl Cluster {
    /// Returns the cluster's feature level, and the level that each server supports. With
    /// credentials, this takes an admin's.
    #[mosaik_macros::precompiled]
    pub async fn feature_level(&self) -> Result<FeatureLevel, Error> {
        Ok(self.order(Order::Show).await?.level)
    }

    /// Raises the feature level to the newest. **Afterwards, no server can go back to an earlier
    /// release.**
    ///
    /// Fails with [`Error::Invalid`] unless every server, including the spares, is connected and
    /// supports that level. At the newest level, this changes nothing.
    #[mosaik_macros::precompiled]
    pub async fn upgrade(&self) -> Result<FeatureLevel, Error> {
        Ok(self.order(Order::Raise).await?.level)
    }

    /// Uses the feature of the level that tests pretend with `MOSAIK_PRETEND_LEVEL`. Fails with
    /// [`Error::Invalid`] until the cluster has that level.
    #[doc(hidden)]
    #[mosaik_macros::precompiled]
    pub async fn pretend(&self) -> Result<(), Error> {
        self.order(Order::Pretend).await.map(drop)
    }
}
