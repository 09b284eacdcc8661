//! Sends an administrator's order about the cluster's feature level or its servers.

use {
    super::{
        Located, Locator, Route,
        positional::{self, Caller, Message},
        refusals, request,
        wire::{Order, Outcome, Reply, Request, function},
    },
    core::{marker::PhantomData, time::Duration},
    mosaik_messaging::functions::{CallError, Functions},
    mosaik_peers::util::{Backoff, PeerId},
    mosaik_state::{
        cluster::{Rank, Timing},
        request::{Kind, NoObject, ObjectError, Refusal, Repeat, Timeouts},
    },
};

const TIMING: Timing = Timing {
    stagger: Duration::from_millis(500),
    head_start: Duration::ZERO,
};
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(50);

fn no_answer(locator: &Locator) -> Refusal<NoObject> {
    Refusal::new(
        Kind::Unreachable,
        locator.with_reach("no server answers"),
        "Start `mosaik server`, or see `mosaik doctor`.",
    )
}

struct OrderRoute<'a, E> {
    caller: Caller<Request, Reply>,
    locator: &'a Locator,
    order: Order,
    /// The handshake's answer, which is all that [`Order::Show`] needs.
    shown: Option<Outcome>,
    error: PhantomData<fn() -> E>,
}

pub async fn send_order<E: ObjectError + Send + Sync>(
    functions: &Functions,
    locator: &Locator,
    order: Order,
    timeout: Duration,
) -> Result<Outcome, Refusal<E>> {
    let caller = positional::caller(functions, function()).include_local(true);
    let mut route = OrderRoute {
        caller: caller.with_call_timeout(CALL_TIMEOUT).build(),
        locator,
        order,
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
    async fn ask(&self, server: PeerId, order: Order) -> Result<Outcome, Refusal<NoObject>> {
        self.locator.check(server).await?;
        let request = Request {
            order: Some(order),
            stamp: self.locator.handshake_stamp(None),
            ..Request::default()
        };
        let reply = self.caller.call_peer(&server, Message(request)).await;
        let Message(reply) = reply.map_err(|error| match error {
            CallError::Application(Message(refusal)) => refusal,
            error => refusals::not_admitted(&error).unwrap_or_else(|| no_answer(self.locator)),
        })?;
        reply.refusal.map_or(Ok(()), Err)?;
        self.locator.accept(reply.stamp)?;
        let malformed = || Refusal::offline("a server has sent a malformed answer");
        Ok(*reply.outcome.ok_or_else(malformed)?)
    }

    async fn search(&self) -> Result<(PeerId, Outcome), Refusal<NoObject>> {
        let servers = self.caller.candidates().borrow().keys().copied().collect();
        let located = self
            .locator
            .find(TIMING, servers, false, |server, _| async move {
                let answer = self.ask(server, Order::Show).await;
                let rank = match &answer {
                    Ok(_) => Rank::Preferred,
                    Err(refusal) if refusal.is_final() => Rank::Refused,
                    Err(_) => Rank::Silent,
                };
                (rank, answer)
            });
        let Located { answers, foreign } = located.await;
        match (answers.into_iter().next(), foreign) {
            (Some((_, Err(refusal))), Some(foreign)) if refusal.kind == Kind::Unreachable => {
                Err(foreign)
            }
            (Some((server, answer)), _) => Ok((server, answer?)),
            (None, foreign) => Err(foreign.unwrap_or_else(|| no_answer(self.locator))),
        }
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
            Order::Pretend => Repeat::Freely,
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
        // The order may have run unless the refusal is final.
        let outcome = self.ask(server, self.order.clone()).await;
        Ok(outcome.map_err(|refusal| {
            let may_have_run = !refusal.is_final();
            refusal.uncertain(may_have_run)
        })?)
    }

    /// Does nothing, because every attempt searches for a server again.
    fn disconnect(&mut self, _: PeerId) {}
}
