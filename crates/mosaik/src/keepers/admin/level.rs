//! The methods of [`Cluster`] that finish an upgrade.

use {
    super::{Cluster, Error, servers::refused_or_unknown},
    crate::network::keepers::{FeatureLevel, orders::Order},
};

impl Cluster {
    /// Returns the cluster's feature level, and the level that each server supports. With credentials, this takes an admin's.
    #[mosaik_macros::precompiled]
    pub async fn feature_level(&self) -> Result<FeatureLevel, Error> {
        let (_, outcome) = self.courier().ask_any(Order::Show, self.timeout).await?;
        Ok(outcome.level)
    }

    /// Raises the feature level to the newest. **Afterwards, no server can go back to an earlier release.**
    ///
    /// Fails with [`Error::Invalid`] unless every server, including the spares, is connected and supports that level.
    /// At the newest level, this changes nothing.
    #[mosaik_macros::precompiled]
    pub async fn upgrade(&self) -> Result<FeatureLevel, Error> {
        // This also binds the node to one cluster, so that no other cluster gets the request.
        self.feature_level().await?;
        let raised = self.courier().ask_any(Order::Raise, self.timeout).await;
        raised
            .map(|(_, outcome)| outcome.level)
            .map_err(refused_or_unknown)
    }
}
