//! Tests handlers that crash during calls. A call is retried on another handler only if it
//! definitely did not run, or if it is idempotent.

use {
    crate::support::{
        knowing, network_id, node, node_knowing, nodes, start_node, succeeds, until, within,
    },
    futures::future::join_all,
    mosaik::{
        Digest, Network,
        collections::CollectionConfig,
        functions::{CallError, Caller, FunctionDef, Handler, Preference, handler::ClaimedCalls},
        groups::ConsensusConfig,
        iroh::EndpointAddr,
    },
    std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
            mpsc,
        },
        thread,
        time::{Duration, Instant},
    },
    testkit::seconds,
};

const WORK: FunctionDef<u32, u32> = FunctionDef::with_function_id(mosaik::id!("work"));
const CALLS: usize = 200;

/// Starts a handler that never responds. Returns its call count and a sender that crashes it.
fn doomed(id: Digest, to: EndpointAddr) -> (Arc<AtomicUsize>, mpsc::Sender<()>) {
    let begun = Arc::new(AtomicUsize::new(0));
    let (die, told) = mpsc::channel::<()>();
    let count = Arc::clone(&begun);
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let held = runtime.block_on(async {
            let node = start_node(knowing(id, to)).await;
            let handler = node.functions().handler_of(WORK).serve(move |_, _| {
                count.fetch_add(1, Ordering::SeqCst);
                std::future::pending()
            });
            (node, handler.unwrap())
        });
        // Wait for the signal to shut down. A dropped sender (an error) counts as that signal too.
        let _ = told.recv();
        std::mem::forget(held);
        runtime.shutdown_background();
    });
    (begun, die)
}

