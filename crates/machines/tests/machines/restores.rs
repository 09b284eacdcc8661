//! Restores shards from their snapshots and histories, at any moment.

use {
    crate::{
        chain::{Old, v1::Command as Chain},
        escrow::{
            Pay,
            v1::{Command, Escrow},
        },
        group::{Group, build, id},
        seeded::seeds,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_machines::{
        Content, Entry, Link, Machine, Origin, PartName, Place, Progress, Replica, Retention,
        Shard, Step, cut, first_unmatched,
    },
    mosaik_primitives::prng::Prng,
    mosaik_state::topics::Turn,
    std::collections::BTreeMap,
};

const SHARDS: u32 = 3;
const ALL: Retention = Retention {
    age_ms: u64::MAX,
    bytes: u64::MAX,
};

/// A shard with one member, and the outputs that the topics have from it.
struct Part {
    group: Group,
    topics: BTreeMap<&'static str, Vec<Link>>,
    /// The state after each entry at which the member has served.
    states: BTreeMap<u64, Bytes>,
}

fn state(replica: &Replica) -> Option<Bytes> {
    match replica
        .export()
        .ok()?
        .part(&PartName::State(0))
        .unwrap()
        .content
    {
        Content::State(bytes) => Some(bytes),
        Content::Rows(..) => unreachable!("the state comes first"),
    }
}

impl Part {
    fn new(index: u32) -> Self {
        let mut group = Group::unfounded(&[build::<Escrow>()]);
        (group.shard, group.retention) = (
            Shard {
                index,
                count: SHARDS,
            },
            Some(ALL),
        );
        group.restart::<Escrow>(0);
        Self {
            group,
            topics: BTreeMap::new(),
            states: BTreeMap::new(),
        }
    }

    fn note_state(&mut self) {
        let replica = self.group.replica(0);
        self.states
            .extend(state(replica).map(|state| (replica.index(), state)));
    }

    fn publish(&mut self, name: &'static str) {
        let (topic, era) = (
            self.topics.entry(name).or_default(),
            self.group.status(0).era,
        );
        let last = topic.last().copied().unwrap_or_default();
        let Ok(page) = self.group.replica(0).named_outputs(name, last) else {
            return;
        };
        assert!(!page.is_mismatch, "the topic does not fit its shard");
        for output in page.outputs {
            assert_eq!(
                output.link.count,
                topic.len() as u64 + 1,
                "an output is lost or repeated"
            );
            topic.push(output.link);
        }
        if let Some(link) = topic.last().copied() {
            let name = name.to_owned();
            self.group.append(Entry::Published { era, name, link });
        }
    }
}

fn exchange(parts: &mut [Part], from: usize, to: usize) {
    let own = parts[to].group.status(0);
    let (pair, sender) = (own.pair(from as u32), parts[from].group.replica(0));
    let (Ok(active), Ok(pending)) = (own.serving(), sender.pending(to as u32, pair.received))
    else {
        return;
    };
    assert!(!pending.is_mismatch(), "the shards do not fit together");
    let confirmation = pair.confirmation(&sender.status().pair(to as u32));
    parts[to].group.append(Entry::Exchange {
        era: own.era,
        types: active.id(),
        deliveries: Vec::from_iter(pending.delivery(&build::<Escrow>(), active).unwrap()),
        confirmations: Vec::from_iter(confirmation.map(|link| (from as u32, link))),
    });
}

fn act(parts: &mut [Part], random: &mut Prng) {
    let mut below = |bound: u64| random.next() % bound;
    let (from, to) = (below(12).to_string(), below(12).to_string());
    let own = Shard::of(&from, SHARDS).index as usize;
    // The shards' clocks drift apart.
    parts[own].group.now += Duration::from_millis(below(40));
    match below(8) {
        0 | 1 if parts[own].group.serves(0) => {
            let (amount, delay) = (
                10 + below(10).cast_signed(),
                Duration::from_millis(below(30)),
            );
            let group = &mut parts[own].group;
            let (session, after) = (below(u64::MAX).into(), group.log.len() as u64);
            let turn = Turn {
                session,
                number: 1,
                after,
            };
            let origin = Origin::Client {
                turn,
                sender: Some("wallet".to_owned()),
            };
            let hold = Command::Hold(Pay {
                from,
                to,
                amount,
                delay,
            });
            group.append(group.batch(origin, None, &hold));
        }
        0..=3 => drop(parts[own].group.do_duties(0)),
        4 => parts[own].publish(Escrow::OUTPUTS[below(2) as usize]),
        _ => exchange(parts, below(SHARDS.into()) as usize, own),
    }
    parts[own].note_state();
}

fn end_pauses(parts: &mut [Part]) {
    for part in parts {
        while !part.group.serves(0) {
            part.group.do_duties(0);
        }
    }
}

/// Returns the replica that a restore makes of a snapshot and the steps from its last entry on.
fn replay<M: Machine>(shard: Shard, snapshot: &[u8], steps: &[Step]) -> Replica {
    let mut replica = Replica::new(build::<M>(), id(0), 99, "").of_shard(shard);
    replica.restore(snapshot);
    let mut progress = Progress::of_snapshot(snapshot).unwrap();
    assert_eq!(progress.head, steps[0].head);
    assert!(steps.windows(2).all(|pair| pair[1].follows(pair[0].head)));
    let chunks = steps[1..].chunks(7);
    for (left, steps) in (0..chunks.len()).rev().zip(chunks) {
        let steps = Step::decode_all(&Step::encode_all(steps)).unwrap();
        let (entry, place) = (
            Entry::Replay {
                steps,
                is_last: left == 0,
            }
            .encode(),
            Place {
                term: 1,
                time_ms: 0,
            },
        );
        replica.apply(&entry, place);
        progress.advance(&entry, place);
        assert_eq!(replica.stopped(), None);
    }
    assert_eq!(progress.head.index, replica.index());
    replica.go_offline();
    replica
}

/// Lets the group continue from a replica's state, as a restored one does.
fn continue_from<M: Machine>(group: &mut Group, replica: &Replica) {
    let mut snapshot = Vec::new();
    replica.save(&mut snapshot).unwrap();
    group.log.truncate(replica.index() as usize);
    group.restart_from::<M>(0, &snapshot);
}

/// Returns the number of replayed entries, and of those that the cut has left out.
fn run(seed: u64) -> (usize, usize) {
    let (random, mut parts) = (
        &mut Prng::new(seed),
        Vec::from_iter((0..SHARDS).map(Part::new)),
    );
    (0..random.next() % 100).for_each(|_| act(&mut parts, random));
    end_pauses(&mut parts);
    parts.iter_mut().for_each(Part::note_state);
    let back_up = |part: &Part| {
        (
            part.group.save(0),
            part.group.log.len() as u64,
            part.topics.clone(),
        )
    };
    let backups: Vec<_> = parts.iter().map(back_up).collect();
    (0..300).for_each(|_| act(&mut parts, random));
    end_pauses(&mut parts);

    // Each shard's upload has ended elsewhere.
    let mut all = Vec::new();
    for (part, (_, index, _)) in parts.iter_mut().zip(&backups) {
        let mut steps = part.group.replica(0).steps(*index, usize::MAX).unwrap();
        steps.truncate(1 + random.next() as usize % steps.len());
        all.push(steps);
    }
    let count = |all: &[Vec<Step>]| all.iter().map(|steps| steps.len() - 1).sum::<usize>();
    let uploaded = count(&all);
    let shards = 0..all.len();
    let unmatched = shards
        .filter_map(|shard| first_unmatched(&all, shard))
        .min();
    let earliest = cut(&mut all);
    assert!(unmatched.is_none_or(|time| earliest.is_some_and(|earliest| earliest <= time)));
    for ((part, (snapshot, _, topics)), steps) in parts.iter_mut().zip(backups).zip(&all) {
        let replica = replay::<Escrow>(part.group.shard, &snapshot, steps);
        let found = state(&replica).expect("the shard is not paused");
        let expected = part.states.get(&replica.index());
        assert!(expected.is_none_or(|state| *state == found), "seed {seed}");
        continue_from::<Escrow>(&mut part.group, &replica);
        part.topics = topics;
    }

    let is_at_rest = |part: &Part| {
        let status = part.group.status(0);
        status.timers == 0
            && status.pairs.values().all(|pair| pair.unconfirmed() == 0)
            && status.named.values().all(|backlog| backlog.waiting == 0)
    };
    for round in 0.. {
        assert!(round < 100, "seed {seed} does not come to rest");
        for own in 0..parts.len() {
            (0..parts.len()).for_each(|other| exchange(&mut parts, other, own));
            parts[own].group.settle();
            for name in Escrow::OUTPUTS {
                parts[own].publish(name);
            }
        }
        if parts.iter().all(is_at_rest) {
            break;
        }
    }
    let mut money = 0;
    for part in &mut parts {
        let maps: [BTreeMap<String, i64>; 2] =
            postcard::from_bytes(&state(part.group.replica(0)).unwrap()).unwrap();
        money += maps.iter().flat_map(BTreeMap::values).sum::<i64>();
        for (name, backlog) in part.group.status(0).named.iter() {
            assert_eq!(
                part.topics[name.as_str()].last(),
                Some(&backlog.last),
                "seed {seed}"
            );
        }
    }
    assert_eq!(money, 0, "seed {seed}");
    (count(&all), uploaded - count(&all))
}

// Guarantees: M11
#[test]
pub(crate) fn a_restore_to_any_moment_has_that_state_and_loses_no_money_message_or_output() {
    let sum = |(replayed, cut), (more, less)| (replayed + more, cut + less);
    let (replayed, cut) = seeds().map(run).fold((0, 0), sum);
    println!("{replayed} entries were replayed, and {cut} cut off");
    assert!(replayed > 0 && cut > 0);
}

#[test]
fn a_shards_own_outputs_are_stored_again_after_a_restore() {
    let mut group = Group::of::<Old>(1);
    (group.has_topic, group.retention) = (true, Some(ALL));
    group.settle();
    let (era, snapshot, index) = (group.status(0).era, group.save(0), group.log.len() as u64);
    for count in 1..=4 {
        group.append(group.batch(Origin::Leader { era }, None, &Chain::Seal));
        group.append(Entry::Stored {
            era,
            count: count.min(3),
        });
    }
    let steps = group.replica(0).steps(index, usize::MAX).unwrap();
    let replica = replay::<Old>(Shard::default(), &snapshot, &steps);
    continue_from::<Old>(&mut group, &replica);
    let mut counts = |stored| {
        let era = group.status(0).era;
        group.append(Entry::Stored { era, count: stored });
        let page = group.replica(0).outputs(0).unwrap().outputs;
        (
            Vec::from_iter(page.iter().map(|output| output.link.count)),
            group.status(0).held_outputs,
        )
    };
    let expected = [(vec![1, 2, 3], 4), (vec![3], 2), (vec![4], 1), (vec![], 0)];
    assert_eq!([0, 2, 3, 4].map(&mut counts), expected);
}
