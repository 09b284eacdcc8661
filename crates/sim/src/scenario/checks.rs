//! The assertions that scenarios can use.

use {
    super::{pattern::Holes, stage::Stage},
    crate::{
        chronicle::written_membership, finale, invariants::node_name, node::Node, world::Ended,
    },
    mosaik_protocol::consensus::{Core, Event, Membership},
};

/// An assertion: its wording in a scenario, with placeholders, and the function that checks it.
pub(super) type Check = (&'static str, fn(&Stage, &Holes) -> Result<(), String>);

/// Checks the list of the nodes that consider themselves leader.
fn leaders(stage: &Stage, holds: impl Fn(&[usize]) -> bool) -> Result<(), String> {
    let leaders = stage.world.select(Node::leads);
    holds(&leaders).ok_or_else(|| {
        let names: Vec<char> = leaders.into_iter().map(node_name).collect();
        format!("leaders are {names:?}")
    })
}

/// Returns the membership of the leader with the highest term.
fn membership(stage: &Stage) -> Result<&Membership, &'static str> {
    let leaders = stage.world.nodes.iter().filter(|node| node.leads());
    let leader = leaders.max_by_key(|node| node.view.term);
    let members = leader.and_then(|leader| written_membership(leader.disk.written()));
    members.ok_or("nobody leads")
}

fn votes(stage: &Stage, node: usize) -> Result<bool, String> {
    let members = membership(stage)?;
    let peer = stage.world.nodes[node].config.peer;
    Ok(members.voters().iter().any(|voter| voter.peer == peer))
}

fn has_told(stage: &Stage, holes: &Holes, wanted: fn(&Event) -> bool) -> bool {
    let mut told = stage.world.told.iter();
    told.any(|(node, event)| *node == holes.node(0) && wanted(event))
}

fn all_cores(stage: &Stage, holes: &Holes, holds: impl Fn(&Core) -> bool) -> Result<(), String> {
    holes.nodes[0].iter().try_for_each(|node| {
        let core = stage.world.nodes[*node].core.as_ref();
        core.is_some_and(&holds)
            .ok_or_else(|| format!("this is not true of {}", node_name(*node)))
    })
}

/// Checks whether "the write" or "the read" has succeeded.
fn has_succeeded(stage: &Stage, expected: bool) -> Result<(), String> {
    let outcome = stage.asked.and_then(|asked| stage.world.outcome(asked));
    let has_succeeded = matches!(outcome, Some(Ended::Answered(_)));
    (has_succeeded == expected).ok_or_else(|| format!("the outcome is {outcome:?}"))
}

