//! Sends an administrator's order about the cluster's feature level or its servers.

use {
    super::{
        Located, Locator, Route, refusals, request,
        wire::{Order, Outcome, Reply, Request, function},
    },
    crate::{
        compat::Features,
        functions::{Caller, Functions},
        util::{Backoff, PeerId},
    },
    core::{marker::PhantomData, time::Duration},
    mosaik_state::{
        cluster::{Rank, Timing},
        request::{Kind, NoObject, ObjectError, Refusal, Repeat, Timeouts},
    },
    tokio::time::Instant,
};

const TIMING: Timing = Timing {
    stagger: Duration::from_millis(500),
    head_start: Duration::ZERO,
};
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long only servers without orders answer before the client concludes that there are no
/// others.
const GRACE: Duration = Duration::from_secs(3);

fn silence() -> Refusal<NoObject> {
    Refusal::new(
        Kind::Unreachable,
        "no server answers",
        "Start `mosaik server`, or see `mosaik doctor`.",
    )
}

struct OrderRoute<'a, E> {
    caller: Caller<Request, Reply, ()>,
    locator: &'a Locator,
    order: Order,
    grace_ends: Instant,
    /// The handshake's answer, which is all that [`Order::Show`] needs.
    shown: Option<Outcome>,
    error: PhantomData<fn() -> E>,
}

pub(crate) async fn send_order<E: ObjectError + Send + Sync>(
    functions: &Functions,
    locator: &Locator,
    order: Order,
    timeout: Duration,
) -> Result<Outcome, Refusal<E>> {
    let caller = functions
        .caller()
        .with_function_id(function())
        .include_local(true);
    let mut route = OrderRoute {
        caller: caller
            .with_call_timeout(CALL_TIMEOUT)
            .online_when(|when| when.minimum_of(0))
            .build(),
        locator,
        order,
        grace_ends: Instant::now() + GRACE.min(timeout / 2),
        shown: None,
        error: PhantomData,
    };
    let timeouts = Timeouts {
        total: timeout,
        is_strict: false,
        attempt: Backoff::new(CALL_TIMEOUT, CALL_TIMEOUT),
        retry_delay: Backoff::new(RETRY_DELAY, RETRY_DELAY),
    };
    request(&mut route, timeouts).await
}

impl<E> OrderRoute<'_, E> {
    /// Returns `None` if the server answers, but takes no orders.
    async fn ask(
        &self,
        server: PeerId,
        order: Order,
    ) -> Result<Option<Outcome>, Refusal<NoObject>> {
        self.locator.check(server).await?;
        let request = Request {
            order: self
                .locator
                .features(&server)
                .has(Features::ORDERS)
                .then_some(order),
            stamp: self.locator.handshake_stamp(None),
            ..Request::default()
        };
        let reply = self.caller.call_peer(&server, request).await;
        let reply =
            reply.map_err(|error| refusals::not_admitted(&error).unwrap_or_else(silence))?;
        reply.refusal.map_or(Ok(()), Err)?;
        self.locator.accept(reply.stamp)?;
        Ok(reply.outcome.map(|outcome| *outcome))
    }

    async fn search(&self) -> Result<(PeerId, Outcome), Refusal<NoObject>> {
        let servers = self.caller.candidates().borrow().keys().copied().collect();
        let located = self
            .locator
            .find(TIMING, servers, false, |server, _| async move {
                let answer = self.ask(server, Order::Show).await;
                let rank = match &answer {
                    Ok(Some(_)) => Rank::Preferred,
                    Err(refusal) if refusal.is_final() => Rank::Refused,
                    Ok(None) => Rank::Unavailable,
                    Err(_) => Rank::Silent,
                };
                (rank, answer)
            });
        let Located { answers, foreign } = located.await;
        let (server, answer) = answers
            .into_iter()
            .next()
            .ok_or_else(|| foreign.unwrap_or_else(silence))?;
        let outdated = || {
            Refusal::unavailable(
                "only servers of mosaik 0.7.0 or earlier answer, so the cluster has feature level 1",
                "Upgrade the servers one at a time.",
            )
        };
        Ok((
            server,
            answer?.ok_or_else(|| outdated().final_if(Instant::now() >= self.grace_ends))?,
        ))
    }
}

impl<E: ObjectError + Send + Sync> Route for OrderRoute<'_, E> {
    type Answer = Outcome;
    type Error = E;

    async fn connect(&mut self, _: Duration) -> Result<(PeerId, Repeat), Refusal<E>> {
        let (server, shown) = self.search().await?;
        let repeat = match self.order {
            Order::Show => {
                self.shown = Some(shown);
                Repeat::Freely
            }
            Order::Raise => Repeat::Idempotently,
            // A second server would refuse a change that the first has made, or undo a later one.
            Order::Change { .. } | Order::Pause { .. } | Order::RequireTag { .. } => Repeat::Never,
        };
        Ok((server, repeat))
    }

    async fn send(&mut self, server: PeerId, _: bool) -> Result<Outcome, Refusal<E>> {
        if let Some(shown) = self.shown.take() {
            return Ok(shown);
        }
        // Assume that the order may have run unless the refusal is final. The reply has no field
        // that would tell.
        let outcome = self
            .ask(server, self.order.clone())
            .await
            .map_err(|refusal| {
                let may_have_run = !refusal.is_final();
                refusal.uncertain(may_have_run)
            })?;
        outcome.ok_or_else(|| Refusal::offline("the server has gone back to an earlier release"))
    }

    /// Every attempt searches anew.
    fn disconnect(&mut self, _: PeerId) {}
}
