//! Function benchmarks: call latency, throughput and handler failover.

use {
    crate::{
        load::{Load, Sampler},
        measure::{Counter, Rate},
        nodes,
        raw::{PING_BYTES, raw_rate, raw_round_trip},
        report::{Benchmark, Figure, Goal, Outcome},
    },
    core::time::Duration,
    mosaik::{
        Bytes, Network,
        functions::{Caller, FunctionDef, Handler, Preference},
        futures::future::join_all,
    },
    std::{sync::mpsc, thread, time::Instant},
    tokio::runtime::Runtime,
};

pub(crate) const FIGURES: &[Benchmark] = &[
    Figure::latency(
        "calls-one",
        "one call after another, 64 B, from the main task",
    )
    .with_goal(Goal::RatioAtMost(1.4))
    .by(|runtime, window| runtime.block_on(one_by_one(window))),
    Figure::new("calls-64", "64 waiting calls, 64 B", "calls/s").by(|runtime, window| {
        let rate = runtime.block_on(Stage::rate(CONCURRENCY, small(), |_| 1, window));
        Outcome::alone(rate.a_second)
    }),
    Figure::new("calls-10m", "answers of 10 MiB, one after another", "MB/s")
        .against("raw")
        .with_goal(Goal::RatioAtLeast(0.7))
        .by(|runtime, window| runtime.block_on(large(window))),
    Figure::new(
        "calls-killed",
        "handler killed with 1,000 idempotent calls: the last answer",
        "s",
    )
    .with_goal(Goal::AtMost(1.0))
    .by(|runtime, _| Outcome::alone(runtime.block_on(killed()))),
    Figure::new(
        "calls-crowded",
        "10,000 calls of 1 ms at once, two handlers for 32 each",
        "calls/s",
    )
    .by(|runtime, _| Outcome::alone(runtime.block_on(crowded()))),
    Figure::new(
        "calls-nearest",
        "calls that leave their location, of 100,000 with 200 at a time",
        "calls",
    )
    .with_goal(Goal::AtMost(0.0))
    .by(|runtime, _| Outcome::alone(runtime.block_on(nearest()))),
];

const MEGABYTE: f64 = 1e6;
const CONCURRENCY: usize = 64;
const LARGE_BYTES: u32 = 10 << 20;
const TIMEOUT: Duration = Duration::from_mins(1);

/// A function that returns the requested number of bytes.
const FILL: FunctionDef<(u32, Bytes), Bytes> =
    FunctionDef::with_function_id(mosaik::id!("mosaik-bench/fill"));
/// A function that simulates a slow handler. The request is the delay in milliseconds.
const WAIT: FunctionDef<Option<u64>, ()> =
    FunctionDef::with_function_id(mosaik::id!("mosaik-bench/wait"));

struct Stage {
    nodes: Vec<Network>,
    handler: Handler<(u32, Bytes), Bytes>,
    caller: Caller<(u32, Bytes), Bytes>,
}

impl Stage {
    async fn set() -> Self {
        let hub = nodes::start(None).await;
        let answer = Bytes::from(vec![7; LARGE_BYTES as usize]);
        let handler = hub.functions().handler_of(FILL);
        let handler = handler.serve(move |(len, _), _| {
            let answer = answer.slice(..len as usize);
            async move { Ok(answer) }
        });
        let other = nodes::start(Some(&hub)).await;
        let caller = other.functions().caller_of(FILL).build();
        in_time("the handler is found", caller.when().online()).await;
        Self {
            nodes: vec![hub, other],
            handler: handler.expect("the function has no other handler"),
            caller,
        }
    }

    /// Measures the rate of `callers` that repeat `request`. Each answer counts as its `amount`.
    async fn rate(
        callers: usize,
        request: (u32, Bytes),
        amount: fn(Bytes) -> usize,
        window: Duration,
    ) -> Rate {
        let stage = Self::set().await;
        let caller = stage.caller.clone();
        let call = move |_| {
            let (caller, request) = (caller.clone(), request.clone());
            async move { amount(caller.call(request).await.expect("answered")) }
        };
        let rate = Load::start(callers, call).measure(window).await;
        stage.close().await;
        rate
    }

    async fn close(self) {
        drop((self.handler, self.caller));
        nodes::close(self.nodes).await;
    }
}

async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(TIMEOUT, future).await;
    done.unwrap_or_else(|_| panic!("timed out waiting for: {what}"))
}

fn small() -> (u32, Bytes) {
    (PING_BYTES as u32, Bytes::from_static(&[1; PING_BYTES]))
}

