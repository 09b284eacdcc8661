//! Seeded histories of the real registry, collections and rules. Each group's log is taken to be
//! linearizable, while commands are delayed, and servers act on old states or die between any two
//! steps.

mod clusters;
mod drops;
mod handovers;
mod levels;
mod shares;

use {
    super::{
        Generation,
        registry::{Command, State},
    },
    crate::collections::planted::{PLANTED, seeds},
    mosaik_primitives::{Digest, prng::Prng},
};

type Verdict = Result<(), &'static str>;

struct Dice(Prng);

impl Dice {
    fn below(&mut self, count: usize) -> usize {
        self.0.next() as usize % count
    }

    fn take<T>(&mut self, all: &mut Vec<T>) -> Option<T> {
        (!all.is_empty()).then(|| all.swap_remove(self.below(all.len())))
    }
}

fn ensure(condition: bool, why: &'static str) -> Verdict {
    condition.then_some(()).ok_or(why)
}

fn id(number: usize) -> Digest {
    Digest::hash(&number.to_le_bytes())
}

fn describe(group: Digest, name: usize) -> Command {
    Command::Describe {
        group,
        description: postcard::to_allocvec(&(id(name), "", "vec of u8")).unwrap(),
        limit: 8,
    }
}

/// Begins an epoch on a clock that stands still, after a restart from a snapshot.
fn begin(registry: &State, id: u64) -> State {
    let mut registry = State::decode(&registry.encode().unwrap()).unwrap();
    registry.apply(
        Command::Begin {
            id,
            after: 0,
            founded_at: 0,
        },
        1,
    );
    registry
}

fn revision(registry: &State, group: &Digest) -> Option<Generation> {
    Some(registry.directory.names[&registry.directory.objects.get(group)?.name].revision)
}

fn check(history: fn(&mut Dice) -> Verdict, faults: &[&'static str]) {
    let run = |seed| history(&mut Dice(Prng::new(seed)));
    PLANTED.set("");
    for seed in seeds() {
        assert_eq!(run(seed), Ok(()), "seed {seed}");
    }
    for fault in faults {
        PLANTED.set(fault);
        assert!((0..20_000).any(|seed| run(seed).is_err()), "{fault}");
    }
}
