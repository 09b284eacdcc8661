//! Objects are created and dropped, while copies of every age return, and the registry is recovered
//! from old states.

use {
    super::{Dice, Verdict, begin, check, describe, ensure, id, revision},
    crate::cluster::{
        Fate, Generation,
        registry::{Command, State},
    },
    mosaik_primitives::Digest,
    std::collections::BTreeSet,
};

#[derive(Clone)]
struct World {
    registry: State,
    /// The drops in this registry's history.
    dropped: Vec<(Digest, Generation)>,
    /// The ids that a replica without a role has joined.
    joined: BTreeSet<Digest>,
}

impl World {
    fn drop(&mut self, group: Digest) {
        if let Some(revision) = revision(&self.registry, &group) {
            self.dropped
                .push((group, self.registry.directory.objects[&group].generation));
            self.dropped.extend(
                self.joined
                    .contains(&group)
                    .then_some((group, Generation::ADOPTED)),
            );
            self.registry.apply(
                Command::Drop {
                    groups: vec![group],
                    revision,
                    token: 0,
                },
                1,
            );
        }
    }
}

fn history(dice: &mut Dice) -> Verdict {
    let mut world = World {
        registry: State::default(),
        dropped: Vec::new(),
        joined: BTreeSet::from([id(0)]),
    };
    world.registry.apply(describe(id(0), 0), 1);
    world.registry = begin(&world.registry, 1);
    let (mut copies, mut earlier) = (vec![(id(0), Generation::ADOPTED)], Vec::new());
    for step in 0..80 {
        let number = dice.below(4);
        let (group, registry) = (id(number), &mut world.registry);
        match dice.below(8) {
            0..=2 => {
                let (generation, needs_tombstone) = {
                    registry.apply(describe(group, number), 1);
                    (registry.directory.objects[&group].generation, number == 1)
                };
                registry.apply(
                    Command::Record {
                        group,
                        generation,
                        genesis: Some(Vec::new()),
                    },
                    1,
                );
                registry.apply(
                    Command::Keep {
                        group,
                        limit: 8,
                        needs_tombstone,
                    },
                    1,
                );
                world.joined.extend(needs_tombstone.then_some(group));
                copies.push((group, generation));
                copies.extend(needs_tombstone.then_some((group, Generation::ADOPTED)));
            }
            3 | 4 => world.drop(group),
            5 => earlier.push(world.clone()),
            6 => {
                if let Some(lagging) = dice.take(&mut earlier) {
                    world = World {
                        registry: begin(&lagging.registry, step + 2),
                        ..lagging
                    };
                }
            }
            _ => {
                if let Some(&(group, generation)) =
                    world.dropped.get(dice.below(world.dropped.len() + 1))
                {
                    let late = if generation == Generation::ADOPTED {
                        Command::Adopt(vec![group])
                    } else {
                        Command::Record {
                            group,
                            generation,
                            genesis: None,
                        }
                    };
                    registry.apply(late, 1);
                }
            }
        }
        for copy @ (group, generation) in &copies {
            match (
                world.registry.fate(group, *generation) == Fate::Dropped,
                world.dropped.contains(copy),
            ) {
                (true, false) => return Err("a keeper erases an object that was not dropped"),
                (false, true) => return Err("a dropped copy returns"),
                _ => {}
            }
        }
    }
    (0..4).for_each(|number| world.drop(id(number)));
    let State {
        origins,
        descriptions,
        directory,
        ..
    } = &world.registry;
    let left = origins.len() + descriptions.len() + directory.objects.len() + directory.names.len();
    ensure(
        left == 0 && directory.tombstones == world.joined,
        "the registry grows with drops",
    )
}

// Guarantees: R3
#[test]
fn exactly_the_dropped_copies_are_erased() {
    check(
        history,
        &[
            "ignores-generation",
            "erases-unknown",
            "records-dropped",
            "no-tombstone",
            "keeps-names",
        ],
    );
}
