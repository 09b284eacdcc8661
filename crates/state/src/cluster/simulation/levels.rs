//! The commands for tentative objects keep the limits, and their effects survive snapshots.

use {
    super::{Command, Dice, Prng, State, Verdict, begin, describe, ensure, id, revision, seeds},
    crate::cluster::{
        Level,
        registry::{MIN_UNWRITTEN, TOPIC_PREFIX},
    },
    std::collections::BTreeSet,
};

const LIMIT: u32 = 8;

fn history(dice: &mut Dice) -> Verdict {
    let (mut registry, mut topics) = (begin(&State::default(), 1), BTreeSet::new());
    registry.apply(Command::Raise(Level::OLDEST), 1);
    let (mut restarted, mut published) = (registry.clone(), BTreeSet::new());
    for step in 0..250 {
        let (number, action) = (dice.below(100), dice.below(40));
        let group = id(number);
        let command = match action {
            0 => Command::Keep {
                group,
                limit: LIMIT,
                needs_tombstone: false,
            },
            1 => Command::Drop {
                groups: vec![group],
                revision: revision(&registry, &group).unwrap_or_default(),
                token: 0,
            },
            2 => Command::Evict(vec![group]),
            3..16 => describe(id(100 + step), step),
            _ => Command::Sketch {
                object: group,
                description: [TOPIC_PREFIX, &[number as u8]].concat(),
                limit: LIMIT,
            },
        };
        let has_slot = published.len() < LIMIT as usize;
        match action {
            0 if has_slot && topics.contains(&group) => drop(published.insert(group)),
            1 => drop([topics.remove(&group), published.remove(&group)]),
            16.. if has_slot && topics.len() - published.len() < MIN_UNWRITTEN => {
                topics.insert(group);
            }
            _ => {}
        }
        registry.apply(command.clone(), 1);
        restarted.apply(command, 1);
        if step % 100 == 99 {
            restarted = State::decode(&restarted.encode().unwrap()).unwrap();
        }
    }
    let directory = &registry.directory;
    ensure(
        directory.tentative == &topics - &published,
        "a worker's topic is lost, or exceeds the bound",
    )?;
    ensure(
        directory.slots() == published.len(),
        "a worker's topic holds a slot",
    )?;
    ensure(
        restarted.encode() == registry.encode(),
        "a snapshot loses state",
    )
}

#[test]
fn workers_topics_hold_no_slot_and_are_bounded_but_never_evicted() {
    // Reaching the bound takes long histories.
    for seed in seeds().step_by(10) {
        assert_eq!(history(&mut Dice(Prng::new(seed))), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_snapshot_states_its_level_which_never_falls() {
    let mut registry = begin(&State::default(), 1);
    for (raise, expected) in [
        (Level::FIRST, Level::FIRST),
        (Level::OLDEST, Level::OLDEST),
        (Level::FIRST, Level::OLDEST),
        (Level::PRETENDED, Level::PRETENDED),
    ] {
        registry.apply(Command::Raise(raise), 1);
        let snapshot = registry.encode().unwrap();
        assert_eq!(State::decode(&snapshot).unwrap().level, expected);
        let checked = State::level_of(&snapshot).check(Level::NEWEST);
        assert_eq!(checked.is_err(), expected == Level::PRETENDED);
    }
}
