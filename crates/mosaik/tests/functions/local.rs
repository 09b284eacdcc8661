//! Tests calls to the handler on the caller's own node.

use {
    crate::support::{network_id, node, succeeds, tickets::Clerks, two_nodes, until, within},
    futures::{StreamExt, stream},
    mosaik::{
        Datum, FunctionCaller, FunctionHandler, Network, Tag,
        functions::{CallError, Caller, Preference},
    },
    std::{
        collections::BTreeSet,
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    },
    tokio::sync::Semaphore,
};

const SHORT: Duration = Duration::from_millis(200);

fn caller<Req: Datum, Res: Datum>(node: &Network) -> Caller<Req, Res> {
    let builder = node.functions().caller().with_function_id("f");
    builder.include_local(true).build()
}

fn rejection<T: std::fmt::Debug>(result: Result<T, CallError<()>>) -> String {
    match result {
        Err(CallError::Rejected(close)) => String::from_utf8_lossy(&close.reason).into_owned(),
        other => panic!("not a rejection: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_own_handler_is_the_nearest_candidate_if_it_is_included() {
    mosaik::function!(Who = () -> u8, "f", include_local: true);
    let (here, there) = two_nodes().await;
    let early = Who::caller(&here);
    let own = Who::handler(&here, |(), _| async { Ok(1) }).unwrap();
    let _other = Who::handler(&there, |(), _| async { Ok(2) }).unwrap();
    for caller in [&early, &Who::caller(&here)] {
        within("both", caller.when().available().minimum_of(2)).await;
        assert_eq!(succeeds("the nearest", caller.call(())).await, 1);
        let all = succeeds("all", caller.call_all(())).await;
        assert!(matches!(all[&here.local().id()], Ok(1)) && all.len() == 2);
        let mut seen = BTreeSet::new();
        for _ in 0..2 {
            let call = caller.request(()).prefer(Preference::RoundRobin);
            seen.insert(succeeds("in turn", call.send()).await);
        }
        assert_eq!(seen, [1, 2].into());
    }
    let default: Caller<(), u8> = here.functions().caller().with_function_id("f").build();
    assert_eq!(succeeds("the other", default.call(())).await, 2);
    assert_eq!(succeeds("all", default.call_all(())).await.len(), 1);
    drop(own);
    assert_eq!(succeeds("failover", early.call(())).await, 2);
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_calls_end_like_remote_ones() {
    let node = node(network_id()).await;
    let handler = node.functions().handler().with_function_id("f");
    let handler = handler.with_max_concurrent(1);
    let handler = handler.serve(|request: Vec<u8>, _| async move {
        match request[0] {
            0 => std::future::pending().await,
            1 => panic!("a faulty handler"),
            2 => Err(()),
            _ => Ok(request),
        }
    });
    let (handler, caller) = (handler.unwrap(), self::caller::<Vec<u8>, Vec<u8>>(&node));
    let stats = handler.stats();
    // Larger than the window of a sub-stream.
    let large = vec![3; 2 << 20];
    assert!(succeeds("an echo", caller.call(large.clone())).await == large);
    assert_eq!(rejection(caller.call(vec![1]).await), "HandlerFailure");
    let failed = caller.call(vec![2]).await;
    assert!(matches!(failed, Err(CallError::Application(()))));
    let late = caller.call_with_timeout(vec![0], SHORT).await;
    assert!(late.unwrap_err().has_run() != Some(true));
    until("the deadline cancels it", || stats.inflight() == 0).await;

    let mut hanging = Box::pin(caller.call(vec![0]));
    tokio::select! {
        ended = &mut hanging => panic!("{ended:?}"),
        () = until("it runs", || stats.inflight() == 1) => {}
    }
    let mut full = succeeds("all", caller.call_all(vec![3])).await;
    let full = full.remove(&node.local().id()).unwrap();
    assert_eq!(rejection(full), "NoCapacity");
    drop(hanging);
    until("dropping cancels it", || stats.inflight() == 0).await;

    let served = stats.served();
    for _ in 0..2 {
        succeeds("a keyed call", caller.request(vec![4]).key("k").send()).await;
    }
    assert_eq!(stats.served(), served + 1);
    let reused = caller.request(vec![5]).key("k").await;
    assert_eq!(rejection(reused), "KeyReused");
    let other = self::caller::<String, bool>(&node);
    assert_eq!(rejection(other.call("a".into()).await), "DifferentType");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_calls_are_admitted_by_the_nodes_own_entry() {
    let node = node(network_id()).await;
    let (functions, tag) = (node.functions(), Tag::from("staff"));
    let handler = functions.handler::<u8, u8, ()>();
    let handler = handler.require(move |peer| peer.tags().contains(&tag));
    let handler = handler.require_ticket(Clerks::only());
    let _handler = handler.serve(|n, _| async move { Ok(n) }).unwrap();
    let builder = || functions.caller::<u8, u8, ()>().include_local(true);
    let caller = builder().require_ticket(Clerks::only()).build();
    let untrusted = caller.call_with_timeout(1, SHORT).await;
    assert!(matches!(untrusted, Err(CallError::Unavailable)));
    node.discovery().add_ticket(Clerks::ticket(b"clerk"));
    assert_eq!(rejection(caller.call(1).await), "NotAllowed");
    node.discovery().add_tags(tag);
    assert_eq!(succeeds("an answer", caller.call(1)).await, 1);
    let different = builder().with_call_timeout(SHORT).build();
    within("the difference is named", async {
        while !different.call(1).await.unwrap_err().is_ticket_mismatch() {}
    })
    .await;
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_local_stream_waits_for_its_reader_and_never_ends_silently() {
    let node = node(network_id()).await;
    let produced = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&produced);
    let handler = node.functions().handler().with_function_id("f");
    let handler = handler.serve_stream(move |count: usize, _| {
        let counter = Arc::clone(&counter);
        stream::iter(0..count).map(move |_| {
            counter.fetch_add(1, Ordering::Relaxed);
            Ok::<_, ()>("x".repeat(64 << 10))
        })
    });
    let (handler, caller) = (handler.unwrap(), self::caller::<usize, String>(&node));
    let mut answers = succeeds("a stream", caller.call_stream(100)).await;
    for read in 1..=100 {
        within("an item", answers.next()).await.unwrap().unwrap();
        assert!(produced.load(Ordering::Relaxed) < read + 16);
    }
    assert!(within("the end", answers.next()).await.is_none());
    drop(succeeds("a stream", caller.call_stream(usize::MAX)).await);
    until("cancelled", || handler.stats().failed() == 1).await;
    let answers = succeeds("a stream", caller.call_stream(usize::MAX)).await;
    drop(handler);
    let last = within("the end", answers.collect::<Vec<_>>()).await.pop();
    assert!(matches!(last, Some(Err(CallError::Unknown(_)))));
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn draining_and_closing_let_local_calls_finish() {
    for drains in [true, false] {
        let node = node(network_id()).await;
        let gate = Arc::new(Semaphore::new(0));
        let waiting = Arc::clone(&gate);
        let handler = node.functions().handler().with_function_id("f");
        let handler = handler.serve(move |n: u8, _| {
            let waiting = Arc::clone(&waiting);
            async move { waiting.acquire().await.map(|_| n).map_err(drop) }
        });
        let (handler, caller) = (handler.unwrap(), self::caller::<u8, u8>(&node));
        let stop = async {
            until("it runs", || handler.stats().inflight() == 1).await;
            if drains {
                assert_eq!(handler.drain(testkit::seconds(60)).await, 0);
            }
            node.close().await;
        };
        let release = async {
            caller.when().online().await;
            caller.when().offline().await;
            gate.add_permits(1);
        };
        let all = async { tokio::join!(caller.call(7), stop, release) };
        assert_eq!(within("the end", Box::pin(all)).await.0.unwrap(), 7);
        let closed = within("an error", caller.call(7)).await;
        assert_eq!(closed.unwrap_err().has_run(), Some(false));
    }
}
