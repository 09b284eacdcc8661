//! How well large values use a slow link, and whether they cause elections. The caller limits the link.

use {
    super::ToolOptions,
    crate::{end::job::Result, fleet::Fleet},
    mosaik::{
        Bytes, CollectionConfig, Network, collections::Map, groups::ConsensusConfig,
        network::control,
    },
    std::time::{Duration, Instant},
    tokio::time::sleep,
};

const VALUES: u64 = 6;
const VALUE_BYTES: usize = 8_000_000;
/// A value goes to the leader, and from there to two followers.
const TRANSFERS: f64 = 3.0;
/// Time for the servers to spread their leaders, which takes elections too.
const SETTLE: Duration = Duration::from_secs(15);

/// Returns the sum of the terms of all groups, which each election raises.
async fn terms(fleet: &Fleet) -> Result<u64> {
    let status = control::status(&fleet.servers[0].data).await?;
    Ok(status.groups.iter().map(|group| group.term).sum())
}

pub(super) async fn run(network: &Network, _: &ToolOptions, fleet: &mut Fleet) -> Result<()> {
    let hasty = ConsensusConfig::builder()
        .with_heartbeat_interval(Duration::from_millis(60))
        .with_heartbeat_jitter(Duration::from_millis(20))
        .with_election_timeout(Duration::from_millis(250))
        .with_election_timeout_jitter(Duration::from_millis(60))
        .build()?;
    for (name, consensus) in [("default", ConsensusConfig::default()), ("250 ms", hasty)] {
        let config = CollectionConfig::default().with_consensus(consensus);
        let map = Map::<u64, Bytes>::client_with_config(network, name, config);
        map.insert(0, Bytes::new()).await?;
        sleep(SETTLE).await;
        let (before, began) = (terms(fleet).await?, Instant::now());
        for key in 0..VALUES {
            let value = super::writers::random_bytes(VALUE_BYTES)?;
            map.insert(key, value.into()).await?;
        }
        let bits = 8.0 * TRANSFERS * (VALUES as usize * VALUE_BYTES) as f64;
        println!(
            "{name} election timeout: {:.1} Mbit/s (goal: 0.7 of the link); terms rose by {} (goal: 0)",
            bits / began.elapsed().as_secs_f64() / 1e6,
            terms(fleet).await? - before
        );
    }
    Ok(())
}
