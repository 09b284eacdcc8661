//! One situation for each rule of placement that no plot of the simulator isolates.

use {
    super::{
        fleet::{Fleet, MIB, log},
        id,
    },
    crate::{
        cluster::{
            grants::Target,
            placement::{Change, MAX_SERVERS, Move},
            planner::{Decision, Holding, REPLACE_AFTER, fingerprint},
            registry::Command,
            roster::{Amendment, Step},
        },
        collections::planted::PLANTED,
    },
    mosaik_primitives::Digest,
    std::collections::BTreeSet,
};

const MISSED: u64 = REPLACE_AFTER + 2_000;

/// Returns a cluster at rest, with twelve units.
fn spread(servers: u8) -> Fleet {
    let mut fleet = Fleet::of(servers);
    for number in 0..12 {
        fleet.add_collection(&format!("c{number}"), 100 * MIB);
    }
    fleet.wait(2 * MISSED);
    fleet.rest();
    fleet
}

fn check(fault: &'static str, holds: impl Fn(Fleet) -> bool) {
    PLANTED.set("");
    assert!(holds(spread(6)), "without {fault}");
    let fleet = spread(6);
    PLANTED.set(fault);
    assert!(!holds(fleet), "{fault} survived");
    PLANTED.set("");
}

fn moves(fleet: &Fleet) -> Vec<Move> {
    match fleet.change() {
        Some(Change::Assign(moves)) => moves,
        _ => Vec::new(),
    }
}

fn holdings(fleet: &mut Fleet) -> impl Iterator<Item = &mut Holding> {
    fleet
        .inventory
        .values_mut()
        .flat_map(|own| own.values_mut())
}

fn retire(fleet: &mut Fleet, server: u8) {
    fleet.apply(Command::Roster(Amendment::Retire(id(server))));
}

#[test]
fn different_sets_of_regular_ids_have_different_fingerprints() {
    assert_ne!(fingerprint(&[id(0), id(3)]), fingerprint(&[id(1), id(2)]));
    assert_eq!(fingerprint(&[id(0), id(3)]), fingerprint(&[id(3), id(0)]));
}

#[test]
fn a_copy_is_surplus_only_if_every_holder_continues_it() {
    let mut fleet = spread(6);
    let unit = fleet.state.placement.units.values().next().unwrap().clone();
    let is_surplus = |fleet: &Fleet, root, term| {
        let own = Holding {
            root,
            term,
            ..Holding::default()
        };
        own.is_surplus(&fleet.inventory, &unit.groups[0], &unit.holders)
    };
    assert!(is_surplus(&fleet, 1, 1) && is_surplus(&fleet, 0, 0));
    assert!(!is_surplus(&fleet, 2, 1) && !is_surplus(&fleet, 1, 2));
    fleet.kill(&unit.holders[2]);
    assert!(!is_surplus(&fleet, 1, 1));
}

#[test]
fn a_full_cluster_repairs_its_groups_after_a_spare_has_been_listed() {
    let mut fleet = spread(MAX_SERVERS as u8 + 1);
    assert_eq!(fleet.state.placement.servers.len(), MAX_SERVERS);
    let (old, new) = (id(0), id(MAX_SERVERS as u8));
    fleet.kill(&old);
    fleet.take(Step::Replace { old, new });
    fleet.wait(MISSED);
    fleet.rest();
    let servers = &fleet.state.placement.servers;
    assert!(servers.contains_key(&new) && !servers.contains_key(&old));
}

#[test]
fn a_server_that_only_the_leader_reaches_is_dismissed_once() {
    let mut fleet = spread(6);
    for voter in [1, 2] {
        fleet
            .report(&id(voter))
            .reaches
            .retain(|other| *other != id(5));
    }
    fleet.wait(MISSED);
    fleet.rest();
    assert!(!fleet.state.is_in_service(&id(5)));
}

#[test]
fn a_retired_server_is_dismissed_only_when_its_groups_have_left() {
    for lags in [false, true] {
        check("dismisses-early", |mut fleet| {
            retire(&mut fleet, 5);
            fleet.take(Step::Place(fleet.change().unwrap()));
            let placed = &mut fleet.report(&id(5)).placed;
            (placed.groups, placed.surplus) = if lags { (6, 0) } else { (0, 6) };
            fleet.change() != Some(Change::Dismiss(id(5)))
        });
    }
}

