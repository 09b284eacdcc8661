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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_is_told_how_its_ticket_requirements_differ() {
    /// The issuers of the callers' and of the handlers' tickets.
    type Required = (&'static [&'static str], &'static [&'static str]);
    const NONE: Required = (&[], &[]);
    // The handler's requirements, the caller's, and the message without its fingerprints.
    let cases: [(Required, Required, &str); 6] = [
        (
            (&["a"], &[]),
            NONE,
            "of callers, the handler requires a ticket for validator # and this caller no ticket",
        ),
        (
            NONE,
            (&[], &["a"]),
            "of handlers, the handler requires no ticket and this caller a ticket for validator #",
        ),
        (
            (&["a"], &["a"]),
            (&["a"], &[]),
            "of handlers, the handler requires a ticket for validator # and this caller no ticket",
        ),
        (
            (&["a"], &[]),
            (&["b"], &[]),
            "of callers, the handler requires a ticket for validator # and this caller a ticket for \
             validator # (compare the validators' keys, rules and order)",
        ),
        (
            (&["a", "b"], &[]),
            (&["b", "a"], &[]),
            "of callers, the handler requires tickets for validators # # and this caller tickets \
             for validators # # (compare the validators' keys, rules and order)",
        ),
        // These two have the same function id.
        (
            (&["a"], &[]),
            (&[], &["a"]),
            "of callers, the handler requires a ticket for validator # and this caller no ticket; \
             of handlers, the handler requires no ticket and this caller a ticket for validator #",
        ),
    ];
    let nodes = nodes(network_id(), 2).await;
    let timeout = std::time::Duration::from_millis(100);
    let unrelated: Caller<u8, u8> = nodes[1].functions().caller().build();
    let mut handlers = Vec::new();
    for (served, called, expected) in cases {
        let id = mosaik::Digest::random();
        let mut handler = nodes[0].functions().handler_of(VAULT).with_function_id(id);
        let mut caller = nodes[1].functions().caller_of(VAULT).with_function_id(id);
        handler = (served.0.iter()).fold(handler, |all, of| all.require_caller_ticket(issuer(of)));
        handler = (served.1.iter()).fold(handler, |all, of| all.require_handler_ticket(issuer(of)));
        caller = (called.0.iter()).fold(caller, |all, of| all.require_caller_ticket(issuer(of)));
        caller = (called.1.iter()).fold(caller, |all, of| all.require_handler_ticket(issuer(of)));
        let caller = caller.with_call_timeout(timeout).build();
        handlers.push(handler.serve(|request, _| async move { Ok(request) }));
        let error = within(expected, async {
            loop {
                match caller.call(1).await.unwrap_err() {
                    CallError::Unavailable => {}
                    error => break error,
                }
            }
        })
        .await;
        assert!(error.is_ticket_mismatch() && error.has_run() == Some(false));
        let text = error.to_string();
        let is_hex =
            |word: &str| u32::from_str_radix(word.trim_end_matches([',', ';']), 16).is_ok();
        let words = text.split(' ').map(|word| match word {
            word if word.len() >= 8 && is_hex(word) => {
                if word.ends_with(';') {
                    "#;"
                } else {
                    "#"
                }
            }
            word => word,
        });
        let masked = words.collect::<Vec<_>>().join(" ");
        assert!(
            masked.contains(&format!("requirements: {expected} (code")),
            "{text}"
        );
    }
    let nobody = unrelated.call_with_timeout(1, timeout).await;
    assert!(matches!(nobody, Err(CallError::Unavailable)), "{nobody:?}");
}
