//! When timers run, and what holds them up. Also keys and named outputs.

use {
    crate::{
        group::{Group, build},
        till::{
            Command::{self, Add},
            Mended, at, states, submit,
        },
    },
    core::time::Duration,
    mosaik_machines::{Codec, Entry, Error, Link, Refused, Shard},
    mosaik_primitives::Digest,
};

const DUE_MS: u64 = 1_000_000;

/// Returns three members with a timer that adds 1.
fn launched() -> Group {
    let mut group = Group::of::<Mended>(3);
    submit(&mut group, 10, &[at(0, DUE_MS, Add(1))]);
    group.settle();
    group
}

/// Lets the members do their duties at one time, and returns their common state.
fn state_at(group: &mut Group, now_ms: u64) -> u64 {
    group.now = Duration::from_millis(now_ms);
    for member in (0..3).cycle().take(12) {
        group.do_duties(member);
    }
    let [first, ..] = states(group);
    assert_eq!(states(group), [first; 3]);
    first.unwrap()
}

// Guarantees: M8
#[test]
pub(crate) fn timers_sleep_without_entries_and_run_once_in_order() {
    let mut group = launched();
    let commands = [
        at(1, DUE_MS, Add(2)),
        at(2, DUE_MS + 1, Add(7)),
        at(3, DUE_MS - 1, Add(3)),
        at(4, DUE_MS - 1, Add(8)),
        at(2, DUE_MS, Add(4)),
        Command::Cancel(4),
    ];
    submit(&mut group, 20, &commands);
    let snapshot = group.save(0);
    group.restart_from::<Mended>(1, &snapshot);
    let entries = group.log.len();
    assert_eq!(state_at(&mut group, DUE_MS - 2), 0);
    assert_eq!((group.log.len(), group.status(1).timers), (entries, 4));
    assert_eq!(state_at(&mut group, DUE_MS - 1), 3);
    assert_eq!(state_at(&mut group, DUE_MS + 9), 3_124);
    group.restart::<Mended>(2);
    assert_eq!(state_at(&mut group, 2 * DUE_MS), 3_124);
}

#[test]
fn a_tick_runs_a_bounded_batch_and_the_leader_continues() {
    let mut group = launched();
    let timers: Vec<_> = (1..5_000).map(|name| at(name, DUE_MS, Add(0))).collect();
    submit(&mut group, 20, &timers);
    group.now = Duration::from_millis(DUE_MS);
    let left = [1, 2, 1, 0, 0].map(|member| {
        group.do_duties(member);
        group.status(0).timers
    });
    assert_eq!(left, [5_000, 2_952, 2_952, 904, 0]);
}

// Guarantees: M8
#[test]
pub(crate) fn one_fast_clock_runs_no_timer_early() {
    for member in 0..3 {
        let mut group = launched();
        group.wrong_clock = (member, 60_000);
        assert_eq!(state_at(&mut group, DUE_MS - 30_000), 0);
        let offsets = [0, 1, 2].map(|other| group.status(other).clock_offset_ms);
        assert_eq!(
            offsets,
            [0, 1, 2].map(|other| (other == member).then_some(60_000))
        );
        assert_eq!(state_at(&mut group, DUE_MS), 1);
        assert_eq!(group.status(member).clock_offset_ms, None);
    }
}

// Guarantees: M8
#[test]
pub(crate) fn a_timer_waits_for_a_slow_leader_which_learns_of_its_clock() {
    let mut group = launched();
    group.wrong_clock = (0, -60_000);
    assert_eq!(state_at(&mut group, DUE_MS), 0);
    assert_eq!(group.status(0).clock_offset_ms, Some(-60_000));
    assert_eq!(state_at(&mut group, DUE_MS + 60_000), 1);
}

#[test]
fn timers_run_after_the_voter_whose_tick_is_missing_has_left() {
    let mut group = launched();
    group.now = Duration::from_millis(DUE_MS);
    group.do_duties(0);
    assert_eq!(group.query(0, 0), Ok(0));
    group.voters = 1;
    group.do_duties(0);
    assert_eq!(group.query(0, 0), Ok(1));
}

fn bills(count: u32) -> Command {
    Command::Emit("bills".to_owned(), count)
}

