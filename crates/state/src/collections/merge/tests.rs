//! Tests merges against simple reference models, and leases across recoveries.

use {
    super::{Journal, Rewriter},
    crate::cluster::Level,
    crate::collections::{
        Cx, Edit, Entry, Integer, Item, Keyed, KeyedOperation, Lease, LeaseOperation, List,
        ListOperation, MapKind, Pushed, Queue, QueueOperation, Queued, Raw, SetKind, State,
        keyed::Kind,
        snapshot::{Command, Content, check_level, encode},
        tests::{key_hasher, saved_and_restored},
    },
    bytes::Bytes,
    mosaik_protocol::consensus::Term,
    proptest::{collection::vec, option, prelude::*, test_runner::RngSeed},
    std::collections::BTreeMap,
};

#[derive(Clone)]
struct Side<S> {
    copy: Rewriter<S>,
    /// The commands since the fork.
    log: Vec<Bytes>,
    cx: Cx,
}

impl<S: State> Side<S> {
    fn new(state: S) -> Self {
        Self {
            copy: Rewriter {
                content: Content::new(state),
                journal: Journal::default(),
            },
            log: Vec::new(),
            cx: Cx {
                term: 1,
                at: 1_000,
                ..Cx::default()
            },
        }
    }

    /// Returns a copy with an empty log and journal, as after compaction.
    fn fork(&self) -> Self {
        let mut side = self.clone();
        side.log.clear();
        side.copy.journal.forget(self.cx.index);
        side
    }

    fn state(&self) -> &S {
        &self.copy.content.state
    }

    fn commit(&mut self, command: Bytes) -> bool {
        self.cx.index += 1;
        self.copy.apply(&command, self.cx);
        self.log.push(command);
        self.copy.content.had_effect(self.cx.index) == Some(true)
    }

    fn run(&mut self, operation: S::Operation<'_>) -> bool {
        self.commit(encode(&Command::Operate(7, operation)).unwrap().into())
    }

    fn wait(&mut self, millis: u64) {
        for _ in 0..millis / 100 {
            self.cx.at += 100;
            self.commit(encode::<()>(&Command::Tick).unwrap().into());
        }
    }

    fn carried(&self, spare: usize) -> Vec<Bytes> {
        let first = self.cx.index + 1 - self.log.len() as u64;
        self.copy.rewrite(first, &self.log, spare)
    }

    fn absorb(&mut self, loser: &Self) {
        for command in loser.carried(1 << 20) {
            self.commit(command);
        }
        self.reload();
    }

    fn reload(&mut self) {
        let mut empty = self.state().clone();
        empty.clear();
        self.copy.content = saved_and_restored(&self.copy.content, &empty);
    }

    fn displaced(&self) -> u64 {
        self.copy.content.reports.total
    }
}

fn raw(byte: &u8) -> Raw<'_> {
    Raw(core::slice::from_ref(byte))
}

fn entry<'a>(key: &'a u8, value: &'a u8) -> Entry<'a> {
    Entry {
        key: raw(key),
        value: raw(value),
        ttl: None,
    }
}

type Model = BTreeMap<u8, u8>;
type Pairs = Vec<(u8, Option<u8>)>;
type MapSide = Side<Keyed<MapKind>>;

fn model<'a>(items: impl IntoIterator<Item = &'a Item>) -> Model {
    items
        .into_iter()
        .map(|item| (item.key()[0], item.value()[0]))
        .collect()
}

#[derive(Clone, Debug)]
enum Write {
    Clear,
    Add(u8),
    /// A transaction: the values that it expects, and the values that it writes.
    Change(Pairs, Pairs),
}

fn writes() -> impl Strategy<Value = Vec<Write>> {
    let pairs = |len| vec((0..5u8, option::weighted(0.7, 0..3u8)), len);
    let write = prop_oneof![
        1 => Just(Write::Clear),
        2 => (0..5u8).prop_map(Write::Add),
        12 => (pairs(0..2), pairs(1..4)).prop_map(|(when, then)| Write::Change(when, then)),
    ];
    vec(write, 0..16)
}

