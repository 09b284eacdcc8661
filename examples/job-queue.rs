//! A job queue shared by three nodes, without a server. A worker claims a job and removes it when
//! done. If a worker dies, another takes over its job. A job that keeps failing becomes a dead
//! letter, and does not hold up the others.

use {
    mosaik::{
        Network,
        collections::{CollectionConfig, PriorityQueue, RetryPolicy},
        groups::ConsensusConfig,
        network::{NetworkError, Preset},
    },
    std::{collections::BTreeSet, error::Error, time::Duration},
    tokio::task::JoinSet,
};

/// A queue of jobs, each with a priority, an id and a description.
type Jobs = PriorityQueue<u8, u32, String>;

/// How long an unresponsive worker keeps its claim on a job.
const LEASE: Duration = Duration::from_secs(2);
/// The id of a job that always fails.
const UNDELIVERABLE: u32 = 99;

async fn join(name: &str) -> Result<Network, NetworkError> {
    let builder = Network::builder(name).with_preset(Preset::Local);
    builder.build().await
}

/// Processes jobs, most urgent first, until only dead letters remain. Returns the completed ids.
async fn work(worker: usize, jobs: Jobs) -> Result<Vec<u32>, Box<dyn Error + Send + Sync>> {
    let mut done = Vec::new();
    let policy = RetryPolicy::default().with_max_attempts(3);
    loop {
        let updated = jobs.when().updated();
        if jobs.len() == jobs.dead_letters().len() {
            return Ok(done);
        }
        let Some(job) = jobs.claim_with(LEASE, policy).await? else {
            // All remaining jobs are claimed or delayed. Wait, because that will end.
            updated.await;
            continue;
        };
        let id = *job.key();
        let text = job.value().clone();
        if id == UNDELIVERABLE {
            println!("worker {worker}: attempt {} fails: {text}", job.attempt());
            job.retry().await?;
            continue;
        }
        // `done` is not applied if the worker has lost its claim in the meantime.
        if job.done().await?.applied() {
            println!("worker {worker}: {text}");
            done.push(id);
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    const JOBS: u32 = 12;
    let name = format!("jobs-{}", std::process::id());
    // Require three voters, so that the nodes cannot each bootstrap a separate queue.
    let consensus = ConsensusConfig::builder().with_min_voters(3).build()?;
    let config = CollectionConfig::default().with_consensus(consensus);
    let mut nodes = Vec::new();
    for _ in 0..3 {
        let network = join(&name).await?;
        let jobs = Jobs::writer_with_config(&network, "example.jobs", config.clone());
        nodes.push((network, jobs));
    }
    for (_, jobs) in &nodes {
        jobs.when().online().await;
    }
    let (_, jobs) = &nodes[0];
    let all = (0..JOBS).map(|id| (u8::from(id % 3 != 0), id, format!("send letter {id}")));
    jobs.extend(all).await?;
    let letter = "send a letter without an address".to_owned();
    let version = jobs.insert(0, UNDELIVERABLE, letter).await?;

    // One worker claims the most urgent job and stops without finishing it.
    let (network, jobs) = nodes.pop().ok_or("there are three")?;
    jobs.when().reaches(version).await;
    let unfinished = jobs.claim(LEASE).await?.ok_or("there are jobs")?;
    println!("worker 2 dies before it can {}", unfinished.value());
    network.close().await;

    let mut workers = JoinSet::new();
    for (worker, (_, jobs)) in nodes.iter().enumerate() {
        jobs.when().reaches(version).await;
        workers.spawn(work(worker, jobs.clone()));
    }
    let (mut done, mut count) = (BTreeSet::new(), 0);
    while let Some(worker) = workers.join_next().await {
        let ids = worker??;
        count += ids.len();
        done.extend(ids);
    }
    println!("{count} jobs were done, each of them by one worker");
    assert_eq!((done.len(), count), (JOBS as usize, JOBS as usize));
    for letter in nodes[0].1.dead_letters() {
        let (_, _, text) = letter?;
        println!("given up: {text}");
    }
    Ok(())
}
