//! Tests that running calls end with the tickets that admitted them.

use {
    crate::support::{succeeds, tickets::Clerks, two_nodes, until, within},
    futures::{StreamExt, future::join_all, stream},
    mosaik::{
        functions::CallError,
        tickets::{
            ChronoDuration, Expiration, Hs256, Jwt, JwtTicketBuilder, Revocation, Revocations,
            Revoked, TicketValidator,
        },
    },
    std::{sync::Arc, time::Instant},
    testkit::seconds,
};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Place {
    Listed,
    /// The two nodes have left each other's catalogs.
    Unlisted,
    SameNode,
}

async fn check(place: Place, of_caller: bool, is_revoked: bool) {
    let case = format!("{place:?}, of the caller: {of_caller}, revoked: {is_revoked}");
    let (serving, other) = two_nodes().await;
    let calling = match place {
        Place::SameNode => &serving,
        Place::Listed | Place::Unlisted => &other,
    };
    let holder = if of_caller { calling } else { &serving };
    let (revocations, clerks) = (Revocations::new(), Clerks::and_others(Expiration::Never));
    let validator: Arc<dyn TicketValidator> = if is_revoked {
        let tickets = JwtTicketBuilder::new(Hs256::new([7; 32])).token_id("t");
        let tickets = tickets.expires_in(ChronoDuration::hours(1));
        let ticket = tickets.build(&holder.local().id());
        holder.discovery().add_ticket(ticket);
        Arc::new(Jwt::with_key(Hs256::new([7; 32])).with_revocations(revocations.clone()))
    } else {
        holder.discovery().add_ticket(Clerks::ticket(b"guest"));
        Arc::new(clerks.clone())
    };
    let builders = |id: &str| {
        let handler = serving.functions().handler::<(), u8, ()>();
        let handler = handler.with_function_id(id);
        let caller = calling.functions().caller::<(), u8, ()>();
        let caller = caller.with_function_id(id).include_local(true);
        let caller = caller.with_call_timeout(seconds(600));
        let [one, other] = [&validator; 2].map(Arc::clone);
        if of_caller {
            let handler = handler.require_caller_ticket(one);
            (handler, caller.require_caller_ticket(other).build())
        } else {
            let handler = handler.require_handler_ticket(one);
            (handler, caller.require_handler_ticket(other).build())
        }
    };
    let (handler, caller) = builders("streaming");
    let _handler = handler.serve_stream(|(), _| stream::iter([Ok(1)]).chain(stream::pending()));
    let mut answers = succeeds(&case, caller.call_stream(())).await;
    assert!(matches!(within(&case, answers.next()).await, Some(Ok(1))));
    let (handler, caller) = builders("unary");
    let handler = handler.serve(|(), _| std::future::pending()).unwrap();
    let unary = tokio::spawn(async move { caller.call(()).await });
    until(&case, || handler.stats().inflight() == 1).await;
    if place == Place::Unlisted {
        serving.discovery().remove(calling.local().id());
        calling.discovery().remove(serving.local().id());
    }
    let lapsed = Instant::now();
    assert!(revocations.add(Revocation::of(Revoked::Token("t".into()))));
    *clerks.others.lock().unwrap() = Expiration::already_expired();
    let end = within(&case, answers.next()).await;
    assert!(matches!(end, Some(Err(CallError::Unknown(_)))), "{case}");
    let end = succeeds(&case, unary).await;
    assert!(matches!(end, Err(CallError::Unknown(_))), "{case}");
    assert!(lapsed.elapsed() < seconds(5), "{case}");
}

// Guarantees: T1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_a_running_call_ends_with_the_ticket_of_either_side() {
    let mut cases = Vec::new();
    for place in [Place::Listed, Place::Unlisted, Place::SameNode] {
        for of_caller in [true, false] {
            cases.extend([true, false].map(|is_revoked| check(place, of_caller, is_revoked)));
        }
    }
    join_all(cases).await;
}