impl Write {
    /// Returns the most specific operation that performs this write.
    fn operation(&self) -> KeyedOperation<'_> {
        let (when, then) = match self {
            Self::Clear => return KeyedOperation::Clear,
            Self::Add(key) => {
                let of = Integer {
                    is_signed: false,
                    bits: 8,
                };
                return KeyedOperation::Add {
                    key: raw(key),
                    delta: 1,
                    of,
                };
            }
            Self::Change(when, then) => (when, then),
        };
        let edits = then.iter().map(|(key, value)| match value {
            Some(value) => Edit::Insert(entry(key, value)),
            None => Edit::Remove(raw(key)),
        });
        match (&when[..], &then[..]) {
            ([], [(key, Some(value))]) => KeyedOperation::Insert(entry(key, value)),
            ([], [(key, None)]) => KeyedOperation::Remove(raw(key)),
            ([], [(a, Some(x)), (b, Some(y))]) => {
                KeyedOperation::Extend(vec![entry(a, x), entry(b, y)])
            }
            ([(key, expected)], [(same, new)]) if key == same => KeyedOperation::Exchange {
                key: raw(key),
                expected: expected.as_ref().map(raw),
                new: new.as_ref().map(raw),
            },
            _ => KeyedOperation::Transact {
                expected: when
                    .iter()
                    .map(|(key, value)| (raw(key), value.as_ref().map(raw)))
                    .collect(),
                changes: edits.collect(),
            },
        }
    }

    /// The reference model of a merge. Applies this write, which turned `before` into `after`
    /// on the losing side, to `winner`. On a conflict, returns the discarded entries instead.
    fn merge(&self, before: &Model, after: &Model, winner: &mut Model) -> Option<Model> {
        let keys = |pairs: &Pairs| pairs.iter().map(|(key, _)| *key).collect::<Vec<_>>();
        let (read, written) = match self {
            Self::Add(key) => {
                *winner.entry(*key).or_default() += 1;
                return None;
            }
            Self::Clear => (Vec::new(), before.keys().copied().collect()),
            Self::Change(when, then) => (keys(when), keys(then)),
        };
        let values = written
            .iter()
            .filter_map(|key| Some((*key, *after.get(key)?)));
        if read
            .iter()
            .chain(&written)
            .all(|key| winner.get(key) == before.get(key))
        {
            winner.retain(|key, _| !written.contains(key));
            winner.extend(values);
            return None;
        }
        let is_done =
            read.is_empty() && written.iter().all(|key| winner.get(key) == after.get(key));
        (!is_done).then(|| values.collect())
    }
}

fn written(mut side: MapSide, writes: &[Write]) -> MapSide {
    for write in writes {
        side.run(write.operation());
    }
    side
}

fn push<'a>(key: &'a u8, value: &'a u8) -> QueueOperation<'a> {
    QueueOperation::Insert(Pushed {
        priority: raw(key),
        key: raw(key),
        value: raw(value),
    })
}

/// Key, priority and value of each job.
fn jobs(side: &Side<Queue<u8>>) -> Vec<[u8; 3]> {
    let job = |item: &Item| {
        let queued = Queued::of(item).unwrap();
        [item.key()[0], queued.priority[0], queued.value[0]]
    };
    side.state().order.values().map(job).collect()
}

fn work(side: &mut Side<Queue<u8>>, steps: &[(u8, u8, u8)]) {
    for (step, key, value) in steps {
        let operation = match step {
            0 => QueueOperation::Clear,
            1 => QueueOperation::Remove(raw(key)),
            2 => QueueOperation::SetValue {
                key: raw(key),
                value: raw(value),
            },
            3 => QueueOperation::SetPriority {
                key: raw(key),
                priority: raw(value),
            },
            4 => QueueOperation::Claim(1_000),
            5 | 6 => {
                side.run(QueueOperation::Claim(1_000));
                QueueOperation::Settle {
                    claim: side.cx.index,
                    is_done: *value > 0,
                }
            }
            _ => push(key, value),
        };
        side.run(operation);
    }
}

