//! Drives the state with seeded commands, on a virtual clock.

mod groups;
mod safe_defaults;
mod writers;

use {
    super::*,
    crate::{collections::Raw, work::Due},
    mosaik_primitives::prng::Prng,
    mosaik_storage::segments::Record,
    std::collections::BTreeSet,
};

const GROUP: &str = "group";

#[derive(Default)]
struct Topic {
    state: State,
    /// Gets the same commands, and is often restored from a snapshot.
    twin: State,
    log: Vec<u8>,
    /// The same records, by file.
    files: BTreeMap<u64, Vec<u8>>,
    now: u64,
}

fn publish(id: Option<u128>, key: &[u8]) -> Operation {
    let mut drafts = Vec::new();
    Draft {
        id,
        schema: 0,
        key: Raw(key),
        note: Raw(&[]),
        value: Raw(b"value"),
    }
    .encode(&mut drafts);
    Operation::Publish(drafts.into())
}

impl Topic {
    fn new(declared: Settings) -> Self {
        let mut topic = Self::default();
        topic.run(Operation::Create {
            declared,
            checked: None,
        });
        topic
    }

    fn write(&mut self, appended: Vec<Appended>) {
        for Appended {
            segment,
            position,
            records,
            value,
        } in appended
        {
            let records = [&records[..], &value].concat();
            let file = self.files.entry(segment).or_default();
            assert_eq!(segment + file.len() as u64, position);
            file.extend(&records);
            self.log.extend(records);
        }
    }

    fn apply(&mut self, command: Command) -> Outcome {
        let mut appended = Vec::new();
        let outcome = self.state.apply(command.clone(), self.now, &mut appended);
        assert_eq!(self.twin.apply(command, self.now, &mut Vec::new()), outcome);
        self.write(appended);
        // A leader sleeps until the next tick, so that must be exactly the first time with work.
        let next = self.state.next_tick();
        assert!(next.is_none_or(|at| self.state.needs_tick(at)));
        let before = next.unwrap_or(u64::MAX).checked_sub(1);
        assert!(before.is_none_or(|at| !self.state.needs_tick(at)));
        outcome
    }

    /// Applies an operation twice, as after a lost reply.
    fn run(&mut self, operation: Operation) -> Outcome {
        let command = Command(
            Some(Turn {
                session: 0,
                number: self.state.version,
                after: self.state.version,
            }),
            operation,
        );
        let outcome = self.apply(command.clone());
        assert_eq!(self.apply(command), outcome);
        outcome
    }

    fn record(&self, at: Place) -> Record<'_> {
        Record::decode(&self.log[at.position as usize..]).unwrap()
    }

    fn claim(&mut self, count: u32) -> Outcome {
        // Like a keeper, list nothing beyond a hole.
        let next = self.state.groups[GROUP].next.offset;
        let at = self
            .state
            .locate(next)
            .ok()
            .flatten()
            .map_or(self.state.end, |segment| segment.start);
        let items = Record::all(&self.log[at.position as usize..])
            .take_while(|record| self.state.locate(record.offset).is_ok())
            .map(|record| {
                (
                    record.size() as u32,
                    record.key.first().copied().map(u64::from),
                )
            });
        let claim = Claim {
            group: GROUP.into(),
            count,
            lease_ms: 500,
            max_deliveries: 3,
            until_drained: false,
        };
        self.run(Operation::Claim(
            claim,
            Listing {
                at,
                items: items.collect(),
            },
        ))
    }
}

