//! Consumers that share a stream's items.

use {
    crate::support::{
        consumer_with, lossless_producer, producer_with, succeeds, two_nodes, until, within,
    },
    mosaik::{
        Criteria, Digest, Network, StreamConsumer,
        futures::{SinkExt, future::join_all},
        streams::{Consumer, Producer},
    },
};

fn worker(node: &Network, name: &str, criteria: &str) -> Consumer<u32> {
    consumer_with(node, |it| {
        it.share(name).with_criteria(criteria.parse().unwrap())
    })
}

async fn send(producer: &mut Producer<u32>, items: core::ops::Range<u32>) {
    for item in items {
        succeeds("sending", producer.send(item)).await;
    }
}

async fn take(consumer: &mut Consumer<u32>, most: usize) -> Vec<u32> {
    let mut items = Vec::new();
    while items.len() < most
        && let Some(item) = within("an item", consumer.recv_until_end()).await
    {
        items.push(item);
    }
    items
}

fn sorted(parts: &[Vec<u32>]) -> Vec<u32> {
    let mut all = parts.concat();
    all.sort_unstable();
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_name_gets_each_item_once_from_the_first_on() {
    let (here, there) = two_nodes().await;
    let workers = [
        ("a", "true"),
        ("a", "true"),
        ("a", "true"),
        ("b", ". < 2000"),
        ("b", ". >= 1000"),
    ];
    let mut all = Vec::from(workers.map(|(name, criteria)| worker(&there, name, criteria)));
    all.push(there.streams().consume());
    // The entry with this tag is newer than the consumers, so it also lists all of them.
    let tag = Digest::from("ready");
    there.discovery().add_tags(tag);
    until("the consumers are announced", || {
        let catalog = here.discovery().catalog();
        let entry = catalog.get(&there.local().id());
        entry.is_some_and(|entry| entry.tags().contains(&tag))
    })
    .await;
    let mut producer = lossless_producer(&here);
    let sending = async {
        send(&mut producer, 0..3_000).await;
        succeeds("the end", producer.finish()).await
    };
    let (delivered, taken) = tokio::join!(
        sending,
        join_all(all.iter_mut().map(|it| take(it, usize::MAX)))
    );
    for parts in [&taken[..3], &taken[3..5], &taken[5..]] {
        assert_eq!(sorted(parts), (0..3_000).collect::<Vec<_>>());
    }
    assert!(taken.iter().all(|it| it.is_sorted() && !it.is_empty()) && taken[4][0] >= 1_000);
    assert_eq!(delivered.consumers, 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn untaken_items_go_to_another_worker_or_wait_for_a_successor() {
    let (here, there) = two_nodes().await;
    let mut producer = lossless_producer(&here);
    let first = worker(&there, "a", "true");
    send(&mut producer, 0..10).await;
    drop(first);
    within("the worker has left", producer.when().offline()).await;
    let stuck = worker(&there, "a", "true");
    until("it has an item", || stuck.stats().datums() == 1).await;
    let mut busy = worker(&there, "a", "true");
    let ((), taken) = tokio::join!(send(&mut producer, 10..3_000), take(&mut busy, 2_996));
    assert_eq!(taken, (4..3_000).collect::<Vec<_>>());
    let (_, (), rest) = tokio::join!(
        succeeds("the end", producer.finish()),
        async { drop(stuck) },
        take(&mut busy, usize::MAX)
    );
    assert_eq!(rest, [0, 1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_goes_out_once_and_stalled_workers_do_not_stop_a_lossy_producer() {
    mosaik::stream!(Jobs = u32, <u32 as mosaik::Datum>::derived_stream_id(), share: "a", criteria: Criteria::default().last(2));
    let (here, there) = two_nodes().await;
    let mut producer = producer_with(&here, |it| {
        it.disconnect_lagging(true)
            .with_history(9)
            .online_when(|when| when.minimum_of(0))
    });
    let mut plain = there.streams().consume();
    within("a consumer", producer.when().subscribed()).await;
    send(&mut producer, 0..5).await;
    take(&mut plain, 5).await;
    let mut first = Jobs::consumer(&there);
    assert_eq!(take(&mut first, 2).await, [3, 4]);
    let mut second = Jobs::consumer(&there);
    within(
        "three consumers",
        producer.when().subscribed().minimum_of(3),
    )
    .await;
    drop(plain);
    send(&mut producer, 5..1_500).await;
    assert!(take(&mut second, 1).await[0] >= 5);
    drop((first, second));
    assert!(
        within("the end", producer.finish())
            .await
            .unwrap_err()
            .items
            > 1_000
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_finished_producer_accepts_successors_while_it_has_their_items() {
    let (here, there) = two_nodes().await;
    let mut producer = producer_with(&here, |it| {
        it.disconnect_lagging(false)
            .with_resume_window(testkit::seconds(60))
    });
    let mut first = worker(&there, "a", "true");
    // More than a buffer, so that the producer no longer holds its first items for newcomers.
    tokio::join!(send(&mut producer, 0..1_100), take(&mut first, 1_000));
    let succession = async {
        until("the last item has been reported", || {
            first.stats().datums() == 1_001
        })
        .await;
        drop(first);
        take(&mut worker(&there, "a", "true"), usize::MAX).await
    };
    let (_, rest) = tokio::join!(succeeds("the end", producer.finish()), succession);
    assert_eq!(sorted(&[rest]), (1_000..1_100).collect::<Vec<_>>());
    until("the stream is withdrawn", || {
        here.discovery().me().streams().is_empty()
    })
    .await;
}
