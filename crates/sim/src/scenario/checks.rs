//! The assertions that scenarios can use.

use {
    super::{pattern::Holes, stage::Stage},
    crate::{chronicle::memberships, finale, invariants::node_name, world::Ended},
    mosaik_protocol::consensus::{Core, Event, LogIndex, Membership},
};

/// An assertion: its wording in a scenario, with placeholders, and the function that checks it.
pub(super) type Check = (&'static str, fn(&Stage, &Holes) -> Result<(), String>);

fn require(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise()) }
}

fn leaders(stage: &Stage) -> Vec<usize> {
    stage
        .world
        .nodes
        .iter()
        .filter(|node| node.leads())
        .map(|node| node.id)
        .collect()
}

fn describe_leaders(stage: &Stage) -> String {
    let names: Vec<char> = leaders(stage).into_iter().map(node_name).collect();
    format!("leaders are {names:?}")
}

/// Returns the membership of the leader with the highest term.
fn membership(stage: &Stage) -> Option<&Membership> {
    let leaders = stage.world.nodes.iter().filter(|node| node.leads());
    let leader = leaders.max_by_key(|node| node.subject().term)?;
    memberships(leader.disk.written(), LogIndex(u64::MAX))
        .into_iter()
        .next()
}

fn voters(stage: &Stage) -> Result<usize, String> {
    membership(stage)
        .map(|members| members.voters().len())
        .ok_or_else(|| "nobody leads".to_owned())
}

fn votes(stage: &Stage, node: usize) -> Result<bool, String> {
    let members = membership(stage).ok_or("nobody leads")?;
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
        require(core.is_some_and(&holds), || {
            format!("this is not true of {}", node_name(*node))
        })
    })
}

fn last_ended(stage: &Stage) -> Option<Ended> {
    let asked = stage.asked?;
    stage
        .ended
        .iter()
        .find(|(id, _)| *id == asked)
        .map(|(_, ended)| *ended)
}

fn succeeded(stage: &Stage) -> bool {
    matches!(last_ended(stage), Some(Ended::Answered(_)))
}

pub(super) const CHECKS: &[Check] = &[
    ("{node} leads", |stage, holes| {
        require(leaders(stage).contains(&holes.node(0)), || {
            describe_leaders(stage)
        })
    }),
    ("{node} does not lead", |stage, holes| {
        require(!leaders(stage).contains(&holes.node(0)), || {
            describe_leaders(stage)
        })
    }),
    ("one of {nodes} leads", |stage, holes| {
        let one = leaders(stage)
            .iter()
            .any(|leader| holes.nodes[0].contains(leader));
        require(one, || describe_leaders(stage))
    }),
    ("none of {nodes} leads", |stage, holes| {
        let none = !leaders(stage)
            .iter()
            .any(|leader| holes.nodes[0].contains(leader));
        require(none, || describe_leaders(stage))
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
        require(told, || "no stall cause is reported".to_owned())
    }),
    ("{node} reports a conflict", |stage, holes| {
        let has = has_told(stage, holes, |event| {
            matches!(event, Event::Conflict { .. })
        });
        require(has, || "no conflict is reported".to_owned())
    }),
    ("{node} has lost a merge", |stage, holes| {
        let has = has_told(stage, holes, |event| matches!(event, Event::Merged { .. }));
        require(has, || "no merge is reported".to_owned())
    }),
    ("{node} has lost no merge", |stage, holes| {
        let has = has_told(stage, holes, |event| matches!(event, Event::Merged { .. }));
        require(!has, || "a merge is reported".to_owned())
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
        require(leaders(stage).is_empty(), || describe_leaders(stage))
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
        require(
            lineages.len() as u64 == wanted && (settled || stage.divided),
            || format!("lineages are {lineages:?}, a node has none: {fresh}"),
        )
    }),
    ("{nodes} agree|agrees", |stage, holes| {
        let stay = finale::members(&stage.world);
        let nodes: Vec<usize> = holes.nodes[0]
            .iter()
            .copied()
            .filter(|node| stay.contains(node))
            .collect();
        stage.world.agreement(&nodes, false)
    }),
    ("the group has {number} voter|voters", |stage, holes| {
        let voters = voters(stage)?;
        require(voters as u64 == holes.numbers[0], || {
            format!("there are {voters} voters")
        })
    }),
    ("{node} belongs to nothing", |stage, holes| {
        let lineage = stage.world.nodes[holes.node(0)].view.lineage;
        require(lineage.is_none(), || {
            format!("the node is in lineage {lineage}")
        })
    }),
    ("{node} votes", |stage, holes| {
        require(votes(stage, holes.node(0))?, || {
            "the node does not vote".to_owned()
        })
    }),
    ("{node} does not vote", |stage, holes| {
        require(!votes(stage, holes.node(0))?, || {
            "the node votes".to_owned()
        })
    }),
    ("{node} has kept its place", |stage, holes| {
        let (node, members) = (holes.node(0), membership(stage).ok_or("nobody leads")?);
        let (was, is) = (stage.lives[node], stage.world.nodes[node].member);
        require(was == is && members.is_voter(&is), || {
            format!(
                "the member was {was} and is {is}; voters: {:?}",
                members.voters()
            )
        })
    }),
    ("{node} holds {number} in {key}", |stage, holes| {
        let held = stage.world.nodes[holes.node(0)].machine.read(holes.keys[0]);
        require(held == holes.numbers[0], || format!("the value is {held}"))
    }),
    (
        "{nodes} has|have applied {number} command|commands",
        |stage, holes| {
            let counts: Vec<u64> = holes.nodes[0]
                .iter()
                .map(|node| stage.world.nodes[*node].machine.commands)
                .collect();
            require(
                counts.iter().all(|count| *count == holes.numbers[0]),
                || format!("{counts:?}"),
            )
        },
    ),
    ("the term is unchanged", |stage, _| {
        require(stage.term() == stage.remembered, || {
            format!("the term is {}", stage.term())
        })
    }),
    ("the term has grown", |stage, _| {
        require(stage.term() > stage.remembered, || {
            format!("the term is {}", stage.term())
        })
    }),
    ("the write|read hangs", |stage, _| {
        require(!succeeded(stage), || {
            format!("the outcome is {:?}", last_ended(stage))
        })
    }),
    ("the write|read succeeds", |stage, _| {
        require(succeeded(stage), || {
            format!("the outcome is {:?}", last_ended(stage))
        })
    }),
];
