//! Runs migrators against the real states and plan, with crashes, stale reads, and commands that
//! arrive late, twice or never.

mod stranded;

use {
    super::plan::{self, Step},
    crate::state::{
        Cx, Item, List, ListOperation, Notes, Raw, Schema, State,
        merge::{Journal, Rewriter},
        planted::{PLANTED, seeds},
        snapshot::{Command, Content, encode},
        succession::{Phase, Seal, Transition},
    },
    mosaik_primitives::{Digest, prng::Prng},
};

const OLD: usize = 0;
const NEW: usize = 1;
const IDS: [Digest; 2] = [Digest::from_bytes([1; 32]), Digest::from_bytes([2; 32])];

struct World {
    random: Prng,
    collections: [Content<List>; 2],
    in_flight: Vec<(usize, Vec<u8>)>,
    /// The writes that each collection has acknowledged.
    acknowledged: [Vec<Vec<u8>>; 2],
}

fn empty() -> Content<List> {
    Content::new(List::default())
}

impl World {
    fn new(seed: u64) -> Self {
        Self {
            random: Prng::new(seed),
            collections: [empty(), empty()],
            in_flight: Vec::new(),
            acknowledged: Default::default(),
        }
    }

    fn pick(&mut self, count: usize) -> usize {
        self.random.next() as usize % count
    }

    fn commit(&mut self, to: usize, command: &[u8]) -> bool {
        let restarts = self.pick(16) == 0;
        let content = &mut self.collections[to];
        let index = content.version + 1;
        content.apply(
            command,
            Cx {
                index,
                ..Cx::default()
            },
            &mut Notes::default(),
        );
        if restarts {
            let mut saved = Vec::new();
            content.save(&mut saved).unwrap();
            *content = Content::restore(List::default(), &mut &saved[..]).unwrap();
        }
        content.had_effect(index).unwrap()
    }

    fn write(&mut self, to: usize) {
        let value = self.random.next().to_le_bytes();
        if self.commit(
            to,
            &encode(&Command::Operate(0, ListOperation::PushBack(Raw(&value)))).unwrap(),
        ) {
            self.acknowledged[to].push(value.to_vec());
        }
    }

    /// Returns the command of a migrator that has read `new` earlier, and whose conversion `fails`
    /// or not.
    fn decide(&mut self, new: &Content<List>, fails: bool) -> Option<(usize, Vec<u8>)> {
        let (old, schema) = (self.collections[OLD].clone(), Schema::none());
        let step = plan::begin(&new.succession, new.state.len() == 0, &IDS[OLD]);
        let (to, transition) =
            match step.unwrap_or_else(|| plan::next(&new.succession, &IDS[NEW], &old.succession)) {
                Step::Prepare => (NEW, Transition::Prepare(IDS[OLD])),
                Step::Seal(after, phase) => {
                    let id = Digest::hash(&self.random.next().to_le_bytes());
                    (
                        OLD,
                        Transition::Seal {
                            after,
                            seal: Seal {
                                id,
                                successor: IDS[NEW],
                                phase,
                            },
                        },
                    )
                }
                Step::Copy(attempt, offset) if !fails => {
                    let batch = old
                        .state
                        .items()
                        .skip(offset as usize)
                        .take(1 + self.pick(8));
                    let operations: Vec<_> = batch
                        .map(|item| ListOperation::PushBack(Raw(item.value())))
                        .collect();
                    match operations.len() as u64 {
                        0 => (
                            NEW,
                            Transition::Open(attempt, old.legacy(IDS[OLD], old.state.len() as u64)),
                        ),
                        count => (
                            NEW,
                            Transition::Copy {
                                attempt,
                                offset,
                                count,
                                schema: schema.declared(),
                                operations,
                            },
                        ),
                    }
                }
                Step::Abort(attempt) | Step::Copy(attempt, _) => (NEW, Transition::Abort(attempt)),
                Step::Resolve(seal, phase) => (OLD, Transition::Resolve(seal, phase)),
                Step::Confirm => (NEW, Transition::Confirm),
                Step::Done | Step::Wait(_) | Step::Fail(_) => return None,
            };
        Some((to, encode(&Command::Transition(transition)).unwrap()))
    }

