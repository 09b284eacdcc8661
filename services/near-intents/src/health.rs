//! The problems that a market's nodes show in `mosaik inspect`.

use {
    crate::{council::Council, market::Market},
    mosaik::{Digest, Network, inspect},
    parking_lot::Mutex,
    std::{sync::Arc, time::Duration},
};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The README lists these.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    MissingRelayer,
    UnreadableChain,
    IdleRelayer,
    UnavailableShard,
    #[cfg(feature = "byzantine")]
    TicketNotAccepted,
}

impl Kind {
    pub(crate) fn problem(self, subject: inspect::Subject, detail: String) -> inspect::Problem {
        let (kind, is_error, remedy) = match self {
            Self::MissingRelayer => (
                "missing relayer",
                true,
                "Start a relayer with the same network, --config and --group-secret.",
            ),
            Self::UnreadableChain => ("unreadable chain", true, "Check the relayers' RPC servers."),
            Self::IdleRelayer => (
                "idle relayer",
                false,
                "Check this node's RPC servers, and its keys' balances.",
            ),
            Self::UnavailableShard => (
                "unavailable shard",
                true,
                "Restart the auctioneers that held the shard, with their data directories.",
            ),
            #[cfg(feature = "byzantine")]
            Self::TicketNotAccepted => (
                "ticket not accepted",
                false,
                "Check the ticket's peer and expiry, and the auctioneers' `tickets.gateways`.",
            ),
        };
        let mut problem = inspect::Problem::default();
        (problem.kind, problem.remedy) = (kind.to_owned(), remedy.to_owned());
        (problem.is_error, problem.subject, problem.detail) = (is_error, subject, detail);
        problem
    }
}

pub(crate) fn subject(id: Digest, name: &str) -> inspect::Subject {
    let mut subject = inspect::Subject::default();
    (subject.id, subject.name) = (id, name.to_owned());
    subject
}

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
                problems.push(Kind::MissingRelayer.problem(subject.clone(), why.to_string()));
            }
            // If the query fails, the group reports a problem of its own.
            if let Ok(overview) = council.overview(0).await
                && let Some(why) = overview.chain.and_then(|chain| chain.trouble)
            {
                problems.push(Kind::UnreadableChain.problem(subject.clone(), why));
            }
            *current.lock() = problems;
        }
    }
}
