//! Waits for a server of a deployment, or explains why there is none.

use {
    super::{
        advert::Mismatch,
        configuration::Access,
        error::BindError,
        history::Step,
        observer::{Observer, Peers, READ_INTERVAL, all_mismatches},
        surface::Item,
    },
    core::{pin::pin, time::Duration},
    mosaik_peers::{
        tickets::{Denial, Policy},
        util::PeerId,
    },
    std::collections::BTreeMap,
    tokio::time::sleep,
};

/// Maximum number of peers that an error lists.
const MAX_LISTED: usize = 8;
const UNDECIDED: Denial = Denial::fixed("stalled", "the ticket validator has not answered yet");

/// Settings for [`Deployment::bind_with`](super::Deployment::bind_with).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BindOptions {
    timeout: Duration,
    allow_superseded: bool,
}

impl Default for BindOptions {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(4),
            allow_superseded: false,
        }
    }
}

impl BindOptions {
    /// Sets how long to wait for a server before returning an error. Default: 4 s.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets whether to bind to a deployment that has a successor, as long as it still has a server.
    /// This suits readers of its history. Default: `false`.
    #[must_use]
    pub const fn allow_superseded(mut self, allow: bool) -> Self {
        self.allow_superseded = allow;
        self
    }
}

/// Resolves when a peer that satisfies an `operators` rule advertises the observer's deployment.
pub(super) async fn find_server(
    observer: &Observer,
    items: &[Item],
    options: BindOptions,
) -> Result<(), BindError> {
    let discovery = &observer.discovery;
    let mut search = Search::new(observer, items);
    let mut catalog = discovery.catalog_watch();
    let mut deadline = pin!(sleep(options.timeout));
    let mut closed = pin!(discovery.tasks().cancelled());
    // A node that has only just started may know a record before it knows the servers.
    let mut settled = pin!(discovery.settled());
    let (mut is_settled, mut is_late) = (false, false);
    loop {
        if discovery.tasks().is_cancelled() {
            return Err(BindError::Closed);
        }
        catalog.mark_unchanged();
        let peers = observer.refresh();
        let step = observer
            .history
            .borrow()
            .after(&observer.fingerprint)
            .cloned();
        let is_deciding = search.update_verdicts(&peers);
        let servers = || {
            let serving = peers.iter().filter(|(_, claims)| claims.serves);
            serving.map(|(peer, _)| search.verdicts.get(peer))
        };
        let is_served = servers().any(|verdict| matches!(verdict, Some(Ok(()))));
        let is_absent = is_late || is_settled && servers().all(|verdict| verdict.is_some());
        match step {
            Some(step) if !options.allow_superseded => return Err(superseded(step)),
            _ if is_served => return Ok(()),
            Some(step) if is_absent => return Err(superseded(step)),
            _ if is_late => return Err(search.explain(&peers)),
            _ => {}
        }
        tokio::select! {
            () = &mut closed => return Err(BindError::Closed),
            () = &mut deadline => is_late = true,
            () = &mut settled, if !is_settled && options.allow_superseded => is_settled = true,
            // Poll too, because rotating keys can end a rejection without changing the catalog.
            () = sleep(if is_deciding { READ_INTERVAL } else { 20 * READ_INTERVAL }) => {}
            Ok(()) = catalog.changed() => {}
        }
    }
}

fn superseded(step: Step) -> BindError {
    match step.conflict() {
        Some(successors) => BindError::ConflictingSuccessors { successors },
        None => BindError::Superseded {
            successor: step.record,
        },
    }
}

struct Search<'o> {
    observer: &'o Observer,
    /// One policy for each distinct `operators` rule. Open rules are left out, or one open item
    /// would let any peer count as a server of a deployment whose other items are restricted.
    policies: Vec<Policy>,
    /// The latest verdict on each peer that advertises a deployment of the instance.
    verdicts: BTreeMap<PeerId, Result<(), Denial>>,
}

