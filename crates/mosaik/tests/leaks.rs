//! Checks that a closed network leaks no tasks or file descriptors. This is a separate binary
//! because the descriptor count is process-wide.

mod support;

use {
    futures::SinkExt,
    support::{succeeds, two_nodes, until, within},
};

fn open_files() -> usize {
    testkit::or_skip("/dev/fd", std::fs::read_dir("/dev/fd")).map_or(0, Iterator::count)
}

// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closed_networks_leave_no_task_and_no_file_descriptor() {
    let metrics = tokio::runtime::Handle::current().metrics();
    let mut before = 0;
    for round in 0..6 {
        let (a, b) = two_nodes().await;
        let mut producer = a.streams().produce::<u32>();
        let mut consumer = b.streams().consume::<u32>();
        succeeds("send", producer.send(round)).await;
        assert_eq!(within("recv", consumer.recv()).await, Some(round));
        within("close", async { tokio::join!(a.close(), b.close()) }).await;
        // iroh's last tasks exit asynchronously, shortly after `close` returns.
        until("no task is left", || metrics.num_alive_tasks() == 0).await;
        // Take the baseline after the first round, which opens process-wide descriptors.
        if round == 0 {
            before = open_files();
        }
        until("no file is left", || open_files() <= before).await;
        // Drop the handles only now, to show that they keep no resources alive.
        drop((producer, consumer));
    }
}
