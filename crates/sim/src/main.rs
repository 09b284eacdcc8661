//! The simulator's command line: see [`Arguments`].

use {
    clap::{CommandFactory, Parser},
    mosaik_sim::{
        campaign::{self, Outcome},
        defaults,
        failure::Failure,
        guarded, kept,
        large::{Large, Situation},
        lifecycle, mutants, repair, requests,
        run::{self, Options, Runner},
        scenario,
        trace::Trace,
    },
    std::{
        fmt::Display,
        hint::black_box,
        process::ExitCode,
        sync::atomic::{AtomicU64, Ordering},
        time::Instant,
    },
};

const CI_SEEDS: u64 = 2_000;
const CI_DEFAULTS: u64 = 300;
const CI_GUARDED: u64 = 150;
const CI_KEPT: u64 = 120;
const CI_DAMAGE: u64 = 500;

/// A kind of randomized run that returns its number of acknowledged writes.
struct Family {
    /// The flag that replays one run, without its dashes.
    flag: &'static str,
    plural: &'static str,
    run: Runner,
}

const LIFECYCLES: Family = Family {
    flag: "lifecycle",
    plural: "lifecycles",
    run: lifecycle::run,
};
const DEFAULTS: Family = Family {
    flag: "defaults",
    plural: "seeds with defaults",
    run: defaults::run,
};
const GUARDED: Family = Family {
    flag: "guarded",
    plural: "guarded groups",
    run: guarded::run,
};
const KEPT: Family = Family {
    flag: "kept",
    plural: "groups under keepers",
    run: kept::run,
};
const REPAIR: Family = Family {
    flag: "repair",
    plural: "clusters that repair themselves",
    run: repair::run,
};
const PLACEMENT: Family = Family {
    flag: "placement",
    plural: "clusters that place their objects",
    run: repair::placement::run,
};
const REQUESTS: Family = Family {
    flag: "request",
    plural: "histories of requests",
    run: requests::run,
};
const DAMAGE: Family = Family {
    flag: "damage",
    plural: "seeds with damage",
    run: run::run_damaged,
};

/// Runs the consensus core in a hostile deterministic world. A replay prints its trace.
#[derive(Debug, Parser)]
#[command(args_override_self = true)]
struct Arguments {
    /// Replay one run and print its trace
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Run N seeds
    #[arg(long, value_name = "N")]
    seeds: Option<u64>,
    /// Replay one lifecycle with default settings
    #[arg(long, value_name = "S")]
    lifecycle: Option<u64>,
    /// Run N lifecycles
    #[arg(long, value_name = "N")]
    lifecycles: Option<u64>,
    /// Replay one run of a map and a lock with a key, seeds or servers
    #[arg(long, value_name = "S")]
    defaults: Option<u64>,
    /// Run N such seeds
    #[arg(long, value_name = "N")]
    defaults_runs: Option<u64>,
    /// Replay one run of a guarded group
    #[arg(long, value_name = "S")]
    guarded: Option<u64>,
    /// Run N guarded groups
    #[arg(long, value_name = "N")]
    guarded_runs: Option<u64>,
    /// Replay one run of a group under keepers
    #[arg(long, value_name = "S")]
    kept: Option<u64>,
    /// Run N groups under keepers
    #[arg(long, value_name = "N")]
    kept_runs: Option<u64>,
    /// Replay one run of servers that repair themselves
    #[arg(long, value_name = "S")]
    repair: Option<u64>,
    /// Run N clusters that repair themselves
    #[arg(long, value_name = "N")]
    repair_runs: Option<u64>,
    /// Replay one run of a cluster that places its objects
    #[arg(long, value_name = "S")]
    placement: Option<u64>,
    /// Run N clusters that place their objects
    #[arg(long, value_name = "N")]
    placement_runs: Option<u64>,
    /// Replay one run of clients' requests
    #[arg(long, value_name = "S")]
    request: Option<u64>,
    /// Run N histories of requests
    #[arg(long, value_name = "N")]
    request_runs: Option<u64>,
    /// Replay one run with damaged files
    #[arg(long, value_name = "S")]
    damage: Option<u64>,
    /// Run N seeds with damaged files
    #[arg(long, value_name = "N")]
    damage_runs: Option<u64>,
    /// Print how long the planner takes for 48 servers and 10,000 groups
    #[arg(long)]
    planning_time: bool,
    /// Run every scenario script
    #[arg(long)]
    scenarios: bool,
    /// Run one scenario script and print its trace
    #[arg(long, value_name = "NAME")]
    scenario: Option<String>,
    /// Run a few seeds twice and compare their traces
    #[arg(long)]
    determinism: bool,
    /// Plant every known fault, or only that of --mutant, and require that each is found. Needs the
    /// feature `mutants`
    #[arg(long)]
    mutants: bool,
    /// Run determinism, scenarios, 2,000 seeds, 2,000 lifecycles, 300 seeds with defaults, 150
    /// guarded groups, 120 under keepers and 500 seeds with damage
    #[arg(long)]
    ci: bool,
    /// The first of the N seeds
    #[arg(long, value_name = "S", default_value_t = 0)]
    first: u64,
    /// The number of threads
    #[arg(long, default_value_t = std::thread::available_parallelism().map_or(1, usize::from))]
    jobs: usize,
    #[command(flatten)]
    options: Options,
}