fn edit(side: &mut Side<List>, steps: &[(u8, u8, u8)]) {
    for (step, at, value) in steps {
        let at = u64::from(*at);
        side.run(match step {
            0 => ListOperation::Clear,
            1 => ListOperation::PopBack,
            2 => ListOperation::PopFront,
            3 => ListOperation::Remove(at),
            4 => ListOperation::Truncate(at),
            5 => ListOperation::Swap(at, u64::from(*value)),
            6 => ListOperation::Insert(at, raw(value)),
            7 => ListOperation::PushFront(raw(value)),
            _ => ListOperation::PushBack(raw(value)),
        });
    }
}

fn steps() -> impl Strategy<Value = Vec<(u8, u8, u8)>> {
    vec((0..14u8, 0..5u8, 0..4u8), 0..24)
}

/// Runs writes with TTLs on one side of a fork, and checks that two consecutive merges preserve the
/// entries and their remaining TTLs.
fn merge_ttls<K: Kind>(steps: &[(u8, u8, u8)]) {
    let mut base = Side::new(Keyed::<K>::new(key_hasher()));
    base.wait(200);
    let (mut winner, mut loser) = (base.fork(), base.fork());
    for (step, key, amount) in steps {
        let ttl = (*amount > 0).then_some(u64::from(*amount) * 200);
        let timed = Entry {
            ttl,
            ..entry(key, if K::REPLACES { amount } else { &0 })
        };
        let found = model(loser.state().items()).get(key).copied();
        let exchange = Write::Change(vec![(*key, found)], vec![(*amount, Some(1))]);
        let add = Write::Add(*key);
        loser.cx.at += u64::from(*step % 3) * 100;
        loser.run(match step {
            0 => KeyedOperation::Remove(raw(key)),
            1 | 2 => KeyedOperation::SetTtl(raw(key), ttl),
            3 | 4 => KeyedOperation::Extend(vec![timed, entry(amount, &0)]),
            5 if K::REPLACES => add.operation(),
            6..=8 if K::REPLACES => exchange.operation(),
            _ => KeyedOperation::Insert(timed),
        });
    }
    loser.wait(100);
    winner.absorb(&loser);
    base.absorb(&winner);
    let entries = |side: &Side<Keyed<K>>| {
        let left: Vec<_> = (0..5).map(|key| side.state().left(&[key])).collect();
        (model(side.state().items()), left, side.displaced())
    };
    assert_eq!(entries(&winner), entries(&loser));
    assert_eq!(entries(&base), entries(&loser));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(13), ..Default::default() })]

    #[test]
    fn map_write_is_merged_atomically_or_reported(
        shared in writes(), won in writes(), lost in writes(),
    ) {
        let mut base = written(Side::new(Keyed::new(key_hasher())), &shared);
        let (mut winner, mut loser) = (written(base.fork(), &won), base.fork());
        let (mut merged, mut displaced) = (model(winner.state().items()), Vec::new());
        for write in &lost {
            let before = model(loser.state().items());
            if loser.run(write.operation()) {
                displaced.extend(write.merge(&before, &model(loser.state().items()), &mut merged));
            }
        }
        winner.absorb(&loser);
        // Merging the result again must preserve its entries and its reports of discarded writes.
        base.absorb(&winner);
        for side in [winner, base] {
            prop_assert_eq!(&model(side.state().items()), &merged);
            let reports = side.copy.content.reports.latest.iter();
            let reported: Vec<_> = reports.map(|report| model(&report.written)).collect();
            prop_assert_eq!(&reported, &displaced);
        }
    }

    #[test]
    fn merge_without_a_journal_keeps_the_winners_values(won in writes(), mut lost in writes()) {
        // Keep only clears and unconditional writes, the kinds whose merge depends on the journal.
        lost.retain(|write| match write {
            Write::Change(when, _) => when.is_empty(),
            other => matches!(other, Write::Clear),
        });
        let base = MapSide::new(Keyed::new(key_hasher()));
        let (mut winner, mut loser) = (written(base.fork(), &won), written(base, &lost));
        loser.copy.journal.forget(loser.cx.index);
        let before = model(winner.state().items());
        winner.absorb(&loser);
        let after = model(winner.state().items());
        prop_assert!(before.iter().all(|(key, value)| after.get(key) == Some(value)));
    }

    // Guarantees: G7
    #[test]
    fn a_merge_neither_revives_nor_extends_entries(lost in steps()) {
        merge_ttls::<MapKind>(&lost);
        merge_ttls::<SetKind>(&lost);
    }

    #[test]
    fn queue_operations_merge_without_affecting_other_jobs(shared in steps(), lost in steps()) {
        let mut base = Side::new(Queue::<u8>::new(key_hasher(), 99));
        work(&mut base, &shared);
        let (mut winner, mut loser) = (base.fork(), base.fork());
        winner.run(push(&9, &9));
        work(&mut loser, &lost);
        winner.absorb(&loser);
        base.absorb(&winner);
        loser.run(push(&9, &9));
        for side in [winner, base] {
            prop_assert_eq!((jobs(&side), side.displaced()), (jobs(&loser), 0));
        }
    }

    #[test]
    fn vector_edits_merge_without_affecting_other_values(shared in steps(), lost in steps()) {
        let mut base = Side::new(List::default());
        edit(&mut base, &shared);
        let (mut winner, mut loser) = (base.fork(), base.fork());
        edit(&mut loser, &lost);
        base.absorb(&loser);
        prop_assert_eq!((&base.state().0, base.displaced()), (&loser.state().0, 0));
        winner.run(ListOperation::PushBack(raw(&9)));
        winner.absorb(&loser);
        prop_assert!(winner.state().items().any(|item| item.value() == [9]));
        prop_assert_eq!(winner.state().len(), loser.state().len() + 1);
    }
}