// Guarantees: W1
#[test]
fn claims_and_settlements_with_an_id_take_effect_once_even_across_snapshots() {
    for seed in 0..20 {
        let (mut random, mut topic) = (Prng::new(seed), Topic::new(Settings::default()));
        topic.run(Operation::Join(GROUP.into(), 0));
        for _ in 0..40 {
            topic.run(publish(None, b""));
        }
        topic.claim(0);
        // The first outcome of each id's claim, with the end of its lease. It is 0 once settled.
        let (mut leases, mut settled) = (BTreeMap::new(), BTreeSet::new());
        for _ in 0..400 {
            topic.now += random.below(20) as u64;
            topic.run(Operation::Tick);
            topic.twin = State::decode(&topic.twin.encode()).unwrap();
            let (id, now) = (random.below(30) as u128, topic.now);
            let claim = Claim {
                group: GROUP.into(),
                count: 5,
                lease_ms: 500,
                max_deliveries: 100,
                until_drained: false,
            };
            let claim = Operation::LeaseOnce(id, claim, String::new(), Scan::default());
            let Some((first, end)) = leases.get_mut(&id) else {
                leases.insert(id, (topic.run(claim), now + 500));
                continue;
            };
            let Outcome::Claimed { token, grants } = &*first else {
                panic!("{first:?}");
            };
            let ([grant], holds) = (&grants[..], *end > now) else {
                panic!("{grants:?}");
            };
            if random.below(2) == 0 {
                let expected = holds.then(|| first.clone());
                assert_eq!(
                    topic.run(claim),
                    expected.unwrap_or(Outcome::Settled(vec![0]))
                );
                *end = if holds { now + 500 } else { 0 };
                continue;
            }
            let settlement = Settlement {
                offset: grant.at.offset,
                token: *token,
                verdict: [Verdict::Ack, Verdict::Release][id as usize % 2].clone(),
            };
            settled.extend(holds.then_some(id));
            *end = 0;
            let stale = Vec::from_iter((!settled.contains(&id)).then_some(0));
            let settle = Operation::SettleOnce(GROUP.into(), vec![(settlement, Some(100 + id))]);
            assert_eq!(topic.run(settle), Outcome::Settled(stale), "seed {seed}");
        }
        assert!((1..leases.len()).contains(&settled.len()));
        assert_eq!(topic.state.encode(), topic.twin.encode());
    }
}

// Guarantees: L2, L3
#[test]
fn every_item_is_finished_once_or_counted_as_missed_and_keys_keep_their_order() {
    for seed in 0..80 {
        let has_losses = seed >= 60;
        let (mut random, policy) = (
            Prng::new(seed),
            [WhenFull::Refuse, WhenFull::DropOldest][seed as usize % 2],
        );
        let mut topic = Topic::new(Settings {
            max_bytes: Some(2_000),
            max_age_ms: Some(3_000),
            when_full: Some(policy),
            rules: None,
        });
        topic.run(Operation::Join(GROUP.into(), 0));
        let (mut keys, mut held, mut tokens, mut finished, mut gaps) =
            (Vec::new(), Vec::new(), BTreeMap::new(), BTreeSet::new(), 0);
        for step in 0..2_000 {
            topic.now += random.below(20) as u64;
            let mut granted = Vec::new();
            if has_losses && step % 40 == 0 {
                let lost = topic
                    .state
                    .segments
                    .iter()
                    .copied()
                    .filter(|_| random.below(4) == 0);
                topic.run(Operation::accept_loss(lost));
            }
            match random.below(8) {
                0..=2 if step < 800 => {
                    let key = Vec::from_iter((random.below(6) as u8).checked_sub(2));
                    match topic.run(publish(None, &key)) {
                        Outcome::Published(_, Some(Refusal::Full { .. })) => {
                            assert_eq!(policy, WhenFull::Refuse);
                        }
                        outcome => {
                            assert_eq!(
                                outcome,
                                Outcome::Published(vec![(keys.len() as u64, 1)], None)
                            );
                            keys.push(key);
                        }
                    }
                }
                3 | 4 => match topic.claim(1 + random.below(4) as u32) {
                    Outcome::Claimed { token, grants } => {
                        granted.extend(grants.into_iter().map(|grant| (grant, token)));
                    }
                    Outcome::Refused(Refusal::Gap { missed, .. }) => gaps += missed,
                    other => panic!("{other:?}"),
                },
                _ if held.is_empty() => topic.twin = State::decode(&topic.state.encode()).unwrap(),
                _ => {
                    let (offset, token) = held.swap_remove(random.below(held.len()));
                    let verdicts = [
                        Verdict::Retry { delay_ms: 100 },
                        Verdict::Release,
                        Verdict::Extend { lease_ms: 50 },
                        Verdict::Reject("é".repeat(999)),
                    ];
                    let verdict = verdicts
                        .into_iter()
                        .nth(random.below(7))
                        .unwrap_or(Verdict::Ack);
                    // A worker that has extended its lease comes back, often too late.
                    held.extend(
                        matches!(verdict, Verdict::Extend { .. }).then_some((offset, token)),
                    );
                    let is_ack = matches!(verdict, Verdict::Ack);
                    if topic.run(Operation::Settle(
                        GROUP.into(),
                        vec![Settlement {
                            offset,
                            token,
                            verdict,
                        }],
                    )) == Outcome::Settled(Vec::new())
                    {
                        assert_eq!(
                            tokens[&offset], token,
                            "seed {seed}: a stale verdict counts"
                        );
                        assert!(!is_ack || finished.insert(offset));
                    }
                }
            }
            let dead: Vec<_> = topic.state.groups[GROUP]
                .dead()
                .map(|letter| (letter.grant.at.offset, letter.token))
                .collect();
            assert!(dead.iter().all(|(offset, _)| finished.insert(*offset)));
            topic.run(Operation::Buried(GROUP.into(), dead));
            for (Grant { at, deliveries, .. }, token) in granted {
                let Record { offset, key, .. } = topic.record(at);
                let mut earlier = (topic.state.first().offset..offset).filter(|other| {
                    !key.is_empty()
                        && keys[*other as usize] == key
                        && topic.state.locate(*other).is_ok()
                });
                assert!(
                    earlier.all(|other| finished.contains(&other)),
                    "seed {seed}: out of order"
                );
                assert!(offset == at.offset && deliveries <= 3 && !finished.contains(&offset));
                tokens.insert(offset, token);
                held.push((offset, token));
            }
            assert!(topic.state.bytes() <= 2_000);
        }
        let group = &topic.state.groups[GROUP];
        assert_eq!(
            (
                topic.state.bytes(),
                topic.state.lag(group),
                finished.len() as u64 + gaps
            ),
            (0, 0, keys.len() as u64),
            "seed {seed}"
        );
        assert_eq!(
            gaps == 0,
            policy == WhenFull::Refuse && !has_losses,
            "seed {seed}"
        );
        assert_eq!(topic.state.encode(), topic.twin.encode());
    }
}

