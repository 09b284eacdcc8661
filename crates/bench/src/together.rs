//! Benchmarks a stream, function calls and a map competing for the same connections.

use {
    crate::{
        load::Load,
        measure::Counter,
        nodes,
        report::{Benchmark, Figure, Goal, Outcome},
    },
    core::time::Duration,
    mosaik::{
        Bytes,
        collections::{CollectionConfig, Map},
        functions::FunctionDef,
        futures::{SinkExt, future::join_all},
        groups::ConsensusConfig,
    },
    std::sync::Arc,
    tokio::sync::Mutex,
};

pub(crate) const FIGURES: &[Benchmark] = &[Figure::new(
    "together",
    "a stream, calls and a map at once: their rates as parts of those alone, added up",
    "",
)
.with_goal(Goal::AtLeast(0.8))
.by(|runtime, window| Outcome::alone(runtime.block_on(shares(window))))];

/// Number of concurrent function calls, and of concurrent map writes.
const CONCURRENCY: usize = 64;
const TIMEOUT: Duration = Duration::from_mins(1);

const ECHO: FunctionDef<Bytes, Bytes> =
    FunctionDef::with_function_id(mosaik::id!("mosaik-bench/echo"));

/// Two nodes run all three workloads, and a third only joins the map.
async fn shares(window: Duration) -> f64 {
    let nodes = nodes::nodes_that_know_each_other(3, None).await;
    let producer = nodes[0]
        .streams()
        .producer::<Bytes>()
        .disconnect_lagging(false);
    let handler = nodes[0].functions().handler_of(ECHO);
    let handler = handler.serve(|request, _| async move { Ok(request) });
    let handler = handler.expect("the function has no other handler");
    let producer = producer.build().expect("the stream has no other producer");
    let consumer = nodes[1].streams().consume::<Bytes>();
    let caller = nodes[1].functions().caller_of(ECHO).build();
    let consensus = ConsensusConfig::builder().with_min_voters(3).build();
    let consensus = consensus.expect("the configuration is valid");
    let config = CollectionConfig::default().with_consensus(consensus);
    let map = |node| Map::writer_with_config(node, "mosaik-bench/together", config.clone());
    let maps: Vec<Map<u64, [u64; 8]>> = nodes.iter().map(map).collect();
    let connected = async {
        producer.when().online().await;
        caller.when().online().await;
        for map in &maps {
            map.when().online().await;
        }
    };
    let connected = tokio::time::timeout(TIMEOUT, connected).await;
    connected.expect("everything is connected in time");

    let producer = Arc::new(Mutex::new(producer));
    let consumer = Arc::new(Mutex::new(consumer));
    let stream = || {
        let (producer, consumer) = (producer.clone(), consumer.clone());
        let sender = tokio::spawn(async move {
            let mut producer = producer.lock_owned().await;
            let item = Bytes::from(vec![7; 1 << 10]);
            while producer.send(item.clone()).await.is_ok() {}
        });
        let counter = Counter::default();
        let received = counter.clone();
        let receiver = tokio::spawn(async move {
            let mut consumer = consumer.lock_owned().await;
            while consumer.recv().await.is_some() {
                received.add(1);
            }
        });
        let tasks = vec![sender, receiver];
        Load { counter, tasks }
    };
    let calls = || {
        let caller = caller.clone();
        Load::start(CONCURRENCY, move |_| {
            let caller = caller.clone();
            async move {
                let answer = caller.call(Bytes::from_static(&[7; 64])).await;
                usize::from(answer.is_ok())
            }
        })
    };
    let writes = || {
        let (maps, mut count) = (maps.clone(), 0);
        Load::start(CONCURRENCY, move |writer| {
            count += 1;
            let key = (writer + count * CONCURRENCY) as u64;
            let written = maps[writer % maps.len()].insert(key % 100_000, [key; 8]);
            async move { usize::from(written.await.is_ok()) }
        })
    };
    let loads: [&dyn Fn() -> Load; 3] = [&stream, &calls, &writes];
    let mut alone = Vec::new();
    for load in loads {
        alone.push(load().measure(window).await.a_second);
    }
    let together = loads.map(|load| load());
    let rates = join_all(together.iter().map(|load| load.counter.rate(window))).await;
    for load in together {
        load.stop().await;
    }
    drop((producer, consumer, handler, caller, maps));
    nodes::close(nodes).await;
    rates
        .iter()
        .zip(alone)
        .map(|(rate, alone)| rate.a_second / alone)
        .sum()
}
