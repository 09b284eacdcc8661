//! A client's task: asks the keepers to keep the node's groups, and reports why they do not.

use {
    super::{
        INTERVAL, Obstacle, kept,
        problems::show,
        role::MAX_KEEPERS,
        wire::{MAX_BATCH, Reply, Request, function},
    },
    crate::{
        discovery::Discovery,
        functions::Caller,
        groups::{GroupConfig, Groups, Overview, keeping::Custody},
        network::inspect::Inspector,
        tickets::{Policy, TicketValidator},
        util::{GroupId, PeerId, impl_debug, inspection::problem_kind},
    },
    core::time::Duration,
    futures::{
        StreamExt,
        future::join_all,
        stream::{self, FuturesUnordered},
    },
    mosaik_protocol::consensus::Founding,
    std::sync::Arc,
    tokio::{
        sync::watch,
        time::{Instant, sleep},
    },
};

const TIMEOUT: Duration = Duration::from_secs(3);
/// The delay before the next keeper is asked too, because the catalog may list dead ones.
const STAGGER: Duration = Duration::from_millis(150);
/// How often the keepers are asked about a group that works.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
const CONCURRENT: usize = 32;

pub(crate) struct Client {
    discovery: Discovery,
    caller: Caller<Request, Reply, ()>,
    /// The groups that were in the node's data directory at its start.
    stored: Vec<GroupId>,
    pub(crate) keepers: Policy,
    /// Whether a node that meets the rule for keepers has answered, or there is no rule.
    pub(crate) is_verified: watch::Sender<bool>,
}

impl_debug! { Client { .. } }

pub(super) fn start(
    node: &Inspector,
    rules: &[Arc<dyn TicketValidator>],
    stored: Vec<GroupId>,
) -> Arc<Client> {
    node.groups.take_role(true);
    let caller = node
        .functions
        .caller()
        .with_function_id(function())
        .with_call_timeout(TIMEOUT);
    let client = Arc::new(Client {
        discovery: node.discovery.clone(),
        caller: caller.online_when(|when| when.minimum_of(0)).build(),
        stored,
        // With `require_handler_ticket`, the function's id would depend on the rules.
        keepers: Policy::new(&node.network.id, "the rule for keepers", |_| true, rules),
        is_verified: watch::Sender::new(rules.is_empty()),
    });
    node.discovery
        .tasks()
        .spawn(Arc::clone(&client).run(node.groups.clone()));
    client
}

impl Client {
    async fn run(self: Arc<Self>, groups: Groups) {
        let mut stored = self.stored.clone();
        let (mut joins, mut candidates) = (groups.joins(), self.caller.candidates());
        loop {
            if !stored.is_empty() {
                let rest = stored.len().saturating_sub(MAX_BATCH);
                let request = Request {
                    existing: stored[rest..].to_vec(),
                    group: None,
                    description: Vec::new(),
                };
                if self.ask(&request).await.obstacle.is_none() {
                    stored.truncate(rest);
                }
            }
            stream::iter(kept(&groups))
                .for_each_concurrent(CONCURRENT, |group| self.review(group, &stored))
                .await;
            tokio::select! {
                Ok(()) = joins.changed() => {}
                Ok(()) = candidates.changed() => {}
                () = sleep(INTERVAL) => {}
            }
        }
    }

    /// `stored` are the groups on disk that are not registered yet.
    async fn review(&self, group: Overview, stored: &[GroupId]) {
        let id = *group.config.group_id();
        let shared = &group.shared;
        let Some(kept) = shared
            .kept
            .as_ref()
            .filter(|kept| *kept.ask_at.lock() <= Instant::now())
        else {
            return;
        };
        let exists = || shared.has_history() || stored.contains(&id);
        let reply = self.request(&group.config, exists()).await;
        if (1..=MAX_KEEPERS as usize).contains(&reply.keepers.len()) {
            group.keep(&reply.keepers, Founding::Forbidden);
        }
        let has_leader = shared.leadership.borrow().leader.is_some();
        let (refusal, wait) = match reply.obstacle {
            Some(obstacle) if obstacle.is_refusal => (Some(obstacle), None),
            None if !has_leader => (
                None,
                Some(Obstacle::passing(
                    "the keepers have not admitted this node yet",
                )),
            ),
            None => {
                *kept.ask_at.lock() = Instant::now() + REFRESH_INTERVAL;
                (None, None)
            }
            wait => (None, wait),
        };
        // A group that exists may well work, so its writes are not refused.
        let not_kept = refusal
            .as_ref()
            .filter(|_| !reply.exists && !exists())
            .map(ToString::to_string);
        show(&group, problem_kind::NOT_KEPT, true, refusal);
        let is_error = !has_leader || !*self.is_verified.borrow();
        show(&group, problem_kind::WAITING_FOR_KEEPERS, is_error, wait);
        shared.blocked.send_if_modified(|blocked| {
            core::mem::replace(&mut blocked.not_kept, not_kept) != blocked.not_kept
        });
    }

