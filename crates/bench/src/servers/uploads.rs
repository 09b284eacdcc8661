//! How much a second scheduled backup uploads.

use {
    super::{
        ToolOptions,
        cycles::disk_bytes,
        writers::{ITEM_BYTES, fill_topic},
    },
    crate::{end::job::Result, fleet::Fleet},
    mosaik::Network,
    std::time::{Duration, Instant},
};

const TOPIC: &str = "backed-up";
const BACKUP_TIMEOUT: Duration = Duration::from_mins(5);

pub(super) async fn run(network: &Network, options: &ToolOptions, fleet: &mut Fleet) -> Result<()> {
    let mebibytes = |bytes: u64| bytes as f64 / f64::from(1_u32 << 20);
    fill_topic(network, TOPIC, (options.topic_mib << 20) / ITEM_BYTES).await?;
    // The servers get the location only now, so that their first backup has the whole topic.
    let location = fleet.directory.path().join("backups");
    std::fs::create_dir(&location)?;
    let (began, interval) = (Instant::now(), Duration::from_secs(options.interval as u64));
    fleet.program.arguments.extend([
        format!("--backup-to={}", location.display()),
        format!("--backup-every={}s", options.interval),
    ]);
    fleet.kill_and_restart_all();
    let first = uploaded_bytes(fleet, 1, BACKUP_TIMEOUT)?;
    let stored = disk_bytes(&location);
    println!(
        "the first backup has uploaded {:.1} MiB, {:.1?} after the restart",
        mebibytes(first),
        began.elapsed()
    );

    fill_topic(network, TOPIC, (options.gain_mib << 20) / ITEM_BYTES).await?;
    if began.elapsed() >= interval {
        return Err("the second backup may lack some of the new items; raise --interval".into());
    }
    let both = uploaded_bytes(fleet, 2, interval + BACKUP_TIMEOUT)?;
    println!(
        "the second has uploaded {:.1} MiB, and the location has grown by {:.1} MiB (goal: at most 25 for 10)",
        mebibytes(both - first),
        mebibytes(disk_bytes(&location).saturating_sub(stored))
    );
    Ok(())
}

/// Blocks until the servers have logged `count` backups, and returns the sum of their uploads.
pub(crate) fn uploaded_bytes(fleet: &Fleet, count: usize, timeout: Duration) -> Result<u64> {
    let upload = |line: String| {
        line.split_once(": uploaded ")?
            .1
            .split_once(" bytes")?
            .0
            .parse::<u64>()
            .ok()
    };
    let sum = testkit::poll(timeout, 100, || {
        let lines = fleet
            .servers
            .iter()
            .flat_map(|server| server.process.said());
        let uploads: Vec<_> = lines.filter_map(upload).collect();
        (uploads.len() >= count).then(|| uploads.iter().sum::<u64>())
    });
    Ok(sum.ok_or("the servers have made no backup in time")?)
}
