//! Tests functions with streaming responses.

use {
    crate::support::{network_id, nodes, until, within},
    futures::{StreamExt, stream},
    mosaik::{
        Bytes,
        functions::{CallError, Caller, FunctionDef},
    },
    std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    },
};

const COUNT: FunctionDef<u32, Bytes, String> = FunctionDef::with_function_id(mosaik::id!("count"));

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streamed_answers_arrive_in_order_with_backpressure() {
    const BYTES: usize = 100_000;
    let nodes = nodes(network_id(), 2).await;
    let made = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&made);
    let handler = nodes[0]
        .functions()
        .handler_of(COUNT)
        .serve_stream(move |to: u32, _| {
            let made = Arc::clone(&count);
            stream::iter(0..to).map(move |n| {
                made.fetch_add(1, Ordering::SeqCst);
                if n == 1_000 {
                    return Err("a thousand are enough".to_owned());
                }
                Ok(Bytes::from(vec![n as u8; BYTES]))
            })
        });
    let handler = handler.unwrap();
    let caller = nodes[1].functions().caller_of(COUNT).build();
    let mut answers = within("it begins", caller.call_stream(300)).await.unwrap();
    let first = within("the first", answers.next()).await.unwrap().unwrap();
    assert_eq!(first, vec![0; BYTES]);
    // QUIC buffers some responses. Wait until backpressure stops the handler.
    let mut ahead = 0;
    loop {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let now = made.load(Ordering::SeqCst);
        if std::mem::replace(&mut ahead, now) == now {
            break;
        }
    }
    assert!(ahead < 250, "{ahead} were made");
    for n in 1..300_u32 {
        let answer = within("an answer", answers.next()).await.unwrap().unwrap();
        assert!(answer.len() == BYTES && answer[0] == n as u8);
    }
    assert!(within("the end", answers.next()).await.is_none());
    until("it has ended", || handler.stats().served() == 1).await;

    // Dropping the response stream cancels the handler.
    drop(within("it begins", caller.call_stream(900)).await.unwrap());
    until("it is cancelled", || handler.stats().failed() == 1).await;
    assert_eq!(handler.stats().inflight(), 0);

    // An application error ends the stream.
    let answers = within("it begins", caller.call_stream(2_000))
        .await
        .unwrap();
    let all: Vec<_> = within("the end", answers.collect()).await;
    assert_eq!(all.len(), 1_001);
    let last = all.last().expect("there are many");
    assert!(matches!(last, Err(CallError::Application(text)) if text.starts_with("a thousand")));

    // A streaming handler rejects unary calls.
    let one = within("an error", caller.call(1)).await;
    assert!(matches!(one, Err(CallError::Rejected(_))), "{one:?}");
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_stream_does_not_look_complete() {
    let nodes = nodes(network_id(), 2).await;
    let handler = nodes[0].functions().handler_of(COUNT);
    let handler = handler
        .serve_stream(|_, _| stream::iter([Ok(Bytes::from_static(&[1]))]).chain(stream::pending()));
    let handler = handler.unwrap();
    let caller = nodes[1].functions().caller_of(COUNT).build();
    let call = caller.request(1).timeout(Duration::from_mins(1)).stream();
    let mut answers = within("it begins", call).await.unwrap();
    assert_eq!(
        within("the first", answers.next()).await.unwrap().unwrap(),
        b"\x01"[..]
    );
    drop(handler);
    let cut = within("an error", answers.next()).await;
    assert!(matches!(cut, Some(Err(CallError::Unknown(_)))), "{cut:?}");
    assert!(answers.next().await.is_none());

    // A streaming call to a unary handler yields one item.
    let once = nodes[0].functions().handler::<u8, u8, ()>();
    let _once = once.serve(|request, _| async move { Ok(request) }).unwrap();
    let caller: Caller<u8, u8> = nodes[1].functions().caller().build();
    let answers = within("it begins", caller.call_stream(5)).await.unwrap();
    let all: Vec<_> = within("the end", answers.collect()).await;
    assert!(matches!(all[..], [Ok(5)]), "{all:?}");
}
