//! What administrators ask of the cluster as a whole: its feature level, its plan, and changes to its servers.

use {
    super::{
        FeatureLevel, INTERVAL, Keeper, Located, Locator, Obstacle,
        wire::{Reply, Request, function},
    },
    crate::{
        credentials::Refused,
        functions::{Caller, Functions},
        peer::PeerInfo,
        util::{PeerId, inspection::plan::Plan},
    },
    core::time::Duration,
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        Rank, Timing,
        grants::{Need, Target},
    },
    serde::{Deserialize, Serialize},
    tokio::time::{Instant, sleep},
};

const TIMING: Timing = Timing {
    stagger: Duration::from_millis(500),
    head_start: Duration::ZERO,
};
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long only servers that ignore orders answer before a client concludes that there are no others.
const GRACE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    Show,
    Raise,
    Change {
        added: Option<Digest>,
        retired: Option<Digest>,
    },
    Pause {
        duration_ms: u64,
    },
}

/// The cluster after an order.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Outcome {
    pub(crate) level: FeatureLevel,
    pub(crate) plan: Plan,
}

impl Keeper {
    pub(super) async fn obey(&self, order: Order, client: &PeerInfo) -> Result<Outcome, Obstacle> {
        self.refresh().await?;
        self.permit(client, Need::Administer, &Target::nameless(&Digest::zero()))
            .await?;
        // Without enforced grants, only the rule for keepers tells an operator from any other node.
        if matches!(order, Order::Change { .. } | Order::Pause { .. })
            && self.is_gated()
            && self.access().is_none_or(|access| !access.enforces())
            && !self.is_keeper(client).await
        {
            return Err(Refused::Denied {
                detail: "only a node that meets the rule for keepers may change the servers"
                    .to_owned(),
                remedy: "Use a server's own node, or run `mosaik keeper` on a server's machine."
                    .to_owned(),
            }
            .into());
        }
        match order {
            Order::Show => {}
            Order::Raise => self.raise_level(client).await?,
            Order::Change { added, retired } => self.change(added, retired, Some(client)).await?,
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

fn silence() -> Obstacle {
    Obstacle::waiting(
        "no server answers",
        "Start `mosaik server`, or see `mosaik doctor`.",
    )
}

/// Takes orders to the servers.
pub(crate) struct Courier<'a> {
    caller: Caller<Request, Reply, ()>,
    locator: &'a Locator,
}

impl<'a> Courier<'a> {
    pub(crate) fn new(functions: &Functions, locator: &'a Locator) -> Self {
        let caller = functions
            .caller()
            .with_function_id(function())
            .include_local(true);
        let caller = caller
            .with_call_timeout(CALL_TIMEOUT)
            .online_when(|when| when.minimum_of(0))
            .build();
        Self { caller, locator }
    }

    /// Asks one server once. Returns `None` if it ignores orders, as those of 0.7.0 do.
    pub(crate) async fn ask(
        &self,
        server: PeerId,
        order: Order,
    ) -> Result<Option<Outcome>, Obstacle> {
        self.locator.check(server).await?;
        let request = Request {
            order: Some(order),
            stamp: self.locator.greeting(None),
            ..Request::default()
        };
        let reply = self.caller.call_peer(&server, request).await;
        let reply = reply.map_err(|error| Obstacle::of_call(&error).unwrap_or_else(silence))?;
        reply.obstacle.map_or(Ok(()), Err)?;
        self.locator.accept(reply.stamp)?;
        Ok(reply.outcome.map(|outcome| *outcome))
    }

    /// Asks the servers until one answers or refuses, or `timeout` has passed. Several may obey, so repeating `order` must do no harm.
    pub(crate) async fn ask_any(
        &self,
        order: Order,
        timeout: Duration,
    ) -> Result<(PeerId, Outcome), Obstacle> {
        let started = Instant::now();
        loop {
            let servers = self.caller.candidates().borrow().keys().copied().collect();
            let located = self
                .locator
                .find(TIMING, servers, false, |server, _| async move {
                    let answer = self.ask(server, order).await;
                    let rank = match &answer {
                        Ok(Some(_)) => Rank::Preferred,
                        Err(obstacle) if obstacle.is_refusal => Rank::Refused,
                        Ok(None) => Rank::Unavailable,
                        Err(_) => Rank::Silent,
                    };
                    (rank, answer)
                });
            let Located { answers, foreign } = located.await;
            let obstacle = match answers.into_iter().next() {
                Some((server, Ok(Some(outcome)))) => return Ok((server, outcome)),
                Some((_, Ok(None))) => Obstacle {
                    is_refusal: started.elapsed() >= GRACE.min(timeout),
                    ..Obstacle::waiting(
                        "only servers of mosaik 0.7.0 or earlier answer, so the cluster has feature level 1",
                        "Upgrade the servers one at a time.",
                    )
                },
                Some((_, Err(obstacle))) => obstacle,
                None => foreign.unwrap_or_else(silence),
            };
            if obstacle.is_refusal || started.elapsed() >= timeout {
                return Err(obstacle);
            }
            sleep(INTERVAL / 5).await;
        }
    }
}
