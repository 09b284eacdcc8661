//! The measurements, and how their figures are printed.

use {
    super::{
        Result,
        arguments::{Arguments, Case},
        incidents::Incidents,
        orders::{Load, Measured, Order, Times},
        world::World,
    },
    std::time::{Duration, Instant},
    testkit::{Bandwidth, LinkSettings},
};

const SMALL_BYTES: usize = 256;
const ANSWER_BYTES: usize = 10 << 20;
const COMMAND_BYTES: usize = 256 << 10;
const STATE_ENTRIES: u64 = 100_000;
const STATE_ENTRY_BYTES: usize = 1_000;

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let mut is_clean = true;
    for case in arguments.cases.concat() {
        for link in links(case, arguments) {
            println!("{}", title(case, link));
            let Incidents {
                elections,
                deaths,
                failures,
                warnings,
            } = measure(case, link, arguments)?.incidents()?;
            println!(
                "  {elections} elections, {deaths} deaths, {failures} failures, {warnings} warnings"
            );
            is_clean &= elections + deaths + failures == 0;
        }
    }
    if !is_clean {
        return Err("there were elections, deaths or failures".into());
    }
    Ok(())
}

/// Returns the links on which `case` is measured.
fn links(case: Case, arguments: &Arguments) -> Vec<LinkSettings> {
    // The round trip in ms, the loss in percent and the bandwidth in MB/s.
    let own: &[_] = match case {
        Case::Group => &[(80.0, 1.0, None), (250.0, 1.0, None)],
        Case::Narrow => &[(80.0, 0.0, Some(2.0)), (80.0, 0.0, Some(20.0))],
        Case::Answers | Case::Replication | Case::Snapshot => &[(80.0, 1.0, None)],
    };
    let link = |&(round_trip, loss, bandwidth): &(f64, f64, Option<f64>)| LinkSettings {
        round_trip: Duration::from_secs_f64(arguments.round_trip.unwrap_or(round_trip) / 1e3),
        loss: arguments.loss.unwrap_or(loss) / 100.0,
        seed: 1,
        bandwidth: arguments.bandwidth.or(bandwidth).map(|rate| Bandwidth {
            bytes_per_second: (rate * 1e6) as u64,
            queue_bytes: (rate * 1e6) as u64,
        }),
        ..LinkSettings::default()
    };
    let mut links: Vec<_> = own.iter().map(link).collect();
    links.dedup_by_key(|link| title(case, *link));
    links
}

fn title(case: Case, link: LinkSettings) -> String {
    let name = format!("{case:?}").to_lowercase();
    let (round_trip, loss) = (link.round_trip, link.loss * 100.0);
    let limit = link.bandwidth.map_or_else(String::new, |limit| {
        format!(", {} MB/s", limit.bytes_per_second as f64 / 1e6)
    });
    format!("{name}: {round_trip:?}, {loss:.1} % loss{limit}")
}

/// Prints the figures of `case`, and returns its nodes.
fn measure(case: Case, link: LinkSettings, arguments: &Arguments) -> Result<World> {
    let (nodes, tasks, seconds) = match case {
        Case::Group => (3, 64, 600.0),
        Case::Narrow => (2, 1, 20.0),
        Case::Replication => (3, 64, 10.0),
        Case::Answers | Case::Snapshot => (2, 1, 10.0),
    };
    let world = World::start(link, nodes)?;
    let tasks = arguments.callers.unwrap_or(tasks);
    let load = |writers, callers, bytes| {
        let window = Duration::from_secs_f64(arguments.seconds.unwrap_or(seconds));
        let load = Load {
            writers,
            callers,
            bytes,
            window,
        };
        world.ask::<Measured>(0, Order::Load(load))
    };
    let print = |what: &str, times: Times| print_times(what, times, link.round_trip);
    match case {
        Case::Group => {
            world.form_group()?;
            print("commits", load(tasks, 0, SMALL_BYTES)?.writes);
        }
        Case::Narrow => {
            // With two members, commits cannot avoid the connection that carries the stream.
            world.form_group()?;
            world.tell(1, Order::Serve { bytes: SMALL_BYTES })?;
            let alone = load(tasks, tasks, SMALL_BYTES)?;
            print("calls alone", alone.calls);
            print("commits alone", alone.writes);
            world.tell(0, Order::Publish)?;
            world.tell(1, Order::Subscribe)?;
            let (before, started) = (world.ask::<u64>(1, Order::Received)?, Instant::now());
            let beside = load(tasks, tasks, SMALL_BYTES)?;
            let bytes = world.ask::<u64>(1, Order::Received)? - before;
            print("calls beside the stream", beside.calls);
            print("commits beside the stream", beside.writes);
            print_rate(bytes as f64 / started.elapsed().as_secs_f64());
        }
        Case::Answers => {
            let bytes = ANSWER_BYTES;
            world.tell(1, Order::Serve { bytes })?;
            let calls = load(0, tasks, SMALL_BYTES)?.calls;
            print("calls", calls);
            print_rate(calls.per_second * bytes as f64);
        }
        Case::Replication => {
            world.form_group()?;
            let writes = load(tasks, 0, COMMAND_BYTES)?.writes;
            print("commits", writes);
            print_rate(writes.per_second * COMMAND_BYTES as f64);
        }
        Case::Snapshot => {
            let (entries, bytes) = (STATE_ENTRIES, STATE_ENTRY_BYTES);
            world.tell(0, Order::Join)?;
            world.tell(0, Order::Fill { entries, bytes })?;
            let took: Duration = world.ask(1, Order::Fetch { entries })?;
            println!("  online after {took:.2?}");
            print_rate(entries as f64 * bytes as f64 / took.as_secs_f64());
        }
    }
    Ok(world)
}

fn print_times(what: &str, times: Times, round_trip: Duration) {
    let [median, p99, longest] = [times.median, times.p99, times.longest].map(|time| {
        let round_trips = time.div_duration_f64(round_trip);
        format!("{} ms ({round_trips:.2} round trips)", time.as_millis())
    });
    let rate = times.per_second;
    println!("  {what}: {rate:.1}/s, median {median}, p99 {p99}, longest {longest}");
}

fn print_rate(bytes_per_second: f64) {
    println!("  {:.2} MB/s", bytes_per_second / 1e6);
}