    /// Asks the keepers to keep a group, which this node knows to have a history if `exists`.
    #[mosaik_macros::precompiled]
    pub(crate) async fn request(&self, config: &GroupConfig, exists: bool) -> Reply {
        let (description, is_withheld) = match &config.custody {
            Custody::Described(_) if config.is_protected() && !self.keepers.needs_tickets() => {
                (Vec::new(), true)
            }
            Custody::Described(description) => (description.to_vec(), false),
            _ => (Vec::new(), false),
        };
        let id = *config.group_id();
        // A handle without a replica can ask before `run` has registered the stored groups.
        let exists = exists || self.stored.contains(&id);
        let request = Request {
            existing: Vec::from_iter(exists.then_some(id)),
            group: Some(id),
            description,
        };
        let mut reply = self.ask(&request).await;
        if let Some(refusal) = reply
            .obstacle
            .as_mut()
            .filter(|it| it.is_refusal && is_withheld)
        {
            *refusal = Obstacle::unguarded("this client");
        }
        reply
    }

    /// Returns the first success, or else the most telling reply, of the nodes that may be keepers.
    async fn ask(&self, request: &Request) -> Reply {
        let peers: Vec<_> = self.caller.candidates().borrow().keys().copied().collect();
        let verdicts = join_all(peers.iter().map(|peer| self.check(*peer))).await;
        let mut calls = FuturesUnordered::new();
        for (peer, turn) in verdicts.iter().flatten().zip(0..MAX_KEEPERS) {
            calls.push(async move {
                sleep(STAGGER * turn).await;
                self.caller.call_peer(peer, request.clone()).await
            });
        }
        let distrust = verdicts
            .iter()
            .find_map(|it| it.clone().err())
            .filter(|_| calls.is_empty());
        let mut best = Reply {
            exists: false,
            keepers: Vec::new(),
            obstacle: Some(distrust.unwrap_or_else(unanswered)),
        };
        while let Some(reply) = calls.next().await {
            if reply.is_ok() {
                self.is_verified.send_replace(true);
            }
            match reply {
                Ok(reply) if reply.obstacle.is_none() => return reply,
                Ok(reply) if weight(&reply) >= weight(&best) => best = reply,
                Ok(_) => {}
                Err(error) => tracing::debug!(%error, "a keeper did not answer"),
            }
        }
        best
    }

    async fn check(&self, peer: PeerId) -> Result<PeerId, Obstacle> {
        let info = self.discovery.entry(&peer).ok_or_else(unanswered)?;
        self.keepers.admit(&info).await.map(|_| peer).map_err(|why| {
            Obstacle::waiting(
                format!("node {} claims to be a keeper, but does not meet this node's rule for keepers ({why})", peer.fmt_short()),
                "Start the real keepers, or check their tickets and ids against the rule.",
            )
        })
    }
}

/// A refusal says more than a wait, and a node that knows the keepers more than one that does not.
fn weight(reply: &Reply) -> (bool, bool) {
    (
        !reply.keepers.is_empty(),
        reply.obstacle.as_ref().is_some_and(|it| it.is_refusal),
    )
}

fn unanswered() -> Obstacle {
    Obstacle::waiting(
        "this node is a client, and no keeper answers",
        "Start the keepers with `mosaik server`, or check the connection with `mosaik doctor`.",
    )
}
