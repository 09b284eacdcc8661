//! Tests how a caller selects a handler.

use {
    crate::support::{network_id, nodes, succeeds, until, within},
    futures::future::join_all,
    mosaik::{
        Network, Tag,
        functions::{Caller, FunctionDef, Handler, Preference},
    },
    std::{
        collections::{HashMap, HashSet},
        time::Duration,
    },
    tokio::sync::Semaphore,
};

/// A function that returns the index of the node that handled the call.
const WHO: FunctionDef<u64, usize> = FunctionDef::with_function_id(mosaik::id!("who"));

async fn stage(handlers: usize) -> (Vec<Network>, Vec<Handler<u64, usize>>, Caller<u64, usize>) {
    let nodes = nodes(network_id(), handlers + 1).await;
    let serve = |at: usize| move |_, _| async move { Ok(at) };
    let all = nodes[1..].iter().enumerate().map(|(at, node)| {
        let handler = node.functions().handler_of(WHO).serve(serve(at));
        handler.unwrap()
    });
    let all = all.collect();
    let caller = nodes[0].functions().caller_of(WHO).build();
    within(
        "all handlers",
        caller.when().available().minimum_of(handlers),
    )
    .await;
    (nodes, all, caller)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sticky_keys_move_only_when_their_handler_leaves() {
    let (_nodes, mut handlers, caller) = stage(3).await;
    let who = async |key: u64| {
        let sticky = Preference::Sticky(key.to_string().as_str().into());
        succeeds("an answer", caller.request(key).prefer(sticky).send()).await
    };
    let mut before = HashMap::new();
    for key in 0..60 {
        before.insert(key, who(key).await);
        assert_eq!(who(key).await, before[&key]);
    }
    assert_eq!(
        before.values().collect::<HashSet<_>>().len(),
        3,
        "{before:?}"
    );
    drop(handlers.remove(1));
    until("it is gone", || {
        caller.when().available().minimum_of(3) == false
    })
    .await;
    for (key, before) in before {
        let now = who(key).await;
        assert!(
            now == before || before == 1,
            "{key} moved from {before} to {now}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_are_routed_round_robin_to_all_or_by_rank() {
    let (nodes, _handlers, caller) = stage(3).await;
    let calls = async |preference: Preference| {
        let mut count = [0; 3];
        for n in 0..30 {
            let call = caller.request(n).prefer(preference.clone());
            count[succeeds("an answer", call.send()).await] += 1;
        }
        count
    };
    assert_eq!(calls(Preference::RoundRobin).await, [10; 3]);
    let all = within("all answers", caller.call_all(1)).await.unwrap();
    for (at, node) in nodes[1..].iter().enumerate() {
        assert!(matches!(all[&node.local().id()], Ok(answer) if answer == at));
    }
    assert_eq!(all.len(), 3);
    nodes[2].discovery().add_tags("here");
    let here = Tag::from("here");
    within("it is known", caller.when().available().with_tags(here)).await;
    let ranked = Preference::ranked_by(move |one| u64::from(!one.entry().tags().contains(&here)));
    assert_eq!(calls(ranked).await, [0, 30, 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_busy_with_other_callers_gets_fewer_calls() {
    static GO: Semaphore = Semaphore::const_new(0);
    let nodes = nodes(network_id(), 4).await;
    let handlers = [0, 1].map(|at| {
        let handler = nodes[at].functions().handler_of(WHO);
        let handler = handler.serve(move |wait, _| async move {
            if wait == 1 {
                let _go = GO.acquire().await;
            }
            Ok(at)
        });
        handler.unwrap()
    });
    let caller = |at: usize| {
        let caller = nodes[at].functions().caller_of(WHO);
        caller.prefer(Preference::LeastLoaded).build()
    };
    let busy = nodes[0].local().id();
    let other = nodes[3]
        .functions()
        .caller_of(WHO)
        .require(move |peer| *peer.id() == busy)
        .build();
    let caller = caller(2);
    within("both handlers", caller.when().available().minimum_of(2)).await;
    let load = join_all((0..20).map(|_| other.call(1)));
    let spread = async {
        until("it is busy", || handlers[0].stats().inflight() == 20).await;
        // The caller learns a handler's load from that handler's first response, and should then
        // avoid the busy handler.
        let mut count = [0; 2];
        for _ in 0..20 {
            count[succeeds("an answer", caller.call(0)).await] += 1;
        }
        // The caller adds its own in-flight calls to a handler's load, without waiting for the
        // handler to report them.
        let own = join_all((0..8).map(|_| caller.call(1)));
        let go = async {
            until("all wait", || {
                let inflight = handlers.each_ref().map(|one| one.stats().inflight());
                inflight == [20, 8]
            })
            .await;
            GO.add_permits(28);
        };
        let (own, ()) = tokio::join!(own, go);
        assert!(own.into_iter().all(|answer| answer.unwrap() == 1));
        count
    };
    let (_, count) = within("answered", Box::pin(async { tokio::join!(load, spread) })).await;
    assert!(count[0] <= 1, "{count:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_idempotent_call_is_hedged_to_a_second_handler() {
    let nodes = nodes(network_id(), 3).await;
    let slow = nodes[1].local().id();
    let handlers = [1, 2].map(|at| {
        let handler = nodes[at].functions().handler_of(WHO);
        let handler = handler.serve(move |wait, _| async move {
            if at == 1 && wait == 1 {
                std::future::pending::<()>().await;
            }
            Ok(at)
        });
        handler.unwrap()
    });
    let first = Preference::ranked_by(move |one| u64::from(*one.entry().id() != slow));
    let caller = nodes[0].functions().caller_of(WHO).prefer(first);
    let caller = caller.idempotent(true).hedge_at(0.9).build();
    within("both handlers", caller.when().available().minimum_of(2)).await;
    for _ in 0..64 {
        succeeds("an answer", caller.call(0)).await;
    }
    let overtaken = caller.call_with_timeout(1, Duration::from_mins(10));
    assert_eq!(within("an answer", overtaken).await.unwrap(), 2);
    until("the slow one is cancelled", || {
        handlers[0].stats().inflight() == 0
    })
    .await;
}