    fn check(&self) -> Result<(), &'static str> {
        let [old, new] = &self.collections;
        let holds = |content: &Content<List>, writes: &[Vec<Vec<u8>>]| {
            content
                .state
                .items()
                .map(Item::value)
                .eq(writes.iter().flatten().map(Vec::as_slice))
        };
        if !holds(old, &self.acknowledged[..NEW]) {
            Err("the old content has changed")
        } else if !new.succession.has_arrived() {
            Ok(())
        } else if old
            .succession
            .seal
            .is_none_or(|seal| seal.phase == Phase::Stray)
        {
            Err("both collections accept writes")
        } else if holds(new, &self.acknowledged) {
            Ok(())
        } else {
            Err("a write is lost or repeated")
        }
    }
}

fn run(seed: u64) -> Result<(), &'static str> {
    let mut world = World::new(seed);
    let mut views = [empty(), empty()];
    let is_used_early = world.pick(10) == 0;
    for _ in 0..world.pick(400) {
        let migrator = world.pick(views.len());
        match world.pick(12) {
            0 => world.write(OLD),
            1 if is_used_early || world.collections[NEW].succession.arrival.is_some() => {
                world.write(NEW);
            }
            2..=4 => views[migrator] = world.collections[NEW].clone(),
            5..=7 => {
                let fails = world.pick(4) == 0;
                let command = world.decide(&views[migrator], fails);
                world.in_flight.extend(command);
            }
            kind if !world.in_flight.is_empty() => {
                let count = world.in_flight.len();
                let at = if kind == 8 {
                    world.pick(count)
                } else {
                    count - 1
                };
                let (to, command) = world.in_flight[at].clone();
                world.commit(to, &command);
            }
            _ => {}
        }
        world.check()?;
    }
    // A conversion that always fails must hand the old collection back.
    for step in 0..10 * world.pick(2) {
        let new = world.collections[NEW].clone();
        if new.succession.has_arrived() || world.collections[OLD].succession.seal.is_none() {
            break;
        }
        let (to, command) = world
            .decide(&new, true)
            .filter(|_| step < 9)
            .ok_or("the seal is never lifted")?;
        world.commit(to, &command);
    }
    // All migrators have died, and a new one must finish.
    for _ in 0..100 {
        let new = world.collections[NEW].clone();
        let Some((to, command)) = world.decide(&new, false) else {
            let is_refused = new.succession.arrival.is_none()
                && world.collections[OLD].succession.seal.is_none();
            return (new.succession.is_confirmed() || is_used_early && is_refused)
                .ok_or("the migration gives up");
        };
        world.commit(to, &command);
        world.check()?;
    }
    Err("the migration does not end")
}

// Guarantees: K4
#[test]
fn every_acknowledged_write_moves_exactly_once() {
    for seed in seeds() {
        assert_eq!(run(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn every_planted_fault_is_found() {
    for fault in [
        "writes-when-sealed",
        "writes-during-copy",
        "aborts-when-open",
        "any-round",
        "prepares-any",
        "seals-again",
        "any-offset",
        "lifts-any-seal",
        "copies-after-abort",
    ] {
        PLANTED.set(fault);
        assert!((0..2_000).any(|seed| run(seed).is_err()), "{fault}");
    }
}

#[test]
fn a_merge_repeats_the_copy_but_not_the_seal() {
    let (mut loser, mut winner, mut logs) =
        (World::new(1), World::new(2), [Vec::new(), Vec::new()]);
    loser.write(OLD);
    while let Some((to, command)) = loser.decide(&loser.collections[NEW].clone(), false) {
        loser.commit(to, &command);
        logs[to].push(command.into());
    }
    for (to, content) in loser.collections.into_iter().enumerate() {
        let first = content.version + 1 - logs[to].len() as u64;
        let rewriter = Rewriter {
            journal: Journal::after(content.version),
            content,
        };
        for command in rewriter.rewrite(first, &logs[to], 0) {
            winner.commit(to, &command);
        }
    }
    let [old, new] = &winner.collections;
    assert!(new.succession.has_arrived() && new.state.len() == 1);
    assert_eq!(
        plan::next(&new.succession, &IDS[NEW], &old.succession),
        Step::Seal(0, Phase::Stray)
    );
}