#[test]
fn expired_entry_does_not_displace_its_successor() {
    let mut winner = MapSide::new(Keyed::new(key_hasher()));
    let mut loser = winner.fork();
    loser.run(KeyedOperation::Insert(Entry {
        ttl: Some(200),
        ..entry(&1, &1)
    }));
    loser.wait(300);
    loser.run(KeyedOperation::Insert(entry(&1, &2)));
    winner.absorb(&loser);
    winner.wait(300);
    assert_eq!(model(winner.state().items()), Model::from([(1, 2)]));
    assert_eq!(winner.displaced(), 0);
}

// Guarantees: G7
#[test]
fn expiry_on_the_loser_keeps_an_entry_renewed_by_the_winner() {
    let renew = || {
        KeyedOperation::Insert(Entry {
            ttl: Some(500),
            ..entry(&1, &1)
        })
    };
    let mut winner = MapSide::new(Keyed::new(key_hasher()));
    winner.run(renew());
    let mut loser = winner.fork();
    loser.run(renew());
    loser.run(renew());
    loser.wait(600);
    winner.wait(400);
    winner.run(renew());
    winner.wait(200);
    winner.absorb(&loser);
    assert_eq!(winner.state().left(&[1]), Some(300));
}

#[test]
fn merge_never_shortens_a_ttl_without_a_report() {
    let ttls = [Some(200), Some(500), Some(900), None];
    for (won, lost) in ttls
        .into_iter()
        .flat_map(|won| ttls.map(|lost| (won, lost)))
    {
        for writes in 1..=3 {
            let set = |ttl| {
                KeyedOperation::Insert(Entry {
                    ttl,
                    ..entry(&1, &1)
                })
            };
            let mut winner = MapSide::new(Keyed::new(key_hasher()));
            let mut loser = winner.fork();
            winner.run(set(won));
            for _ in 0..writes {
                loser.run(set(lost));
            }
            loser.wait(300);
            let left = |side: &MapSide| {
                (side.state().len() == 1).then(|| side.state().left(&[1]).unwrap_or(u64::MAX))
            };
            let before = left(&winner);
            winner.absorb(&loser);
            assert!(left(&winner) >= before, "{won:?} {lost:?} {writes}");
            assert!(left(&winner) >= left(&loser) || winner.displaced() > 0);
        }
    }
}