async fn one_by_one(window: Duration) -> Outcome {
    let raw = raw_round_trip(window).await;
    let stage = Stage::set().await;
    let mut sampler = Sampler::new(window);
    while sampler.needs_more() {
        let before = Instant::now();
        stage.caller.call(small()).await.expect("answered");
        sampler.push(before.elapsed());
    }
    stage.close().await;
    Outcome::against(sampler.median_us(), raw)
}

async fn large(window: Duration) -> Outcome {
    let raw = raw_rate(None, window).await;
    let request = (LARGE_BYTES, Bytes::new());
    let rate = Stage::rate(1, request, |answer| answer.len(), window).await;
    Outcome::rates(rate.per(MEGABYTE), raw.per(MEGABYTE))
}

/// Measures the seconds from a handler's crash until another handler has completed all its calls.
async fn killed() -> f64 {
    const CALLS: usize = 1_000;
    let hub = nodes::start(None).await;
    let addr = hub.local().addr();
    let (die, told) = mpsc::sync_channel::<()>(1);
    let doomed = thread::spawn(move || {
        let runtime = Runtime::new().expect("the runtime starts");
        let held = runtime.block_on(async {
            let node = nodes::build(nodes::seeded(Some(addr))).await;
            let handler = node.functions().handler_of(WAIT);
            let handler = handler.serve(|_, _| std::future::pending());
            (node, handler.expect("the function has no other handler"))
        });
        // Block until told to crash. An error means that the sender was dropped, which is treated
        // the same way.
        let _ = told.recv();
        std::mem::forget(held);
        runtime.shutdown_background();
    });
    let caller = hub.functions().caller_of(WAIT).idempotent(true).build();
    in_time("the first handler", caller.when().online()).await;
    let calls = (0..CALLS).map(|_| {
        let caller = caller.clone();
        tokio::spawn(async move { caller.call(Some(0)).await.expect("none fails") })
    });
    let calls: Vec<_> = calls.collect();
    let second = nodes::start(Some(&hub)).await;
    let handler = second
        .functions()
        .handler_of(WAIT)
        .serve(|_, _| async { Ok(()) });
    in_time("both handlers", caller.when().available().minimum_of(2)).await;
    tokio::time::sleep(Duration::from_millis(200)).await;
    let died = Instant::now();
    die.send(()).expect("the handler thread is waiting");
    in_time("all are answered", join_all(calls)).await;
    let took = died.elapsed().as_secs_f64();
    drop((handler, caller));
    doomed.join().expect("the handler thread does not panic");
    nodes::close([second, hub]).await;
    took
}

async fn crowded() -> f64 {
    const CALLS: usize = 10_000;
    let hub = nodes::start(None).await;
    let others = [
        nodes::start(Some(&hub)).await,
        nodes::start(Some(&hub)).await,
    ];
    let handlers = others.each_ref().map(|node| {
        let handler = node.functions().handler_of(WAIT).with_max_concurrent(32);
        handler.serve(|wait, _| async move {
            tokio::time::sleep(Duration::from_millis(wait.unwrap_or_default())).await;
            Ok(())
        })
    });
    let caller = hub.functions().caller_of(WAIT).build();
    in_time("both handlers", caller.when().available().minimum_of(2)).await;
    let started = Instant::now();
    let calls = (0..CALLS).map(|_| {
        let caller = caller.clone();
        tokio::spawn(async move { caller.call(Some(1)).await.expect("none is lost") })
    });
    let calls: Vec<_> = calls.collect();
    in_time("all are answered", join_all(calls)).await;
    let rate = CALLS as f64 / started.elapsed().as_secs_f64();
    drop((handlers, caller));
    nodes::close(others.into_iter().chain([hub])).await;
    rate
}

/// Counts the calls that reach a handler in another location, although both handlers have the same round trip.
async fn nearest() -> f64 {
    let start = async |peer, place: &str| {
        let place = place.parse().expect("the location is valid");
        nodes::build(nodes::builder(peer).with_location(place)).await
    };
    let hub = start(None, "eu/a").await;
    let others = [
        start(Some(&hub), "eu/a").await,
        start(Some(&hub), "eu/b").await,
    ];
    let strays = Counter::default();
    let handlers = [0, 1].map(|distance| {
        let strays = strays.clone();
        others[distance]
            .functions()
            .handler_of(WAIT)
            .serve(move |_, _| {
                strays.add(distance);
                async { Ok(()) }
            })
    });
    let caller = hub
        .functions()
        .caller_of(WAIT)
        .idempotent(true)
        .prefer(Preference::Nearest)
        .build();
    in_time("both handlers", caller.when().available().minimum_of(2)).await;
    let calls = (0..200).map(async |_| {
        for _ in 0..500 {
            caller.call(None).await.expect("none is lost");
        }
    });
    in_time("all are answered", join_all(calls)).await;
    drop((handlers, caller));
    nodes::close(others.into_iter().chain([hub])).await;
    strays.get() as f64
}
