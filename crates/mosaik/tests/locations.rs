//! Callers and consumers prefer nearby peers, and return to them after an outage.

use {
    crate::support::{
        isolated, knowing, named_producer, network_id, start_node, succeeds, until, within,
    },
    futures::future::join_all,
    mosaik::{
        Network,
        functions::{FunctionDef, Preference},
    },
    std::sync::Arc,
    tokio::sync::Barrier,
};

/// Returns a node, and three others from the nearest to the farthest.
async fn nodes() -> (Network, Vec<Network>) {
    let id = network_id();
    let own = start_node(isolated(id).with_location("eu/paris/a".parse().unwrap())).await;
    let others = ["EU/Paris/A", "eu/rome/a", "us/paris/a"].map(|place| {
        start_node(knowing(id, own.local().addr()).with_location(place.parse().unwrap()))
    });
    (own, join_all(others).await)
}

#[tokio::test]
async fn calls_leave_a_location_only_while_its_handlers_are_full_or_gone() {
    /// Returns the handler's index. A request of `true` waits until all handlers together run `CROWD` calls.
    const WHO: FunctionDef<bool, usize> = FunctionDef::with_function_id(mosaik::id!("who"));
    const CAPACITY: usize = 150;
    const CROWD: usize = 170;
    let ((own, others), crowd) = (nodes().await, Arc::new(Barrier::new(CROWD)));
    let serve = |index: usize| {
        let (handler, crowd) = (others[index].functions().handler_of(WHO), crowd.clone());
        handler
            .with_max_concurrent(CAPACITY)
            .serve(move |waits, _| {
                let crowd = crowd.clone();
                async move {
                    if waits {
                        crowd.wait().await;
                    }
                    Ok(index)
                }
            })
            .unwrap()
    };
    let [nearest, _next, _farthest] = [0, 1, 2].map(serve);
    let caller = own
        .functions()
        .caller_of(WHO)
        .prefer(Preference::Nearest)
        .build();
    within("all are found", caller.when().available().minimum_of(3)).await;
    let mut counts = [0; 3];
    for answer in within("the crowd", join_all((0..CROWD).map(|_| caller.call(true)))).await {
        counts[answer.unwrap()] += 1;
    }
    assert_eq!(counts, [CAPACITY, CROWD - CAPACITY, 0]);

    nearest.drain(testkit::seconds(10)).await;
    assert_eq!(succeeds("a call", caller.call(false)).await, 1);
    // If the handler's withdrawal arrived after the first call to its successor, calls would leave again.
    let is_withdrawn = caller.when().available().minimum_of(3).unmet();
    within("the caller sees the withdrawal", is_withdrawn).await;
    let _nearest = serve(0);
    within("calls return", async {
        while caller.call(false).await.unwrap() != 0 {}
    })
    .await;
    for _ in 0..20 {
        assert_eq!(succeeds("a call", caller.call(false)).await, 0);
    }
}

#[tokio::test]
async fn a_consumer_follows_the_nearest_producer_that_runs() {
    let (own, others) = nodes().await;
    let _consumer = own
        .streams()
        .consumer::<u8>()
        .with_stream_id("news")
        .prefer_nearest(1)
        .build();
    let mut producers = [None, None, None];
    for toggled in [2, 0, 1, 0, 1, 0] {
        if producers[toggled].take().is_none() {
            producers[toggled] = Some(named_producer::<u8>(&others[toggled], "news"));
        }
        until("only the nearest has the consumer", || {
            producers
                .iter()
                .flatten()
                .enumerate()
                .all(|(rank, it)| it.is_online() == (rank == 0))
        })
        .await;
    }
}