// Guarantees: L1
#[test]
fn a_late_or_forgotten_request_is_not_executed_again() {
    let mut topic = Topic::new(Settings::default());
    let command = |session, number, after| {
        Command(
            Some(Turn {
                session,
                number,
                after,
            }),
            publish(None, b""),
        )
    };
    topic.apply(command(1, 2, 0));
    assert_eq!(topic.apply(command(1, 1, 0)), Outcome::Forgotten);
    for session in 2..=5_000 {
        topic.apply(command(session, 1, topic.state.version));
    }
    assert_eq!(topic.apply(command(1, 2, 0)), Outcome::Forgotten);
    assert_eq!(topic.state.end.offset, 5_000);
}

#[test]
fn ids_survive_snapshots_and_the_files_have_a_pinned_format() {
    let mut topic = Topic::new(Settings::default());
    for id in [0, 1, 0, 2, 1] {
        assert_eq!(
            topic.run(publish(Some(id), b"key")),
            Outcome::Published(vec![(id as u64, 1)], None)
        );
        topic.twin = State::decode(&topic.state.encode()).unwrap();
    }
    let Operation::Publish(drafts) = publish(Some(hash(b"id")), b"key") else {
        unreachable!()
    };
    for len in 1..drafts.len() {
        assert!(matches!(
            topic.run(Operation::Publish(drafts.slice(..len))),
            Outcome::Refused(Refusal::Invalid(_))
        ));
    }
    let seal = mosaik_storage::segments::seal(topic.state.segments[0].checksum);
    assert_eq!(
        crate::pin([topic.log, seal, drafts.into()]),
        "8ced1b37693f1098"
    );
}

#[test]
fn retrying_letters_stops_at_a_full_group_and_leaves_the_others_open() {
    let most = consumers::MAX_WINDOW as u64;
    let mut topic = Topic::new(Settings::default());
    let Operation::Publish(draft) = publish(None, b"") else {
        unreachable!()
    };
    for count in [most / 2, most / 2, 1] {
        topic.run(Operation::Publish(draft.repeat(count as usize).into()));
    }
    topic.run(Operation::Join(GROUP.into(), most + 1));
    let letter = |offset| Letter { time: 1, offset };
    let all = Operation::Resolve(Resolution {
        group: GROUP.into(),
        letters: (0..=most).map(letter).collect(),
        records: Some(topic.log.clone().into()),
        before: letter(most + 1),
    });
    assert_eq!(topic.run(all.clone()), Outcome::Count(most as u32));
    let refused = topic.run(all.clone());
    assert!(matches!(refused, Outcome::Refused(Refusal::Invalid(_))));
    let closed = topic.state.closed_letters(GROUP);
    assert!(closed.contains(&letter(most - 1)) && !closed.contains(&letter(most)));

    assert_eq!(
        topic.run(Operation::Skip(GROUP.into(), 0)),
        Outcome::Count(1)
    );
    assert_eq!(topic.run(all), Outcome::Count(1));
    assert!(topic.state.closed_letters(GROUP).contains(&letter(most)));
}

