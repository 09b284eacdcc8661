//! Tests that a request with an idempotency key runs once, whatever happens to its handlers.

use {
    crate::support::{network_id, nodes, succeeds, two_nodes, until, within},
    futures::{StreamExt, future::join_all, stream},
    mosaik::{
        Bytes, Network,
        functions::{CallError, Caller, FunctionDef, Handler, Preference, handler::ClaimedCalls},
    },
    std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    },
};

/// Returns how many requests all handlers had executed before this one.
const CHARGE: FunctionDef<u32, usize> = FunctionDef::with_function_id(mosaik::id!("charge"));

fn serve(node: &Network, runs: &Arc<AtomicUsize>) -> Handler<u32, usize> {
    let runs = Arc::clone(runs);
    let charge = move |_, _| std::future::ready(Ok(runs.fetch_add(1, Ordering::SeqCst)));
    node.functions().handler_of(CHARGE).serve(charge).unwrap()
}

async fn charge(caller: &Caller<u32, usize>, order: u32) -> Result<usize, CallError<()>> {
    let key = order.to_string();
    within("an outcome", caller.request(order).key(&*key).send()).await
}

async fn sees(caller: &Caller<u32, usize>, handlers: usize) {
    within(
        "the handlers",
        caller.when().available().minimum_of(handlers),
    )
    .await;
}