#[test]
fn a_group_without_a_leader_keeps_its_holders() {
    check("moves-leaderless", |mut fleet| {
        fleet.kill(&id(5));
        fleet.wait(MISSED);
        holdings(&mut fleet).for_each(|copy| copy.leads = false);
        moves(&fleet).is_empty()
    });
}

#[test]
fn nothing_is_balanced_while_a_holder_is_silent() {
    check("balances-during-faults", |mut fleet| {
        fleet.start(6);
        fleet.take(Step::Place(fleet.change().unwrap()));
        fleet.settle();
        fleet.kill(&id(5));
        fleet.wait(10_000);
        moves(&fleet).is_empty()
    });
}

#[test]
fn a_unit_moves_only_to_a_server_with_room() {
    check("ignores-room", |mut fleet| {
        retire(&mut fleet, 5);
        fleet
            .reports
            .values_mut()
            .for_each(|report| report.free_bytes = Some(110 * MIB));
        moves(&fleet).is_empty() && matches!(fleet.plan().decision, Decision::Waiting(_))
    });
}

#[test]
fn full_servers_are_not_said_to_be_absent() {
    let mut fleet = spread(6);
    for report in fleet.reports.values_mut() {
        report.is_full = true;
    }
    fleet.wait(MISSED);
    let problems = fleet.plan().problems;
    assert!(!problems.is_empty() && problems.iter().all(|text| text.contains("has the room")));
}

#[test]
fn the_copies_that_a_server_has_take_none_of_its_room() {
    let mut fleet = spread(4);
    fleet.kill(&id(3));
    fleet.wait(MISSED);
    fleet.settle();
    holdings(&mut fleet).for_each(|copy| copy.settled_on = None);
    fleet
        .reports
        .values_mut()
        .for_each(|report| report.free_bytes = Some(350 * MIB));
    assert_eq!(moves(&fleet).len(), 9);
}

#[test]
fn a_full_server_hands_over_one_unit_at_a_time_although_its_copies_are_behind() {
    let mut fleet = spread(6);
    fleet.report(&id(5)).is_full = true;
    fleet.wait(MISSED);
    for copy in fleet.inventory.get_mut(&id(5)).unwrap().values_mut() {
        copy.settled_on = None;
    }
    let first = moves(&fleet);
    assert_eq!(first.len(), 1);
    let before = fleet.inventory[&id(5)].clone();
    fleet.take(Step::Place(Change::Assign(first)));
    fleet.settle();
    let after = fleet.inventory.insert(id(5), before).unwrap();
    assert!(
        moves(&fleet)
            .iter()
            .all(|step| step.to.contains(&id(5)) == step.from.contains(&id(5)))
    );
    fleet.inventory.insert(id(5), after);
    assert_eq!(moves(&fleet).len(), 1);
}

#[test]
fn both_logs_of_a_split_get_the_same_successor() {
    let mut fleet = spread(6);
    fleet.add_topic("t", 10 * MIB);
    fleet.take(Step::Place(Change::Split {
        log: log(0),
        new: log(1),
    }));
    fleet.settle();
    retire(&mut fleet, 0);
    fleet.take(Step::Place(fleet.change().unwrap()));
    let holders = [0, 1].map(|number| fleet.state.holders(&log(number)));
    assert!(holders[0] == holders[1] && !holders[0].contains(&id(0)));
}

#[test]
fn an_election_is_no_problem_and_a_lost_majority_names_its_objects() {
    let mut fleet = spread(4);
    fleet.kill(&id(3));
    assert!(fleet.plan().problems.is_empty());
    holdings(&mut fleet).for_each(|copy| copy.leads = false);
    assert!(fleet.plan().problems.is_empty());
    fleet.kill(&id(2));
    let problems = fleet.plan().problems;
    assert_eq!(problems.len(), 1);
    assert!(
        ["\"c", "no majority", "s2", "s3"]
            .iter()
            .all(|part| problems[0].contains(part))
    );
}

#[test]
fn a_stopping_server_waits_only_if_a_group_would_lose_its_majority() {
    check("never-hands-over", |mut fleet| {
        fleet.report(&id(5)).is_stopping = true;
        let is_calm = moves(&fleet).is_empty() && !fleet.view().is_handing_over(&id(5));
        for server in [3, 4] {
            fleet.report(&id(server)).is_stopping = true;
        }
        is_calm && !moves(&fleet).is_empty()
    });
}

