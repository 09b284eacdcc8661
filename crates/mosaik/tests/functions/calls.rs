//! Tests function calls: responses, cancellation, idempotency keys and limits.

use {
    crate::support::{
        isolated, network_id, node_knowing, nodes, start_node, succeeds, two_nodes, until, within,
    },
    futures::{FutureExt, future::join_all},
    mosaik::{
        CallContext, Function, Network,
        functions::{CallError, Caller, FunctionDef, TraceContext},
        primitives::Limits,
    },
    serde::{Deserialize, Serialize},
    std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    },
    tokio::sync::{Notify, mpsc},
};

const ECHO: FunctionDef<Vec<u8>, Vec<u8>> = FunctionDef::with_function_id(mosaik::id!("echo"));

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_request_gets_its_own_answer_whatever_its_length() {
    let nodes = nodes(network_id(), 3).await;
    let caller = nodes[0].functions().caller_of(ECHO).build();
    // This call starts before any handler exists.
    let early = caller.call(vec![1, 2, 3]);
    let late = async {
        let serve = |mut request: Vec<u8>, _| async move {
            request.reverse();
            Ok(request)
        };
        nodes[1..]
            .iter()
            .map(|node| node.functions().handler_of(ECHO).serve(serve))
            .collect()
    };
    let (early, handlers): (_, Vec<_>) =
        within("answered", async { tokio::join!(early, late) }).await;
    assert_eq!(early.unwrap(), [3, 2, 1]);
    assert!(handlers.iter().all(Result::is_ok));
    let calls = (0..300_usize).map(async |n| {
        let len = [0, 1, 64, 8 << 10, (8 << 10) + 1, 20_000][n % 6];
        let len = if n == 299 { 1 << 20 } else { len };
        let request: Vec<u8> = (0..len).map(|at| (at * 31 + n) as u8).collect();
        let mut expected = request.clone();
        expected.reverse();
        assert!(caller.call(request).await.unwrap() == expected, "{n}");
    });
    within("all are answered", join_all(calls)).await;
    let served: usize = handlers
        .iter()
        .flatten()
        .map(|one| one.stats().served())
        .sum();
    assert_eq!(served, 301);
}

/// A handler that counts requests and responds only when `go` is notified.
struct Slow {
    begun: AtomicUsize,
    go: Notify,
    cancelled: mpsc::Sender<Duration>,
}

impl Slow {
    fn new() -> (Arc<Self>, mpsc::Receiver<Duration>) {
        let (cancelled, cancellations) = mpsc::channel(8);
        let slow = Self {
            begun: AtomicUsize::new(0),
            go: Notify::new(),
            cancelled,
        };
        (Arc::new(slow), cancellations)
    }

