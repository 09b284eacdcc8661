//! Executes administrators' orders about the cluster's feature level and its servers.

use {
    super::{
        Keeper, Refusal, positional,
        wire::{Order, Outcome},
    },
    core::time::Duration,
    mosaik_peers::{credentials::Refused, peer::PeerInfo, util::level::newest},
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        Level,
        grants::{Need, Target},
    },
};

impl Keeper {
    /// Succeeds if `client` may give an order that no object's rules cover. Check its grants first:
    /// without enforced ones, only the rule for keepers tells an operator from any other node.
    /// Without that rule, every node could be a server anyway.
    pub async fn check_operator(&self, client: &PeerInfo, action: &str) -> Result<(), Refusal> {
        if !self.is_gated()
            || self.access().is_some_and(|access| access.enforces())
            || self.is_keeper(client).await
        {
            return Ok(());
        }
        Err(Refused::denied(
            format_args!("only a node that meets the rule for keepers may {action}"),
            "Use a server's own node, a keeper's ticket (--ticket), or an identity (--identity-file) that the servers list with --keeper-id.",
        )
        .into())
    }

    pub(super) async fn execute_order(
        &self,
        order: Order,
        client: &PeerInfo,
    ) -> Result<Outcome, Refusal> {
        self.refresh().await?;
        self.permit(client, Need::Administer, &Target::nameless(&Digest::zero()))
            .await?;
        let action = match order {
            Order::Show => None,
            Order::Raise | Order::Pretend => Some("raise the feature level"),
            Order::Change { .. } | Order::RequireTag { .. } | Order::Pause { .. } => {
                Some("change the servers")
            }
        };
        if let Some(action) = action {
            self.check_operator(client, action).await?;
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
