//! When members skip a command that has panicked, and when they must not.

use {
    crate::{
        group::{Group, build, id, outcome},
        till::{
            Broken,
            Command::{self, Add},
            Mended, at, batch, states, submit,
        },
    },
    mosaik_machines::{Caller, Entry, Refused, Reply, Stopped},
    mosaik_primitives::prng::Prng,
};

/// Returns three members with the state 1, of which these run the mended build.
fn launched(mended: &[usize]) -> Group {
    let mut group = Group::of::<Broken>(3);
    for member in mended {
        group.restart::<Mended>(*member);
    }
    submit(&mut group, 10, &[Add(1)]);
    group.settle();
    group
}

fn position(group: &Group, member: usize) -> u64 {
    group.status(member).pause.unwrap().position
}

fn skips(group: &Group) -> [u64; 3] {
    [0, 1, 2].map(|member| group.status(member).skips)
}

// Guarantees: M7
#[test]
pub(crate) fn a_command_that_panics_everywhere_is_undone_and_ends_its_batch() {
    for (entry, later) in [
        (Entry::Submit as fn(_) -> _, &[][..]),
        (Entry::SubmitWhole, &[Err(Refused::AfterSkip)]),
    ] {
        let mut group = launched(&[]);
        let bad = entry(batch(&group, 20, &[Add(2), Add(9), Add(3)]));
        assert_eq!(group.append(bad.clone()), Some(Reply::Withheld));
        // Entries in the pause are void, so that they need no further pause.
        submit(&mut group, 30, &[Add(9)]);
        assert_eq!(states(&group), [None; 3]);
        assert!(group.replica(0).save(&mut Vec::new()).is_err());
        let refusal = group.query(0, 0).unwrap_err().to_string();
        assert!(!refusal.contains("secret"), "{refusal}");
        group.settle();
        assert_eq!((states(&group), skips(&group)), ([Some(12); 3], [1; 3]));
        let skip = group.status(0).last_skip.unwrap();
        assert_eq!(
            (&*skip.message, skip.caller),
            ("a secret", Some(Caller::Node(0)))
        );

        let Some(Reply::Executed(outcomes, _)) = group.append(bad) else {
            panic!("the repeat has no outcomes");
        };
        let Err(Refused::Skipped(skipped)) = &outcomes[1] else {
            panic!("{outcomes:?}");
        };
        assert!(outcomes[0].is_ok() && skipped.location.contains("till.rs:"));
        assert_eq!(outcomes[2..], *later);
        let again = group.execute_as(Some(21), &Add(9));
        assert_eq!(again, Err(Refused::Skipped(skipped.clone())));
        assert_eq!(group.execute(&Add(4)), Ok(124));
    }
}

// Guarantees: M7
#[test]
pub(crate) fn a_mended_build_that_replays_a_skip_goes_back_too() {
    let mut group = launched(&[]);
    submit(&mut group, 20, &[Add(2), Add(9)]);
    for session in 30..33 {
        submit(&mut group, session, &[Command::Pad(vec![0; 500_000])]);
    }
    group.settle();
    group.restart::<Mended>(1);
    group.restart::<Broken>(2);
    assert_eq!(states(&group), [Some(12); 3]);
}

#[test]
fn going_back_works_from_a_snapshot_and_from_later_checkpoints() {
    let mut group = launched(&[]);
    let snapshot = group.save(0);
    group.restart_from::<Broken>(1, &snapshot);
    for (round, padding) in [0, 700_000, 700_000].into_iter().enumerate() {
        let session = 100 * (round as u128 + 1);
        submit(
            &mut group,
            session,
            &[Command::Pad(vec![0; padding]), Add(2)],
        );
        submit(&mut group, session + 10, &[Command::Pad(vec![0; padding])]);
        submit(&mut group, session + 20, &[Add(3), Add(9)]);
        group.settle();
    }
    assert_eq!(states(&group), [Some(1_232_323); 3]);
}

