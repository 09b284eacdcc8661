//! Two nodes meet through a private DHT alone: without seeds, multicast or a shared directory.
//!
//! The example runs the DHT on loopback. In production, run BitTorrent DHT nodes (BEP 5 and BEP 44) in your
//! own network, and give every node the addresses of a few.

use {
    mosaik::{
        Network, discovery,
        network::{NetworkError, Preset},
    },
    std::error::Error,
};

async fn join(dht: &[String], tag: &str) -> Result<Network, NetworkError> {
    let discovery = discovery::Config::builder()
        .with_private_dht(dht.iter().cloned())
        .with_tags(tag);
    // This preset has no other way to find peers.
    let builder = Network::builder("private-dht").with_preset(Preset::Isolated);
    builder.with_discovery(discovery).build().await
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let dht = n0_mainline::Testnet::new(10).await?;
    let solver = join(&dht.bootstrap, "solver").await?;
    let wallet = join(&dht.bootstrap, "wallet").await?;

    for (node, wanted) in [(&wallet, "solver"), (&solver, "wallet")] {
        let mut catalog = node.discovery().catalog_watch();
        catalog
            .wait_for(|catalog| catalog.iter().any(|peer| peer.has_tag(wanted)))
            .await?;
        println!("{} has found the {wanted}", node.local().id().fmt_short());
    }

    solver.close().await;
    wallet.close().await;
    Ok(())
}
