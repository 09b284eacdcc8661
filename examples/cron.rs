//! Runs a job every minute, exactly once among several replicas, without a scheduler.
//!
//! Each minute is one delayed item, whose id is the minute's number. Every replica may publish it, and the topic
//! stores it once. A replica that dies during a job leaves it to another, so make the job's effect safe to repeat.
//!
//! `cron NETWORK` is one replica, beside `mosaik server -n NETWORK`. Without an argument, three replicas run on a
//! temporary server, and a minute takes a second.

use {
    mosaik::{
        Network,
        keepers::Role,
        network::Preset,
        testing::TestNetwork,
        topics::{Error, Publisher},
    },
    std::time::{Duration, SystemTime, UNIX_EPOCH},
    tokio::sync::mpsc,
};

mosaik::topic!(Minutes = u64, "minutes", max_bytes: 1 << 20);

async fn schedule(minutes: &Publisher<u64>, minute: u64, seconds: u64) -> Result<u64, Error> {
    let due = UNIX_EPOCH + Duration::from_secs(minute * seconds);
    minutes.publish(minute).id(minute.to_string()).at(due).await
}

/// Calls `job` with the number of each minute that this replica gets.
async fn replica(network: &Network, seconds: u64, job: impl Fn(u64)) -> Result<(), Error> {
    let (minutes, mut worker) = (
        Minutes::publisher(network),
        Minutes::worker(network, "cron"),
    );
    worker.online().await?;
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    schedule(&minutes, now.as_secs() / seconds + 1, seconds).await?;
    while let Some(minute) = worker.next().await? {
        // Before the job, so that a job which keeps failing does not end the series.
        schedule(&minutes, minute.value() + 1, seconds).await?;
        job(*minute.value());
        minute.done().await?;
    }
    Ok(())
}

async fn tour() -> Result<(), Box<dyn std::error::Error>> {
    let network = TestNetwork::start().await?;
    let (runs, mut reported) = mpsc::channel(1_000);
    let mut replicas = tokio::task::JoinSet::new();
    for name in ["a", "b", "c"] {
        let (node, runs) = (network.builder().build().await?, runs.clone());
        replicas.spawn(async move {
            let job = move |minute| {
                println!("replica {name} runs minute {minute}");
                runs.try_send(minute).expect("the receiver keeps up");
            };
            replica(&node, 1, job).await
        });
    }
    let mut minutes = Vec::new();
    while minutes.len() < 5 {
        tokio::select! {
            minute = reported.recv() => minutes.extend(minute),
            Some(ended) = replicas.join_next() => ended??,
        }
    }
    replicas.shutdown().await;
    minutes.sort_unstable();
    assert!(minutes.is_sorted_by(|a, b| a < b), "a minute ran twice");
    Ok(network.close().await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let Some(name) = std::env::args().nth(1) else {
        return Box::pin(tour()).await;
    };
    let node = Network::builder(name.as_str()).with_preset(Preset::Local);
    let network = node.with_role(Role::Client).build().await?;
    Ok(replica(&network, 60, |minute| println!("minute {minute}")).await?)
}