pub(super) const CHECKS: &[Check] = &[
    ("{node} leads", |stage, holes| {
        leaders(stage, |all| all.contains(&holes.node(0)))
    }),
    ("{node} does not lead", |stage, holes| {
        leaders(stage, |all| !all.contains(&holes.node(0)))
    }),
    ("one of {nodes} leads", |stage, holes| {
        leaders(stage, |all| {
            holes.nodes[0].iter().any(|id| all.contains(id))
        })
    }),
    ("none of {nodes} leads", |stage, holes| {
        leaders(stage, |all| {
            !holes.nodes[0].iter().any(|id| all.contains(id))
        })
    }),
    ("{nodes} report|reports a stall", |stage, holes| {
        let mut cores = holes.nodes[0]
            .iter()
            .map(|node| stage.world.nodes[*node].core.as_ref());
        let told = cores.all(|core| {
            core.and_then(|core| core.stall()).is_some_and(|stall| {
                !stall.missing.is_empty()
                    || stall.generations.is_some()
                    || stall.silent_holder.is_some()
            })
        });
        told.ok_or_else(|| "no stall cause is reported".to_owned())
    }),
    ("{node} reports a conflict", |stage, holes| {
        let has = has_told(stage, holes, |event| {
            matches!(event, Event::Conflict { .. })
        });
        has.ok_or_else(|| "no conflict is reported".to_owned())
    }),
    ("{node} has lost a merge", |stage, holes| {
        let has = has_told(stage, holes, |event| matches!(event, Event::Merged { .. }));
        has.ok_or_else(|| "no merge is reported".to_owned())
    }),
    ("{node} has lost no merge", |stage, holes| {
        let has = has_told(stage, holes, |event| matches!(event, Event::Merged { .. }));
        (!has).ok_or_else(|| "a merge is reported".to_owned())
    }),
    ("{nodes} abstain|abstains", |stage, holes| {
        all_cores(stage, holes, |core| core.abstains_for().is_some())
    }),
    ("{nodes} take|takes part", |stage, holes| {
        all_cores(stage, holes, |core| core.abstains_for().is_none())
    }),
    ("{nodes} report|reports a fork", |stage, holes| {
        all_cores(stage, holes, |core| core.forked_from().is_some())
    }),
    ("{nodes} report|reports no fork", |stage, holes| {
        all_cores(stage, holes, |core| core.forked_from().is_none())
    }),
    ("{nodes} report|reports a stuck store", |stage, holes| {
        all_cores(stage, holes, Core::is_store_stuck)
    }),
    (
        "{nodes} name|names {number} stuck voter|voters",
        |stage, holes| {
            all_cores(stage, holes, |core| {
                core.stuck_voters().len() as u64 == holes.numbers[0]
            })
        },
    ),
    ("{nodes} can lose {number}", |stage, holes| {
        all_cores(stage, holes, |core| {
            core.status()
                .strength
                .is_some_and(|it| u64::from(it.spare) == holes.numbers[0])
        })
    }),
    ("nobody leads", |stage, _| {
        leaders(stage, <[usize]>::is_empty)
    }),
    ("there is|are {number} lineage|lineages", |stage, holes| {
        let lineages = stage.world.living_lineages();
        let fresh = stage
            .world
            .nodes
            .iter()
            .any(|node| node.is_up() && node.view.lineage.is_none());
        let wanted = holes.numbers[0];
        // When one lineage is expected, every running node must have joined it, unless a partition
        // or a message filter could be keeping the node out.
        let settled = wanted != 1 || !fresh || !stage.world.filters.is_empty();
        (lineages.len() as u64 == wanted && (settled || stage.divided))
            .ok_or_else(|| format!("lineages are {lineages:?}, a node has none: {fresh}"))
    }),
    ("{nodes} agree|agrees", |stage, holes| {
        let stay = finale::members(&stage.world);
        let mut nodes = holes.nodes[0].clone();
        nodes.retain(|node| stay.contains(node));
        stage.world.agreement(&nodes, false)
    }),
    ("the group has {number} voter|voters", |stage, holes| {
        let voters = membership(stage)?.voters().len();
        (voters as u64 == holes.numbers[0]).ok_or_else(|| format!("there are {voters} voters"))
    }),
    ("{node} belongs to nothing", |stage, holes| {
        let lineage = stage.world.nodes[holes.node(0)].view.lineage;
        lineage
            .is_none()
            .ok_or_else(|| format!("the node is in lineage {lineage}"))
    }),
    ("{node} votes", |stage, holes| {
        votes(stage, holes.node(0))?.ok_or_else(|| "the node does not vote".to_owned())
    }),
    ("{node} does not vote", |stage, holes| {
        (!votes(stage, holes.node(0))?).ok_or_else(|| "the node votes".to_owned())
    }),
    ("{node} has kept its place", |stage, holes| {
        let (node, members) = (holes.node(0), membership(stage)?);
        let (was, is) = (stage.lives[node], stage.world.nodes[node].member);
        (was == is && members.is_voter(&is)).ok_or_else(|| {
            format!(
                "the member was {was} and is {is}; voters: {:?}",
                members.voters()
            )
        })
    }),
    ("{node} holds {number} in {key}", |stage, holes| {
        let held = stage.world.nodes[holes.node(0)].machine.read(holes.keys[0]);
        (held == holes.numbers[0]).ok_or_else(|| format!("the value is {held}"))
    }),
    (
        "{nodes} has|have applied {number} command|commands",
        |stage, holes| {
            let counts: Vec<u64> = holes.nodes[0]
                .iter()
                .map(|node| stage.world.nodes[*node].machine.commands)
                .collect();
            let are_right = counts.iter().all(|count| *count == holes.numbers[0]);
            are_right.ok_or_else(|| format!("{counts:?}"))
        },
    ),
    ("the term is unchanged", |stage, _| {
        (stage.term() == stage.remembered).ok_or_else(|| format!("the term is {}", stage.term()))
    }),
    ("the term has grown", |stage, _| {
        (stage.term() > stage.remembered).ok_or_else(|| format!("the term is {}", stage.term()))
    }),
    ("the write|read hangs", |stage, _| {
        has_succeeded(stage, false)
    }),
    ("the write|read succeeds", |stage, _| {
        has_succeeded(stage, true)
    }),
];
