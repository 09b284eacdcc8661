//! Checks that peer churn leaks no memory. A separate binary, because it replaces the allocator.

mod support;

use {
    futures::SinkExt,
    mosaik::Network,
    std::{
        alloc::{GlobalAlloc, Layout, System},
        sync::atomic::{AtomicIsize, Ordering::Relaxed},
    },
    support::{network_id, node, node_knowing, succeeds, until, within},
};

/// Bytes allocated and not freed.
static HELD: AtomicIsize = AtomicIsize::new(0);

struct Counting;

#[expect(
    unsafe_code,
    reason = "an allocator that counts can be made no other way"
)]
// SAFETY: all calls are forwarded unchanged to `System`, and counting does not allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        HELD.fetch_add(layout.size().cast_signed(), Relaxed);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        HELD.fetch_sub(layout.size().cast_signed(), Relaxed);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::dealloc`.
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The number of warm-up rounds. The `TEST_ROUNDS` rounds that follow must not increase memory use.
const WARMUP_ROUNDS: u32 = 6;
const TEST_ROUNDS: u32 = 12;
/// The allowed memory growth in bytes, which covers records of departed peers and spare table
/// capacity. For comparison, a leaked node costs 500 KiB and a leaked subscription 40 KiB.
const SLACK: isize = 300 << 10;

/// Two nodes join `staying`, stream items and leave. One is closed, and the other is dropped.
async fn churn(staying: &Network) {
    let id = *staying.network_id();
    let producing = node_knowing(id, staying).await;
    let consuming = node_knowing(id, staying).await;
    let mut producer = producing.streams().produce::<Vec<u8>>();
    let mut here = staying.streams().consume::<Vec<u8>>();
    let mut there = consuming.streams().consume::<Vec<u8>>();
    within("subscriptions", producer.when().subscribed().minimum_of(2)).await;
    for _ in 0..8 {
        succeeds("send", producer.send(vec![7; 10_000])).await;
        within("recv", here.recv()).await.unwrap();
        within("recv", there.recv()).await.unwrap();
    }
    within("close", producing.close()).await;
    drop((consuming, producer, here, there));
    until("they have left", || {
        staying.discovery().catalog().peers_count() == 0
    })
    .await;
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_returns_to_baseline_after_churn() {
    let metrics = tokio::runtime::Handle::current().metrics();
    let staying = node(network_id()).await;
    for _ in 0..WARMUP_ROUNDS {
        churn(&staying).await;
    }
    let mut tasks = usize::MAX;
    // Wait for the connection tasks of the last round to exit.
    until("the first rounds have ended", || {
        let before = std::mem::replace(&mut tasks, metrics.num_alive_tasks());
        tasks >= before
    })
    .await;
    let bound = HELD.load(Relaxed) + SLACK;
    for _ in 0..TEST_ROUNDS {
        churn(&staying).await;
    }
    until(&format!("at most {bound} bytes are held"), || {
        HELD.load(Relaxed) <= bound
    })
    .await;
    within("close", staying.close()).await;
}
