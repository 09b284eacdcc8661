//! Answers the [calls](crate::calls) of users and solvers: on an auctioneer, or in a Byzantine market on
//! their own replica.

use {
    crate::{
        Failure, admission,
        calls::{self, Answer, Call, Fault, MAX_BATCHED, Party, Published, Stage, WATCH_TIMEOUT},
        clerk::{Clerk, Payer},
        council::Council,
        messages::Order,
        meter,
        quota::{Exceeded, Streams},
        tickets::Validators,
    },
    mosaik::{
        Network, PeerId,
        functions::{CallContext, Handler},
        futures::{
            StreamExt,
            stream::{self, BoxStream, FuturesUnordered},
        },
    },
    near_intents_core::{Hash, Refusal, Signed},
    std::{sync::Arc, time::Duration},
    tokio::time::{Instant, timeout_at},
};

/// A client whose batch is refused sends the orders one by one.
const MAX_BATCHES: usize = 256;

/// Answers calls until it is dropped.
pub(crate) type Handlers = (
    Handler<Vec<Order>, Published, Fault>,
    Handler<Call, Answer, Fault>,
    Option<Handler<Call, Answer, Fault>>,
);

struct Shared {
    council: Council,
    quotas: Arc<Streams>,
    validators: Arc<Validators>,
}

impl Shared {
    fn clerk(&self) -> Clerk<'_> {
        Clerk {
            council: &self.council,
            payer: Payer::Signer(&self.quotas),
        }
    }

    /// The builder's own validators would become part of the function's id.
    fn admit(&self, party: Party, context: &CallContext) -> Result<(), Fault> {
        let admitted = self.validators.admit(party, context.caller());
        admitted.map_err(Fault::NotAdmitted)
    }

    /// Publishes the orders together. An order that waits for the chain holds up no other.
    fn publish_all(
        self: &Arc<Self>,
        orders: Vec<Order>,
        context: &CallContext,
    ) -> BoxStream<'static, Result<Published, Fault>> {
        let is_large = orders.len() > MAX_BATCHED;
        let too_large = is_large.then(|| Refusal::TooLarge.into());
        if let Some(fault) = self.admit(Party::User, context).err().or(too_large) {
            return stream::iter([Err(fault)]).boxed();
        }
        let running = orders.into_iter().enumerate().map(|(index, order)| {
            let shared = Arc::clone(self);
            async move { (index, publish(&shared.clerk(), order).await) }
        });
        let answers = running.collect::<FuturesUnordered<_>>();
        answers.ready_chunks(MAX_BATCHED).map(Ok).boxed()
    }
}

pub(crate) fn serve(
    network: &Network,
    council: Council,
    quotas: Arc<Streams>,
    validators: Arc<Validators>,
) -> Result<Handlers, Failure> {
    let (functions, market) = (network.functions(), &council.market);
    let single = functions
        .handler()
        .with_function_id(calls::function(market));
    let batched = functions
        .handler()
        .with_function_id(calls::batch_function(market));
    let offered = (market.shard).map(|_| {
        let function = calls::cancel_function(market);
        functions.handler().with_function_id(function)
    });
    let shared = Arc::new(Shared {
        council,
        quotas,
        validators,
    });
    let own = Arc::clone(&shared);
    let batched = batched
        .with_max_concurrent(MAX_BATCHES)
        .serve_stream(move |orders, context| own.publish_all(orders, &context))?;
    let own = Arc::clone(&shared);
    let take_offer = move |call: Call, context: CallContext| {
        let shared = Arc::clone(&own);
        async move {
            shared.admit(Party::User, &context)?;
            Box::pin(offer(&shared.clerk(), call))
                .await
                .map(Answer::Stage)
        }
    };
    let offered = offered
        .map(|builder| builder.serve(take_offer))
        .transpose()?;
    let single = single.serve(move |call: Call, context| {
        let shared = Arc::clone(&shared);
        async move {
            shared.admit(call.party(), &context)?;
            Box::pin(answer(&shared.clerk(), context.caller().id(), call)).await
        }
    })?;
    Ok((batched, single, offered))
}

async fn received(council: &Council, json: &str) -> Result<Signed, Fault> {
    let signed = Signed::from_json(json)?;
    meter::received(council.knows(signed.hash()).await?);
    Ok(signed)
}

async fn publish(clerk: &Clerk<'_>, order: Order) -> Result<Stage, Fault> {
    let message = admission::verify(received(clerk.council, &order.signed).await?)?;
    let hash = message.hash();
    clerk.publish(vec![message], order.terms).await??;
    Ok(stage(clerk.council, hash).await?)
}

async fn offer(clerk: &Clerk<'_>, call: Call) -> Result<Stage, Fault> {
    let Call::Publish(order) = call else {
        return Err(Refusal::InvalidIntent.into());
    };
    let message = admission::verify(received(clerk.council, &order.signed).await?)?;
    Ok(
        match clerk.offer_cancellations(vec![message]).await??.first() {
            Some(hash) => stage(clerk.council, *hash).await?,
            None => Stage::Absent,
        },
    )
}

pub(crate) async fn answer(
    clerk: &Clerk<'_>,
    caller: &PeerId,
    call: Call,
) -> Result<Answer, Fault> {
    let council = clerk.council;
    Ok(match call {
        Call::Hello(_) => {
            council.catch_up().await?;
            Answer::Salt(council.salt().await?)
        }
        Call::Ask(mut request) => {
            request.requester = Hash(*caller.as_bytes());
            Answer::Offers(clerk.ask(request, Duration::MAX).await??)
        }
        Call::Publish(order) => Answer::Stage(publish(clerk, *order).await?),
        Call::Bid(bid) => {
            clerk
                .bid(
                    bid.intent,
                    received(council, &bid.signed).await?,
                    Vec::new(),
                )
                .await??;
            Answer::Stage(Stage::Pending)
        }
        Call::Watch(_, hash, seen) => Answer::Stage(watch(council, hash, seen).await?),
    })
}

async fn watch(council: &Council, hash: Hash, seen: u8) -> Result<Stage, Failure> {
    let (mut waiter, end) = (
        council.waiters.register(hash),
        Instant::now() + WATCH_TIMEOUT,
    );
    loop {
        let now = stage(council, hash).await?;
        if now.is_failure() {
            break;
        }
        if now.rank() > seen {
            return Ok(now);
        }
        if timeout_at(end, waiter.woken()).await.is_err() {
            break;
        }
    }
    // Bad news and no news may both come from a replica that lags or is cut off.
    council.catch_up().await?;
    let now = stage(council, hash).await?;
    if matches!(now, Stage::Matched(_)) && now.rank() == seen {
        council.require_relayer()?;
    }
    Ok(now)
}

async fn stage(council: &Council, hash: Hash) -> Result<Stage, Failure> {
    Ok(match council.status(hash).await?.0.into() {
        // A quote has no status until it is matched.
        Stage::Absent if council.knows(hash).await? => Stage::Pending,
        stage => stage,
    })
}

impl From<Failure> for Fault {
    fn from(why: Failure) -> Self {
        meter::ineffective();
        if why.downcast_ref().copied().is_some_and(Exceeded::lasts) {
            Self::Quota(why.to_string())
        } else {
            Self::Temporary(why.to_string())
        }
    }
}