// Guarantees: M7
#[test]
pub(crate) fn a_majoritys_panic_does_not_undo_what_one_member_has_confirmed() {
    let mut group = launched(&[0]);
    assert_eq!(group.execute(&Add(9)), Ok(19));
    group.do_duties(1);
    group.do_duties(2);
    let missing = group.status(1).pause.unwrap().missing;
    assert!(
        matches!(&missing[..], [(member, name)] if *member == id(0) && name.contains("member 0"))
    );
    assert_eq!(states(&group), [Some(19), None, None]);
    group.restart::<Mended>(1);
    group.restart::<Mended>(2);
    assert_eq!(states(&group), [Some(19); 3]);
}

#[test]
pub(crate) fn a_member_that_panics_alone_stops_at_the_next_record() {
    let mut group = launched(&[0, 1]);
    assert_eq!(group.execute(&Add(9)), Ok(19));
    group.settle();
    assert!(matches!(group.stopped(2), Some(Stopped::Paused { .. })));
    assert_eq!(states(&group), [Some(19), Some(19), None]);
}

#[test]
pub(crate) fn a_skip_does_not_wait_for_an_absent_member_which_answers_nobody() {
    let mut group = launched(&[2]);
    group.connect(2, false);
    group.unreachable = vec![2];
    group.settle();
    submit(&mut group, 20, &[Add(9)]);
    group.settle();
    assert_eq!(states(&group)[..2], [Some(1); 2]);
    let replies: Vec<_> = core::iter::from_fn(|| group.step(2)).collect();
    assert!(
        !replies
            .iter()
            .any(|reply| matches!(reply, Reply::Executed(..)))
    );
    group.connect(2, true);
    group.unreachable.clear();
    group.settle();
    assert_eq!(states(&group), [Some(1); 3]);
}

#[test]
fn a_skip_does_not_wait_for_the_process_before_a_restart_that_was_announced() {
    let mut group = launched(&[]);
    group.start(2, build::<Broken>(), None, None);
    group.append(Entry::Absent(vec![id(2)]));
    submit(&mut group, 20, &[Add(9)]);
    group.settle();
    assert_eq!(states(&group), [Some(1); 3]);
}

#[test]
fn a_hundred_members_serve_and_become_idle() {
    let mut group = Group::of::<Broken>(100);
    assert!((0..100).all(|member| group.serves(member) && !group.do_duties(member)));
}

#[test]
pub(crate) fn a_process_that_starts_in_a_pause_must_report_too() {
    let mut group = launched(&[]);
    submit(&mut group, 20, &[Add(9)]);
    group.do_duties(0);
    group.start(0, build::<Mended>(), None, None);
    while group.step(0).is_some() {}
    group.do_duties(0);
    assert_eq!(group.query(0, 0), Ok(19));
    group.do_duties(1);
    group.do_duties(2);
    assert_eq!(skips(&group), [0; 3]);
}

#[test]
pub(crate) fn a_report_does_not_count_for_the_state_of_a_later_snapshot() {
    let mut group = launched(&[]);
    submit(&mut group, 20, &[Add(9)]);
    group.do_duties(0);
    group.start(3, build::<Mended>(), None, None);
    while group.step(3).is_some() {}
    let snapshot = group.save(3);
    group.connect(3, false);
    group.replica(0).restore(&snapshot);
    group.do_duties(0);
    assert_eq!(group.query(0, 0), Ok(19));
    group.do_duties(1);
    group.do_duties(2);
    assert_eq!((skips(&group), group.stopped(0)), ([0; 3], None));
}