#[test]
fn no_new_server_is_ready_while_an_unlisted_holder_is_silent() {
    check("ready-before-missed", |mut fleet| {
        fleet.start(6);
        fleet.wait(4_000);
        assert_eq!(fleet.view().check_first_readiness(&id(6)), Ok(()));
        fleet.kill(&id(5));
        fleet.view().check_first_readiness(&id(6)).is_err()
    });
}

#[test]
fn no_new_server_is_ready_just_after_a_step_or_while_any_holder_is_behind() {
    let mut fleet = spread(6);
    fleet.start(6);
    fleet.take(Step::Place(fleet.change().unwrap()));
    let is_ready = |fleet: &Fleet| fleet.view().check_first_readiness(&id(6)).is_ok();
    assert!(!is_ready(&fleet));
    fleet.wait(4_000);
    assert!(is_ready(&fleet));
    fleet.report(&id(5)).placed.behind = 1;
    assert!(!is_ready(&fleet));
}

#[test]
fn a_single_spare_is_admitted_although_some_of_its_answers_are_lost() {
    let mut fleet = Fleet::of(4);
    fleet.add_collection("c", MIB);
    for _ in 0..4 {
        let report = fleet.reports.remove(&id(3)).unwrap();
        fleet.wait(1);
        fleet.reports.insert(id(3), report);
        assert_eq!(fleet.change(), None);
        fleet.wait(16_000);
    }
    assert!(matches!(fleet.change(), Some(Change::Admit(_))));
}

#[test]
fn new_units_get_the_tag_different_locations_and_the_fewest_groups() {
    let mut fleet = spread(6);
    for server in 0..9 {
        if server >= 6 {
            fleet.start(server);
        }
        let report = fleet.report(&id(server));
        report.location = format!("zone-{}", server % 3);
        report
            .tags
            .extend((server < 4).then(|| Digest::from("ssd")));
    }
    fleet.take(Step::Place(fleet.change().unwrap()));
    let rule = Amendment::RequireTag("fast*".to_owned(), Some("ssd".to_owned()));
    fleet.apply(Command::Roster(rule));
    fleet.kill(&id(0));
    let chosen =
        |name| BTreeSet::from_iter(fleet.view().choose_holders(&Target::topic(name), false));
    assert_eq!(chosen("slow"), [6, 7, 8].map(id).into());
    assert_eq!(chosen("fast"), [1, 2, 3].map(id).into());
}

/// Returns six servers at rest, of which the first `tagged` have the tag that all units require.
fn with_tag_on(tagged: u8) -> Fleet {
    let mut fleet = spread(6);
    for server in 0..tagged {
        fleet.report(&id(server)).tags.insert(Digest::from("ssd"));
    }
    let rule = Amendment::RequireTag("c*".to_owned(), Some("ssd".to_owned()));
    fleet.apply(Command::Roster(rule));
    fleet.rest();
    fleet
}

fn is_holder(fleet: &Fleet, server: u8) -> bool {
    let mut units = fleet.state.placement.units.values();
    units.any(|unit| unit.holders.contains(&id(server)))
}

#[test]
fn a_scarce_tag_costs_no_copy_and_holds_up_no_retirement() {
    let losses: [fn(&mut Fleet); 2] = [|fleet| fleet.kill(&id(2)), |fleet| retire(fleet, 2)];
    for (tagged, lose) in (0..=3).flat_map(|tagged| losses.map(|lose| (tagged, lose))) {
        let mut fleet = with_tag_on(tagged);
        lose(&mut fleet);
        fleet.wait(MISSED);
        fleet.rest();
        assert!(!is_holder(&fleet, 2), "{tagged} servers have the tag");
        let problems = fleet.plan().problems.concat();
        assert!(problems.contains("the tag \"ssd\""), "{problems}");
    }
}

#[test]
fn tagged_servers_without_room_are_a_problem() {
    let mut fleet = with_tag_on(2);
    let report = fleet.report(&id(5));
    report.tags.insert(Digest::from("ssd"));
    report.free_bytes = Some(MIB);
    let problems = fleet.plan().problems.concat();
    assert!(problems.contains("tag has the room"), "{problems}");
}
