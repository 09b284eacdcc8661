//! Model tests against standard collections, and snapshot round trips.

use {
    super::{
        Cx, Declared, Entry, Item, KeyHasher, Keyed, KeyedOperation, List, ListOperation, MapKind,
        Notes, Pushed, Queue, QueueOperation, Queued, Raw, Schema, SetKind, State,
        snapshot::{Command, Content, check_level, encode},
    },
    crate::cluster::Level,
    core::ops::Bound,
    mosaik_primitives::{Datum, Digest},
    proptest::{collection::vec, prelude::*},
    std::collections::{BTreeMap, HashMap, HashSet},
};

#[allow(clippy::needless_pass_by_value, reason = "most arguments are numbers")]
pub(super) fn bytes<D: Datum>(datum: D) -> Vec<u8> {
    datum.encode().expect("it encodes").to_vec()
}

/// A key type whose values all hash to one of two numbers, to expose any dependence of the
/// state on hashes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(super) struct Crowded(pub(super) u8);

impl core::hash::Hash for Crowded {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        (self.0 % 2).hash(state);
    }
}

pub(super) fn key_hasher() -> KeyHasher {
    KeyHasher::of::<Crowded>(&Digest::from("secret"))
}

/// Checks that a snapshot round trip preserves the state.
pub(super) fn saved_and_restored<S: State>(content: &Content<S>, empty: &S) -> Content<S> {
    let mut saved = Vec::new();
    content.save(&mut saved).expect("the state is saved");
    let restored = Content::restore(empty.clone(), &mut &saved[..]).expect("the state is restored");
    assert_eq!(restored.version, content.version);
    assert_eq!(
        restored.digest().expect("a digest"),
        content.digest().expect("a digest")
    );
    // Command outcomes survive the snapshot.
    for index in 0..=content.version + 1 {
        assert_eq!(restored.had_effect(index), content.had_effect(index));
    }
    for cut in [0, 1, 4, saved.len() / 2, saved.len() - 1] {
        let cut = Content::restore(empty.clone(), &mut &saved[..cut]);
        assert!(cut.is_err(), "a truncated snapshot was accepted");
    }
    restored
}

fn at(index: u64) -> Cx {
    Cx {
        index,
        ..Cx::default()
    }
}

fn apply<S: State>(content: &mut Content<S>, operation: S::Operation<'_>) -> bool {
    let index = content.version + 1;
    let command = encode(&Command::Operate(7, operation)).expect("it encodes");
    content.apply(&command, at(index), &mut Notes::new(true));
    content.had_effect(index).expect("already applied")
}

#[derive(Clone, Debug)]
enum KeyedStep {
    Clear,
    Insert(u8, u8),
    Extend(Vec<(u8, u8)>),
    Remove(u8),
    RemoveMany(Vec<u8>),
    Exchange(u8, Option<u8>, Option<u8>),
}

fn keyed_step() -> impl Strategy<Value = KeyedStep> {
    let key = || 0..12u8;
    let value = || 0..3u8;
    prop_oneof![
        1 => Just(KeyedStep::Clear),
        12 => (key(), value()).prop_map(|(key, value)| KeyedStep::Insert(key, value)),
        2 => vec((key(), value()), 0..6).prop_map(KeyedStep::Extend),
        8 => key().prop_map(KeyedStep::Remove),
        2 => vec(key(), 0..6).prop_map(KeyedStep::RemoveMany),
        8 => (key(), proptest::option::of(value()), proptest::option::of(value()))
            .prop_map(|(key, expected, new)| KeyedStep::Exchange(key, expected, new)),
    ]
}

