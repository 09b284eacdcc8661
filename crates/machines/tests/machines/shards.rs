//! Commands between shards: in the simulation, and between scripted groups of one member.

use {
    crate::group::{Group, build},
    core::time::Duration,
    mosaik_machines::{
        Context, Entry, Machine, Refused, Shard, Stopped,
        simulation::{Random, Simulation},
    },
    mosaik_primitives::prng::Prng,
    serde::{Deserialize, Serialize},
    std::collections::BTreeSet,
};

/// Passes numbers to other shards, and keeps those that arrive.
macro_rules! relay {
    ($module:ident, $version:literal $(, $new:ident)?) => {
        pub(crate) mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            pub(crate) struct Relay {
                pub(super) sent: u64,
                pub(super) kept: Vec<u64>,
            }

            /// The new variant is first, so that the two versions' encodings differ.
            #[derive(Serialize, Deserialize)]
            pub(crate) enum Command {
                $($new(u64),)?
                Pass { key: String, number: u64, copies: u16 },
                Keep(u64),
                /// Returns how often the number has arrived.
                Count(u64),
            }

            impl Machine for Relay {
                const VERSION: u32 = $version;
                type Command = Command;
                type Outcome = u64;
                type Query = u8;
                type Answer = u64;
                type Output = ();

                fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> u64 {
                    match command {
                        Command::Pass { key, number, copies } => {
                            let message = match cx.version() {
                                $(2 => Command::$new(number),)?
                                _ => Command::Keep(number),
                            };
                            for _ in 0..copies {
                                cx.send(&key, &message).unwrap();
                                self.sent += 1;
                            }
                        }
                        Command::Keep(number) $(| Command::$new(number))? => {
                            self.kept.extend(cx.is_from_shard().then_some(number));
                        }
                        Command::Count(number) => {
                            return self.kept.iter().filter(|kept| **kept == number).count() as u64;
                        }
                    }
                    0
                }

                fn query(&self, _: u8) -> u64 {
                    self.kept.len() as u64
                }
            }

            pub(super) fn simulation() -> Simulation<Relay> {
                let key = |random: &mut Random| random.below(20).to_string();
                Simulation::new().commands_with_keys(move |random| {
                    let (number, copies) = (random.bits(), random.below(3) as u16);
                    (key(random), Command::Pass { key: key(random), number, copies })
                })
            }
        }
    };
}
relay!(v1, 1);
relay!(v2, 2, Store);

pub(crate) fn whole_life() -> Simulation<v1::Relay> {
    let next = v2::simulation().final_invariant(|shards| {
        let sent: u64 = shards.iter().map(|shard| shard.sent).sum();
        let kept: usize = shards.iter().map(|shard| shard.kept.len()).sum();
        (sent == kept as u64)
            .then_some(())
            .ok_or(format!("{kept} of {sent} have arrived"))
    });
    v1::simulation().with_shards(3).upgrade_to(next)
}

// Guarantees: M6
#[test]
fn every_promise_holds_for_the_messages_of_shards() {
    let report = whole_life().run_seeds(crate::seeded::seeds()).unwrap();
    assert!(
        report.shard_commands > report.commands / 2 && report.activations > 0,
        "{report:?}"
    );
    assert_eq!(whole_life().run(7).unwrap(), whole_life().run(7).unwrap());
    let alone = v1::simulation().run(0).unwrap();
    assert!(alone.shard_commands > 0, "{alone:?}");
    let wrong = v1::simulation()
        .with_shards(2)
        .final_invariant(|_| Err("wrong".to_owned()));
    assert!(
        wrong
            .run(0)
            .unwrap_err()
            .facts
            .contains("at the end: wrong")
    );
}

fn start<M: Machine>(shard: Shard) -> Group {
    let mut group = Group::unfounded(&[build::<M>()]);
    group.shard = shard;
    group.restart::<M>(0);
    group
}

fn two() -> [Group; 2] {
    [0, 1].map(|index| start::<v1::Relay>(Shard { index, count: 2 }))
}

fn pass(from: &mut Group, to: u32, number: u64, copies: u16) -> Result<u64, Refused> {
    let mut keys = (0..).map(|key: u32| key.to_string());
    let key = keys.find(|key| Shard::of(key, 2).index == to).unwrap();
    from.now += Duration::from_millis(1);
    from.execute(&v1::Command::Pass {
        key,
        number,
        copies,
    })
}

fn count(group: &mut Group, number: u64) -> u64 {
    group.execute(&v1::Command::Count(number)).unwrap()
}

/// Returns what the leader of shard `to` would propose about the other shard.
fn exchange(shards: &mut [Group; 2], to: u32, accepts_loss: bool) -> Entry {
    let (from, own) = (1 - to, shards[to as usize].status(0));
    let (pair, active) = (own.pair(from), own.serving().unwrap());
    let sender = shards[from as usize].replica(0);
    let pending = sender.pending(to, pair.received).unwrap();
    let delivery = if accepts_loss {
        Some(pending.resumption())
    } else {
        pending.delivery(&build::<v2::Relay>(), active).unwrap()
    };
    let confirmation = pair.confirmation(&sender.status().pair(to));
    Entry::Exchange {
        era: own.era,
        types: active.id(),
        deliveries: delivery.into_iter().collect(),
        confirmations: confirmation.map(|link| (from, link)).into_iter().collect(),
    }
}

fn deliver(shards: &mut [Group; 2], to: u32) {
    let entry = exchange(shards, to, false);
    shards[to as usize].append(entry);
}

fn accept_loss(shards: &mut [Group; 2]) {
    let entry = exchange(shards, 1, true);
    shards[1].append(entry);
}

