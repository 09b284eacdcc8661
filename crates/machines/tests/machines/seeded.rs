//! Runs a correct machine through the simulation. `MOSAIK_MACHINE_SEEDS=a..b` chooses the seeds.

use {
    crate::chain::{Old, v1, v2},
    core::{ops::Range, time::Duration},
    mosaik_machines::simulation::{Failure, Simulation},
    std::time::Instant,
};

pub(crate) fn seeds() -> Range<u64> {
    std::env::var("MOSAIK_MACHINE_SEEDS").map_or(0..8, |text| {
        let (from, to) = text.split_once("..").expect("seeds look like 0..100");
        from.parse().unwrap()..to.parse().unwrap()
    })
}

/// Activates version 2, and then drops version 1.
pub(crate) fn whole_life() -> Simulation<Old> {
    v1::simulation()
        .upgrade_to(v2::simulation::<2, 1>())
        .upgrade_to(v2::simulation::<2, 2>())
}

#[test]
fn every_promise_holds_through_faults_and_upgrades() -> Result<(), Failure> {
    let began = Instant::now();
    let report = whole_life().run_seeds(seeds())?;
    println!("{:?}: {report:#?}", began.elapsed());
    assert_eq!(report.activations, seeds().end - seeds().start);
    assert!(report.commands > 0 && report.leader_commands > 0 && report.loaded_snapshots > 0);
    assert_eq!(report.outputs, report.leader_commands);
    Ok(())
}

#[test]
fn a_seed_repeats_its_run() {
    let simulation = v1::simulation().with_duration(Duration::from_secs(5));
    assert_eq!(simulation.run(1).unwrap(), simulation.run(1).unwrap());
}

#[test]
fn without_faults_one_leader_seals_every_block() -> Result<(), Failure> {
    let simulation = v1::simulation().without_faults().with_rate(50);
    let began = Instant::now();
    let report = simulation.run(0)?;
    println!("{:?}: {report:#?}", began.elapsed());
    assert_eq!((report.terms, report.faults, report.task_errors), (1, 0, 0));
    assert_eq!(
        (report.refused_commands, report.unconfirmed_commands),
        (0, 0)
    );
    assert!((95..105).contains(&report.outputs) && (900..1_100).contains(&report.commands));
    Ok(())
}

#[test]
fn a_machine_without_commands_or_tasks_passes() -> Result<(), Failure> {
    Simulation::<Old>::new().run(0).map(drop)
}
