//! Histories of clients' and leaders' commands.

use {
    crate::{
        chain::{New, Old, v1::Command},
        group::{Group, build, client, deposit, outcome},
    },
    bytes::Bytes,
    mosaik_machines::{Batch, Entry, Error, Order, Origin, Refused, Reply},
    mosaik_primitives::Datum,
};

#[test]
pub(crate) fn a_repeated_batch_gets_its_outcome_across_a_snapshot_and_an_activation() {
    let mut group = Group::launched();
    let batch = group.batch(client(1, 1, 0), None, &deposit(5));
    assert_eq!(outcome(group.append(batch.clone()).unwrap()), Ok(15));
    group.upgrade();
    group.restart_from::<New>(0, &group.save(1));
    assert_eq!(outcome(group.append(batch).unwrap()), Ok(15));
    assert_eq!(group.query(0, 1), Ok(15));
}

#[test]
pub(crate) fn a_batch_that_arrives_after_the_next_one_is_skipped() {
    let mut group = Group::launched();
    let [first, second] = [1, 2].map(|number| group.batch(client(1, number, 0), None, &deposit(5)));
    group.append(first.clone());
    group.append(second);
    assert!(matches!(group.append(first), Some(Reply::Forgotten(_))));
    assert_eq!(group.query(0, 1), Ok(20));
}

#[test]
pub(crate) fn a_forgotten_sessions_batch_does_not_run_again() {
    let mut group = Group::of::<Old>(1);
    let batch = group.batch(client(0, 1, 0), None, &deposit(5));
    group.append(batch.clone());
    let types = group.active().id();
    for session in 1..=4_096 {
        let (origin, orders) = (client(session, 1, 0), Vec::new());
        group.append(Entry::Execute(Batch {
            types,
            origin,
            orders,
        }));
    }
    let Some(Reply::Forgotten(index)) = group.append(batch) else {
        panic!("the session is not forgotten");
    };
    let next = group.batch(client(0, 2, index), None, &deposit(5));
    assert_eq!(outcome(group.append(next).unwrap()), Ok(10));
}

#[test]
pub(crate) fn an_id_repeats_its_outcome_for_the_same_content_in_any_version() {
    let mut group = Group::launched();
    for is_upgraded in [false, true] {
        if is_upgraded {
            group.upgrade();
        }
        assert_eq!(group.execute_as(Some(7), &deposit(5)), Ok(15));
        assert_eq!(
            group.execute_as(Some(7), &deposit(6)),
            Err(Refused::IdInUse)
        );
    }
    assert_eq!(group.query(0, 1), Ok(15));
}

#[test]
pub(crate) fn bytes_that_do_not_decode_never_reach_the_log() {
    let valid = deposit(5).encode().unwrap();
    let trailing = [&valid[..], &[0]].concat();
    let invalid = [vec![], vec![9], vec![0, 1], vec![0xff; 20], trailing];
    let types = build::<Old>().types;
    for build in [build::<Old>(), build::<New>()] {
        let mut commands = vec![Ok(valid.clone())];
        commands.extend(invalid.iter().cloned().map(Bytes::from).map(Ok));
        build.check_commands(&types, mosaik_machines::Shard::default(), &mut commands);
        assert_eq!(commands.remove(0), Ok(valid.clone()));
        for command in commands {
            assert!(matches!(command, Err(Error::WrongType(_))), "{command:?}");
        }
    }
}

#[test]
pub(crate) fn a_reelected_leaders_pending_command_is_ignored() {
    let mut group = Group::launched();
    let era = group.status(0).era_of(1).unwrap();
    let seal = group.batch(Origin::Leader { era }, None, &Command::Seal);
    assert_eq!(outcome(group.append(seal.clone()).unwrap()), Ok(1));
    group.term = 3;
    assert_eq!(group.status(0).era_of(3), None);
    assert_eq!(group.append(seal), Some(Reply::Stale));
    assert!(group.status(0).era_of(3).is_some_and(|next| next != era));
}

#[test]
fn an_id_stays_for_two_minutes_however_many_follow_even_if_a_stored_log_has_it() {
    let mut group = Group::of::<Old>(1);
    let first = group.execute_as(Some(0), &deposit(5));
    let Entry::Execute(one) = group.batch(client(u128::MAX, 0, 0), None, &deposit(0)) else {
        unreachable!("the group makes such batches");
    };
    let command = one.orders[0].clone().unwrap().command;
    let submit = |group: &mut Group, ids: core::ops::RangeInclusive<u128>| {
        let orders = ids.map(|id| {
            let (id, command) = (Some(id), command.clone());
            Some(Order { id, command })
        });
        group.append(Entry::Submit(Batch {
            types: one.types,
            origin: client(u128::MAX, group.log.len() as u64, 0),
            orders: orders.collect(),
        }));
    };
    submit(&mut group, 1..=100_000);
    let snapshot = group.save(0);
    group.start(0, build::<Old>(), Some(&snapshot), None);
    group.settle();
    group.now += core::time::Duration::from_secs(110);
    submit(&mut group, 1..=1);
    assert_eq!(group.execute_as(Some(0), &deposit(5)), first);
    group.now += core::time::Duration::from_secs(20);
    submit(&mut group, 1..=1);
    assert_ne!(group.execute_as(Some(0), &deposit(5)), first);
}
