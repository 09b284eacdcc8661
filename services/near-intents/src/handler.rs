//! Answers the [calls](crate::calls) of users and solvers on an auctioneer.

use {
    crate::{
        Failure, admission,
        calls::{self, Answer, Call, Fault, Stage, WATCH_TIMEOUT},
        clerk::{Clerk, Payer},
        council::Council,
        meter,
        quota::{Exceeded, Streams},
        tickets::Validators,
    },
    mosaik::{Network, PeerId, functions::Handler},
    near_intents_core::{Hash, Signed},
    std::{sync::Arc, time::Duration},
    tokio::time::{Instant, timeout_at},
};

pub(crate) fn serve(
    network: &Network,
    council: Council,
    quotas: Arc<Streams>,
    validators: Arc<Validators>,
) -> Result<Handler<Call, Answer, Fault>, Failure> {
    let builder = network
        .functions()
        .handler()
        .with_function_id(calls::function(&council.market));
    let shared = Arc::new((council, quotas, validators));
    Ok(builder.serve(move |call: Call, context| {
        let shared = Arc::clone(&shared);
        async move {
            let ((council, quotas, validators), caller) = (&*shared, context.caller());
            // The builder's own validators would become part of the function's id.
            validators
                .admit(call.party(), caller)
                .map_err(Fault::NotAdmitted)?;
            let payer = Payer::Signer(quotas);
            Box::pin(answer(&Clerk { council, payer }, caller.id(), call)).await
        }
    })?)
}

async fn answer(clerk: &Clerk<'_>, caller: &PeerId, call: Call) -> Result<Answer, Fault> {
    let council = clerk.council;
    let received = async |json: &str| {
        let signed = Signed::from_json(json)?;
        meter::received(council.knows(signed.hash()).await?);
        Ok::<_, Fault>(signed)
    };
    Ok(match call {
        Call::Hello(_) => {
            council.catch_up().await?;
            Answer::Salt(council.salt().await?)
        }
        Call::Ask(mut request) => {
            request.requester = Hash(*caller.as_bytes());
            Answer::Offers(clerk.ask(request, Duration::MAX).await??)
        }
        Call::Publish(order) => {
            let message = admission::verify(received(&order.signed).await?)?;
            let hash = message.hash();
            clerk.publish(vec![message], order.terms).await??;
            Answer::Stage(stage(council, hash).await?)
        }
        Call::Bid(bid) => {
            clerk
                .bid(bid.intent, received(&bid.signed).await?, Vec::new())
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
