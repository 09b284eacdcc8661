//! The problems that a market's nodes show in `mosaik inspect`.

use {
    crate::{council::Council, market::Market},
    mosaik::{Network, inspect},
    mosaik_toolkit::problems::{Kind, subject},
    parking_lot::Mutex,
    std::{sync::Arc, time::Duration},
};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

// The README lists these.
const MISSING_RELAYER: Kind = Kind::error(
    "missing relayer",
    "Start a relayer with the same network, --config and --group-secret.",
);
pub(crate) const UNREADABLE_CHAIN: Kind =
    Kind::error("unreadable chain", "Check the relayers' RPC servers.");
pub(crate) const IDLE_RELAYER: Kind = Kind::warning(
    "idle relayer",
    "Check this node's RPC servers, and its keys' balances.",
);
pub(crate) const UNAVAILABLE_SHARD: Kind = Kind::error(
    "unavailable shard",
    "Restart the auctioneers that held the shard, with their data directories.",
);
#[cfg(feature = "byzantine")]
pub(crate) const TICKET_NOT_ACCEPTED: Kind = Kind::warning(
    "ticket not accepted",
    "Check the ticket's peer and expiry, and the auctioneers' `tickets.gateways`.",
);

impl Market {
    pub(crate) fn subject(&self) -> inspect::Subject {
        let name = self.name.as_deref().unwrap_or("near-intents");
        match self.shard_name() {
            Some(shard) => subject(self.signature(), &format!("{name}, shard {shard}")),
            None => subject(self.signature(), name),
        }
    }
}

/// Reports an auctioneer's view of the relayers and the chain, in a market without a charter.
pub(crate) fn watch(network: &Network, council: Council) -> impl Future<Output = ()> + use<> {
    let current = Arc::<Mutex<Vec<inspect::Problem>>>::default();
    let shown = Arc::clone(&current);
    let source =
        network.extend_reports(move |report| report.problems.extend_from_slice(&shown.lock()));
    async move {
        let (_source, subject, mut misses) = (source, council.market.subject(), 0_u64);
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let missing = council.require_relayer().err();
            misses = if missing.is_some() { misses + 1 } else { 0 };
            let mut problems = Vec::new();
            // A relayer that restarts is missed once.
            if let Some(why) = missing.filter(|_| misses >= 2) {
                if misses == 2 {
                    eprintln!("warning: {}{why}", council.market.prefix());
                }
                problems.push(MISSING_RELAYER.problem(subject.clone(), why.to_string()));
            }
            // If the query fails, the group reports a problem of its own.
            if let Ok(overview) = council.overview(0).await
                && let Some(why) = overview.chain.and_then(|chain| chain.trouble)
            {
                problems.push(UNREADABLE_CHAIN.problem(subject.clone(), why));
            }
            *current.lock() = problems;
        }
    }
}