impl<'o> Search<'o> {
    fn new(observer: &'o Observer, items: &[Item]) -> Self {
        let mut rules: Vec<&Access> = Vec::new();
        for rule in items.iter().map(|item| &item.operators) {
            if !rule.is_open() && !rules.contains(&rule) {
                rules.push(rule);
            }
        }
        let network = observer.discovery.catalog().network_id();
        // This kind of policy does not log missing tickets: a server need not satisfy every rule.
        let policy = |rule: &Access| Policy::of_writers(&network, "a binding", rule.validators());
        Self {
            observer,
            policies: rules.into_iter().map(policy).collect(),
            verdicts: BTreeMap::new(),
        }
    }

    /// Updates the verdicts, and returns whether a validator has yet to answer.
    fn update_verdicts(&mut self, peers: &Peers) -> bool {
        let mut before = std::mem::take(&mut self.verdicts);
        let mut is_deciding = false;
        for (peer, claims) in peers {
            if claims.serves || !claims.mismatches.is_empty() {
                let verdict = self.verdict(peer);
                is_deciding |= verdict.is_none();
                // While a peer is validated again, an earlier verdict may explain a failure. It
                // must not make a bind succeed.
                let earlier = before.remove(peer);
                let earlier = earlier.filter(|earlier| earlier.is_err() || !claims.serves);
                self.verdicts
                    .extend(verdict.or(earlier).map(|verdict| (*peer, verdict)));
            }
        }
        is_deciding
    }

    fn verdict(&self, peer: &PeerId) -> Option<Result<(), Denial>> {
        if self.policies.is_empty() {
            return Some(Ok(()));
        }
        let (discovery, mut denials) = (&self.observer.discovery, Vec::new());
        let me = discovery.my_info();
        let info = if me.id() == peer {
            me
        } else {
            discovery.entry(peer)?
        };
        for policy in &self.policies {
            match policy.known(&info) {
                Some(Ok(_)) => return Some(Ok(())),
                Some(Err(denial)) => denials.push(denial),
                None => {}
            }
        }
        if denials.len() < self.policies.len() {
            return None;
        }
        // Prefer a rejected ticket to a missing one, because it explains more.
        let denial = denials
            .into_iter()
            .min_by_key(|denial| denial.label() == "missing");
        denial.map(Err)
    }

    /// Returns the most credible reason why no server was found.
    fn explain(&self, peers: &Peers) -> BindError {
        let is_verified = |peer: &PeerId| {
            !self.policies.is_empty() && matches!(self.verdicts.get(peer), Some(Ok(())))
        };
        let mismatches: Vec<(bool, PeerId, &Mismatch)> = all_mismatches(peers)
            .map(|(peer, mismatch)| (is_verified(&peer), peer, mismatch))
            .collect();
        let closest = mismatches.iter().min_by_key(|(is_verified, _, mismatch)| {
            (
                !is_verified,
                mismatch.differing.is_empty(),
                mismatch.differing.len(),
            )
        });
        let serving = peers.iter().filter(|(_, claims)| claims.serves);
        let refused = serving.take(MAX_LISTED).map(|(peer, _)| {
            let denial = self.verdicts.get(peer).cloned().and_then(Result::err);
            (*peer, denial.unwrap_or(UNDECIDED))
        });
        let refused: Vec<_> = refused.collect();
        match closest {
            Some(&(is_verified, _, closest)) if is_verified || refused.is_empty() => {
                let same = mismatches.iter();
                let same = same.filter(|other| (other.0, other.2) == (is_verified, closest));
                BindError::FingerprintMismatch {
                    differing: closest.differing.clone(),
                    ours: self.observer.fingerprint.id(),
                    theirs: closest.deployment,
                    peers: same.map(|other| other.1).take(MAX_LISTED).collect(),
                    is_verified,
                }
            }
            _ if !refused.is_empty() => BindError::ServersRefused { refused },
            _ if self.observer.discovery.catalog().signed_peers_count() == 0 => {
                BindError::Unreachable
            }
            _ => BindError::NotServed,
        }
    }
}
