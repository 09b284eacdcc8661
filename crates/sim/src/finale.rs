//! The last phase of a run: heals all faults, then checks that the group converges, serves requests
//! at every node, and has kept every acknowledged command.

use {
    crate::{
        failure::Failure,
        invariants::{self, node_name},
        queue::{MILLI, Nanos, SECOND},
        world::{Ended, Halt, World},
    },
    mosaik_protocol::consensus::{Lineage, MergePolicy},
    std::collections::BTreeSet,
};

/// The virtual time within which the group must make progress after healing.
pub const RECOVERY: Nanos = 60 * SECOND;

const PROGRESS: &str = "progress after the faults";

/// Heals all faults and runs the final checks. Returns `Ok(false)` if the group did not converge
/// but had lost a majority, which is not a violation.
pub fn play(world: &mut World) -> Result<bool, Failure> {
    // All nodes have the same policy.
    let policy = world.nodes[0].config.merge;
    world.mend()?;
    match converge(world, policy) {
        Err(failure)
            if failure.what == PROGRESS
                && (world.lost_a_majority() || world.abstains_for_good()) =>
        {
            if !world.has_silent_loss {
                world.linearizable()?;
            }
            Ok(false)
        }
        ended => ended.map(|()| true),
    }
}

fn converge(world: &mut World, policy: MergePolicy) -> Result<(), Failure> {
    let until = world.now() + RECOVERY;
    let apart = policy == MergePolicy::Refuse;
    let agrees = |world: &World| world.agreement(&members(world), apart);
    until_holds(world, until, PROGRESS, agrees)?;
    for node in members(world) {
        ask(world, node, until)?;
    }
    until_holds(world, until, PROGRESS, agrees)?;
    if world.has_silent_loss {
        // Commands may be lost, but the members agree on which.
        return Ok(());
    }
    look_back(world, policy)
}

/// Returns the nodes that are up and not leaving.
pub fn members(world: &World) -> Vec<usize> {
    world.select(|node| node.is_up() && !node.leaving)
}

/// Describes the status of each of the [`members`], one per line.
pub(crate) fn describe_members(world: &World) -> String {
    let describe = |id: usize| format!("{}: {:?}", node_name(id), world.nodes[id].view);
    let views: Vec<_> = members(world).into_iter().map(describe).collect();
    views.join("\n")
}

/// Runs the simulation for `time`, ignoring alarms.
pub fn pass(world: &mut World, time: Nanos) -> Result<(), Failure> {
    let until = world.now() + time;
    while world.go_on(until)? != Halt::Time {}
    Ok(())
}

/// Runs the simulation until `holds` succeeds. Fails at the deadline `until`.
pub fn until_holds(
    world: &mut World,
    until: Nanos,
    what: &'static str,
    holds: impl Fn(&World) -> Result<(), String>,
) -> Result<(), Failure> {
    loop {
        let Err(why) = holds(world) else {
            return Ok(());
        };
        if world.now() >= until {
            return Err(world.failure(what, why));
        }
        pass(world, 50 * MILLI)?;
    }
}

/// Requires a write and a read at `node` to succeed before `until`. Retries failures, because an
/// election may still be in progress.
fn ask(world: &mut World, node: usize, until: Nanos) -> Result<(), Failure> {
    for read in [false, true] {
        loop {
            if !world.nodes[node].is_up() {
                return Ok(());
            }
            let operation = if read {
                world.read(node, 0, None)?
            } else {
                // Use unique values, so that the checker can distinguish the writes.
                let value = 1_000_000 + world.number();
                world.swap(node, 0, value)?
            };
            while world.outcome(operation).is_none() && world.now() < until {
                pass(world, 20 * MILLI)?;
            }
            let ended = world.outcome(operation);
            world.ended.clear();
            if matches!(ended, Some(Ended::Answered(_))) {
                break;
            }
            if world.now() >= until {
                let what = if read { "read" } else { "write" };
                let facts = format!("a {what} at {} returned {ended:?}", node_name(node));
                return Err(world.failure(PROGRESS, facts));
            }
            pass(world, 50 * MILLI)?;
        }
    }
    Ok(())
}

/// Checks that no acknowledged command is missing and that the history is linearizable.
pub fn look_back(world: &World, policy: MergePolicy) -> Result<(), Failure> {
    let survivors: BTreeSet<Lineage> = members(world)
        .into_iter()
        .map(|node| world.nodes[node].lineage)
        .collect();
    let held = |survivors: &BTreeSet<Lineage>, wanted: &dyn Fn(Lineage) -> bool| {
        let tags = world.acknowledged.iter().filter(|(_, by)| wanted(**by));
        let missing = invariants::missing(&world.chronicle, survivors, tags.map(|(tag, _)| *tag));
        if missing.is_empty() {
            return Ok(());
        }
        let facts = format!("{missing:?} are not in {survivors:?}");
        Err(world.failure("no acknowledged command missing", facts))
    };
    if policy == MergePolicy::Resubmit && world.dropped == 0 {
        // Include leaving nodes, which may hold the only copy of a command not yet resubmitted.
        let up = world.nodes.iter().filter(|node| node.is_up());
        held(&up.map(|node| node.lineage).collect(), &|_| true)?;
    }
    for survivor in &survivors {
        held(&BTreeSet::from([*survivor]), &|by| by == *survivor)?;
    }
    world.linearizable()
}
