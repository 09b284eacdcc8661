//! Histories in which members differ.

use {
    crate::{
        chain::{Greedy, MISTAKE, Mistake, New, Old},
        group::{Group, build, deposit},
    },
    mosaik_machines::Stopped,
};

fn diverged_at(group: &mut Group, member: usize) -> u64 {
    match group.stopped(member) {
        Some(Stopped::Diverged { index, .. }) => index,
        other => panic!("member {member} has not diverged: {other:?}"),
    }
}

#[test]
pub(crate) fn a_majority_with_a_changed_rule_stops_and_the_last_correct_member_does_not() {
    let mut group = Group::launched();
    for member in [1, 2] {
        group.restart::<Greedy>(member);
        diverged_at(&mut group, member);
        assert!(group.replica(member).save(&mut Vec::new()).is_err());
    }
    assert_eq!(group.query(0, 1), Ok(10));
    group.restart::<Old>(1);
    assert_eq!(group.query(1, 1), Ok(10));
}

#[test]
pub(crate) fn a_replaying_member_serves_nothing_before_it_has_matched_the_records() {
    let mut group = Group::launched();
    group.start(1, build::<Greedy>(), None, None);
    while group.step(1).is_some() {
        assert!(group.query(1, 1).is_err() && group.replica(1).outputs(0).is_err());
    }
}

#[test]
pub(crate) fn a_faulty_leader_that_votes_first_stops_only_itself() {
    let mut group = Group::launched();
    group.restart_from::<Greedy>(0, &group.save(0));
    assert_eq!(group.execute(&deposit(10)), Ok(19));
    group.now *= 2;
    assert!(
        group.do_duties(0) && group.do_duties(0),
        "it marks and votes"
    );
    group.settle();
    diverged_at(&mut group, 0);
    assert!((1..3).all(|member| group.query(member, 1) == Ok(20)));
}

#[test]
pub(crate) fn members_neither_serve_nor_save_while_no_majority_agrees() {
    let mut group = Group::launched();
    group.restart_from::<Greedy>(1, &group.save(1));
    group.connect(2, false);
    group.execute(&deposit(10)).unwrap();
    group.settle();
    for member in [0, 1] {
        assert!(!group.serves(member) && group.stopped(member).is_none());
        assert!(group.replica(member).save(&mut Vec::new()).is_err());
    }
    group.connect(2, true);
    group.settle();
    diverged_at(&mut group, 1);
    assert_eq!((group.query(0, 1), group.query(2, 1)), (Ok(20), Ok(20)));
}

#[test]
fn a_difference_in_the_state_alone_stops_its_member() {
    let mut group = Group::launched();
    group.restart::<New>(1);
    MISTAKE.set(Some(Mistake::ChangesOnlyTheState));
    group.execute(&deposit(10)).unwrap();
    MISTAKE.set(None);
    group.settle();
    assert!(matches!(
        group.stopped(1),
        Some(Stopped::Diverged {
            what: "its state",
            ..
        })
    ));
    assert!(group.serves(0) && group.serves(2));
}

#[test]
fn the_operator_overrules_the_named_record_but_no_later_difference() {
    let mut group = Group::launched();
    group.restart::<Greedy>(1);
    let index = diverged_at(&mut group, 1);
    group.start(1, build::<Greedy>(), None, Some(index + 100));
    group.settle();
    assert_eq!(diverged_at(&mut group, 1), index);

    for member in 0..3 {
        group.start(member, build::<Greedy>(), None, Some(index));
    }
    group.settle();
    assert_eq!(group.execute(&deposit(10)), Ok(18));
    group.settle();
    assert!((0..3).all(|member| group.serves(member) && group.status(member).compactions > 0));

    let snapshot = group.save(0);
    for member in [1, 2] {
        group.restart_from::<Old>(member, &snapshot);
    }
    group.execute(&deposit(10)).unwrap();
    group.settle();
    assert!(diverged_at(&mut group, 0) > index);
}
