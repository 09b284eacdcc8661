//! Checks that malformed calls are refused without affecting other callers.

use {
    crate::support::{network_id, nodes, until, within},
    mosaik::{
        Digest, Network,
        functions::{Caller, Handler},
        iroh::{
            Endpoint, RelayMode,
            endpoint::{Connection, presets},
        },
    },
};

const FUNCTION: u8 = 4;

async fn stranger(to: &Network) -> (Endpoint, Connection) {
    let endpoint = Endpoint::builder(presets::Minimal)
        .relay_mode(RelayMode::Disabled)
        .clear_ip_transports()
        .bind_addr("127.0.0.1:0")
        .expect("a loopback address")
        .bind()
        .await
        .expect("an endpoint");
    let connecting = endpoint.connect(to.local().addr(), b"/mosaik/1");
    let link = within("connect", connecting).await.expect("a connection");
    (endpoint, link)
}

/// Opens a call with a raw handshake and returns the refusal code.
async fn refusal(link: &Connection, network: Digest, function: Digest, greeting: &[u8]) -> u32 {
    let mut body = b"mk\x01".to_vec();
    body.push(FUNCTION);
    body.extend_from_slice(network.as_bytes());
    body.extend_from_slice(function.as_bytes());
    body.extend_from_slice(greeting);
    let (mut send, mut recv) = link.open_bi().await.expect("a sub-stream");
    let len = (body.len() as u32).to_be_bytes();
    send.write_all(&[&len[..], &body].concat())
        .await
        .expect("written");
    send.finish().expect("finished");
    let answer = within("an answer", recv.read_to_end(64))
        .await
        .expect("an answer");
    assert_eq!(answer[..5], [0, 0, 0, 5, 1], "a refusal");
    u32::from_be_bytes(answer[5..9].try_into().expect("a code"))
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_is_no_call_gets_a_reason_and_disturbs_nobody() {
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
    let (_endpoint, link) = stranger(&nodes[0]).await;
    assert_eq!(
        refusal(&link, id, Digest::zero(), b"").await,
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
        assert_eq!(refusal(&link, id, function, junk).await, 400, "{junk:?}");
        assert_eq!(within("an answer", caller.call(7)).await.unwrap(), 7);
    }
    // Fields: version 1, no deadline, 4 GiB request, types, no shapes, no key, no trace, unary.
    let mut huge = vec![0u8, 0, 1, 0, 0];
    huge.extend_from_slice(&[0xff, 0xff, 0xff, 0xff, 0x0f]);
    huge.extend_from_slice(&[0; 5]);
    let len = (huge.len() - 2) as u16;
    huge[..2].copy_from_slice(&len.to_le_bytes());
    assert_eq!(
        refusal(&link, id, function, &huge).await,
        11_413,
        "too large"
    );
    assert_eq!(within("an answer", caller.call(7)).await.unwrap(), 7);
    assert!(link.close_reason().is_none());
    until("nothing is left", || handler.stats().inflight() == 0).await;
    assert_eq!((handler.stats().served(), handler.stats().failed()), (7, 0));
}
