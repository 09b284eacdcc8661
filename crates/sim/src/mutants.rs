//! Mutation testing: checks that the simulator detects deliberate bugs in the core, the planner and the request path.
//!
//! These bugs, called mutants, are compiled in only with the `mutants` feature.

use {
    crate::{
        campaign, defaults,
        failure::Failure,
        guarded, kept, repair, requests,
        run::{self, Options, Runner},
        scenario,
        trace::Trace,
    },
    mosaik_protocol::consensus::mutants::MUTANTS,
};

/// How many seeds [`hunt`] tries.
const SEEDS: usize = 600;

/// Whether this build includes mutants.
pub const AVAILABLE: bool = cfg!(feature = "mutants");

/// Returns the names of all mutants, or an empty list if this build has none.
pub fn names() -> Vec<&'static str> {
    if AVAILABLE {
        MUTANTS
            .iter()
            .map(|(name, _)| *name)
            .chain(repair::planted_faults().filter(|name| !is_in_core(name)))
            .chain(requests::PLANTED)
            .chain(defaults::PLANTED)
            .collect()
    } else {
        Vec::new()
    }
}

fn is_in_core(name: &str) -> bool {
    MUTANTS.iter().any(|(known, _)| *known == name)
}

/// Looks up a mutant by name.
pub fn named(name: &str) -> Result<&'static str, String> {
    names()
        .into_iter()
        .find(|known| *known == name)
        .ok_or_else(|| format!("no mutant is called {name} in this build"))
}

/// Runs `body` with `mutant` enabled.
pub fn with<T>(mutant: Option<&'static str>, body: impl FnOnce() -> T) -> T {
    #[cfg(feature = "mutants")]
    {
        mosaik_protocol::consensus::mutants::plant(mutant.filter(|name| is_in_core(name)));
        mosaik_state::collections::planted::PLANTED
            .set(mutant.filter(|name| !is_in_core(name)).unwrap_or_default());
    }
    #[cfg(not(feature = "mutants"))]
    assert!(mutant.is_none(), "this build has no mutants");
    body()
}

/// Searches for a run that detects the mutant, and returns a description of its failure.
pub fn hunt(name: &'static str, options: &Options) -> Result<String, Failure> {
    let sound = Options {
        mutant: None,
        ..*options
    };
    let options = Options {
        mutant: Some(name),
        ..*options
    };

    let notices = |run: &dyn Fn(&Options) -> Result<(), Failure>| {
        // The failure counts only if the same run passes without the mutant.
        let failure = campaign::guarded(|| run(&options)).err();
        failure.filter(|_| campaign::guarded(|| run(&sound)).is_ok())
    };
    let search = |flag: &str, runner: Runner, seeds: &mut dyn Iterator<Item = u64>| {
        seeds.take(SEEDS).find_map(|seed| {
            let failure = notices(&|options| runner(seed, options, Trace::hashed()).map(drop))?;
            Some(format!("--{flag} {seed}: {failure}"))
        })
    };
    let scenario_notices = |(name, _): &(&str, &str)| {
        let failure = notices(&|options| scenario::run_named(name, options, Trace::hashed))?;
        Some(format!("--scenario {name}: {failure}"))
    };
    let plain: Runner = |seed, options, trace| Ok(run::run(seed, options, trace)?.acknowledged);
    let mut seeds = 0..;
    let found = match name.split_once('-') {
        _ if requests::PLANTED.contains(&name) => search("request", requests::run, &mut seeds),
        _ if let Some((flag, runner, mut seeds)) = repair::seeds_against(name) => {
            search(flag, runner, &mut seeds)
        }
        Some(("defaults", _)) => search("defaults", defaults::run, &mut seeds),
        Some(("guarded", _)) => search("guarded", guarded::run, &mut seeds),
        Some(("kept", _)) => search("kept", kept::run, &mut seeds),
        // All scenarios together take as long as a few seeds.
        _ => scenario::ALL
            .iter()
            .find_map(scenario_notices)
            .or_else(|| search("seed", plain, &mut seeds)),
    };
    found.ok_or_else(|| Failure::new("every mutant is detected", format!("{name} survived")))
}
