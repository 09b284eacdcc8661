//! [`Permit`]: applies grants to a channel, when it opens and for as long as it lasts (ADR 75).

use {
    mosaik_peers::{
        credentials::{Gate, Side, Terms},
        discovery::Discovery,
        peer::PeerInfo,
        primitives::UniqueId,
        tickets::{Denial, Policy},
        util::PeerId,
    },
    std::sync::Arc,
    tokio_util::sync::{CancellationToken, DropGuard},
};

const UNKNOWN_PEER: Denial = Denial::fixed("unknown_peer", "its credentials could not be fetched");

/// Decides which peers may be at the other end of the channels with one id.
#[derive(Clone)]
pub(super) struct Rule {
    discovery: Discovery,
    pub(super) gate: Arc<Gate>,
    policy: Policy,
}

/// A peer's right to use one channel. Dropping the last clone ends the task that watches the grant.
/// There is no such task if the node checks no grants.
#[derive(Clone, Debug, Default)]
pub(super) struct Permit(Option<Arc<DropGuard>>);

impl Rule {
    pub(super) fn new(discovery: &Discovery, terms: Terms, side: Side, id: UniqueId) -> Self {
        let gate = terms.gate(side, id, &discovery.owner());
        let network = discovery.links().network_id();
        Self {
            discovery: discovery.clone(),
            policy: Policy::new(network, "a channel", |_| true, &gate.rules(&[])),
            gate,
        }
    }

    pub(super) async fn admit(&self, peer: PeerId) -> Result<Permit, Denial> {
        if !self.policy.needs_tickets() {
            return Ok(Permit::default());
        }
        let entry = self.discovery.resolve(peer).await.ok_or(UNKNOWN_PEER)?;
        self.policy.admit(&entry).await?;
        let (rule, ended) = (self.clone(), CancellationToken::new());
        let permit = Permit(Some(Arc::new(ended.clone().drop_guard())));
        self.discovery.tasks().spawn(async move {
            let admits = |peer: &PeerInfo| Some(rule.policy.known(peer)?.is_ok());
            let lost = rule.discovery.admission_lost(&rule.policy, entry, admits);
            ended.run_until_cancelled(lost).await;
            ended.cancel();
        });
        Ok(permit)
    }
}

impl Permit {
    /// Runs `work`, unless the peer has lost its right or loses it meanwhile.
    pub(super) async fn run_while_valid<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        match &self.0 {
            Some(guard) => guard.token().run_until_cancelled(work).await,
            None => Some(work.await),
        }
    }
}
