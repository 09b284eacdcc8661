//! The methods of [`Cluster`] that finish an upgrade.

use {
    super::{Cluster, Error},
    crate::network::keepers::{FeatureLevel, LevelRequest, ask_level},
};

impl Cluster {
    /// Returns the cluster's feature level, and the level that each server supports. With credentials, this takes an admin's.
    #[mosaik_macros::precompiled]
    pub async fn feature_level(&self) -> Result<FeatureLevel, Error> {
        Ok(ask_level(
            &self.functions,
            &self.locator,
            LevelRequest::Show,
            self.timeout,
        )
        .await?)
    }

    /// Raises the feature level to the newest. **Afterwards, no server can go back to an earlier release.**
    ///
    /// Fails with [`Error::Invalid`] unless every server, including the spares, is connected and supports that level.
    /// At the newest level, this changes nothing.
    #[mosaik_macros::precompiled]
    pub async fn upgrade(&self) -> Result<FeatureLevel, Error> {
        // This also binds the node to one cluster, so that no other cluster gets the request.
        self.feature_level().await?;
        let raised = ask_level(
            &self.functions,
            &self.locator,
            LevelRequest::Raise,
            self.timeout,
        )
        .await;
        raised.map_err(|obstacle| {
            if obstacle.is_refusal {
                obstacle.into()
            } else {
                super::answers::unknown(&obstacle)
            }
        })
    }
}