/// Notes that the topic has the page after `last`, and returns its new last link.
pub(crate) fn publish(group: &mut Group, last: Link) -> Link {
    let page = group.replica(0).named_outputs("bills", last).unwrap();
    let (name, link) = ("bills".to_owned(), page.outputs.last().unwrap().link);
    let era = group.status(0).era;
    group.append(Entry::Published { era, name, link });
    link
}

#[test]
pub(crate) fn a_full_outbox_postpones_timers_and_drops_nothing() {
    let mut group = launched();
    submit(&mut group, 20, &[bills(16_384)]);
    assert_eq!(group.execute(&Add(5)), Err(Refused::OutboxFull));
    assert_eq!(state_at(&mut group, DUE_MS), 0);
    let last = publish(&mut group, Link::default());
    assert_eq!(group.status(0).named["bills"].waiting, 16_384 - last.count);
    assert_eq!(state_at(&mut group, DUE_MS), 1);
    let page = group.replica(1).named_outputs("bills", last).unwrap();
    assert!(!page.is_mismatch && page.outputs[0].link.previous == last.hash);
    assert_eq!(page.outputs[0].value.key.len(), 32, "a long key is hashed");
}

#[test]
fn a_topic_of_another_history_gets_only_the_outputs_that_it_lacks() {
    let mut group = launched();
    submit(&mut group, 20, &[bills(2)]);
    let entries = group.log.len();
    submit(&mut group, 30, &[bills(1)]);
    let last = publish(&mut group, Link::default());
    group.log.truncate(entries);
    group.term += 1;
    (0..3).for_each(|member| group.start(member, build::<Mended>(), None, None));
    group.settle();
    submit(&mut group, 40, &[bills(2)]);
    let page = group.replica(0).named_outputs("bills", last).unwrap();
    let counts: Vec<_> = page
        .outputs
        .iter()
        .map(|output| output.link.count)
        .collect();
    assert_eq!((page.is_mismatch, counts), (true, vec![3, 4]));
}

// Guarantees: M8
#[test]
pub(crate) fn timers_and_tasks_wait_after_a_restore() {
    let [first, second] = [b"1", b"2"].map(|name| Some(Digest::hash(name)));
    for (has_timer, has_tasks) in [(true, false), (false, true), (false, false)] {
        let mut group = launched();
        if !has_timer {
            submit(&mut group, 20, &[Command::Cancel(0)]);
        }
        (group.lineage, group.has_tasks) = (first, has_tasks);
        group.settle();
        assert!(!group.status(0).is_held(first));
        (group.lineage, group.has_tasks) = (second, false);
        assert_eq!(state_at(&mut group, DUE_MS), 0);
        let status = group.status(0);
        assert_eq!(status.is_held(second), has_timer || has_tasks);
        assert_eq!(status.is_held(second), status.lineage == first);
        group.append(Entry::Resume {
            era: status.era,
            lineage: second.unwrap(),
            has_tasks,
        });
        assert_eq!(state_at(&mut group, DUE_MS), u64::from(has_timer));
    }
}

#[test]
pub(crate) fn only_the_shard_of_its_key_takes_a_command_or_a_query() {
    let (build, owner) = (build::<Mended>(), Shard::of("bills", 4));
    let types = &build.types;
    let [keyed, free] = [bills(1), Add(1)].map(|command| {
        Codec::new(types.command())
            .encode_request(&command, 1)
            .unwrap()
    });
    assert_eq!(build.route_command(types, &keyed, 4), Ok(Some(owner)));
    assert_eq!(build.route_command(types, &free, 4), Ok(None));
    assert_eq!(build.route_query(types, &[0], 4), Ok(Some(owner)));
    for shard in Shard::all(4) {
        let key = "bills".to_owned();
        let expected = (shard != owner).then_some(Error::WrongShard { key });
        let mut commands = [Ok(keyed.clone()), Ok(free.clone())];
        build.check_commands(types, shard, &mut commands);
        assert_eq!(commands.map(Result::err), [expected.clone(), None]);
        let mut group = Group::unfounded(core::slice::from_ref(&build));
        group.shard = shard;
        group.restart::<Mended>(0);
        assert_eq!(group.query(0, 0).err(), expected);
    }
}
