//! The program in the guest: counts secret words in a map that only guests of the same image can read.
//!
//! The map is in memory, because the host can read and change a disk. It lasts while a majority of the
//! guests runs. A zone encrypts its disks, and so can keep data for longer.

mod shared;
#[cfg(feature = "simulated")]
mod simulated;

use {
    mosaik::{
        collections::{CollectionConfig, Map},
        tdx::NetworkTdxExt,
    },
    std::{env, net::SocketAddr, sync::Arc},
};

const MAX_WORD_BYTES: usize = 100;
const MAX_WORDS: usize = 100_000;

#[tokio::main]
async fn main() -> shared::Result {
    tracing_subscriber::fmt()
        .with_max_level(tracing_subscriber::filter::LevelFilter::WARN)
        .init();
    // The host sets these two variables, so they are only hints.
    let port = env::var("MOSAIK_PORT").map_or(Ok(0), |port| port.parse())?;
    let network = shared::network(env::var("MOSAIK_PEERS").unwrap_or_default().split(','))?;
    let network = network
        .with_addresses([SocketAddr::from(([0; 4], port))])
        .build()
        .await?;

    let tdx = network.tdx();
    #[cfg(feature = "simulated")]
    let tdx = tdx.with_source(simulated::device()?);
    tdx.install_own_ticket()?;
    let own = tdx.measurements()?;
    println!("RTMR0={}", own.rtmr0());
    let policy = shared::policy([own.mrtd(), own.rtmr1(), own.rtmr2()], own.rtmr0());
    #[cfg(feature = "simulated")]
    let policy = policy.with_collateral(simulated::collateral(simulated::IN_GUEST)?);

    // Without the policy, any node could join the map and read it.
    let config = CollectionConfig::default().require_ticket(policy.clone());
    let counts = Arc::new(Map::<String, u64>::writer_with_config(
        &network, "counts", config,
    ));
    counts.when().online().await;

    let handler = network
        .functions()
        .handler_of(shared::COUNT)
        .require_handler_ticket(policy);
    let _handler = handler.serve(move |word, _| {
        let counts = Arc::clone(&counts);
        async move {
            if word.len() > MAX_WORD_BYTES
                || counts.len() >= MAX_WORDS && !counts.contains_key(&word)
            {
                return Err(format!(
                    "the limit is {MAX_WORDS} words of {MAX_WORD_BYTES} bytes"
                ));
            }
            let counted = counts
                .update(word, |count| Some(count.unwrap_or(0) + 1))
                .await;
            counted
                .map(Option::unwrap_or_default)
                .map_err(|why| format!("the word may or may not have been counted: {why}"))
        }
    })?;
    println!("serving with the peer id  {}", network.local().id());
    mosaik::shutdown_signal().await;
    Ok(())
}
