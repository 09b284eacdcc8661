//! `mosaik-bench end`: one process of a benchmark that has a process for each end.
//!
//! This is mosaik's side of `cargo xtask compare`, which starts the processes and links them.

#[cfg(unix)]
mod allocations;
mod clients;
pub(crate) mod job;
mod large_topic;
pub(crate) mod method;
mod roles;
mod topics;

use {
    job::{Job, Result},
    mosaik::Network,
};

pub(crate) fn run(job: &Job) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let measured = runtime.block_on(roles::run(job))?;
    println!("{}", serde_json::to_string(&measured)?);
    Ok(())
}

/// Starts a further node in this process, which dials `network`.
async fn node_beside(network: &Network) -> Result<Network> {
    let node = crate::nodes::builder(None).build().await?;
    node.discovery().dial(network.local().addr()).await;
    Ok(node)
}