fn go_back(group: &mut Group, entries: usize) {
    group.log.truncate(entries);
    group.term += 1;
    group.restart::<v1::Relay>(0);
}

// Guarantees: M6
#[test]
pub(crate) fn a_shard_that_goes_back_stops_its_pairs_and_no_message_is_applied_twice() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..60 {
        let (mut random, mut shards) = (Prng::new(seed), two());
        let (victim, mut numbers, mut late) = (seed as usize % 2, 0, Vec::new());
        let mut work = |shards: &mut [Group; 2], steps| {
            for _ in 0..random.below(steps) {
                match random.below(4) {
                    0 => deliver(shards, 0),
                    1 => late.push(exchange(shards, 1, false)),
                    2 => drop(late.pop().map(|entry| shards[1].append(entry))),
                    _ => {
                        pass(&mut shards[0], 1, numbers, 1).unwrap();
                        numbers += 1;
                    }
                }
            }
            numbers
        };
        let kept = work(&mut shards, 30);
        let entries = shards[victim].log.len();
        let lost = work(&mut shards, 30);
        go_back(&mut shards[victim], entries);
        let all = work(&mut shards, 30);
        deliver(&mut shards, 1);
        let is_stopped = shards[1].status(0).pair(0).is_stopped;
        outcomes.insert((victim, is_stopped));
        if is_stopped {
            let before = shards[1].query(0, 0);
            pass(&mut shards[0], 1, u64::MAX, 1).unwrap();
            deliver(&mut shards, 1);
            assert_eq!(shards[1].query(0, 0), before);
            accept_loss(&mut shards);
            deliver(&mut shards, 1);
        }
        for number in 0..all {
            let is_undone = victim == 0 && (kept..lost).contains(&number);
            let expected = match (is_stopped, is_undone) {
                (false, false) => 1..=1,
                (false, true) => 0..=0,
                (true, _) if number >= lost || victim == 0 && !is_undone => 1..=1,
                (true, _) => 0..=1,
            };
            let found = count(&mut shards[1], number);
            assert!(
                expected.contains(&found),
                "seed {seed}: {number} has arrived {found} times"
            );
        }
        deliver(&mut shards, 0);
        assert_eq!(shards[0].status(0).pair(1).unconfirmed(), 0, "seed {seed}");
    }
    assert_eq!(outcomes.len(), 4, "{outcomes:?}");
}

#[test]
pub(crate) fn a_confirmation_from_another_history_removes_no_message() {
    let mut shards = two();
    let entries = shards[0].log.len();
    pass(&mut shards[0], 1, 1, 1).unwrap();
    deliver(&mut shards, 1);
    go_back(&mut shards[0], entries);
    pass(&mut shards[0], 1, 2, 1).unwrap();
    deliver(&mut shards, 0);
    assert_eq!(shards[0].status(0).pair(1).unconfirmed(), 1);
}

// Guarantees: M6
#[test]
pub(crate) fn a_message_waits_for_its_version_and_is_converted_to_a_later_one() {
    let mut shards = two();
    for group in &mut shards {
        group.restart::<v2::Relay>(0);
    }
    pass(&mut shards[0], 1, 1, 1).unwrap();
    pass(&mut shards[1], 0, 2, 1).unwrap();
    shards[0].activate(2).unwrap();
    pass(&mut shards[0], 1, 3, 1).unwrap();
    for to in 0..2 {
        deliver(&mut shards, to);
    }
    assert_eq!(count(&mut shards[0], 2), 1);
    assert_eq!([1, 3].map(|number| count(&mut shards[1], number)), [1, 0]);
    shards[1].activate(2).unwrap();
    deliver(&mut shards, 1);
    assert_eq!(count(&mut shards[1], 3), 1);
}

#[test]
pub(crate) fn two_full_shards_refuse_clients_but_not_each_other() {
    let mut shards = two();
    for (group, to) in shards.iter_mut().zip([1, 0]) {
        pass(group, to, 1, 16_384).unwrap();
        assert_eq!(pass(group, to, 2, 1), Err(Refused::OutboxFull));
    }
    for to in [0, 1, 0] {
        deliver(&mut shards, to);
    }
    assert_eq!(count(&mut shards[0], 1), 2_048);
    assert_eq!(count(&mut shards[1], 1), 1_024);
}

#[test]
pub(crate) fn a_build_with_another_number_of_shards_stops() {
    for (stored, configured) in [(1, 2), (2, 1), (2, 3)] {
        let mut group = start::<v1::Relay>(Shard {
            index: 0,
            count: stored,
        });
        let snapshot = group.save(0);
        group.shard.count = configured;
        for snapshot in [None, Some(&snapshot[..])] {
            group.start(0, build::<v1::Relay>(), snapshot, None);
            group.settle();
            let stopped = group.stopped(0);
            assert!(
                matches!(stopped, Some(Stopped::Shards { .. })),
                "{stopped:?}"
            );
        }
    }
}

/// Returns a receiver that has applied, stopped, resumed and confirmed, and has a message waiting.
pub(crate) fn with_every_step() -> Group {
    let mut shards = two();
    let entries = shards[0].log.len();
    pass(&mut shards[0], 1, 1, 1).unwrap();
    deliver(&mut shards, 1);
    go_back(&mut shards[0], entries);
    pass(&mut shards[1], 0, 2, 1).unwrap();
    deliver(&mut shards, 0);
    deliver(&mut shards, 1);
    accept_loss(&mut shards);
    pass(&mut shards[1], 0, 3, 1).unwrap();
    let [_, receiver] = shards;
    receiver
}
