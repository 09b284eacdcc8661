//! Mutation testing: checks that the simulator detects deliberate bugs in the core, the planner and the request path.
//!
//! These bugs, called mutants, are compiled in only with the `mutants` feature.

use {
    crate::{
        campaign, defaults,
        failure::Failure,
        guarded, kept, repair, requests,
        run::{self, Options},
        scenario,
        trace::Trace,
    },
    mosaik_protocol::consensus::mutants::MUTANTS,
};

/// How many seeds [`hunt`] tries.
const SEEDS: u64 = 600;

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

    let seed_notices = |seed: u64| {
        let ran = campaign::guarded(|| run::run(seed, &options, Trace::hashed()).map(drop));
        // The failure counts only if the same run passes without the mutant.
        let noticed = ran.err().filter(|_| {
            campaign::guarded(|| run::run(seed, &sound, Trace::hashed()).map(drop)).is_ok()
        });
        noticed.map(|failure| format!("--seed {seed}: {failure}"))
    };
    let scenario_notices = |name: &str| {
        let ran = campaign::guarded(|| scenario::run_named(name, &options, Trace::hashed));
        let noticed = ran.err().filter(|_| {
            campaign::guarded(|| scenario::run_named(name, &sound, Trace::hashed)).is_ok()
        });
        noticed.map(|failure| format!("--scenario {name}: {failure}"))
    };
    let survived = || Failure::new("every mutant is detected", format!("{name} survived"));
    let family_notices =
        |flag: &str, family: fn(u64, &Options, Trace) -> Result<usize, Failure>, seed: u64| {
            let run = |with| campaign::guarded(|| family(seed, with, Trace::hashed()).map(drop));
            let noticed = run(&options).err().filter(|_| run(&sound).is_ok());
            noticed.map(|failure| format!("--{flag} {seed}: {failure}"))
        };
    if requests::PLANTED.contains(&name) {
        return (0..SEEDS)
            .find_map(|seed| family_notices("request", requests::run, seed))
            .ok_or_else(survived);
    }
    if let Some((flag, seeds)) = repair::seeds_against(name) {
        let family = if flag == "repair" {
            repair::run
        } else {
            repair::placement::run
        };
        return seeds
            .take(SEEDS as usize)
            .find_map(|seed| family_notices(flag, family, seed))
            .ok_or_else(survived);
    }
    if let Some((flag @ ("defaults" | "guarded" | "kept"), _)) = name.split_once('-') {
        let family = match flag {
            "defaults" => defaults::run,
            "guarded" => guarded::run,
            _ => kept::run,
        };
        return (0..SEEDS)
            .find_map(|seed| family_notices(flag, family, seed))
            .ok_or_else(survived);
    }
    // All scenarios together take as long as a few seeds.
    scenario::ALL
        .iter()
        .find_map(|(name, _)| scenario_notices(name))
        .or_else(|| (0..SEEDS).find_map(seed_notices))
        .ok_or_else(survived)
}
