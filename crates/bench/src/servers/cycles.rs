//! Whether anything grows with the number of objects that were dropped.

use {
    super::Options,
    crate::{end::job::Result, fleet::Fleet},
    futures::{StreamExt, stream},
    mosaik::{Bytes, Network, collections::Map, keepers::Cluster, topics::Topic},
    std::{fs, os::unix::fs::MetadataExt, path::Path, time::Instant},
};

const VALUE: &[u8] = &[7; 256];

pub(super) async fn run(network: &Network, options: &Options, fleet: &Fleet) -> Result<()> {
    let (cluster, mut first) = (Cluster::new(network), None);
    println!(
        "{} cycles at once; sizes are per server, and ratios are to the first line (goal: at most 1.2)",
        options.at_once
    );
    println!("  cycles  memory MiB  ratio    disk MiB  ratio    ms/cycle  ratio");
    for from in (0..options.cycles).step_by(options.every) {
        let (to, started) = (options.cycles.min(from + options.every), Instant::now());
        let mut cycles = stream::iter(from..to)
            .map(|number| cycle(network, &cluster, number))
            .buffer_unordered(options.at_once);
        while let Some(outcome) = cycles.next().await {
            outcome?;
        }
        let time_ms = started.elapsed().as_secs_f64() * 1e3 / (to - from) as f64;
        let memory_mib = fleet.mean_resident_mib()?;
        let disk_mib = disk_bytes(fleet.directory.path()) as f64 / f64::from(1_u32 << 20);
        let figures = [memory_mib, disk_mib / options.servers as f64, time_ms];
        print!("{to:8}");
        for (now, then) in figures.into_iter().zip(*first.get_or_insert(figures)) {
            print!("{now:12.2}{:7.2}", now / then);
        }
        println!();
    }
    Ok(())
}

async fn cycle(network: &Network, cluster: &Cluster, number: usize) -> Result<()> {
    let names = [format!("map-{number}"), format!("topic-{number}")];
    let map = Map::<u8, Bytes>::client(network, names[0].as_str());
    map.online().await?;
    map.insert(0, Bytes::from_static(VALUE)).await?;
    let publisher = Topic::<Bytes>::new(network, &names[1]).publisher();
    publisher.publish(Bytes::from_static(VALUE)).await?;
    drop((map, publisher));
    for name in &names {
        let pending = cluster.drop(name.as_str()).await?.pending;
        if !pending.is_empty() {
            eprintln!("{name} is not erased yet on {pending:?}");
        }
    }
    Ok(())
}

/// Counts allocated blocks. A file that a server removes meanwhile counts as empty.
pub(crate) fn disk_bytes(path: &Path) -> u64 {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let inside: u64 = entries.map(|entry| disk_bytes(&entry.path())).sum();
    inside + fs::metadata(path).map_or(0, |file| file.blocks() * 512)
}
