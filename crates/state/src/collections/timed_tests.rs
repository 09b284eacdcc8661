//! Model tests of TTL and lease expiry.

use {
    super::{
        Cx, Edit, Entry, Integer, Item, Keyed, KeyedOperation, Lease, LeaseOperation, MapKind,
        Notes, Pushed, Queue, QueueOperation, Queued, Raw, State, Timers,
        snapshot::{Command, Content, encode},
        tests::{Crowded, bytes, key_hasher, saved_and_restored},
    },
    mosaik_primitives::Datum,
    proptest::{collection::vec, option, prelude::*},
    std::collections::{BTreeMap, BTreeSet},
};

/// A collection's content and the time of its latest command.
struct Timed<S> {
    content: Content<S>,
    now: u64,
}

impl<S: State> Timed<S> {
    fn new(state: S) -> Self {
        Self {
            content: Content::new(state),
            now: 1,
        }
    }

    /// Applies an operation `after` ms after the last one. Returns its index if it had an effect.
    fn apply(&mut self, after: u64, operation: S::Operation<'_>) -> Option<u64> {
        self.now += after;
        let index = self.content.version + 1;
        let cx = Cx {
            index,
            at: self.now,
            ..Cx::default()
        };
        let command = encode(&Command::Operate(7, operation)).expect("it encodes");
        self.content.apply(&command, cx, &mut Notes::new(true));
        let had_effect = self.content.had_effect(index).expect("just applied");
        had_effect.then_some(index)
    }

    fn save_and_restore(&mut self, empty: &S) {
        self.content = saved_and_restored(&self.content, empty);
    }
}

/// Maps a key to its priority, the command that set it, and its claim's id and deadline.
type Jobs = BTreeMap<u8, (u8, u64, Option<(u64, u64)>)>;

#[derive(Clone, Debug)]
enum MapStep {
    Insert(u8, u8, Option<u64>),
    Remove(u8),
    SetTtl(u8, Option<u64>),
    Add(u8, i64),
    Exchange(u8, Option<u8>, Option<u8>),
    Transact(u8, Option<u8>, u8, Option<u64>),
}

fn map_step() -> impl Strategy<Value = MapStep> {
    let (key, value, ttl) = (|| 0..6u8, || 0..3u8, || option::of(1..1_500u64));
    prop_oneof![
        4 => (key(), value(), ttl()).prop_map(|(key, value, ttl)| MapStep::Insert(key, value, ttl)),
        1 => key().prop_map(MapStep::Remove),
        2 => (key(), ttl()).prop_map(|(key, ttl)| MapStep::SetTtl(key, ttl)),
        2 => (key(), -2..300i64).prop_map(|(key, delta)| MapStep::Add(key, delta)),
        2 => (key(), option::of(value()), option::of(value()))
            .prop_map(|(key, expected, new)| MapStep::Exchange(key, expected, new)),
        1 => (key(), option::of(value()), key(), ttl())
            .prop_map(|(key, expected, other, ttl)| MapStep::Transact(key, expected, other, ttl)),
    ]
}