#[test]
fn an_operation_during_an_import_loses_no_item_that_has_become_due() {
    let mut drafts = Vec::new();
    Draft {
        id: None,
        schema: 0,
        key: Raw(&[]),
        note: Raw(&[]),
        value: Raw(b"value"),
    }
    .encode_due(Some(Due::After(10)), &mut drafts);
    let mut old = Topic::new(Settings::default());
    old.run(Operation::Join(GROUP.into(), 0));
    old.run(Operation::Append(drafts.into(), None));
    assert_eq!(old.state.delayed_count(), 1);
    let (head, tail) = old.state.export();
    let files = old
        .state
        .files()
        .map(|file| old.state.export_file(file)(old.files[&file.id()].clone().into()));
    let steps: Vec<_> = head
        .into_iter()
        .chain(files)
        .chain(tail)
        .map(Entry::Import)
        .collect();
    let operations = [
        Operation::Tick,
        Operation::Roll,
        Operation::Holds(mosaik_primitives::Digest::hash(b"server"), None),
        Operation::Join("other".into(), 0),
        Operation::Create {
            declared: Settings::default(),
            checked: None,
        },
    ];
    for operation in operations {
        let mut state = State::default();
        for step in steps.clone() {
            assert_eq!(state.apply_entry(step, 20, &mut Vec::new()), Outcome::Done);
            if state.check_proposal(&operation).is_ok() {
                state.apply_entry(Entry::Own(operation.clone()), 20, &mut Vec::new());
            }
        }
        assert_eq!(state.line.arrivals.len(), 1, "{operation:?}");
    }
}

#[test]
fn large_values_stay_in_their_command_and_give_the_same_records() {
    use publishing::{SHARED_COMMAND_BYTES, SHARED_VALUE_BYTES};
    const LENGTHS: [usize; 5] = [0, 9, SHARED_VALUE_BYTES - 1, SHARED_VALUE_BYTES, 40 << 10];
    let mut topic = Topic::new(Settings {
        max_bytes: Some(32 << 20),
        ..Settings::default()
    });
    let (mut random, mut values, mut shared) = (Prng::new(1), Vec::new(), 0);
    for _ in 0..100 {
        let (mut drafts, mut large) = (Vec::new(), 0);
        for _ in 0..=random.below(20) {
            let value = vec![values.len() as u8; LENGTHS[random.below(LENGTHS.len())]];
            let due = (random.below(8) == 0).then_some(Due::After(1_000));
            let draft = Draft {
                id: None,
                schema: 0,
                key: Raw(b"key"),
                note: Raw(&[]),
                value: Raw(&value),
            };
            draft.encode_due(due, &mut drafts);
            large += usize::from(due.is_none() && value.len() >= SHARED_VALUE_BYTES);
            values.push(value);
        }
        let (drafts, mut appended) = (Bytes::from(drafts), Vec::new());
        let command = Command(None, Operation::Append(drafts.clone(), None));
        topic.state.apply(command, 0, &mut appended);
        let is_inside = |part: &&Appended| drafts.as_ptr_range().contains(&part.value.as_ptr());
        let inside = appended.iter().filter(is_inside).count();
        assert_eq!(
            inside,
            large * usize::from(drafts.len() >= SHARED_COMMAND_BYTES)
        );
        shared += inside;
        topic.write(appended);
    }
    assert!(shared > 100 && topic.state.segments.len() > 1);
    assert!(
        Record::all(&topic.log)
            .map(|record| record.value)
            .eq(&values)
    );
    for segment in &topic.state.segments {
        let verified = mosaik_storage::segments::verify(&topic.files[&segment.id()]);
        assert_eq!(verified, (segment.len(), segment.checksum));
    }
}
