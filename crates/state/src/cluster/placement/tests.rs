//! Seeded tests of the registry's record, under commands that are late or out of order.

use {
    super::{Change, Move},
    crate::{
        cluster::{
            Level,
            registry::{Command, State, TOPIC_PREFIX},
            roster::{Amendment, Step},
        },
        collections::planted::PLANTED,
        topics::{DEAD, root},
    },
    mosaik_primitives::{Digest, prng::Prng},
    std::collections::BTreeMap,
};

fn id(number: u64) -> Digest {
    Digest::hash(&number.to_le_bytes())
}

fn log(number: u64) -> Digest {
    id(number).derive("log")
}

fn take(state: &mut State, step: Step) -> Option<()> {
    let (basis, reason) = (state.basis(), String::new());
    state.apply(
        Command::Roster(Amendment::Planned {
            basis,
            step,
            reason,
        }),
        1,
    )
}

/// Servers 0 to 2 are listed, 3 and 4 are admitted, and 5 is a spare.
fn spread() -> State {
    let mut state = State::default();
    state.apply(
        Command::Begin {
            id: 1,
            after: 0,
            founded_at: 1,
        },
        1,
    );
    state.apply(Command::Raise(Level::OLDEST), 1);
    for node in (0..6).map(id) {
        state.apply(
            Command::Enrol {
                node,
                name: String::new(),
                of: 3,
            },
            1,
        );
    }
    let servers = [3, 4].map(|number| (id(number), format!("zone-{number}")));
    take(&mut state, Step::Place(Change::Admit(servers.into()))).unwrap();
    state
}

fn share(name: &str, log: Digest) -> Command {
    let description = [TOPIC_PREFIX, name.as_bytes()].concat();
    Command::Share {
        topic: Digest::hash(&description),
        description,
        limit: 99,
        is_tentative: false,
        log,
    }
}

fn place(name: u64, kind: &str, holders: Vec<Digest>) -> Command {
    let description = postcard::to_allocvec(&(id(name), "", kind)).unwrap();
    Command::Place {
        group: Digest::hash(&description),
        description,
        limit: 99,
        is_tentative: false,
        holders,
    }
}

fn pick<T>(random: &mut Prng, all: impl ExactSizeIterator<Item = T>) -> Option<T> {
    let skipped = random.next() as usize % all.len().max(1);
    all.into_iter().nth(skipped)
}

fn random_command(state: &State, random: &mut Prng) -> Option<Command> {
    let first = random.next();
    let (servers, server) = (
        [0, 1, 2].map(|next| id((first % 6 + next) % 6)),
        id(first % 6),
    );
    let (old, new) = (log(random.next() % 4), log(random.next() % 4));
    let planned = |step| {
        let (basis, reason) = (state.basis(), String::new());
        Command::Roster(Amendment::Planned {
            basis,
            step,
            reason,
        })
    };
    Some(match random.next() % 12 {
        0 | 1 => place(
            random.next() % 4,
            ["vec of u8", "set of u8"][first as usize % 2],
            servers.into(),
        ),
        2 => share(&format!("t{}", first % 6), old),
        3 | 4 => {
            let (unit, from) = pick(random, state.placement.units.iter())?;
            let step = Move {
                unit: *unit,
                from: from.holders.clone(),
                to: servers.into(),
            };
            planned(Step::Place(Change::Assign(vec![step])))
        }
        5 => planned(Step::Place(Change::Split { log: old, new })),
        6 => {
            let (from, to) = pick(random, state.placement.splits.iter())?;
            let (topic, object) = pick(random, state.directory.objects.iter())?;
            Command::Transfer {
                from: *from,
                to: *to,
                topics: vec![(*topic, object.generation)],
                is_last: first.is_multiple_of(3),
            }
        }
        7 => {
            let (group, object) = pick(random, state.directory.objects.iter())?;
            Command::Drop {
                groups: vec![*group],
                revision: state.directory.names[&object.name].revision,
                token: 0,
            }
        }
        8 => planned(Step::Place(Change::Dismiss(server))),
        9 => planned(Step::Replace {
            old: *pick(random, state.keepers.iter())?,
            new: server,
        }),
        10 => Command::Roster(Amendment::RequireTag(
            format!("t{}*", first % 3),
            first.is_multiple_of(2).then(|| "ssd".to_owned()),
        )),
        _ if first.is_multiple_of(4) => planned(Step::Place(Change::Admit(vec![(
            id(random.next() % 6),
            "zone".to_owned(),
        )]))),
        _ => planned(Step::Place(Change::Gather)),
    })
}