proptest! {
    // Guarantees: G7
    #[test]
    fn entries_expire_exactly_at_their_ttl(
        steps in vec((0..250u64, map_step()), 0..80),
        restored_at in 0..80usize,
    ) {
        let empty = Keyed::<MapKind>::new(key_hasher());
        let mut map = Timed::new(empty.clone());
        // Maps a key to its value and expiry time.
        let mut model = BTreeMap::<u8, (u8, Option<u64>)>::new();
        for (nth, (after, step)) in steps.into_iter().enumerate() {
            let now = map.now + after;
            model.retain(|_, (_, due)| due.is_none_or(|due| due > now));
            let due = |ttl: Option<u64>| ttl.map(|ttl| now + ttl);
            let key = |key: u8| bytes(Crowded(key));
            let (had_effect, expected) = match step {
                MapStep::Insert(k, value, ttl) => {
                    model.insert(k, (value, due(ttl)));
                    let (k, value) = (key(k), bytes(value));
                    let entry = Entry { key: Raw(&k), value: Raw(&value), ttl };
                    (map.apply(after, KeyedOperation::Insert(entry)), true)
                }
                MapStep::Remove(k) => {
                    let removed = model.remove(&k).is_some();
                    (map.apply(after, KeyedOperation::Remove(Raw(&key(k)))), removed)
                }
                MapStep::SetTtl(k, ttl) => {
                    let found = model.get_mut(&k);
                    let exists = found.is_some();
                    if let Some((_, ends)) = found {
                        *ends = due(ttl);
                    }
                    (map.apply(after, KeyedOperation::SetTtl(Raw(&key(k)), ttl)), exists)
                }
                MapStep::Add(k, delta) => {
                    let (before, ends) = model.get(&k).copied().unwrap_or_default();
                    let sum = u8::try_from(i64::from(before) + delta).ok();
                    if let Some(sum) = sum {
                        model.insert(k, (sum, ends));
                    }
                    let of = Integer { is_signed: false, bits: 8 };
                    let operation = KeyedOperation::Add { key: Raw(&key(k)), delta, of };
                    (map.apply(after, operation), sum.is_some())
                }
                MapStep::Exchange(k, expected, new) => {
                    let current = model.get(&k).copied();
                    let condition_holds = current.map(|(value, _)| value) == expected;
                    match new {
                        Some(value) if condition_holds => {
                            let ends = current.and_then(|(_, ends)| ends);
                            model.insert(k, (value, ends));
                        }
                        None if condition_holds => drop(model.remove(&k)),
                        _ => {}
                    }
                    let (k, expected, new) = (key(k), expected.map(bytes), new.map(bytes));
                    let operation = KeyedOperation::Exchange {
                        key: Raw(&k),
                        expected: expected.as_deref().map(Raw),
                        new: new.as_deref().map(Raw),
                    };
                    (map.apply(after, operation), condition_holds)
                }
                MapStep::Transact(k, expected, other, ttl) => {
                    let condition_holds = model.get(&k).map(|(value, _)| *value) == expected;
                    if condition_holds {
                        model.remove(&k);
                        model.insert(other, (9, due(ttl)));
                    }
                    let (k, other, value) = (key(k), key(other), bytes(9u8));
                    let expected = expected.map(bytes);
                    let entry = Entry { key: Raw(&other), value: Raw(&value), ttl };
                    let operation = KeyedOperation::Transact {
                        expected: vec![(Raw(&k), expected.as_deref().map(Raw))],
                        changes: vec![Edit::Remove(Raw(&k)), Edit::Insert(entry)],
                    };
                    (map.apply(after, operation), condition_holds)
                }
            };
            prop_assert_eq!(had_effect.is_some(), expected);
            let held = map.content.state.items().map(|item: &Item| {
                let key = Crowded::decode(item.key()).expect("a key").0;
                let left = map.content.state.left(item.key());
                (key, (u8::decode(item.value()).expect("a value"), left.map(|left| now + left)))
            });
            prop_assert_eq!(held.collect::<BTreeMap<_, _>>(), model.clone());
            if nth == restored_at {
                map.save_and_restore(&empty);
            }
        }
    }

    // Guarantees: G8
    #[test]
    fn job_has_one_worker_until_its_lease_expires(
        steps in vec((0..250u64, 0..12u8, 0..6u8, 0..4u8), 0..120),
        restored_at in 0..120usize,
    ) {
        let empty = Queue::<Crowded>::new(key_hasher(), u64::MAX);
        let mut queue = Timed::new(empty.clone());
        let mut model = Jobs::new();
        let mut tokens = Vec::new();
        for (nth, (after, what, one, other)) in steps.into_iter().enumerate() {
            let (now, index) = (queue.now + after, queue.content.version + 1);
            for (_, _, claim) in model.values_mut() {
                claim.take_if(|(_, due)| *due <= now);
            }
            let (key, priority) = (bytes(Crowded(one)), bytes(Crowded(other)));
            let lease = u64::from(one) * 200 + 1;
            // Pick any past claim, including stale ones.
            let token = tokens.get(usize::from(one)).copied().unwrap_or(0);
            let holds = |model: &Jobs| {
                let mut claims = model.iter();
                claims.find_map(|(key, (_, _, claim))| claim.filter(|it| it.0 == token).map(|_| *key))
            };
            let (operation, expected) = match what {
                0..=2 => {
                    model.insert(one, (other, index, None));
                    let pushed = Pushed { priority: Raw(&priority), key: Raw(&key), value: Raw(&[]) };
                    (QueueOperation::Insert(pushed), true)
                }
                3 => (QueueOperation::Remove(Raw(&key)), model.remove(&one).is_some()),
                4 => {
                    let found = model.get_mut(&one);
                    let exists = found.is_some();
                    if let Some(it) = found {
                        (it.0, it.1) = (other, index);
                    }
                    (QueueOperation::SetPriority { key: Raw(&key), priority: Raw(&priority) }, exists)
                }
                5..=8 => {
                    let free = model.iter_mut().filter(|(_, it)| it.2.is_none());
                    let first = free.min_by_key(|(_, it)| (it.0, it.1));
                    let exists = first.is_some();
                    if let Some((_, it)) = first {
                        it.2 = Some((index, now + lease));
                    }
                    (QueueOperation::Claim(lease), exists)
                }
                9 => {
                    let held = holds(&model);
                    if let Some(it) = held.and_then(|key| model.get_mut(&key)) {
                        it.2 = Some((token, now + lease));
                    }
                    (QueueOperation::Renew { claim: token, lease }, held.is_some())
                }
                _ => {
                    let (held, is_done) = (holds(&model), what == 10);
                    match held {
                        Some(key) if is_done => drop(model.remove(&key)),
                        Some(key) => model.entry(key).or_default().2 = None,
                        None => {}
                    }
                    (QueueOperation::Settle { claim: token, is_done }, held.is_some())
                }
            };
            let is_claim = matches!(operation, QueueOperation::Claim(_));
            let had_effect = queue.apply(after, operation);
            prop_assert_eq!(had_effect.is_some(), expected);
            tokens.extend(had_effect.filter(|_| is_claim));
            let state = &queue.content.state;
            for token in &tokens {
                let ours = state.claimed(*token).map(|item| Crowded::decode(item.key()).expect("a key").0);
                let theirs = model.iter().find(|(_, it)| it.2.is_some_and(|claim| claim.0 == *token));
                prop_assert_eq!(ours, theirs.map(|(key, _)| *key));
            }
            prop_assert_eq!(state.has_free(), model.values().any(|it| it.2.is_none()));
            let order = state.order.values().map(|item| {
                let priority = Queued::of(item).expect("an entry").priority;
                (Crowded::decode(priority).expect("it reads").0, Crowded::decode(item.key()).expect("a key").0)
            });
            let ranks: BTreeSet<_> = model.iter().map(|(key, it)| (it.0, it.1, *key)).collect();
            let ranks = ranks.into_iter().map(|(priority, _, key)| (priority, key));
            prop_assert_eq!(order.collect::<Vec<_>>(), ranks.collect::<Vec<_>>());
            if nth == restored_at {
                queue.save_and_restore(&empty);
            }
        }
    }

    // Guarantees: G8
    #[test]
    fn lock_has_one_holder_and_increasing_tokens(
        steps in vec((0..250u64, 0..5u8, 0..3u8), 0..120),
        restored_at in 0..120usize,
    ) {
        let mut lock = Timed::new(Lease::default());
        // The holder, its token and the lease deadline.
        let mut model = None::<(u8, u64, u64)>;
        let mut latest = 0;
        for (nth, (after, what, who)) in steps.into_iter().enumerate() {
            const LEASE: u64 = 900;
            let now = lock.now + after;
            model.take_if(|(_, _, due)| *due <= now);
            let attempt = [who; 16];
            let has_it = model.is_some_and(|(holder, ..)| holder == who);
            let (operation, expected) = match what {
                0..=2 => {
                    let expected = has_it || model.is_none();
                    if expected {
                        let token = model.map_or(lock.content.version + 1, |(_, token, _)| token);
                        model = Some((who, token, now + LEASE));
                    }
                    let holder = Raw(&[7; 32]);
                    (LeaseOperation::Acquire { attempt: Raw(&attempt), holder, lease: LEASE }, expected)
                }
                3 => {
                    if let Some((_, _, due)) = model.as_mut().filter(|_| has_it) {
                        *due = now + LEASE;
                    }
                    (LeaseOperation::Renew(Raw(&attempt), LEASE), has_it)
                }
                _ => {
                    model.take_if(|_| has_it);
                    (LeaseOperation::Release(Raw(&attempt)), has_it)
                }
            };
            prop_assert_eq!(lock.apply(after, operation).is_some(), expected);
            let state = &lock.content.state;
            let timers = state.timers().expect("leases end");
            for other in 0..3 {
                let held = model.filter(|(holder, ..)| *holder == other);
                let token = held.map(|(_, given, _)| timers.token(given));
                prop_assert_eq!(state.token(&[other; 16]), token);
            }
            if let Some((_, token, _)) = model {
                prop_assert!(token >= latest);
                latest = token;
            }
            if nth == restored_at {
                lock.save_and_restore(&Lease::default());
            }
        }
    }
}

// Guarantees: G7
#[test]
fn simultaneous_expirations_are_processed_in_batches() {
    const MANY: u16 = 2_500;
    let mut map = Timed::new(Keyed::<MapKind>::new(key_hasher()));
    let keys: Vec<_> = (0..MANY).map(bytes).collect();
    let entries = keys.iter().map(|key| Entry {
        key: Raw(key),
        value: Raw(&[]),
        ttl: Some(100),
    });
    map.apply(0, KeyedOperation::Extend(entries.collect()));
    let mut left = vec![map.content.state.len()];
    while *left.last().expect("`left` is not empty") > 0 {
        assert!(
            map.content
                .state
                .timers()
                .and_then(Timers::until_tick)
                .is_some()
        );
        map.now += 100;
        let tick = encode::<()>(&Command::Tick).expect("it encodes");
        let cx = Cx {
            index: map.content.version + 1,
            at: map.now,
            ..Cx::default()
        };
        map.content.apply(&tick, cx, &mut Notes::default());
        left.push(map.content.state.len());
    }
    assert_eq!(left, [2_500, 1_500, 500, 0]);
}
