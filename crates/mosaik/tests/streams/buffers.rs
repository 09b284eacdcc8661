//! Tests that small buffers make a stream wait only for its consumer, and never for a timer.

use {
    crate::support::{isolated, knowing, network_id, producer_with, start_node, succeeds, within},
    futures::SinkExt,
    mosaik::{Bytes, primitives::Limits},
    std::time::Duration,
    tokio::time::Instant,
};

const ITEMS: u32 = 100;

/// Streams items through a pair of nodes, and returns how long they waited for timers.
///
/// Both nodes run on this thread with Tokio's clock paused. The clock then advances only when every
/// task waits for a timer, so the result does not depend on the machine's speed or load.
async fn time_in_timers(limits: Limits, buffer: usize, item_bytes: usize, lossy: bool) -> Duration {
    let id = network_id();
    let a = start_node(isolated(id).with_limits(limits.clone())).await;
    let b = start_node(knowing(id, a.local().addr()).with_limits(limits)).await;
    let mut producer = producer_with::<Bytes>(&a, |builder| {
        builder.disconnect_lagging(lossy).with_buffer_size(buffer)
    });
    let mut consumer = b.streams().consume::<Bytes>();
    let item = |number: u32| Bytes::from(vec![number as u8; item_bytes]);
    let mut stream = async |items: u32| {
        let sending = async {
            for number in 0..items {
                succeeds("send", producer.send(item(number))).await;
            }
        };
        let receiving = async {
            for number in 0..items {
                assert!(within("item", consumer.recv()).await == Some(item(number)));
                // Let the other tasks fill the buffers again.
                for _ in 0..4 {
                    tokio::task::yield_now().await;
                }
            }
        };
        tokio::join!(sending, receiving);
    };
    // A new producer waits for discovery once its buffer is full.
    stream(ITEMS / 4).await;
    tokio::time::pause();
    let start = Instant::now();
    stream(ITEMS).await;
    let waited = start.elapsed();
    tokio::time::resume();
    waited
}

/// A timer on an item's path, such as a delayed report or QUIC acknowledgement, would cost each
/// item 20 ms or more. QUIC's pacing accounts for less than 1 ms.
#[tokio::test]
async fn no_small_buffer_makes_items_wait_for_a_timer() {
    type Shrink = fn(&mut Limits);
    let cases: [(&str, Shrink, usize); 4] = [
        ("consumer items", |limits| limits.consumer_items = 1, 16),
        ("consumer bytes", |limits| limits.consumer_bytes = 1, 16),
        ("producer", |limits| limits.producer_bytes = 1, 1),
        (
            "window",
            |limits| limits.substream_window_bytes = 16 << 10,
            16,
        ),
    ];
    for (name, shrink, buffer) in cases {
        for (item_bytes, lossy) in [(10, false), (64 << 10, false), (64 << 10, true)] {
            let mut limits = Limits::default();
            shrink(&mut limits);
            let waited = time_in_timers(limits, buffer, item_bytes, lossy).await;
            assert!(
                waited < Duration::from_millis(10) * ITEMS,
                "{name}, items of {item_bytes} bytes, lossy: {lossy}: {waited:?}"
            );
        }
    }
}
