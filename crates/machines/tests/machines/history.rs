//! What the history has, and what its readers are told.

use {
    crate::{
        group::{Group, build},
        till::{Broken, Command, Mended, at, submit},
    },
    core::time::Duration,
    mosaik_machines::{Cause, Entry, Error, HistoryPage, Machine, Past, Retention, Since},
    mosaik_primitives::Datum,
};

const AMPLE: Retention = Retention {
    age_ms: 1_000_000,
    bytes: 1 << 20,
};

/// Returns three members with files.
pub(crate) fn recording<M: Machine>(retention: Retention) -> Group {
    let mut group = Group::unfounded(&[]);
    (group.voters, group.retention) = (3, Some(retention));
    for member in 0..3 {
        group.folders.push(std::sync::Arc::default());
        group.start(member, build::<M>(), None, None);
    }
    group.settle();
    group
}

fn read(group: &mut Group, since: Since) -> HistoryPage {
    let pages = [0, 1, 2].map(|member| group.replica(member).history(since, None).unwrap());
    assert!(pages[0] == pages[1] && pages[1] == pages[2]);
    let [page, ..] = pages;
    page
}

/// Returns the outcomes, with `None` for a command that was skipped.
fn outcomes(page: &HistoryPage) -> Vec<Option<u64>> {
    let decode = |past: &Past| Some(u64::decode(past.outcome.as_ref().ok()?.as_ref()?).unwrap());
    page.commands.iter().map(decode).collect()
}

// Guarantees: M10
#[test]
fn the_history_has_each_command_that_ran_once_after_snapshots_and_restarts() {
    let mut group = recording::<Broken>(AMPLE);
    let commands = [Command::Add(1), at(0, 0, Command::Add(2))];
    submit(&mut group, 10, &commands);
    // These are repeats, by their session and by an id.
    submit(&mut group, 10, &commands);
    submit(&mut group, 11, &commands[1..]);
    group.settle();
    submit(
        &mut group,
        20,
        &[Command::Add(3), Command::Add(9), Command::Add(4)],
    );
    // This comes during the pause, and is void.
    submit(&mut group, 30, &[Command::Add(5)]);
    group.settle();
    submit(&mut group, 40, &[Command::Add(6)]);
    group.restart_from::<Broken>(1, &group.save(0));
    group.restart::<Mended>(2);

    let page = read(&mut group, Since::First);
    let expected = [Some(1), Some(1), Some(12), Some(123), None, Some(1236)];
    assert_eq!((outcomes(&page), page.missing), (expected.to_vec(), None));
    assert_eq!(page.commands[2].cause, Cause::Timer);
    assert_eq!(page.commands[0].command, Command::Add(1).encode().unwrap());
    let fourth = page.commands[3].clone();
    for since in [
        Since::Index(fourth.index),
        Since::UnixMillis(fourth.time_ms),
    ] {
        assert_eq!(read(&mut group, since).commands, page.commands[3..]);
    }
    assert_eq!(read(&mut group, Since::Index(0)).commands, page.commands);
    assert!(read(&mut group, Since::Now).commands.is_empty());
    let by_nobody = group.replica(0).history(Since::First, Some("nobody"));
    assert!(by_nobody.unwrap().commands.is_empty());
    let beyond = group.replica(0).history(Since::Index(page.end + 2), None);
    assert!(matches!(beyond, Err(Error::Invalid(_))), "{beyond:?}");

    submit(&mut group, 50, &[Command::Add(7)]);
    let cursor = page.next.to_string().parse().unwrap();
    assert_eq!(
        outcomes(&read(&mut group, Since::Cursor(cursor))),
        [Some(12367)]
    );
}

// Guarantees: M10
#[test]
fn a_reader_is_told_of_commands_that_age_size_or_an_operator_have_removed() {
    let removals: [fn(&mut Group); 3] = [
        |group| group.now += Duration::from_secs(2_000),
        |group| (100..110).for_each(|id| submit(group, id, &[Command::Pad(vec![0; 200_000])])),
        |group| drop(group.append(Entry::Forget)),
    ];
    for remove in removals {
        let mut group = recording::<Broken>(AMPLE);
        let start = read(&mut group, Since::Now).next;
        submit(&mut group, 10, &[Command::Add(1)]);
        let first = read(&mut group, Since::First).commands.remove(0);
        remove(&mut group);
        submit(&mut group, 20, &[Command::Add(2)]);
        let rest = read(&mut group, Since::First);
        assert!(rest.missing.unwrap().0 >= first.index && !rest.is_gap);
        for since in [
            Since::Index(first.index),
            Since::UnixMillis(first.time_ms),
            Since::Cursor(start),
        ] {
            let gap = read(&mut group, since);
            assert!(gap.is_gap && gap.commands.is_empty(), "{since:?}");
            assert_eq!(read(&mut group, Since::Cursor(gap.next)), rest, "{since:?}");
        }
        let steps = group.replica(0).steps(0, usize::MAX).unwrap();
        let bytes: usize = steps.iter().map(mosaik_machines::Step::bytes).sum();
        assert!(bytes < 1_300_000, "{bytes}");
    }
}

#[test]
fn a_reader_notices_that_the_machine_has_gone_back_and_gets_the_new_commands() {
    let mut group = recording::<Broken>(AMPLE);
    let entries = group.log.len();
    submit(&mut group, 10, &[Command::Add(1)]);
    let cursor = read(&mut group, Since::Now).next;
    group.log.truncate(entries);
    group.now += Duration::from_secs(1);
    (0..3).for_each(|member| group.start(member, build::<Broken>(), None, None));
    submit_after_start(&mut group);
    let gap = read(&mut group, Since::Cursor(cursor));
    assert!(gap.is_gap);
    assert_eq!(
        outcomes(&read(&mut group, Since::Cursor(gap.next))),
        [Some(2)]
    );
}

fn submit_after_start(group: &mut Group) {
    group.settle();
    submit(group, 20, &[Command::Add(2)]);
}

#[test]
fn the_history_of_an_earlier_machine_begins_at_the_upgrade_and_a_size_of_0_ends_it() {
    let mut group = Group::of::<Broken>(3);
    submit(&mut group, 10, &[Command::Add(1)]);
    let is_refused = |group: &mut Group| {
        let refusal = group.replica(0).history(Since::First, None);
        matches!(refusal, Err(Error::Invalid(why)) if why.contains("keeps no history"))
    };
    assert!(is_refused(&mut group));
    group.retention = Some(AMPLE);
    submit_after_start(&mut group);
    let page = read(&mut group, Since::First);
    assert!(outcomes(&page) == [Some(12)] && page.missing.is_some());
    assert!(read(&mut group, Since::Index(1)).is_gap);

    group.retention = Some(Retention { bytes: 0, ..AMPLE });
    group.settle();
    assert!(is_refused(&mut group) && group.replica(0).steps(0, 1).unwrap().is_empty());
}
