//! What a keeper checks around each answer: the cluster, the generation, and who has the name.

use {
    super::{
        Service,
        wire::{Fault, Reply, Request},
    },
    crate::{
        collections::site::Site, groups::terms::Intent, network::keepers::Keeper, peer::PeerInfo,
    },
    bytes::Bytes,
    mosaik_state::cluster::Stamp,
    std::sync::Arc,
};

pub(in crate::collections) struct Client {
    pub(in crate::collections) peer: PeerInfo,
    /// The data that the client expects.
    pub(in crate::collections) history: Option<Stamp>,
}

impl Service {
    fn keeper(&self, site: &Site) -> Result<Option<Arc<Keeper>>, Fault> {
        self.replica
            .is_kept()
            .then(|| site.keeper.upgrade().ok_or(Fault::Offline))
            .transpose()
    }

    async fn check_name(
        &self,
        keeper: &Keeper,
        client: &Client,
        intent: Intent,
    ) -> Result<(), Fault> {
        Ok(keeper
            .check_name(
                self.replica.config().group_id(),
                &client.peer,
                intent,
                self.replica.is_handed_over(),
            )
            .await?)
    }

    pub(super) async fn check_page(&self, site: &Site, client: &Client) -> Result<(), Fault> {
        let Some(keeper) = self.keeper(site)? else {
            return Ok(());
        };
        let group = self.replica.config().group_id();
        keeper.stamp(Some(group), client.history, false)?;
        keeper.touch(group, false);
        self.check_name(&keeper, client, Intent::Read).await
    }

    #[mosaik_macros::precompiled]
    pub(in crate::collections) async fn reply(
        &self,
        site: &Site,
        client: &Client,
        types: Option<u64>,
        request: Request,
    ) -> Result<Reply, Fault> {
        let Some(keeper) = self.keeper(site)? else {
            return self.replica.reply(types, request).await;
        };
        let (group, mut request) = (self.replica.config().group_id(), request);
        let (is_greeting, is_write) = (matches!(request, Request::Hello), request.is_write());
        let before = keeper.stamp(Some(group), client.history, is_greeting);
        let before = before.map_err(|why| {
            if is_greeting {
                Fault::Invalid(why.to_string())
            } else {
                Fault::Offline
            }
        })?;
        keeper.touch(group, is_greeting);
        match &mut request {
            Request::Write(writes) => {
                for write in writes {
                    // The number may now stand for another worker's claim. No claim has the number 0.
                    if before
                        .zip(write.claimed_in)
                        .is_some_and(|(now, then)| !now.continues(&then))
                    {
                        write.claim = Some((0, Bytes::new()));
                    }
                }
                self.check_name(&keeper, client, Intent::Write).await?;
            }
            Request::Take(_) => self.check_name(&keeper, client, Intent::Read).await?,
            _ => {}
        }
        let reply = self.replica.reply(types, request).await?;
        // Only after its read does the replica show whether the name has gone to another collection.
        if !is_greeting && !is_write {
            self.check_name(&keeper, client, Intent::Read).await?;
        }
        let history = keeper.stamp(Some(group), before, false).map_err(|_| {
            if is_write {
                Fault::Unknown
            } else {
                Fault::Offline
            }
        })?;
        Ok(Reply { history, ..reply })
    }
}