fn assert_rejected<T: std::fmt::Debug>(outcome: Result<T, CallError<()>>, why: &str) {
    match outcome {
        Err(CallError::Rejected(close)) => assert_eq!(close.reason, why),
        other => panic!("{other:?} instead of {why}"),
    }
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeat_reaches_the_first_handler_after_another_has_joined() {
    const ORDERS: u32 = 16;
    let (nodes, runs) = (nodes(network_id(), 3).await, Arc::default());
    let caller = |preference| {
        nodes[0]
            .functions()
            .caller_of(CHARGE)
            .prefer(preference)
            .build()
    };
    let _first = serve(&nodes[1], &runs);
    let early = caller(Preference::default());
    for order in 0..ORDERS {
        assert_eq!(charge(&early, order).await.unwrap(), order as usize);
    }
    let second = serve(&nodes[2], &runs);
    let newcomer = nodes[2].local().id();
    for preference in [
        Preference::LowestRtt,
        Preference::LeastLoaded,
        Preference::RoundRobin,
        Preference::Nearest,
        Preference::Sticky("a customer".into()),
        Preference::ranked_by(move |handler| u64::from(*handler.entry().id() != newcomer)),
    ] {
        let later = caller(preference);
        sees(&later, 2).await;
        for order in 0..ORDERS {
            assert_eq!(charge(&later, order).await.unwrap(), order as usize);
        }
        assert_rejected(later.request(7).key("0").await, "KeyReused");
    }
    assert_eq!(second.stats().served(), 0);

    // New keys spread over both handlers, and concurrent calls with one key run once.
    sees(&early, 2).await;
    for order in ORDERS..4 * ORDERS {
        for answer in join_all([order; 3].map(|order| charge(&early, order))).await {
            assert_eq!(answer.unwrap(), order as usize);
        }
    }
    assert!((1..3 * ORDERS as usize).contains(&second.stats().served()));
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeat_whose_handler_has_gone_is_unknown_unless_it_may_run_twice() {
    let case = async |successor: Option<usize>, is_idempotent: bool| {
        let (nodes, runs) = (nodes(network_id(), 3).await, Arc::default());
        let caller = nodes[0].functions().caller_of(CHARGE);
        let caller = caller.idempotent(is_idempotent).build();
        let first = serve(&nodes[1], &runs);
        assert_eq!(charge(&caller, 1).await.unwrap(), 0);
        drop(first);
        within("no handler", caller.when().offline()).await;
        let second = successor.map(|at| serve(&nodes[at], &runs));
        if second.is_some() {
            assert_eq!(charge(&caller, 2).await.unwrap(), 1);
        }
        let repeat = caller.request(1).key("1").timeout(testkit::seconds(2));
        match repeat.await {
            Ok(2) if is_idempotent => {}
            Err(CallError::Unknown(_)) if !is_idempotent => {}
            other => panic!("{successor:?}, {is_idempotent}: {other:?}"),
        }
    };
    tokio::join!(
        case(None, false),
        case(Some(1), false),
        case(Some(2), false),
        case(Some(2), true),
    );
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_that_shares_keys_answers_the_repeat_of_one_that_has_gone() {
    let (here, there) = two_nodes().await;
    let (calls, runs) = (
        ClaimedCalls::writer(&there, "calls"),
        Arc::new(AtomicUsize::new(0)),
    );
    within("the map", calls.when().online()).await;
    let caller = here.functions().caller_of(CHARGE).build();
    for _ in 0..2 {
        let runs = Arc::clone(&runs);
        let handler = there.functions().handler_of(CHARGE);
        // Even this retention lasts for two minutes.
        let handler = handler.share_keys(calls.clone(), Duration::from_millis(1));
        let handler =
            handler.serve(move |_, _| std::future::ready(Ok(runs.fetch_add(1, Ordering::SeqCst))));
        assert_eq!(charge(&caller, 1).await.unwrap(), 0);
        drop(handler.unwrap());
        within("no handler", caller.when().offline()).await;
    }
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_no_handler_has_accepted_is_free_to_move() {
    let (nodes, runs) = (nodes(network_id(), 3).await, Arc::<AtomicUsize>::default());
    let begun = Arc::clone(&runs);
    let full = nodes[1]
        .functions()
        .handler_of(CHARGE)
        .with_max_concurrent(1);
    let _full = full.serve(move |_, _| {
        begun.fetch_add(1, Ordering::SeqCst);
        std::future::pending()
    });
    let [blocking, caller] = [2, 0].map(|at| nodes[at].functions().caller_of(CHARGE).build());
    let blocked = tokio::spawn(async move { blocking.call_with_timeout(0, Duration::MAX).await });
    until("the handler is full", || runs.load(Ordering::SeqCst) == 1).await;
    let refused = caller.request(1).key("1").timeout(testkit::seconds(2));
    assert_eq!(refused.await.unwrap_err().has_run(), Some(false));
    let _free = serve(&nodes[2], &runs);
    assert_eq!(charge(&caller, 1).await.unwrap(), 1);
    blocked.abort();
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_handler_remembers_more_than_its_latest_requests() {
    let (node, runs) = (crate::support::node(network_id()).await, Arc::default());
    let _handler = serve(&node, &runs);
    let caller = node
        .functions()
        .caller_of(CHARGE)
        .include_local(true)
        .build();
    assert_eq!(charge(&caller, 0).await.unwrap(), 0);
    let others = stream::iter(1..4_200).for_each_concurrent(16, async |order| {
        charge(&caller, order).await.unwrap();
    });
    others.await;
    assert_eq!(charge(&caller, 0).await.unwrap(), 0);
}

// Guarantees: F1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_without_room_refuses_only_new_keys() {
    const ANSWER_BYTES: usize = 32 << 20;
    let node = crate::support::node(network_id()).await;
    let handler = node.functions().handler::<usize, Bytes, ()>();
    let handler = handler
        .serve(|len, _| async move { Ok(vec![0; len].into()) })
        .unwrap();
    let caller = node.functions().caller::<usize, Bytes, ()>();
    let caller = caller.include_local(true).build();
    succeeds("an answer", caller.request(1).key("first").send()).await;
    for key in 0..8 {
        let call = caller.request(ANSWER_BYTES).key(&*key.to_string());
        succeeds("a large answer", call.send()).await;
    }
    let refused = caller.request(1).key("new").timeout(testkit::seconds(1));
    assert_rejected(refused.await, "TooManyKeys");
    succeeds("a repeat", caller.request(1).key("first").send()).await;
    succeeds("a call without a key", caller.call(1)).await;
    assert_eq!(handler.stats().served(), 10);
}
