//! Benchmarks crash recovery of a large durable map.

use {
    super::maps::{MANY, Maps, key, value, within},
    crate::child::{Child, own_command, parent_exits},
    std::{
        path::Path,
        time::{Duration, Instant},
    },
};

const WRITERS: usize = 3;

/// Measures the seconds from restarting three killed nodes until all serve the map again.
pub(super) async fn restarting() -> f64 {
    let directory = tempfile::tempdir().expect("a directory can be made");
    let mut keeper = Child::start(own_command().arg("fill").arg(directory.path()));
    keeper.line(Duration::MAX).expect("the child fills the map");
    keeper.process.kill_and_wait();
    let started = Instant::now();
    let maps = Maps::open(WRITERS, 0, Some(directory.path())).await;
    let written = maps.maps[0].insert(key(0), value()).await;
    maps.reach(written.expect("written")).await;
    let took = started.elapsed().as_secs_f64();
    for map in &maps.maps {
        assert_eq!(map.len() as u64, MANY, "nothing is lost");
    }
    maps.close().await;
    took
}

/// Runs in the child process: fills a durable map, then waits until killed or stdin closes.
#[tokio::main]
pub(crate) async fn keep_until_killed(directory: &Path) {
    let maps = Maps::open(WRITERS, 0, Some(directory)).await;
    maps.fill(0..MANY).await;
    println!("filled");
    parent_exits().await;
    within(maps.close()).await;
}
