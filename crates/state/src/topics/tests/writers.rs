//! The rules for a topic that a machine's shards feed.

use {
    super::{
        safe_defaults::{founded, small},
        *,
    },
    core::ops::Range,
};

const fn link(count: u64) -> Link {
    [count, count.wrapping_mul(31), count.wrapping_mul(97), count]
}

/// Returns the batch of these outputs. An item's key is its writer, and its value its number.
fn feed(writer: u8, numbers: Range<u64>) -> Operation {
    let span = Span {
        writer: writer.into(),
        after: link(numbers.start),
        last: link(numbers.end),
    };
    let mut drafts = Vec::new();
    for number in numbers {
        Draft {
            id: None,
            schema: 0,
            key: Raw(&[writer]),
            note: Raw(&[]),
            value: Raw(&number.to_le_bytes()),
        }
        .encode_due(None, &mut drafts);
    }
    Operation::Feed(drafts.into(), span)
}

/// Lets two leaders of each of three shards send batches, which arrive late, twice or without an
/// answer. Returns whether the topic has each shard's outputs once, in order, and nothing else.
fn stores_each_output_once(seed: u64) -> bool {
    let (mut random, mut topic) = (Prng::new(seed), founded(Settings::default()));
    topic.run(feed(0, 0..0));
    // How many outputs each leader takes the topic to have.
    let (mut believed, mut sent) = ([0; 6], Vec::new());
    for _ in 0..200 {
        // Far longer than any id is kept.
        topic.now += random.below(86_400_000) as u64;
        match random.below(12) {
            0 => topic.transfer(),
            1 => topic.twin = State::decode(&topic.twin.encode()).unwrap(),
            2 => drop(topic.run(publish(None, b"\xff"))),
            3 | 4 if !sent.is_empty() => {
                let late = Operation::clone(&sent[random.below(sent.len())]);
                topic.run(late);
            }
            _ => {
                let leader = random.below(believed.len());
                let numbers = believed[leader]..believed[leader] + random.below(4) as u64;
                let batch = feed(leader as u8 / 2, numbers.clone());
                sent.push(batch.clone());
                match topic.apply(Command(None, batch)) {
                    _ if random.below(4) == 0 => {}
                    Outcome::Published(_, None) => believed[leader] = numbers.end,
                    Outcome::OtherLink([count, ..]) => believed[leader] = count,
                    other => panic!("seed {seed}: {other:?}"),
                }
            }
        }
    }
    let mut stored = [0_u64; 3];
    let is_in_order = Record::all(&topic.log).all(|record| {
        stored
            .get_mut(usize::from(record.key[0]))
            .is_some_and(|count| {
                *count += 1;
                record.value == (*count - 1).to_le_bytes()
            })
    });
    let is_complete = |(count, leaders): (&u64, &[u64])| {
        *count > 0 && leaders.iter().all(|believed| believed <= count)
    };
    is_in_order && stored.iter().zip(believed.chunks(2)).all(is_complete)
}

#[test]
fn each_shards_outputs_are_stored_once_and_in_order_across_snapshots_and_imports() {
    for seed in 0..30 {
        assert!(stores_each_output_once(seed), "seed {seed}");
    }
}

#[cfg(feature = "planted")]
#[test]
fn the_seeds_notice_a_topic_that_checks_no_link_or_takes_other_items() {
    for fault in ["follows-any-link", "mixes-outputs"] {
        crate::collections::planted::PLANTED.set(fault);
        assert!(!(0..5).all(stores_each_output_once), "{fault} survived");
    }
}

#[test]
fn a_machine_takes_over_only_a_topic_without_items_and_replaces_its_limits() {
    let lossy = Settings {
        max_age_ms: Some(1_000),
        when_full: Some(WhenFull::DropOldest),
        ..small()
    };
    let mut topic = founded(lossy.clone());
    topic.run(publish(None, b""));
    let refused = topic.run(feed(0, 0..1));
    assert!(matches!(refused, Outcome::Refused(Refusal::Invalid(_))));
    assert_eq!(topic.run(publish(None, b"")), stored(1));

    // Neither before the machine, nor after it, nor after a deletion do a worker's limits count.
    let create = Operation::Found {
        declared: lossy,
        checked: Some(Rules::default()),
    };
    topic.run(Operation::Delete);
    for number in 0..2 {
        topic.run(create.clone());
        assert_eq!(topic.run(feed(0, number..number + 1)), stored(2 + number));
        topic.run(create.clone());
        let settings = &topic.state.settings;
        assert_eq!(
            (settings.max_bytes(), settings.max_age_ms()),
            (1 << 30, u64::MAX)
        );
        assert!(!settings.drops_oldest());
        let refused = topic.run(publish(None, b""));
        assert!(matches!(refused, Outcome::Refused(Refusal::NotAllowed(_))));
        topic.run(Operation::Delete);
    }
}

fn stored(offset: u64) -> Outcome {
    Outcome::Published(vec![(offset, 1)], None)
}

#[test]
fn a_full_topic_refuses_outputs_until_its_group_has_passed_earlier_ones() {
    let mut topic = founded(Settings::default());
    topic.run(feed(0, 0..0));
    topic.run(Operation::Configure(small()));
    let is_full = |outcome| matches!(outcome, Outcome::Refused(Refusal::Full { .. }));
    let count = (0..100).find(|number| is_full(topic.run(feed(0, *number..number + 1))));
    let count = count.expect("the topic fills up");
    topic.run(Operation::Join(GROUP.into(), 0));
    assert!(is_full(topic.run(feed(0, count..count + 1))));
    assert_eq!(topic.state.first().offset, 0);

    for number in count..10 * count {
        assert!(is_full(topic.run(feed(0, number..number + 1))));
        topic.run(Operation::Reset(GROUP.into(), number - count + 1));
        assert_eq!(topic.run(feed(0, number..number + 1)), stored(number));
    }
}