#[test]
fn write_too_short_to_add_a_condition_is_reported() {
    let mut winner = MapSide::new(Keyed::new(key_hasher()));
    let mut loser = winner.fork();
    loser.run(KeyedOperation::Insert(entry(&1, &2)));
    let carried = loser.carried(0).remove(0);
    assert!(carried.len() <= loser.log[0].len());
    assert!(!winner.commit(carried));
    let report = &winner.copy.content.reports.latest[0];
    assert_eq!(model(&report.written), Model::from([(1, 2)]));
}

/// Tries to acquire the lock with a one-second lease, and returns the token.
fn acquire(side: &mut Side<Lease>, attempt: u8) -> Option<u64> {
    side.run(LeaseOperation::Acquire {
        attempt: Raw(&[attempt; 16]),
        holder: Raw(&[0; 32]),
        lease: 1_000,
    });
    side.state().token(&[attempt; 16])
}

#[test]
fn merge_releases_the_losers_lock_and_issues_higher_tokens() {
    let mut winner = Side::new(Lease::default());
    let mut loser = winner.fork();
    winner.wait(100);
    loser.cx.at += 60_000;
    let lost = acquire(&mut loser, 1).unwrap();
    winner.absorb(&loser);
    assert!(acquire(&mut winner, 2) > Some(lost));
}

// Guarantees: H1 to H4
#[test]
fn a_new_epoch_waits_out_one_lease_and_issues_higher_tokens() {
    for is_held in [false, true] {
        let mut copy = Side::new(Lease::default());
        copy.wait(100);
        if is_held {
            assert_eq!(
                acquire(&mut copy, 1),
                Some(1_100 * 1_024 + 2),
                "as released"
            );
        }
        let mut gone = copy.clone();
        gone.wait(9_000);
        let lost = acquire(&mut gone, 2).unwrap();
        copy.cx.term = Term(1).next_epoch().0;
        assert_eq!(acquire(&mut copy, 3), None);
        copy.wait(900);
        copy.reload();
        assert_eq!(acquire(&mut copy, 3), None);
        copy.wait(100);
        assert!(acquire(&mut copy, 3) > Some(lost));
    }
}

#[test]
fn a_new_epoch_delays_claims_of_earlier_jobs_only() {
    let mut side = Side::new(Queue::<u8>::new(key_hasher(), 99));
    side.run(push(&1, &1));
    side.cx.term = Term(1).next_epoch().0;
    side.run(push(&2, &2));
    let claim = |side: &mut Side<Queue<u8>>| {
        side.run(QueueOperation::Claim(1_000));
        side.state()
            .claimed(side.cx.index)
            .map(|item| item.key()[0])
    };
    assert_eq!([claim(&mut side), claim(&mut side)], [Some(2), None]);
    side.wait(1_000);
    assert_eq!(claim(&mut side), Some(1));
}

#[test]
fn a_merge_carries_a_raise_of_the_level() {
    let mut winner = Side::new(List::default());
    let mut loser = winner.fork();
    loser.commit(encode::<()>(&Command::Raise(4)).unwrap().into());
    let carried = loser.carried(0).remove(0);
    assert!(check_level(&carried, Level::NEWEST).is_err());
    assert!(check_level(&carried, Level::PRETENDED).is_ok());
    winner.commit(carried);
    assert_eq!(winner.copy.content.level, 4);
}
