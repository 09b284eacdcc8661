//! Executes administrators' orders about the cluster's feature level and its servers.

use {
    super::{
        Keeper, Refusal, positional,
        wire::{Order, Outcome},
    },
    crate::{credentials::Refused, peer::PeerInfo, util::level::newest},
    core::time::Duration,
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        Level,
        grants::{Need, Target},
    },
};

impl Keeper {
    pub(super) async fn execute_order(
        &self,
        order: Order,
        client: &PeerInfo,
    ) -> Result<Outcome, Refusal> {
        self.refresh().await?;
        self.permit(client, Need::Administer, &Target::nameless(&Digest::zero()))
            .await?;
        // Without enforced grants, only the rule for keepers tells an operator from any other node.
        if !matches!(order, Order::Show | Order::Raise | Order::Pretend)
            && self.is_gated()
            && self.access().is_none_or(|access| !access.enforces())
            && !self.is_keeper(client).await
        {
            return Err(Refused::denied(
                "only a node that meets the rule for keepers may change the servers",
                "Use a server's own node, or run `mosaik keeper` on a server's machine.",
            )
            .into());
        }
        match order {
            Order::Show => {}
            // A release that lacks the level would not be able to decode the order.
            Order::Pretend if newest() < Level::PRETENDED => {
                return Err(positional::unknown_request());
            }
            Order::Pretend => self.require_level(Level::PRETENDED)?,
            Order::Raise => self.raise_level(client).await?,
            Order::Change { added, retired } => self.change(added, retired, Some(client)).await?,
            Order::RequireTag { objects, tag } => self.require_tag(objects, tag, client).await?,
            Order::Pause { duration_ms } => {
                self.pause(Duration::from_millis(duration_ms), Some(client))
                    .await?;
            }
        }
        self.update_plan().await;
        Ok(Outcome {
            level: self.feature_level(),
            plan: self.plan(),
        })
    }
}