/// Starts a second handler, which responds, and waits until `caller` can use both.
async fn survivor(
    id: Digest,
    peer: &Network,
    caller: &Caller<u32, u32>,
) -> (Network, Handler<u32, u32>) {
    let node = node_knowing(id, peer).await;
    let handler = node.functions().handler_of(WORK);
    let handler = handler.serve(|request, _| async move { Ok(request + 1) });
    let handler = handler.unwrap();
    let both = caller.when().available().minimum_of(2);
    within("the second handler", both).await;
    (node, handler)
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idempotent_calls_fail_over_when_their_handler_dies() {
    let id = network_id();
    let first = node(id).await;
    let (begun, die) = doomed(id, first.local().addr());
    let caller = first.functions().caller_of(WORK).idempotent(true).build();
    within("the first handler", caller.when().online()).await;
    let calls = join_all((0..CALLS).map(|n| caller.call(n as u32)));
    let kill = async {
        until("all have begun", || begun.load(Ordering::SeqCst) == CALLS).await;
        let (second, handler) = survivor(id, &first, &caller).await;
        die.send(()).unwrap();
        (second, handler, Instant::now())
    };
    let both = async { tokio::join!(calls, kill) };
    let (answers, (_second, handler, killed)) = within("all are answered", Box::pin(both)).await;
    let took = killed.elapsed();
    for (n, answer) in answers.into_iter().enumerate() {
        assert_eq!(answer.unwrap(), n as u32 + 1);
    }
    assert_eq!(handler.stats().served(), CALLS);
    println!("all {CALLS} calls were answered {took:?} after their handler had died");
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn non_idempotent_calls_end_as_unknown_when_their_handler_dies() {
    let id = network_id();
    let first = node(id).await;
    let (begun, die) = doomed(id, first.local().addr());
    let caller = first.functions().caller_of(WORK).build();
    within("the first handler", caller.when().online()).await;
    let calls = join_all((0..CALLS).map(|n| caller.call(n as u32)));
    let kill = async {
        until("all have begun", || begun.load(Ordering::SeqCst) == CALLS).await;
        let (second, handler) = survivor(id, &first, &caller).await;
        die.send(()).unwrap();
        (second, handler)
    };
    let both = async { tokio::join!(calls, kill) };
    let (answers, (_second, handler)) = within("none hangs", Box::pin(both)).await;
    for answer in answers {
        assert!(matches!(answer, Err(CallError::Unknown(_))), "{answer:?}");
    }
    assert_eq!(
        (begun.load(Ordering::SeqCst), handler.stats().served()),
        (CALLS, 0)
    );
    // The next call goes to the surviving handler.
    assert_eq!(succeeds("the next", caller.call(1)).await, 2);
}

/// If a handler dies during a request, no other handler may run a request with the same
/// idempotency key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyed_request_runs_once_across_handlers_that_share_keys() {
    let nodes = nodes(network_id(), 4).await;
    let runs = Arc::new(AtomicUsize::new(0));
    let consensus = ConsensusConfig::builder()
        .with_min_voters(3)
        .build()
        .unwrap();
    let config = CollectionConfig::default().with_consensus(consensus);
    let mut handlers = Vec::new();
    for node in &nodes[1..] {
        let calls = ClaimedCalls::writer_with_config(node, "calls", config.clone());
        let runs = Arc::clone(&runs);
        let handler = node.functions().handler_of(WORK);
        let handler = handler.share_keys(calls.clone(), Duration::from_mins(10));
        let handler = handler.serve(move |request, _| {
            runs.fetch_add(1, Ordering::SeqCst);
            async move {
                if request == 0 {
                    std::future::pending::<()>().await;
                }
                Ok(request + 1)
            }
        });
        handlers.push((handler.unwrap(), calls));
    }
    for (_, calls) in &handlers {
        within("the map is there", calls.when().online()).await;
    }
    let caller = nodes[0].functions().caller_of(WORK);
    let caller = caller.idempotent(true).build();
    within("all handlers", caller.when().available().minimum_of(3)).await;
    let calls = nodes[1..].iter().cycle().take(9).map(|node| {
        let id = node.local().id();
        let there = Preference::ranked_by(move |handler| u64::from(*handler.entry().id() != id));
        caller.request(5).key("order").prefer(there).send()
    });
    for answer in within("all are answered", join_all(calls)).await {
        assert_eq!(answer.unwrap(), 6);
    }
    assert_eq!(runs.load(Ordering::SeqCst), 1);

    // Stop the handler that is executing the request. The others must not execute it again.
    let lost = caller.request(0).key("lost").timeout(seconds(3));
    let end = async {
        until("it began", || runs.load(Ordering::SeqCst) == 2).await;
        handlers.retain(|(handler, _)| handler.stats().inflight() == 0);
    };
    let (lost, ()) = within("known to be unknown", async {
        tokio::join!(lost.send(), end)
    })
    .await;
    assert_eq!(lost.unwrap_err().has_run(), None);
    assert_eq!((handlers.len(), runs.load(Ordering::SeqCst)), (2, 2));
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_or_departed_handlers_do_not_fail_calls() {
    const LIMIT: usize = 8;
    let nodes = nodes(network_id(), 4).await;
    let running = Arc::new([const { AtomicUsize::new(0) }; 2]);
    let most = Arc::new(AtomicUsize::new(0));
    let handlers = [0, 1].map(|at| {
        let (running, most) = (Arc::clone(&running), Arc::clone(&most));
        let handler = nodes[1 + at]
            .functions()
            .handler_of(WORK)
            .with_max_concurrent(LIMIT);
        let handler = handler.serve(move |request, _| {
            let (running, most) = (Arc::clone(&running), Arc::clone(&most));
            async move {
                let now = running[at].fetch_add(1, Ordering::SeqCst) + 1;
                most.fetch_max(now, Ordering::SeqCst);
                tokio::time::sleep(Duration::from_millis(1)).await;
                running[at].fetch_sub(1, Ordering::SeqCst);
                Ok(request)
            }
        });
        handler.unwrap()
    });
    let callers: [Caller<u32, u32>; 2] =
        [0, 3].map(|at| nodes[at].functions().caller_of(WORK).build());
    let calls = (0..2_000).map(|n| callers[n % 2].call(n as u32));
    let answers = within("none is lost", join_all(calls)).await;
    for (n, answer) in answers.into_iter().enumerate() {
        assert_eq!(answer.unwrap(), n as u32);
    }
    let served = handlers.iter().map(|handler| handler.stats().served());
    assert_eq!(served.sum::<usize>(), 2_000);
    assert!(most.load(Ordering::SeqCst) <= LIMIT);
}
