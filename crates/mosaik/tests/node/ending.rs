//! Checks that sent items are delivered when a program exits without calling `close`.

use {
    crate::support::{knowing, network_id, node, start_node, until, within},
    futures::SinkExt,
    mosaik::{Digest, iroh::EndpointAddr, streams::Consumer},
    tokio::runtime::Runtime,
};

#[derive(Clone, Copy, Debug)]
enum Ending {
    /// The network is dropped inside the runtime, as with `#[tokio::main]`.
    Returns,
    /// The network is dropped outside the runtime, after `block_on` has returned.
    Outlives,
    /// The network is dropped in `main` while a task still holds the producer.
    LeavesTask,
}

/// Simulates a program that starts its own runtime, sends `items` items and exits.
fn program(network: Digest, peer: EndpointAddr, items: u64, ending: Ending) {
    let runtime = Runtime::new().expect("a runtime");
    let network = runtime.block_on(async {
        let network = start_node(knowing(network, peer)).await;
        let mut producer = network.streams().produce::<u64>();
        within("a consumer", producer.when().online()).await;
        for n in 0..items {
            producer.send(n).await.expect("accepted");
        }
        match ending {
            Ending::Returns => None,
            Ending::Outlives => Some(network),
            Ending::LeavesTask => {
                tokio::spawn(async move {
                    let _kept = producer;
                    std::future::pending::<()>().await;
                });
                None
            }
        }
    });
    drop(network);
}

async fn count(consumer: &mut Consumer<u64>) -> u64 {
    let mut next = 0;
    while let Some(n) = consumer.recv().await {
        assert_eq!(n, next, "in order and without a gap");
        next += 1;
        if next == ITEMS {
            break;
        }
    }
    next
}

const ITEMS: u64 = 1_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_sent_just_before_a_program_exits_are_delivered() {
    for ending in [Ending::Returns, Ending::Outlives, Ending::LeavesTask] {
        let id = network_id();
        let here = node(id).await;
        let mut consumer = here.streams().consume::<u64>();
        let peer = here.local().addr();
        let program = std::thread::spawn(move || program(id, peer, ITEMS, ending));
        assert_eq!(
            within("all items", count(&mut consumer)).await,
            ITEMS,
            "{ending:?}"
        );
        let ended = || program.is_finished();
        until("the program ends", ended).await;
        program.join().expect("it ends well");
        // The program's leave message removes it from the catalog.
        until("it has left", || {
            here.discovery().catalog().peers_count() == 0
        })
        .await;
    }
}
