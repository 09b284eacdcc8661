//! Checks that malformed calls are refused without affecting other callers.

use {
    crate::support::{
        network_id,
        open::nodes,
        raw::{FUNCTION, MOSAIK, connect, header, refusal, say, stranger},
        succeeds, until,
    },
    mosaik::{
        Digest,
        functions::{Caller, Handler},
        iroh::endpoint::Connection,
    },
};

/// Opens a call with a raw handshake and returns the refusal code.
async fn refused_call(
    link: &Connection,
    network: Digest,
    function: Digest,
    greeting: &[u8],
) -> u32 {
    refusal(say(link, &header(FUNCTION, network, function, greeting)).await).await
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_calls_are_rejected_without_affecting_others() {
    let id = network_id();
    let nodes = nodes(id, 2).await;
    let handler: Handler<u8, u8> = {
        let handler = nodes[0].functions().handler();
        handler
            .serve(|request, _| async move { Ok(request) })
            .unwrap()
    };
    let function = *handler.function_id();
    let caller: Caller<u8, u8> = nodes[1].functions().caller().build();
    let endpoint = stranger().await;
    let link = connect(&endpoint, nodes[0].local().addr(), MOSAIK).await;
    assert_eq!(
        refused_call(&link, id, Digest::zero(), b"").await,
        11_404,
        "an unknown function"
    );
    for junk in [
        &b""[..],
        b"\xff",
        b"\xff\xff",
        b"\x02\0\x01\0",
        b"\x04\0\x09\0junk",
        &[0xff; 300],
    ] {
        assert_eq!(
            refused_call(&link, id, function, junk).await,
            400,
            "{junk:?}"
        );
        assert_eq!(succeeds("an answer", caller.call(7)).await, 7);
    }
    // A call header that claims a 4 GiB request. The fields are: header length (filled in
    // below), no deadline and the request size. Eight zero bytes follow, for the
    // types, type shapes, idempotency key, repeat, trace context, kind of call (unary), guest and trace state.
    let mut huge = vec![0u8, 0, 0];
    huge.extend_from_slice(&[0xff, 0xff, 0xff, 0xff, 0x0f]);
    huge.extend_from_slice(&[0; 8]);
    let len = (huge.len() - 2) as u16;
    huge[..2].copy_from_slice(&len.to_le_bytes());
    assert_eq!(
        refused_call(&link, id, function, &huge).await,
        11_413,
        "too large"
    );
    assert_eq!(succeeds("an answer", caller.call(7)).await, 7);
    assert!(link.close_reason().is_none());
    until("nothing is left", || handler.stats().inflight() == 0).await;
    assert_eq!((handler.stats().served(), handler.stats().failed()), (7, 0));
}