fn main() -> ExitCode {
    let ran = execute(&Arguments::parse());
    if ran.is_empty() {
        print!("{}", Arguments::command().render_help());
    }
    if ran.iter().all(|passed| *passed) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn execute(arguments: &Arguments) -> Vec<bool> {
    let mut ran = Vec::new();
    if let Some(seed) = arguments.seed {
        let result = run::run(seed, &arguments.options, Trace::printed());
        ran.push(show("seed", seed, result));
    }
    if let Some(name) = &arguments.scenario {
        ran.push(tell(name, &arguments.options));
    }
    for (Family { flag, run, .. }, seed) in [
        (LIFECYCLES, arguments.lifecycle),
        (DEFAULTS, arguments.defaults),
        (GUARDED, arguments.guarded),
        (KEPT, arguments.kept),
        (REPAIR, arguments.repair),
        (PLACEMENT, arguments.placement),
        (REQUESTS, arguments.request),
        (DAMAGE, arguments.damage),
    ] {
        let Some(seed) = seed else {
            continue;
        };
        let result = run(seed, &arguments.options, Trace::printed());
        let result = result.map(|writes| format!("no violation; {writes} acknowledged"));
        ran.push(show(flag, seed, result));
    }
    campaign::silence_panics();
    if arguments.determinism || arguments.ci {
        ran.push(determinism(arguments));
    }
    if arguments.scenarios || arguments.ci {
        ran.push(scenarios(arguments));
    }
    let or_in_ci = |count: Option<u64>, in_ci| count.or(arguments.ci.then_some(in_ci));
    if let Some(count) = or_in_ci(arguments.seeds, CI_SEEDS) {
        ran.push(seeds(count, arguments));
    }
    if let Some(count) = or_in_ci(arguments.lifecycles, CI_SEEDS) {
        ran.push(runs(&LIFECYCLES, count, arguments));
    }
    if let Some(count) = or_in_ci(arguments.defaults_runs, CI_DEFAULTS) {
        ran.push(runs_with_defaults(count, arguments));
    }
    if let Some(count) = or_in_ci(arguments.guarded_runs, CI_GUARDED) {
        ran.push(runs(&GUARDED, count, arguments));
    }
    if let Some(count) = or_in_ci(arguments.kept_runs, CI_KEPT) {
        ran.push(runs(&KEPT, count, arguments));
    }
    if let Some(count) = arguments.repair_runs {
        ran.push(runs(&REPAIR, count, arguments));
    }
    if let Some(count) = arguments.placement_runs {
        ran.push(runs(&PLACEMENT, count, arguments));
    }
    if arguments.planning_time {
        planning_time();
        ran.push(true);
    }
    if let Some(count) = arguments.request_runs {
        ran.push(runs(&REQUESTS, count, arguments));
    }
    if let Some(count) = or_in_ci(arguments.damage_runs, CI_DAMAGE) {
        ran.push(runs(&DAMAGE, count, arguments));
    }
    if arguments.mutants {
        ran.push(all_mutants(arguments));
    }
    ran
}

/// Prints the result of a replay, and returns whether the run has passed.
fn show(flag: &str, seed: u64, result: Result<impl Display, Failure>) -> bool {
    result
        .inspect(|report| println!("{flag} {seed}: {report}"))
        .inspect_err(|failure| println!("{flag} {seed}: {failure}"))
        .is_ok()
}

fn tell(name: &str, options: &Options) -> bool {
    match scenario::run_named(name, options, Trace::printed) {
        Ok(()) => {
            println!("scenario {name} holds");
            true
        }
        Err(failure) => {
            println!("scenario {name}: {failure}");
            false
        }
    }
}

fn determinism(arguments: &Arguments) -> bool {
    const SEEDS: u64 = 12;
    let outcome = campaign::run_all(arguments.first, SEEDS, arguments.jobs, 1, |seed| {
        let once = run::run(seed, &arguments.options, Trace::told())?;
        let again = run::run(seed, &arguments.options, Trace::told())?;
        if once.trace.hash() == again.trace.hash() && once.trace.lines() == again.trace.lines() {
            return Ok(());
        }
        let differs = once
            .trace
            .lines()
            .iter()
            .zip(again.trace.lines())
            .find(|(a, b)| a != b);
        Err(Failure::new(
            "determinism",
            format!("the traces differ first at {differs:?}"),
        ))
    });
    summary("determinism", &outcome, |seed| {
        replay_flags("seed", seed, &arguments.options)
    })
}

fn scenarios(arguments: &Arguments) -> bool {
    let all = scenario::ALL;
    let outcome = campaign::run_all(0, all.len() as u64, arguments.jobs, usize::MAX, |number| {
        scenario::run_named(all[number as usize].0, &arguments.options, Trace::hashed)
    });
    summary("scenarios", &outcome, |number| {
        replay_flags("scenario", all[number as usize].0, &arguments.options)
    })
}

fn seeds(count: u64, arguments: &Arguments) -> bool {
    let apart = AtomicU64::new(0);
    let outcome = campaign::run_all(arguments.first, count, arguments.jobs, 10, |seed| {
        let report = run::run(seed, &arguments.options, Trace::hashed())?;
        apart.fetch_add(u64::from(!report.together), Ordering::Relaxed);
        Ok(())
    });
    println!("  {} ended with a majority lost", apart.into_inner());
    summary("seeds", &outcome, |seed| {
        replay_flags("seed", seed, &arguments.options)
    })
}

fn runs(family: &Family, count: u64, arguments: &Arguments) -> bool {
    let writes = AtomicU64::new(0);
    let outcome = campaign::run_all(arguments.first, count, arguments.jobs, 10, |seed| {
        let acknowledged = (family.run)(seed, &arguments.options, Trace::hashed())?;
        writes.fetch_add(acknowledged as u64, Ordering::Relaxed);
        Ok(())
    });
    println!("  {} writes were acknowledged", writes.into_inner());
    summary(family.plural, &outcome, |seed| {
        replay_flags(family.flag, seed, &arguments.options)
    })
}

fn runs_with_defaults(count: u64, arguments: &Arguments) -> bool {
    let totals = [const { AtomicU64::new(0) }; 3];
    let outcome = campaign::run_all(arguments.first, count, arguments.jobs, 10, |seed| {
        let report = defaults::report(seed, &arguments.options, Trace::hashed())?;
        let counts = [report.writes, report.displaced, report.acquisitions];
        for (total, count) in totals.iter().zip(counts) {
            total.fetch_add(count as u64, Ordering::Relaxed);
        }
        Ok(())
    });
    let [writes, displaced, acquisitions] = totals.map(AtomicU64::into_inner);
    println!("  {writes} writes were acknowledged, and merges displaced {displaced}");
    println!("  locks were acquired {acquisitions} times");
    summary(DEFAULTS.plural, &outcome, |seed| {
        replay_flags(DEFAULTS.flag, seed, &arguments.options)
    })
}

fn planning_time() {
    let median_ms = |work: &dyn Fn()| {
        let mut times = [(); 11].map(|()| {
            let started = Instant::now();
            work();
            started.elapsed()
        });
        times.sort();
        times[times.len() / 2].as_secs_f64() * 1e3
    };
    for situation in [
        Situation::Balanced,
        Situation::Constrained,
        Situation::Growing,
        Situation::Repairing,
    ] {
        let large = Large::new(situation);
        let round = median_ms(&|| drop(black_box(large.plan())));
        let choice = median_ms(&|| drop(black_box(large.choose())));
        let step = large.plan().unwrap_or_else(|| "no step".to_owned());
        println!(
            "{situation:?}: {round:.1} ms for a round, {choice:.2} ms to choose holders; {step}"
        );
    }
}

fn all_mutants(arguments: &Arguments) -> bool {
    let names = arguments
        .options
        .mutant
        .map_or_else(mutants::names, |name| vec![name]);
    if names.is_empty() {
        println!("the core was built without mutants: use --features mutants");
        return false;
    }
    let outcome = campaign::run_all(
        0,
        names.len() as u64,
        arguments.jobs,
        usize::MAX,
        |number| {
            let name = names[number as usize];
            let found = mutants::hunt(name, &arguments.options)?;
            println!("  {name}: found by {found}");
            Ok(())
        },
    );
    summary("mutants", &outcome, |number| {
        format!("--mutants --mutant {}", names[number as usize])
    })
}

/// Returns the flags that replay one run.
fn replay_flags(flag: &str, value: impl Display, options: &Options) -> String {
    let mut words = vec![format!("--{flag} {value}")];
    let defaults = Options::default();
    if options.members != defaults.members {
        words.push(format!(" --members {}", options.members));
    }
    if options.seconds != defaults.seconds {
        words.push(format!(" --seconds {}", options.seconds));
    }
    if let Some(mutant) = options.mutant {
        words.push(format!(" --mutant {mutant}"));
    }
    words.concat()
}

fn summary(what: &str, outcome: &Outcome, command: impl Fn(u64) -> String) -> bool {
    for (number, failure) in &outcome.failed {
        println!("  {failure}");
        println!(
            "    cargo run --release -p mosaik-sim -- {}",
            command(*number)
        );
    }
    let (passed, failed) = (outcome.passed, outcome.failed.len());
    println!(
        "{what}: {passed} passed, {failed} failed ({:.1} s)",
        outcome.took.as_secs_f64()
    );
    failed == 0
}
