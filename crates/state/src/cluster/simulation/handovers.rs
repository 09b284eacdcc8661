//! Programs with three types compete for one name.

use {
    super::{Dice, Verdict, begin, check, describe, ensure, id, revision},
    crate::{
        cluster::{
            names::{self, Namesake, Step},
            namesakes::Summary,
            registry::{Command, Standing, State},
        },
        collections::{
            Cx, List, ListOperation, Notes, Raw, State as _,
            snapshot::{self, Content, encode},
            succession::{Attempt, Legacy, Transition},
        },
    },
    mosaik_primitives::Digest,
    std::collections::BTreeMap,
};

const GROUPS: usize = 3;

enum Sent {
    Registry(Command),
    Collection(Digest, Vec<u8>),
}

/// A server that is reading the collections, one at a time.
struct Reading {
    own: usize,
    registry: State,
    all: Vec<Namesake>,
}

struct World {
    registry: State,
    earlier: Vec<State>,
    collections: BTreeMap<Digest, Content<List>>,
}

fn transition(group: Digest, transition: Transition<'_, ()>) -> Sent {
    Sent::Collection(
        group,
        encode(&snapshot::Command::Transition(transition)).unwrap(),
    )
}

fn operation(group: Digest, operation: ListOperation<'_>) -> Sent {
    Sent::Collection(
        group,
        encode(&snapshot::Command::Operate(0, operation)).unwrap(),
    )
}

fn write(group: Digest) -> Sent {
    operation(group, ListOperation::PushBack(Raw(&[0])))
}

impl Reading {
    fn decide(&self) -> Option<Sent> {
        let revision = revision(&self.registry, &id(0))?;
        Some(
            match names::next(&self.all[self.own], &self.all, revision) {
                Step::Write => write(id(self.own)),
                Step::Wait | Step::Taken(_) => return None,
                Step::Seal { group, after, seal } => {
                    transition(group, Transition::Seal { after, seal })
                }
                Step::Lift { group, seal } => transition(group, Transition::Resolve(seal, None)),
                Step::Bind { group, released } => Sent::Registry(Command::Bind {
                    group,
                    revision,
                    released,
                    limit: 8,
                }),
            },
        )
    }
}

impl World {
    fn commit(&mut self, sent: Sent) {
        match sent {
            Sent::Registry(command) => {
                self.earlier.push(self.registry.clone());
                self.registry.apply(command, 1);
            }
            Sent::Collection(group, command) => {
                let content = self.collections.get_mut(&group).unwrap();
                content.apply(
                    &command,
                    Cx {
                        index: content.version + 1,
                        ..Cx::default()
                    },
                    &mut Notes::default(),
                );
            }
        }
    }

    fn start(&self, own: usize) -> Reading {
        Reading {
            own,
            registry: self.registry.clone(),
            all: Vec::new(),
        }
    }

    fn read(&self, reading: &mut Reading, count: usize) {
        for group in (reading.all.len()..GROUPS).take(count).map(id) {
            let is_bound = reading.registry.directory.objects[&group].standing == Standing::Bound;
            reading.all.push(Namesake {
                summary: Summary::of(group, &self.collections[&group]),
                is_bound,
            });
        }
    }

    fn with_content(&self) -> Vec<Digest> {
        self.collections
            .iter()
            .filter(|(_, content)| content.state.len() > 0)
            .map(|(id, _)| *id)
            .collect()
    }
}

fn history(dice: &mut Dice) -> Verdict {
    let collections = (0..GROUPS)
        .map(|at| (id(at), Content::new(List::default())))
        .collect();
    let mut world = World {
        registry: begin(&State::default(), 1),
        earlier: Vec::new(),
        collections,
    };
    for at in 0..GROUPS {
        world.registry.apply(describe(id(at), 0), 1);
    }
    ensure(
        world.registry.directory.slots() == 0,
        "opening takes a name",
    )?;
    // The last collection claims to descend from the first, as a laptop's copy does.
    let has_stranger = dice.below(8) == 0;
    if has_stranger {
        world.commit(transition(id(2), Transition::Prepare(id(0))));
        world.commit(transition(
            id(2),
            Transition::Open(
                Attempt {
                    round: 0,
                    seal: id(0),
                },
                Legacy {
                    ancestors: vec![id(0)],
                    ..Legacy::default()
                },
            ),
        ));
    }
    let (mut readings, mut sent, writers) =
        (Vec::new(), Vec::new(), GROUPS - usize::from(has_stranger));
    for step in 0..200 {
        let own = dice.below(writers);
        match dice.below(32) {
            0..=13 => {
                let resumed = (dice.below(2) == 0)
                    .then(|| dice.take(&mut readings))
                    .flatten();
                let mut reading = resumed.unwrap_or_else(|| world.start(own));
                world.read(&mut reading, 1 + dice.below(2 * GROUPS));
                if reading.all.len() < GROUPS {
                    readings.push(reading);
                } else if revision(&reading.registry, &id(0)) == revision(&world.registry, &id(0)) {
                    sent.extend(reading.decide());
                }
            }
            14..=23 => {
                if let Some(one) = dice.take(&mut sent) {
                    world.commit(one);
                }
            }
            24 | 25
                if world
                    .earlier
                    .iter()
                    .any(|registry| registry.directory.is_sole_holder(&id(own))) =>
            {
                sent.push(write(id(own)));
            }
            26 if dice.below(4) == 0 && !has_stranger => {
                if let Some(lagging) = dice.take(&mut world.earlier) {
                    (world.registry, world.earlier, readings, sent) = (
                        begin(&lagging, step + 2),
                        Vec::new(),
                        Vec::new(),
                        Vec::new(),
                    );
                }
            }
            _ => {
                for group in world.with_content() {
                    world.commit(operation(group, ListOperation::Clear));
                }
            }
        }
        let used = world.with_content();
        ensure(used.len() <= 1, "two collections have acknowledged writes")?;
        ensure(
            used.iter()
                .all(|id| world.registry.directory.objects[id].standing == Standing::Bound),
            "content has lost its name",
        )?;
        ensure(
            !has_stranger || !world.registry.directory.is_sole_holder(&id(2)),
            "an ancestry has taken the name",
        )?;
    }
    let used = world.with_content();
    let own = (0..GROUPS)
        .find(|at| used == [id(*at)])
        .unwrap_or_else(|| dice.below(writers));
    let before = world.collections[&id(own)].state.len();
    for _ in 0..8 {
        let mut reading = world.start(own);
        world.read(&mut reading, GROUPS);
        world.commit(reading.decide().ok_or("the only writer is refused")?);
    }
    ensure(
        world.collections[&id(own)].state.len() > before,
        "an interrupted handover blocks the name",
    )
}

// Guarantees: R2
#[test]
fn a_name_has_one_collection_that_accepts_writes() {
    check(
        history,
        &[
            "opening-binds",
            "takes-any",
            "skips-seal",
            "one-seal",
            "trusts-old-seal",
            "lifts-current-seal",
            "any-revision",
            "trusts-ancestry",
            "trusts-lagging-registry",
        ],
    );
}
