//! Tests functions that require tickets from callers and handlers.

use {
    crate::support::{network_id, nodes, succeeds, until, within},
    mosaik::{
        Network,
        functions::{CallError, Caller, FunctionDef, Handler},
        tickets::{Duration, Hs256, Jwt, JwtTicketBuilder, Ticket},
    },
};

const KEY: [u8; 32] = [7; 32];
const VAULT: FunctionDef<u8, u8> = FunctionDef::with_function_id(mosaik::id!("vault"));

fn issuer(issuer: &str) -> Jwt {
    Jwt::with_key(Hs256::new(KEY)).allow_issuer(issuer)
}

fn ticket(issuer: &str, of: &Network) -> Ticket {
    let builder = JwtTicketBuilder::new(Hs256::new(KEY)).issuer(issuer);
    let builder = builder.expires_in(Duration::hours(1));
    builder.build(&of.local().id())
}

/// Starts a handler that echoes each request, except that it never responds to zero.
fn vault(on: &Network) -> Handler<u8, u8> {
    let handler = on
        .functions()
        .handler_of(VAULT)
        .require_caller_ticket(issuer("guests"));
    let handler = handler.require_handler_ticket(issuer("banks"));
    let handler = handler.serve(|request, _| async move {
        if request == 0 {
            std::future::pending::<()>().await;
        }
        Ok(request)
    });
    handler.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_and_handlers_without_tickets_are_refused() {
    let nodes = nodes(network_id(), 3).await;
    let (bank, thief, guest) = (&nodes[0], &nodes[1], &nodes[2]);
    let (real, fake) = (vault(bank), vault(thief));
    let caller: Caller<u8, u8> = {
        let caller = guest
            .functions()
            .caller_of(VAULT)
            .require_caller_ticket(issuer("guests"));
        caller.require_handler_ticket(issuer("banks")).build()
    };
    let knows = |peer: &Network| {
        let catalog = guest.discovery().catalog();
        let entry = catalog.get(&peer.local().id());
        entry.is_some_and(|entry| entry.functions().contains(caller.function_id()))
    };
    until("both are known", || knows(bank) && knows(thief)).await;
    // A ticket from the issuer for callers does not qualify a node to be a handler.
    thief.discovery().add_ticket(ticket("guests", thief));
    let nobody = caller
        .call_with_timeout(1, std::time::Duration::from_millis(300))
        .await;
    assert!(matches!(nobody, Err(CallError::Unavailable)), "{nobody:?}");
    let gold = ticket("banks", bank);
    bank.discovery().add_ticket(gold.clone());
    within("the bank is trusted", caller.when().online()).await;
    let stranger = within("a refusal", caller.call(1)).await;
    assert!(
        matches!(stranger, Err(CallError::Rejected(_))),
        "{stranger:?}"
    );
    let pass = ticket("guests", guest);
    guest.discovery().add_ticket(pass.clone());
    assert_eq!(succeeds("an answer", caller.call(1)).await, 1);

    // Removing the ticket aborts the call in flight.
    let long = async {
        until("it began", || real.stats().inflight() == 1).await;
        guest.discovery().remove_ticket(pass.id());
    };
    let (cut, ()) = within("cut off", async { tokio::join!(caller.call(0), long) }).await;
    assert!(matches!(cut, Err(CallError::Unknown(_))), "{cut:?}");
    bank.discovery().remove_ticket(gold.id());
    within("the bank is trusted no more", caller.when().offline()).await;
    assert_eq!((fake.stats().served(), fake.stats().failed()), (0, 0));
}
