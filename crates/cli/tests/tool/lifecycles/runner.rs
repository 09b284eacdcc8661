//! Runs many cases or histories concurrently.

use {
    super::world::{Layout, World},
    std::{str::FromStr, sync::Mutex, thread, time::Duration},
};

/// Starting processes is the expensive part of a run, so workers do not all begin at once.
const STAGGER: Duration = Duration::from_millis(400);

/// Reads the environment variable `MOSAIK_LIFECYCLE_<name>`.
pub(super) fn setting<T: FromStr>(name: &str) -> Option<T> {
    let name = format!("MOSAIK_LIFECYCLE_{name}");
    let text = std::env::var(&name).ok()?;
    let value = text.parse();
    Some(value.unwrap_or_else(|_| panic!("invalid {name}: {text}")))
}

/// Runs each job in a world of its own, and panics at the end if any of them failed.
pub(super) fn run_all<F: FnOnce(&World) + Send>(jobs: Vec<(String, Layout, F)>) {
    assert!(!jobs.is_empty(), "the settings select nothing to run");
    let total = jobs.len();
    let jobs = Mutex::new(jobs.into_iter());
    let failed = Mutex::new(Vec::new());
    let next = || jobs.lock().expect("the jobs").next();
    let work = || {
        while let Some((name, layout, job)) = next() {
            let name = format!("{name} ({layout:?})");
            if !passes(&name, layout, job) {
                failed.lock().expect("the failures").push(name);
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..setting("JOBS").unwrap_or(12).clamp(1, total) {
            scope.spawn(work);
            thread::sleep(STAGGER);
        }
    });
    let failed = failed.into_inner().expect("the failures");
    let count = failed.len();
    assert!(failed.is_empty(), "{count} of {total} failed: {failed:#?}");
}

/// Runs a job in a thread with its name, which panic messages then show.
fn passes(name: &str, layout: Layout, job: impl FnOnce(&World) + Send) -> bool {
    let run = || match World::new(layout) {
        Ok(world) => {
            job(&world);
            println!("ok {name} {}", world.summary());
        }
        Err(why) => println!("SKIPPED {name}, network namespaces are not permitted here: {why}"),
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().name(name.to_owned());
        let thread = thread.spawn_scoped(scope, run).expect("a thread");
        thread.join().is_ok()
    })
}
