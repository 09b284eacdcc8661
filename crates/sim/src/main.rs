//! The simulator's command line: see [`HELP`].

use {
    mosaik_sim::{
        campaign::{self, Outcome},
        defaults,
        failure::Failure,
        guarded, kept,
        large::{Large, Situation},
        lifecycle, mutants, open, repair, requests,
        run::{self, Options},
        scenario,
        trace::Trace,
    },
    std::{
        hint::black_box,
        process::ExitCode,
        sync::atomic::{AtomicU64, Ordering},
        time::{Duration, Instant},
    },
};

const HELP: &str = "\
mosaik-sim: runs the consensus core in a hostile deterministic world

  --seed S          replay one run and print its trace
  --seeds N         run N seeds on all cores
  --lifecycle S     replay one lifecycle with default settings and print its trace
  --lifecycles N    run N lifecycles on all cores
  --defaults S      replay one run of a map and a lock with a key, seeds or servers
  --defaults-runs N run N such seeds on all cores
  --guarded S       replay one run of a guarded group and print its trace
  --guarded-runs N  run N guarded groups on all cores
  --kept S          replay one run of a group under keepers and print its trace
  --kept-runs N     run N groups under keepers on all cores
  --repair S        replay one run of servers that repair themselves and print its trace
  --repair-runs N   run N clusters that repair themselves on all cores
  --placement S     replay one run of a cluster that places its objects and print its trace
  --placement-runs N
                    run N clusters that place their objects on all cores
  --planning-time   print how long the planner takes for 48 servers and 10,000 groups
  --request S       replay one run of clients' requests and print its trace
  --request-runs N  run N histories of requests on all cores
  --damage S        replay one run with damaged files and print its trace
  --damage-runs N   run N seeds with damaged files on all cores
  --scenarios       run every scenario script
  --scenario NAME   run one scenario script and print its trace
  --determinism     run a few seeds twice and compare their traces
  --mutants         plant every known fault and require that each is found
                    (needs the feature `mutants`)
  --ci              determinism, scenarios, 2,000 seeds, 2,000 lifecycles,
                    300 seeds with defaults, 150 guarded groups, 120 under keepers
                    and 500 seeds with damage

  --first S         first seed of --seeds (default 0)
  --members N       members a run starts with (default 5)
  --seconds T       virtual seconds under faults (default 20)
  --jobs J          threads (default: all cores)
  --mutant NAME     plant this fault in the chosen runs or scenarios;
                    with --mutants, look for this fault only
";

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
    run: fn(u64, &Options, Trace) -> Result<usize, Failure>,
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

#[derive(Debug, Default)]
struct Arguments {
    options: Options,
    seed: Option<u64>,
    seeds: Option<u64>,
    lifecycle: Option<u64>,
    lifecycles: Option<u64>,
    defaults: Option<u64>,
    defaults_runs: Option<u64>,
    guarded: Option<u64>,
    guarded_runs: Option<u64>,
    kept: Option<u64>,
    kept_runs: Option<u64>,
    repair: Option<u64>,
    repair_runs: Option<u64>,
    placement: Option<u64>,
    placement_runs: Option<u64>,
    planning_time: bool,
    request: Option<u64>,
    request_runs: Option<u64>,
    damage: Option<u64>,
    damage_runs: Option<u64>,
    first: u64,
    jobs: usize,
    scenarios: bool,
    scenario: Option<String>,
    determinism: bool,
    mutants: bool,
    ci: bool,
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let mut arguments = Arguments {
        jobs,
        ..Arguments::default()
    };
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
        let number = |text: String| {
            text.parse::<u64>()
                .map_err(|error| format!("{text}: {error}"))
        };
        match word.as_str() {
            "--seed" => arguments.seed = Some(number(value()?)?),
            "--seeds" => arguments.seeds = Some(number(value()?)?),
            "--lifecycle" => arguments.lifecycle = Some(number(value()?)?),
            "--lifecycles" => arguments.lifecycles = Some(number(value()?)?),
            "--defaults" => arguments.defaults = Some(number(value()?)?),
            "--defaults-runs" => arguments.defaults_runs = Some(number(value()?)?),
            "--guarded" => arguments.guarded = Some(number(value()?)?),
            "--guarded-runs" => arguments.guarded_runs = Some(number(value()?)?),
            "--kept" => arguments.kept = Some(number(value()?)?),
            "--kept-runs" => arguments.kept_runs = Some(number(value()?)?),
            "--repair" => arguments.repair = Some(number(value()?)?),
            "--repair-runs" => arguments.repair_runs = Some(number(value()?)?),
            "--placement" => arguments.placement = Some(number(value()?)?),
            "--placement-runs" => arguments.placement_runs = Some(number(value()?)?),
            "--planning-time" => arguments.planning_time = true,
            "--request" => arguments.request = Some(number(value()?)?),
            "--request-runs" => arguments.request_runs = Some(number(value()?)?),
            "--damage" => arguments.damage = Some(number(value()?)?),
            "--damage-runs" => arguments.damage_runs = Some(number(value()?)?),
            "--first" => arguments.first = number(value()?)?,
            "--members" => arguments.options.members = number(value()?)? as usize,
            "--seconds" => arguments.options.seconds = number(value()?)?,
            "--jobs" => arguments.jobs = number(value()?)? as usize,
            "--scenario" => arguments.scenario = Some(value()?),
            "--mutant" => arguments.options.mutant = Some(mutants::named(&value()?)?),
            "--scenarios" => arguments.scenarios = true,
            "--determinism" => arguments.determinism = true,
            "--mutants" => arguments.mutants = true,
            "--ci" => arguments.ci = true,
            other => return Err(format!("unknown argument {other}\n\n{HELP}")),
        }
    }
    Ok(arguments)
}