    /// Handles a call. A separate task reports cancellation, because this future may be dropped.
    async fn answer(self: Arc<Self>, context: CallContext) -> Result<u32, ()> {
        let (cancelled, left) = (context.cancelled(), context.remaining());
        let told = self.cancelled.clone();
        tokio::spawn(async move {
            cancelled.await;
            // Sending fails only if the test has already ended.
            let _ = told.send(left.unwrap_or_default()).await;
        });
        self.begun.fetch_add(1, Ordering::SeqCst);
        self.go.notified().await;
        Ok(7)
    }
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_is_cancelled_when_its_call_is_dropped_or_times_out() {
    let nodes = nodes(network_id(), 2).await;
    let (slow, mut cancelled) = Slow::new();
    let serving = Arc::clone(&slow);
    let handler = nodes[0].functions().handler::<u32, u32, ()>();
    let handler = handler.serve(move |_, context| Arc::clone(&serving).answer(context));
    let handler = handler.unwrap();
    let caller: Caller<u32, u32> = nodes[1].functions().caller().build();
    {
        let mut dropped = Box::pin(caller.call(1));
        assert!(dropped.as_mut().now_or_never().is_none());
        tokio::select! {
            _ = dropped => panic!("nobody answers"),
            () = until("it began", || slow.begun.load(Ordering::SeqCst) == 1) => {}
        }
    }
    let left = within("the first is cancelled", cancelled.recv())
        .await
        .unwrap();
    assert!(
        left > Duration::from_secs(20) && left <= Duration::from_secs(30),
        "{left:?}"
    );
    until("none is left", || handler.stats().inflight() == 0).await;
    let late = caller
        .call_with_timeout(2, Duration::from_millis(300))
        .await;
    assert!(matches!(late, Err(CallError::Timeout)), "{late:?}");
    let left = within("the second is cancelled", cancelled.recv())
        .await
        .unwrap();
    assert!(left <= Duration::from_millis(300), "{left:?}");
    until("both have ended", || handler.stats().failed() == 2).await;
    assert_eq!(
        (handler.stats().served(), handler.stats().inflight()),
        (0, 0)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_to_completion_outlives_the_caller() {
    let nodes = nodes(network_id(), 2).await;
    let (slow, mut cancelled) = Slow::new();
    let serving = Arc::clone(&slow);
    let handler = nodes[0]
        .functions()
        .handler::<u32, u32, ()>()
        .run_to_completion(true);
    let handler = handler.serve(move |_, context| Arc::clone(&serving).answer(context));
    let handler = handler.unwrap();
    let caller: Caller<u32, u32> = nodes[1].functions().caller().build();
    within("online", caller.when().online()).await;
    let late = caller
        .call_with_timeout(1, Duration::from_millis(500))
        .await;
    assert_eq!(late.unwrap_err().has_run(), None);
    within("it knows", cancelled.recv()).await.unwrap();
    assert_eq!(handler.stats().inflight(), 1);
    slow.go.notify_one();
    until("it came to its end", || handler.stats().served() == 1).await;

    // `drain` waits for in-flight calls only until its timeout.
    let last = caller.call(2);
    let drained = async {
        until("it began", || slow.begun.load(Ordering::SeqCst) == 2).await;
        handler.drain(Duration::from_millis(50)).await
    };
    let (last, cut) = within("drained", async { tokio::join!(last, drained) }).await;
    assert_eq!(cut, 1);
    assert!(matches!(last, Err(CallError::Unknown(_))), "{last:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_nested_call_inherits_the_deadline_and_trace() {
    let nodes = nodes(network_id(), 3).await;
    let id = "says how long it is waited for, ms, and in which trace";
    let inner = nodes[0]
        .functions()
        .handler::<(), (u64, String), ()>()
        .with_function_id(id);
    let _inner = inner.serve(|(), context| async move {
        let left = context.remaining().expect("there is an end").as_millis();
        let trace = context.trace().map(ToString::to_string);
        assert_eq!(context.trace_state(), Some("vendor=1"));
        Ok((left as u64, trace.unwrap_or_default()))
    });
    let outer = nodes[1].functions().handler::<bool, (u64, String), ()>();
    let next: Caller<(), (u64, String)> =
        nodes[1].functions().caller().with_function_id(id).build();
    let _outer = outer.serve(move |independent, _| {
        let next = next.clone();
        async move {
            let call = next.request(());
            let call = if independent {
                call.independent()
            } else {
                call
            };
            call.await.map_err(drop)
        }
    });
    let caller: Caller<bool, (u64, String)> = nodes[2].functions().caller().build();
    let trace = TraceContext::begin();
    for (independent, expected) in [(false, 0..=10_000), (true, 15_000..=30_000)] {
        let call = caller
            .request(independent)
            .trace_with_state(trace, "vendor=1")
            .timeout(Duration::from_secs(10));
        let (left, seen) = succeeds("an answer", call.send()).await;
        assert!(expected.contains(&left), "{left} ms");
        let seen: TraceContext = seen.parse().expect("it is there");
        assert_eq!(seen.trace_id(), trace.trace_id());
        assert_ne!(seen.parent_id(), trace.parent_id());
    }
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyed_request_runs_once_and_its_answer_is_replayed() {
    let nodes = nodes(network_id(), 3).await;
    let (slow, _cancelled) = Slow::new();
    let serving = Arc::clone(&slow);
    let handler = nodes[0].functions().handler::<u32, u32, ()>();
    let handler = handler.serve(move |_, context| Arc::clone(&serving).answer(context));
    let handler = handler.unwrap();
    let [caller, other] =
        [1, 2].map(|at| -> Caller<u32, u32> { nodes[at].functions().caller().build() });
    // The caller times out and retries while the first attempt is still executing.
    let first = caller
        .request(1)
        .key("order 1")
        .timeout(Duration::from_millis(500));
    assert!(first.await.is_err());
    let again = [caller.request(1), caller.request(1)].map(|call| call.key("order 1").send());
    let answers = async {
        slow.go.notify_one();
        join_all(again).await
    };
    for answer in within("answered", answers).await {
        assert_eq!(answer.unwrap(), 7);
    }
    assert_eq!(caller.request(1).key("order 1").await.unwrap(), 7);
    assert_eq!(slow.begun.load(Ordering::SeqCst), 1);
    let reused = caller.request(2).key("order 1").await;
    let Err(CallError::Rejected(reason)) = reused else {
        panic!("{reused:?}");
    };
    assert_eq!(&reason.reason[..], b"KeyReused");
    // Idempotency keys are scoped to the calling node.
    slow.go.notify_one();
    assert_eq!(other.request(2).key("order 1").await.unwrap(), 7);
    assert_eq!(slow.begun.load(Ordering::SeqCst), 2);
    assert_eq!(handler.stats().served(), 2);
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct OldOrder {
    article: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct NewOrder {
    #[serde(default)]
    express: bool,
    article: String,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn extended_types_are_accepted_and_incompatible_ones_rejected() {
    let nodes = nodes(network_id(), 2).await;
    let id = "orders";
    let new = nodes[0]
        .functions()
        .handler::<NewOrder, NewOrder, ()>()
        .with_function_id(id);
    let new = new.serve(|order, _| async move {
        assert!(!order.express);
        Ok(NewOrder {
            express: true,
            ..order
        })
    });
    let new = new.unwrap();
    let functions = nodes[1].functions();
    let old: Caller<OldOrder, OldOrder> = functions.caller().with_function_id(id).build();
    for _ in 0..2 {
        let order = || OldOrder {
            article: "pen".into(),
        };
        assert_eq!(succeeds("an answer", old.call(order())).await, order());
    }
    let wrong: Caller<OldOrder, u64> = functions.caller().with_function_id(id).build();
    let refused = within(
        "a refusal",
        wrong.call(OldOrder {
            article: "pen".into(),
        }),
    )
    .await;
    let Err(CallError::Rejected(reason)) = refused else {
        panic!("{refused:?}");
    };
    assert_eq!(&reason.reason[..], b"DifferentType");
    assert_eq!(new.stats().served() + new.stats().failed(), 2);
}

struct Discount {
    percent: u32,
}

impl Function for Discount {
    type Err = String;
    type Req = u32;
    type Res = u32;

    const IDEMPOTENT: bool = true;

    async fn call(&self, price: u32, context: CallContext) -> Result<u32, String> {
        if price == 0 {
            return Err(format!("{} gets it for free", context.into_caller().id()));
        }
        Ok(price * (100 - self.percent) / 100)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_typed_function_is_found_by_its_signature() {
    let nodes = nodes(network_id(), 2).await;
    let handler = nodes[0]
        .functions()
        .handler()
        .serve_fn(Discount { percent: 20 })
        .unwrap();
    assert_eq!(*handler.function_id(), Discount::signature());
    let caller = nodes[1].functions().caller_for::<Discount>().build();
    assert!(caller.config().idempotent);
    assert_eq!(succeeds("an answer", caller.call(50)).await, 40);
    let free = within("an error", caller.call(0)).await;
    let Err(CallError::Application(text)) = free else {
        panic!("{free:?}");
    };
    assert!(text.starts_with(&nodes[1].local().id().to_string()));
    let id = *handler.function_id();
    let knows = || {
        let catalog = nodes[1].discovery().catalog();
        let entry = catalog.get(&nodes[0].local().id());
        entry.is_some_and(|entry| entry.functions().contains(&id))
    };
    assert!(knows());
    drop(handler);
    until("others know that it is gone", || !knows()).await;
    within("so does the caller", caller.when().offline()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_a_node_fails_its_calls() {
    let (first, second) = two_nodes().await;
    let handler = first.functions().handler::<u32, u32, ()>();
    let _handler = handler.serve(|_, _| std::future::pending()).unwrap();
    let caller: Caller<u32, u32> = second.functions().caller().build();
    let call = async {
        let call = caller.call(1);
        tokio::pin!(call);
        assert!(call.as_mut().now_or_never().is_none());
        call.await
    };
    let close = async {
        within("online", caller.when().online()).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        first.close().await;
    };
    let (ended, ()) = within("both end", async { tokio::join!(call, close) }).await;
    assert!(ended.is_err());
    second.close().await;
    let closed = within("an error", caller.call(2)).await;
    assert_eq!(closed.unwrap_err().has_run(), Some(false));
}

async fn small(limits: Limits) -> (Network, Network) {
    let id = network_id();
    let first = start_node(isolated(id).with_limits(limits)).await;
    let second = node_knowing(id, &first).await;
    (first, second)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_wait_for_buffer_capacity() {
    let mut limits = Limits::default();
    limits.frame_bytes = 1 << 20;
    let (first, second) = small(limits).await;
    let handler = first.functions().handler_of(ECHO);
    let _handler = handler.serve(|request, _| async move {
        tokio::time::sleep(Duration::from_millis(5)).await;
        Ok(request)
    });
    let caller = second.functions().caller_of(ECHO).build();
    // The handler's memory limit fits only two of these requests at a time.
    let calls = (0..16).map(|_| caller.call(vec![7; 500_000]));
    for answer in within("all are answered", join_all(calls)).await {
        assert_eq!(answer.unwrap().len(), 500_000);
    }
    let too_large = within("an error", caller.call(vec![7; (1 << 20) + 9])).await;
    let Err(CallError::Rejected(reason)) = too_large else {
        panic!("{too_large:?}");
    };
    assert_eq!(&reason.reason[..], b"RequestTooLarge");
}
