//! Entry points for the benchmarks of ticket validation.

use {
    mosaik_node::Network,
    mosaik_peers::{
        peer::{PeerEntry, PeerInfo, Ticket},
        tickets::{Policy, TicketValidator},
        util::PeerId,
    },
    std::{
        sync::Arc,
        time::{Duration, Instant},
    },
};

/// Measures how long `rounds` admission checks take when the validator's result is already cached.
#[doc(hidden)]
pub async fn time_of_known_verdicts(
    network: &Network,
    validator: impl TicketValidator,
    rounds: u32,
) -> Duration {
    let validators: [Arc<dyn TicketValidator>; 1] = [Arc::new(validator)];
    let policy = Policy::new(network.network_id(), "a benchmark", |_| true, &validators);
    let me = network.discovery().my_info();
    let admitted = policy.admit(&me).await.is_ok();
    let since = Instant::now();
    for _ in 0..rounds {
        let known = policy.known(&me).is_some_and(|known| known.is_ok());
        assert!(known == admitted, "the verdict is cached");
    }
    since.elapsed()
}

/// Validates peers with the given tickets, and returns how many are admitted.
#[doc(hidden)]
pub async fn admitted_of(
    network: &Network,
    validator: impl TicketValidator,
    tickets: impl IntoIterator<Item = (PeerId, Ticket)>,
) -> usize {
    let validators: [Arc<dyn TicketValidator>; 1] = [Arc::new(validator)];
    let policy = Policy::new(network.network_id(), "a benchmark", |_| true, &validators);
    let verdicts = tickets.into_iter().map(|(peer, ticket)| {
        let entry = PeerEntry::starting_now(*network.network_id(), peer.into());
        let peer = PeerInfo::unsigned(Arc::new(entry.add_ticket(ticket)), None);
        let policy = policy.clone();
        async move { policy.admit(&peer).await.is_ok() }
    });
    let verdicts = futures::future::join_all(verdicts).await;
    verdicts.into_iter().filter(|admitted| *admitted).count()
}