proptest! {
    #[test]
    fn map_matches_a_hash_map_model(steps in vec(keyed_step(), 0..60), at in 0..60usize) {
        let empty = || Keyed::<MapKind>::new(key_hasher());
        let mut content = Content::new(empty());
        let mut model = HashMap::<u8, u8>::new();
        for (nth, step) in steps.into_iter().enumerate() {
            let key = |key: u8| bytes(Crowded(key));
            let (effect, expected) = match step {
                KeyedStep::Clear => {
                    model.clear();
                    (apply(&mut content, KeyedOperation::Clear), true)
                }
                KeyedStep::Insert(k, v) => {
                    model.insert(k, v);
                    let (k, v) = (key(k), bytes(v));
                    let entry = Entry { key: Raw(&k), value: Raw(&v), ttl: None };
                    (apply(&mut content, KeyedOperation::Insert(entry)), true)
                }
                KeyedStep::Extend(entries) => {
                    model.extend(entries.iter().copied());
                    let entries: Vec<_> = entries.iter().map(|(k, v)| (key(*k), bytes(*v))).collect();
                    let all = entries.iter().map(|(k, v)| Entry { key: Raw(k), value: Raw(v), ttl: None });
                    let operation = KeyedOperation::Extend(all.collect());
                    (apply(&mut content, operation), !entries.is_empty())
                }
                KeyedStep::Remove(k) => {
                    let removed = model.remove(&k).is_some();
                    (apply(&mut content, KeyedOperation::Remove(Raw(&key(k)))), removed)
                }
                KeyedStep::RemoveMany(keys) => {
                    let before = model.len();
                    model.retain(|k, _| !keys.contains(k));
                    let keys: Vec<_> = keys.into_iter().map(key).collect();
                    let all = keys.iter().map(|key| Raw(key)).collect();
                    (apply(&mut content, KeyedOperation::RemoveMany(all)), model.len() < before)
                }
                KeyedStep::Exchange(k, expected, new) => {
                    let condition_holds = model.get(&k).copied() == expected;
                    match new {
                        Some(value) if condition_holds => drop(model.insert(k, value)),
                        None if condition_holds => drop(model.remove(&k)),
                        _ => {}
                    }
                    let (k, expected, new) = (key(k), expected.map(bytes), new.map(bytes));
                    let operation = KeyedOperation::Exchange {
                        key: Raw(&k),
                        expected: expected.as_deref().map(Raw),
                        new: new.as_deref().map(Raw),
                    };
                    (apply(&mut content, operation), condition_holds)
                }
            };
            prop_assert_eq!(effect, expected);
            let read = |item: &Item| (
                Crowded::decode(item.key()).expect("a key").0,
                u8::decode(item.value()).expect("a value"),
            );
            let held: HashMap<u8, u8> = content.state.items().map(read).collect();
            prop_assert_eq!(&held, &model);
            for k in 0..12 {
                let found = content.state.table.look_up::<Crowded, _>(&Crowded(k));
                prop_assert_eq!(found.map(|item| read(item).1), model.get(&k).copied());
            }
            if nth == at {
                content = saved_and_restored(&content, &empty());
            }
        }
        saved_and_restored(&content, &empty());
    }

    #[test]
    fn set_matches_a_hash_set_model(values in vec((any::<bool>(), 0..12u8), 0..60)) {
        let mut content = Content::new(Keyed::<SetKind>::new(key_hasher()));
        let mut model = HashSet::new();
        for (is_added, value) in values {
            let key = bytes(Crowded(value));
            let (effect, expected) = if is_added {
                let entry = Entry { key: Raw(&key), value: Raw(&[]), ttl: None };
                (apply(&mut content, KeyedOperation::Insert(entry)), model.insert(value))
            } else {
                (apply(&mut content, KeyedOperation::Remove(Raw(&key))), model.remove(&value))
            };
            prop_assert_eq!((effect, content.state.len()), (expected, model.len()));
        }
        saved_and_restored(&content, &Keyed::new(key_hasher()));
    }

    #[test]
    fn vector_matches_a_vec_model(
        steps in vec((0..12u8, 0..400u64, 0..400u64), 0..400),
        filled in 0..300u64,
    ) {
        let mut content = Content::new(List::default());
        let mut model: Vec<u64> = (0..filled).collect();
        let all: Vec<_> = model.iter().map(|value| bytes(*value)).collect();
        let operation = ListOperation::Extend(all.iter().map(|value| Raw(value)).collect());
        apply(&mut content, operation);
        for (what, one, other) in steps {
            let (len, at) = (model.len() as u64, one as usize);
            let value = bytes(other);
            let (operation, expected) = match what {
                0 if one == 0 => {
                    model.clear();
                    (ListOperation::Clear, true)
                }
                0 | 1 => {
                    model.push(other);
                    (ListOperation::PushBack(Raw(&value)), true)
                }
                2 | 3 => {
                    model.insert(0, other);
                    (ListOperation::PushFront(Raw(&value)), true)
                }
                4..=6 => {
                    if one <= len {
                        model.insert(at, other);
                    }
                    (ListOperation::Insert(one, Raw(&value)), one <= len)
                }
                7 => {
                    let is_within = one < len && other < len;
                    if is_within {
                        model.swap(at, other as usize);
                    }
                    (ListOperation::Swap(one, other), is_within)
                }
                8 => (ListOperation::PopBack, model.pop().is_some()),
                9 => {
                    let is_some = !model.is_empty();
                    model.drain(..usize::from(is_some));
                    (ListOperation::PopFront, is_some)
                }
                10 => {
                    if one < len {
                        model.remove(at);
                    }
                    (ListOperation::Remove(one), one < len)
                }
                _ => {
                    // Remove at most nine values, so that the vector stays populated.
                    let one = one.max(len.saturating_sub(9));
                    model.truncate(one as usize);
                    (ListOperation::Truncate(one), one < len)
                }
            };
            prop_assert_eq!(apply(&mut content, operation), expected);
            prop_assert_eq!(content.state.len(), model.len());
        }
        let held = content.state.items().map(|item| u64::decode(item.value()).expect("a value"));
        prop_assert_eq!(held.collect::<Vec<_>>(), model);
        saved_and_restored(&content, &List::default());
    }

    #[test]
    fn queue_is_ordered_by_priority_then_age(
        steps in vec((0..9u8, 0..10u8, 0..4u8), 0..80),
    ) {
        const CAPACITY: usize = 6;
        let empty = || Queue::<Crowded>::new(key_hasher(), CAPACITY as u64);
        let mut content = Content::new(empty());
        // Maps a key to its priority, the command that set it, and its value.
        let mut model = BTreeMap::<u8, (u8, u64, u8)>::new();
        for (what, one, other) in steps {
            let now = content.version + 1;
            let (key, priority) = (bytes(Crowded(one)), bytes(Crowded(other)));
            let value = bytes(other);
            let has_room = model.contains_key(&one) || model.len() < CAPACITY;
            let (operation, expected) = match what {
                0..=3 => {
                    if has_room {
                        model.insert(one, (other, now, other));
                    }
                    let pushed = Pushed {
                        priority: Raw(&priority),
                        key: Raw(&key),
                        value: Raw(&value),
                    };
                    (QueueOperation::Insert(pushed), has_room)
                }
                4 => {
                    let found = model.get_mut(&one);
                    let exists = found.is_some();
                    if let Some(it) = found {
                        (it.0, it.1) = (other, now);
                    }
                    let operation = QueueOperation::SetPriority {
                        key: Raw(&key),
                        priority: Raw(&priority),
                    };
                    (operation, exists)
                }
                5 => {
                    let found = model.get_mut(&one);
                    let exists = found.is_some();
                    if let Some(it) = found {
                        it.2 = other;
                    }
                    (QueueOperation::SetValue { key: Raw(&key), value: Raw(&value) }, exists)
                }
                6 => {
                    let condition_holds = model.get(&one).is_some_and(|it| it.2 == other);
                    if condition_holds {
                        model.remove(&one);
                    }
                    let operation = QueueOperation::Exchange {
                        key: Raw(&key),
                        expected: Raw(&value),
                        new: None,
                    };
                    (operation, condition_holds)
                }
                7 => (QueueOperation::Remove(Raw(&key)), model.remove(&one).is_some()),
                _ => {
                    let before = model.len();
                    model.retain(|_, it| it.0 < other || it.0 >= one);
                    let low = Bound::Included(Raw(&priority));
                    (QueueOperation::RemoveRange(low, Bound::Excluded(Raw(&key))), model.len() < before)
                }
            };
            prop_assert_eq!(apply(&mut content, operation), expected);
            let mut order: Vec<_> = model.iter().map(|(key, it)| (it.0, it.1, *key, it.2)).collect();
            order.sort_unstable();
            let held = content.state.order.values().map(|item| {
                let queued = Queued::of(item).expect("an entry");
                let read = |bytes| Crowded::decode(bytes).expect("it reads").0;
                (read(queued.priority), read(item.key()), u8::decode(queued.value).expect("a value"))
            });
            let order: Vec<_> = order.into_iter().map(|(p, _, k, v)| (p, k, v)).collect();
            prop_assert_eq!(held.collect::<Vec<_>>(), order);
        }
        saved_and_restored(&content, &empty());
    }

    // Guarantees: G1
    #[test]
    fn arbitrary_commands_never_panic_or_corrupt_the_state(
        commands in vec(vec(any::<u8>(), 0..40), 0..20),
    ) {
        let mut map = Content::new(Keyed::<MapKind>::new(key_hasher()));
        let mut list = Content::new(List::default());
        let mut queue = Content::new(Queue::<Crowded>::new(key_hasher(), 3));
        // A replica stops at a level that it lacks.
        let is_applied = |command: &&Vec<u8>| check_level(command, Level::NEWEST).is_ok();
        for (command, index) in commands.iter().take_while(is_applied).zip(1..) {
            map.apply(command, at(index), &mut Notes::default());
            list.apply(command, at(index), &mut Notes::default());
            queue.apply(command, at(index), &mut Notes::default());
            prop_assert!(map.had_effect(index).is_some());
            prop_assert!(queue.state.len() <= 3);
        }
        saved_and_restored(&map, &Keyed::new(key_hasher()));
        saved_and_restored(&list, &List::default());
        saved_and_restored(&queue, &Queue::new(key_hasher(), 3));
    }
}