fn main() -> ExitCode {
    let arguments = match parse(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(text) => {
            eprintln!("{text}");
            return ExitCode::from(2);
        }
    };
    let ran: Vec<bool> = execute(&arguments);
    if ran.is_empty() {
        print!("{HELP}");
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
        ran.push(replay(seed, &arguments.options));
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
        match &result {
            Ok(writes) => println!("{flag} {seed}: no violation; {writes} acknowledged"),
            Err(failure) => println!("{flag} {seed}: {failure}"),
        }
        ran.push(result.is_ok());
    }
    campaign::silence_panics();
    if arguments.determinism || arguments.ci {
        ran.push(determinism(arguments));
    }
    if arguments.scenarios || arguments.ci {
        ran.push(scenarios(arguments));
    }
    if let Some(count) = arguments.seeds.or(arguments.ci.then_some(CI_SEEDS)) {
        ran.push(seeds(count, arguments));
    }
    if let Some(count) = arguments.lifecycles.or(arguments.ci.then_some(CI_SEEDS)) {
        ran.push(runs(&LIFECYCLES, count, arguments));
    }
    if let Some(count) = arguments
        .defaults_runs
        .or(arguments.ci.then_some(CI_DEFAULTS))
    {
        ran.push(runs_with_defaults(count, arguments));
    }
    if let Some(count) = arguments
        .guarded_runs
        .or(arguments.ci.then_some(CI_GUARDED))
    {
        ran.push(runs(&GUARDED, count, arguments));
    }
    if let Some(count) = arguments.kept_runs.or(arguments.ci.then_some(CI_KEPT)) {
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
    if let Some(count) = arguments.damage_runs.or(arguments.ci.then_some(CI_DAMAGE)) {
        ran.push(runs(&DAMAGE, count, arguments));
    }
    if arguments.mutants {
        ran.push(all_mutants(arguments));
    }
    ran
}

fn replay(seed: u64, options: &Options) -> bool {
    match run::run(seed, options, Trace::printed()) {
        Ok(report) => {
            println!("seed {seed}: {report}");
            true
        }
        Err(failure) => {
            println!("seed {seed}: {failure}");
            false
        }
    }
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
    let started = Instant::now();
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
    summary("determinism", &outcome, started.elapsed(), |seed| {
        seed_command(seed, arguments)
    })
}

fn scenarios(arguments: &Arguments) -> bool {
    let started = Instant::now();
    let all = scenario::ALL;
    let outcome = campaign::run_all(0, all.len() as u64, arguments.jobs, usize::MAX, |number| {
        scenario::run_named(all[number as usize].0, &arguments.options, Trace::hashed)
    });
    summary("scenarios", &outcome, started.elapsed(), |number| {
        format!(
            "--scenario {}{}",
            all[number as usize].0,
            options_text(&arguments.options)
        )
    })
}

fn seeds(count: u64, arguments: &Arguments) -> bool {
    let started = Instant::now();
    let apart = AtomicU64::new(0);
    let outcome = campaign::run_all(arguments.first, count, arguments.jobs, 10, |seed| {
        let report = run::run(seed, &arguments.options, Trace::hashed())?;
        apart.fetch_add(u64::from(!report.together), Ordering::Relaxed);
        Ok(())
    });
    println!("  {} ended with a majority lost", apart.into_inner());
    summary("seeds", &outcome, started.elapsed(), |seed| {
        seed_command(seed, arguments)
    })
}

fn runs(family: &Family, count: u64, arguments: &Arguments) -> bool {
    let started = Instant::now();
    let writes = AtomicU64::new(0);
    let outcome = campaign::run_all(arguments.first, count, arguments.jobs, 10, |seed| {
        let acknowledged = (family.run)(seed, &arguments.options, Trace::hashed())?;
        writes.fetch_add(acknowledged as u64, Ordering::Relaxed);
        Ok(())
    });
    println!("  {} writes were acknowledged", writes.into_inner());
    summary(family.plural, &outcome, started.elapsed(), |seed| {
        format!(
            "--{} {seed}{}",
            family.flag,
            options_text(&arguments.options)
        )
    })
}

fn runs_with_defaults(count: u64, arguments: &Arguments) -> bool {
    let started = Instant::now();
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
    summary(DEFAULTS.plural, &outcome, started.elapsed(), |seed| {
        format!(
            "--{} {seed}{}",
            DEFAULTS.flag,
            options_text(&arguments.options)
        )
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
    let started = Instant::now();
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
            if let Some((_, why)) = open::UNNOTICED.iter().find(|(known, _)| *known == name) {
                println!("  {name}: not detected, {why}");
                return Ok(());
            }
            let found = mutants::hunt(name, &arguments.options)?;
            println!("  {name}: found by {found}");
            Ok(())
        },
    );
    summary("mutants", &outcome, started.elapsed(), |number| {
        format!("--mutants --mutant {}", names[number as usize])
    })
}

fn options_text(options: &Options) -> String {
    let mut words = Vec::new();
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

fn seed_command(seed: u64, arguments: &Arguments) -> String {
    format!("--seed {seed}{}", options_text(&arguments.options))
}

fn summary(what: &str, outcome: &Outcome, took: Duration, command: impl Fn(u64) -> String) -> bool {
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
        took.as_secs_f64()
    );
    failed == 0
}
