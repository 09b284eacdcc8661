//! Tests that callers avoid a handler that hangs or panics, and return to it when it recovers.

use {
    crate::support::{network_id, nodes, succeeds, within},
    futures::{StreamExt, future::join_all},
    mosaik::{
        Network,
        functions::{Caller, FunctionDef, Handler, Preference},
    },
    std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    },
    testkit::seconds,
};

/// A function that returns the index of its handler. The request says how handler 0 behaves.
const WHO: FunctionDef<u8, usize> = FunctionDef::with_function_id(mosaik::id!("who"));
const WORKS: u8 = 0;
const HANGS: u8 = 1;
const PANICS: u8 = 2;

/// Starts handlers 0 and 1. `faults` counts the calls on which handler 0 misbehaves.
fn handlers(
    nodes: &[Network],
    streams: bool,
    faults: &Arc<AtomicUsize>,
) -> [Handler<u8, usize>; 2] {
    [0, 1].map(|at| {
        let faults = Arc::clone(faults);
        let answer = move |request| {
            let faults = Arc::clone(&faults);
            async move {
                if at == 0 && request != WORKS {
                    faults.fetch_add(1, Ordering::SeqCst);
                    assert!(request == HANGS, "a panic that a test wants");
                    std::future::pending::<()>().await;
                }
                Ok(at)
            }
        };
        let handler = nodes[at].functions().handler_of(WHO);
        let handler = if streams {
            handler.serve_stream(move |request, _| futures::stream::once(answer(request)))
        } else {
            handler.serve(move |request, _| answer(request))
        };
        handler.unwrap()
    })
}

/// Returns a caller on the third node that prefers handler 0.
async fn caller(nodes: &[Network]) -> Caller<u8, usize> {
    let preferred = nodes[0].local().id();
    let first = Preference::ranked_by(move |one| u64::from(*one.entry().id() != preferred));
    let caller = nodes[2].functions().caller_of(WHO).prefer(first).build();
    within("both handlers", caller.when().available().minimum_of(2)).await;
    caller
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    TimesOut,
    /// The program applies its own timeout by dropping the call.
    IsDropped,
    StreamTimesOut,
    Panics,
}

async fn avoids_and_returns(fault: Fault) {
    let nodes = nodes(network_id(), 3).await;
    let faults = Arc::default();
    let _handlers = handlers(&nodes, fault == Fault::StreamTimesOut, &faults);
    let caller = caller(&nodes).await;
    let call = async |request, timeout| match fault {
        Fault::TimesOut | Fault::Panics => caller.call_with_timeout(request, timeout).await.ok(),
        Fault::IsDropped => {
            let call = tokio::time::timeout(timeout, caller.call(request));
            call.await.ok()?.ok()
        }
        Fault::StreamTimesOut => {
            let answers = caller.request(request).timeout(timeout).stream().await;
            answers.ok()?.next().await?.ok()
        }
    };
    for _ in 0..5 {
        assert_eq!(call(WORKS, seconds(30)).await, Some(0), "{fault:?}");
    }
    let request = if fault == Fault::Panics {
        PANICS
    } else {
        HANGS
    };
    for _ in 0..5 {
        assert_eq!(call(request, seconds(0.3)).await, None, "{fault:?}");
    }
    // Even if a pause has just ended, only one of these calls tests the failing handler.
    join_all((0..20).map(|_| call(request, seconds(0.3)))).await;
    let faults = faults.load(Ordering::SeqCst);
    assert!(faults <= 6, "{fault:?}: {faults} calls went to it");
    within("it gets calls again", async {
        while call(WORKS, seconds(30)).await != Some(0) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    assert_eq!(call(WORKS, seconds(30)).await, Some(0), "{fault:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_handler_is_avoided_until_it_recovers() {
    use Fault::{IsDropped, Panics, StreamTimesOut, TimesOut};
    join_all([TimesOut, IsDropped, StreamTimesOut, Panics].map(avoids_and_returns)).await;
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sticky_keyed_request_is_not_moved_by_timeouts() {
    let nodes = nodes(network_id(), 3).await;
    let faults = Arc::default();
    let handlers = handlers(&nodes, false, &faults);
    let caller = caller(&nodes).await;
    let sticky = |key: u32| Preference::Sticky(key.to_string().as_str().into());
    let mut key = 0;
    while succeeds(
        "an answer",
        caller.request(WORKS).prefer(sticky(key)).send(),
    )
    .await
        != 0
    {
        key += 1;
    }
    let served = handlers[1].stats().served();
    for _ in 0..8 {
        let call = caller.request(HANGS).key("order").prefer(sticky(key));
        assert!(call.timeout(Duration::from_millis(100)).await.is_err());
    }
    assert_eq!(handlers[1].stats().served(), served);
}