#[test]
fn effect_of_an_unapplied_command_is_unknown() {
    let mut content = Content::new(List::default());
    assert_eq!(content.had_effect(1), None);
    assert!(apply(&mut content, ListOperation::PushBack(Raw(&[1]))));
    assert_eq!(content.had_effect(2), None, "not applied yet");
}

#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct Before {
    name: String,
}

#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct After {
    #[serde(default)]
    price: u64,
    name: String,
}

#[test]
fn first_declared_schema_wins() {
    let declare = |schema: &Schema| {
        let declared: Declared<'_> = schema.declared();
        encode::<()>(&Command::Declare(declared)).expect("it encodes")
    };
    let (before, after, other) = (
        Schema::of::<Before>(),
        Schema::of::<After>(),
        Schema::of::<u8>(),
    );
    let mut content = Content::new(List::default());
    for (schema, index) in [&before, &other, &after].into_iter().zip(1..) {
        content.apply(&declare(schema), at(index), &mut Notes::default());
    }
    assert!(content.schemas.mismatch(&before).is_none());
    let (theirs, why) = content.schemas.mismatch(&other).expect("a mismatch");
    assert!(theirs.name.ends_with("Before") && !why.is_empty());
    let reading = content.schemas.reading(before.fingerprint, &after);
    let reading = reading.expect("a schema").expect("compatible types");
    let name = "apple".to_owned();
    let read: After = reading
        .decode(&bytes(Before { name: name.clone() }))
        .expect("it reads");
    assert_eq!(read, After { price: 0, name });
    content.apply(&declare(&before), at(4), &mut Notes::default());
    assert_eq!(content.had_effect(4), Some(false), "already declared");
    let restored = saved_and_restored(&content, &List::default());
    assert_eq!(restored.schemas.iter().len(), 3);
}
