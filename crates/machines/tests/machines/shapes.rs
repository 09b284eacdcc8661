//! Which changes of a type a build can make while the old version is active.

use {
    crate::group::Group,
    mosaik_machines::{Context, Machine, Stopped},
    serde::{Deserialize, Serialize, de::DeserializeOwned},
    std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque},
};

trait Value: Serialize + DeserializeOwned + Send + Sync + 'static {}

impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> Value for T {}

/// Emits and keeps each command.
#[derive(Serialize, Deserialize)]
struct Keeper<T> {
    values: Vec<T>,
}

impl<T> Default for Keeper<T> {
    fn default() -> Self {
        Self { values: Vec::new() }
    }
}

impl<T: Value> Machine for Keeper<T> {
    type Command = T;
    type Outcome = u64;
    type Query = u8;
    type Answer = u64;
    type Output = T;

    fn apply(&mut self, value: T, cx: &mut Context<'_, Self>) -> u64 {
        cx.emit(&value).unwrap();
        self.values.push(value);
        self.query(0)
    }

    fn query(&self, _: u8) -> u64 {
        self.values.len() as u64
    }
}

#[derive(Serialize, Deserialize)]
enum OldKind {
    Plain,
    Sized { bytes: u16 },
    Nested(Box<Self>, f32),
}

#[derive(Serialize, Deserialize)]
struct Old {
    kinds: HashMap<String, OldKind>,
    seen: HashSet<u32>,
    queue: Vec<Option<i8>>,
    key: [u8; 4],
}

#[derive(Serialize, Deserialize)]
enum NewKind {
    Added,
    Nested(Box<Self>, f32),
    Sized { note: Option<String>, bytes: u64 },
    Plain,
}

#[derive(Serialize, Deserialize)]
struct Key([u8; 4]);

#[derive(Serialize, Deserialize)]
struct New {
    key: Key,
    queue: VecDeque<Option<i64>>,
    #[serde(default)]
    fees: Vec<u64>,
    seen: BTreeSet<u128>,
    kinds: BTreeMap<String, NewKind>,
}

#[test]
fn builds_with_new_parts_wider_integers_and_other_collections_agree_and_go_back() {
    let kinds = [
        OldKind::Plain,
        OldKind::Sized { bytes: 300 },
        OldKind::Nested(Box::new(OldKind::Sized { bytes: 1 }), 0.1),
    ];
    let value = Old {
        kinds: ["a", "b", "c"]
            .map(String::from)
            .into_iter()
            .zip(kinds)
            .collect(),
        seen: (120..140).collect(),
        queue: vec![Some(-100), None],
        key: [200; 4],
    };
    let mut group = Group::of::<Keeper<Old>>(3);
    group.execute_as(Some(1), &value).unwrap();
    group.restart::<Keeper<New>>(0);
    group.restart_from::<Keeper<New>>(1, &group.save(2));
    assert_eq!(group.execute(&value), Ok(2));
    assert_eq!(group.execute_as(Some(1), &value), Ok(1));
    group.settle();
    let mut sizes = |member| {
        let outputs = group.replica(member).outputs(0).unwrap().outputs;
        outputs
            .iter()
            .map(|it| (it.link, it.value.bytes.len()))
            .collect::<Vec<_>>()
    };
    assert_eq!(sizes(0), sizes(2));
    group.restart_from::<Keeper<Old>>(1, &group.save(0));
    assert!((0..3).all(|member| group.query(member, 0) == Ok(2)));
}

#[test]
pub(crate) fn a_build_with_another_change_stops_before_it_applies_or_saves_anything() {
    #[derive(Serialize, Deserialize)]
    struct Both {
        kept: u8,
        lost: u8,
    }
    #[derive(Serialize, Deserialize)]
    struct One {
        kept: u8,
    }
    // No value exists yet, so no digest would show the change.
    fn check<A: Value, B: Value>(expected: &str) {
        let mut group = Group::of::<Keeper<A>>(3);
        group.restart::<Keeper<B>>(1);
        let why = group.stopped(1);
        let is_expected = |why: &str| why.contains(expected);
        assert!(
            matches!(&why, Some(Stopped::Unreadable { reason, .. }) if is_expected(reason)),
            "{why:?}"
        );
    }
    check::<u8, Option<u8>>("\"values\" is of another kind");
    check::<u8, f32>("\"values\" is of another kind");
    check::<Both, One>("\"lost\" is missing");
}