#[test]
fn the_record_stays_whole_and_survives_a_snapshot() {
    let mut seen = [false; 3];
    for seed in 0..40 {
        let (mut random, mut state) = (Prng::new(seed), spread());
        for now in 2..150 {
            let Some(command) = random_command(&state, &mut random) else {
                continue;
            };
            state.apply(command, now);
            let restored = State::decode(&state.encode().unwrap()).unwrap();
            assert_eq!(
                (&restored.placement, &restored.logs),
                (&state.placement, &state.logs)
            );
            assert_eq!(restored.basis(), state.basis());

            let placement = &state.placement;
            for object in state.descriptions.keys().chain(state.logs.all.keys()) {
                assert_eq!(
                    state.placed(object).is_some(),
                    state.is_spread(),
                    "seed {seed}"
                );
            }
            for (key, unit) in &placement.units {
                assert!(
                    unit.holders
                        .iter()
                        .all(|id| placement.servers.contains_key(id)),
                    "seed {seed}"
                );
                assert!(
                    unit.groups
                        .iter()
                        .all(|group| state.unit_of(group) == Some(*key))
                );
            }
            for (old, new) in &placement.splits {
                assert_eq!(state.holders(old), state.holders(new), "seed {seed}");
            }
            seen[0] |= !placement.splits.is_empty();
            seen[1] |= !placement.transferred.is_empty();
            seen[2] |= !placement.tags.is_empty();
        }
    }
    assert_eq!(seen, [true; 3]);
}

#[test]
fn a_topic_and_its_dead_letters_end_in_one_log_in_any_order() {
    let (from, to) = (log(0), log(1));
    let transfer = |state: &State, moves: &mut dyn FnMut(&Digest) -> bool, is_last| {
        let objects = state.directory.objects.iter().filter(|(id, _)| moves(id));
        let topics = objects
            .map(|(id, object)| (*id, object.generation))
            .collect();
        Command::Transfer {
            from,
            to,
            topics,
            is_last,
        }
    };
    let mut mended = 0;
    for seed in 0..2_000 {
        let (mut random, mut state) = (Prng::new(seed), spread());
        state.apply(share("other", from), 1);
        // A recovery may have lost this step.
        if seed % 4 > 0 {
            take(
                &mut state,
                Step::Place(Change::Split { log: from, new: to }),
            )
            .unwrap();
        }
        let mut pending = Vec::new();
        for _ in 0..10 {
            let name = format!(
                "t{}{}",
                random.next() % 2,
                DEAD.repeat(random.next() as usize % 3)
            );
            let known = pick(&mut random, state.logs.all.keys());
            pending.push(share(&name, *known.unwrap()));
            if random.next().is_multiple_of(2) {
                let command = pending.swap_remove(random.next() as usize % pending.len());
                state.apply(command, 1);
            }
            if random.next().is_multiple_of(3)
                && (!state.placement.splits.is_empty() || !state.logs.all.contains_key(&to))
            {
                let is_last = random.next().is_multiple_of(2);
                state.apply(
                    transfer(&state, &mut |_| random.next().is_multiple_of(3), is_last),
                    1,
                );
            }
        }
        for command in pending {
            state.apply(command, 1);
        }
        // The old log's leader continues until the registry ends the split.
        for _ in 0..3 {
            if !state.placement.splits.is_empty() {
                mended += state
                    .logs
                    .homes
                    .keys()
                    .filter(|id| state.is_parted(id, &from, &to))
                    .count();
                state.apply(
                    transfer(&state, &mut |id| state.is_parted(id, &from, &to), true),
                    1,
                );
            }
        }
        assert!(state.placement.splits.is_empty(), "seed {seed}");
        let mut logs = BTreeMap::new();
        for (topic, home) in &state.logs.homes {
            let first = logs
                .entry(root(state.topic_name(topic).unwrap()))
                .or_insert(home.log);
            assert_eq!(*first, home.log, "seed {seed}");
        }
    }
    assert!(mended > 50, "{mended}");
}

/// Only a step changes the basis, so a step survives the drop of its unit.
#[test]
fn a_late_move_leaves_a_unit_alone_that_was_created_again() {
    for fault in ["", "moves-from-anywhere"] {
        PLANTED.set(fault);
        let (mut state, holders) = (spread(), [2, 3, 4].map(id));
        state.apply(place(0, "vec of u8", holders.into()), 1);
        let unit = *state.placement.units.keys().next().unwrap();
        let [from, to] = [[0, 1, 2], [0, 1, 3]].map(|numbers| numbers.map(id).into());
        take(
            &mut state,
            Step::Place(Change::Assign(vec![Move { unit, from, to }])),
        )
        .unwrap();
        assert_eq!(
            state.placement.units[&unit].holders == holders,
            fault.is_empty()
        );
    }
}