// Guarantees: M7
#[test]
pub(crate) fn a_timer_is_skipped_only_by_an_operator() {
    let mut group = launched(&[]);
    let timers = [2, 9, 3].map(|digit| at(digit.into(), 0, Add(digit)));
    submit(&mut group, 20, &timers);
    group.settle();
    let pause = group.status(0).pause.unwrap();
    assert!(!pause.has_caller && pause.missing.is_empty(), "{pause:?}");
    group.unwanted = vec![pause.position];
    group.restart::<Broken>(1);
    assert_eq!((states(&group), skips(&group)), ([Some(123); 3], [1; 3]));
    assert_eq!(group.status(2).last_skip.unwrap().message, "a secret");
    // The order may stay in the settings.
    group.restart::<Broken>(1);
    assert_eq!((states(&group), skips(&group)), ([Some(123); 3], [1; 3]));
}

#[test]
fn an_operator_ends_a_pause_whose_report_is_lost() {
    let mut group = launched(&[]);
    submit(&mut group, 20, &[Add(9)]);
    group.restart::<Broken>(2);
    assert_eq!(group.status(0).pause.unwrap().missing.len(), 1);
    group.unwanted = vec![position(&group, 0)];
    group.restart::<Broken>(2);
    assert_eq!(states(&group), [Some(1); 3]);
}

#[test]
pub(crate) fn an_order_to_skip_recorded_history_stops_only_its_member() {
    let mut group = launched(&[0, 1]);
    assert_eq!(group.execute(&Add(9)), Ok(19));
    let position = position(&group, 2);
    group.unwanted = vec![position];
    group.settle();
    group.start(2, build::<Mended>(), None, None);
    group.connect(2, false);
    while group.step(2).is_some() && group.status(2).pause.is_none() {}
    assert!(group.do_duties(2));
    group.connect(2, true);
    group.settle();
    assert_eq!(states(&group), [Some(19), Some(19), None]);
    assert!(matches!(group.stopped(2), Some(Stopped::Paused { .. })));
}

#[test]
fn an_effect_past_its_limit_skips_its_command() {
    let mut group = launched(&[]);
    let commands = [
        at(0, 0, Command::Pad(vec![0; 300_000])),
        Command::CallLarge,
        Command::EmitLarge,
        Command::Emit("undeclared".to_owned(), 1),
    ];
    for (command, session) in commands.into_iter().zip(20..) {
        let entry = Entry::Submit(batch(&group, session, &[command]));
        group.append(entry.clone());
        group.settle();
        let refused = outcome(group.append(entry).unwrap());
        let is_at_caller = |location: &str| location.contains("till.rs:");
        assert!(
            matches!(&refused, Err(Refused::Skipped(skipped)) if is_at_caller(&skipped.location)),
            "{refused:?}"
        );
    }
    let status = group.status(0);
    assert!(status.timers == 0 && status.pairs.is_empty() && status.named.is_empty());
}

// Guarantees: M7
#[test]
fn no_effect_that_a_member_has_served_is_ever_skipped() {
    let mut endings = [0; 2];
    for seed in 0..400 {
        let mut random = Prng::new(seed);
        let mended: Vec<_> = (0..3).filter(|_| random.below(6) == 0).collect();
        let (mut group, mut was_served) = (launched(&mended), false);
        let bad_step = random.below(10);
        let bad = Entry::Submit(batch(&group, 20, &[Add(9)]));
        for step in 0..40 {
            let member = random.below(3);
            match random.below(16) {
                _ if step == bad_step => drop(group.append(bad.clone())),
                0 => group.start(member, build::<Mended>(), None, None),
                1 => group.start(member, build::<Broken>(), None, None),
                2 | 3 => group.connect(member, random.below(2) == 0),
                4 | 5 => group.unreachable = vec![random.below(4)],
                6..=8 => while random.below(8) > 0 && group.step(member).is_some() {},
                _ => drop(group.do_duties(member)),
            }
            was_served |= states(&group).contains(&Some(19));
            assert!(!was_served || skips(&group) == [0; 3], "seed {seed}");
        }
        endings[0] += u32::from(was_served);
        endings[1] += u32::from(skips(&group) != [0; 3]);
    }
    assert!(endings.iter().all(|count| *count > 40), "{endings:?}");
}
