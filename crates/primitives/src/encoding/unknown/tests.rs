use {
    super::*,
    proptest::prelude::*,
    serde::{Deserialize, Serialize},
    std::collections::{HashMap, HashSet},
};

/// Changes `value` as a program with the type `R` would, and reads the result as a `W` again.
fn update<W: Datum, R: Datum>(value: &W, change: impl FnOnce(&mut R)) -> Result<W> {
    let (writer, ours) = (W::shape().unwrap(), R::shape().unwrap());
    let bytes = value.encode().unwrap();
    let stored = Stored {
        bytes: &bytes,
        writer: &writer,
    };
    let mut read = R::decode_from(Some(&writer), &bytes).unwrap();
    let base = read.encode().unwrap();
    change(&mut read);
    let mut new = read.encode().unwrap();
    if stored.may_have_unknown::<R>() {
        let merged = stored.keep_unknown::<R>(&base, &new, &[Arc::clone(&writer)])?;
        new = merged.unwrap_or(new);
    }
    Ok(W::decode_from(Some(&ours), &new).unwrap())
}

/// Defines one version of a type that nests a struct in every way.
macro_rules! version {
    ($name:ident, $($field:ident: $of:ty = $value:expr),*) => {
        mod $name {
            use super::*;

            #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
            pub(super) struct Part {
                $(#[serde(default)] pub(super) $field: $of,)*
                pub(super) n: i32,
            }

            /// The added fields of each part are derived from `seed`.
            #[allow(unused_variables, clippy::redundant_closure_call)]
            pub(super) fn part(n: i32, seed: u8) -> Part {
                Part { n, $($field: ($value)(seed),)* }
            }

            #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
            pub(super) enum State {
                Idle,
                Open(Part),
                Closed(Part),
            }

            #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
            pub(super) struct Whole {
                pub(super) count: u64,
                pub(super) pair: (Part, Part),
                pub(super) maybe: Option<Part>,
                pub(super) list: Vec<Part>,
                pub(super) map: HashMap<u8, Part>,
                pub(super) tags: HashSet<u16>,
                pub(super) state: State,
            }

            pub(super) fn whole() -> Whole {
                Whole {
                    count: 0,
                    pair: (part(100, 1), part(200, 2)),
                    maybe: Some(part(300, 3)),
                    list: vec![part(400, 4), part(500, 5), part(600, 6)],
                    map: [(7, part(700, 7)), (8, part(800, 8))].into(),
                    tags: (0..20).collect(),
                    state: State::Open(part(900, 9)),
                }
            }

            /// Makes the `nth` kind of change. Those below `KEPT` leave every part at its place.
            pub(super) fn change(whole: &mut Whole, nth: u8) {
                match nth {
                    0 => whole.count += 1,
                    // Only one part of the pair is ever edited. Swapping and editing both looks the
                    // same as editing both in place.
                    1 if whole.pair.0.n == 100 => whole.pair.1.n += 1,
                    1 => whole.pair.0.n += 1,
                    2 => whole.maybe.iter_mut().for_each(|part| part.n += 1),
                    3 => whole.map.values_mut().for_each(|part| part.n += 1),
                    4 => whole.list.reverse(),
                    5 => whole.list.insert(0, part(-1 - i32::from(whole.list.len() as u8), 0)),
                    6 => _ = whole.tags.insert(whole.tags.len() as u16),
                    7 => _ = whole.map.entry(9).or_insert(part(-100, 0)),
                    8 => {
                        if let State::Open(part) = &mut whole.state {
                            part.n += 1;
                        }
                    }
                    9 => whole.list.retain(|part| part.n != 500),
                    10 => whole.maybe = None,
                    11 => _ = whole.map.remove(&7),
                    12 => whole.state = State::Idle,
                    13 => whole.list.iter_mut().for_each(|part| part.n += 1),
                    14 => core::mem::swap(&mut whole.pair.0, &mut whole.pair.1),
                    15 => whole.list.extend(whole.maybe.take()),
                    16 => {
                        let moved = whole.map.remove(&8);
                        whole.map.extend(moved.map(|part| (1, part)));
                    }
                    _ => {
                        if let State::Open(part) = whole.state.clone() {
                            whole.state = State::Closed(part);
                        }
                    }
                }
            }
        }
    };
}

version!(old,);
version!(
    new,
    mark: u8 = |seed| seed,
    blob: Vec<u8> = |seed| vec![200; usize::from(seed)],
    note: Option<(String, f32)> = |seed| (seed > 0).then(|| (format!("{seed}"), 0.5))
);

/// The changes below this number add or edit parts, those below `MOVES` remove some, and the
/// others move them or edit the elements of a list.
const KEPT: u8 = 9;
const MOVES: u8 = 13;
const CHANGES: u8 = 18;

/// Makes the changes with the old type, and checks that the result is what the new type gives.
fn is_kept(changes: &[u8]) -> bool {
    let mut wanted = new::whole();
    for nth in changes {
        new::change(&mut wanted, *nth);
    }
    let updated = update(&new::whole(), |whole: &mut old::Whole| {
        for nth in changes {
            old::change(whole, *nth);
        }
    });
    updated
        .inspect(|updated| assert_eq!(*updated, wanted, "{changes:?}"))
        .is_ok()
}

#[test]
fn edits_and_removals_keep_unknown_fields_and_moves_are_refused() {
    for nth in 0..CHANGES {
        assert_eq!(is_kept(&[nth]), nth < MOVES, "change {nth}");
    }
}

proptest! {
    #[test]
    fn any_edits_in_place_keep_unknown_fields(changes in prop::collection::vec(0..KEPT, 0..8)) {
        prop_assert!(is_kept(&changes));
    }

    #[test]
    fn a_change_is_refused_or_has_the_result_that_it_has_with_the_new_type(
        changes in prop::collection::vec(0..CHANGES, 0..4),
    ) {
        is_kept(&changes);
    }

    #[test]
    fn the_new_type_is_never_refused(changes in prop::collection::vec(0..CHANGES, 0..6)) {
        let updated = update(&old::whole(), |whole: &mut new::Whole| {
            for nth in &changes {
                new::change(whole, *nth);
            }
        });
        prop_assert!(updated.is_ok());
    }

    #[test]
    fn damaged_values_cause_no_panic(at: prop::sample::Index, byte: u8) {
        let mut bytes = new::whole().encode().unwrap().to_vec();
        *at.get_mut(&mut bytes) = byte;
        let stored = Stored { bytes: &bytes, writer: &new::Whole::shape().unwrap() };
        let base = old::whole().encode().unwrap();
        drop(stored.keep_unknown::<old::Whole>(&base, &base, &[]));
    }
}

#[test]
fn removing_one_of_two_elements_that_look_alike_is_refused() {
    let pop = |list: &mut Vec<old::Part>| list.truncate(1);
    assert!(update(&vec![new::part(1, 1), new::part(1, 2)], pop).is_err());
    let same = new::part(1, 1);
    assert_eq!(update(&vec![same.clone(); 2], pop), Ok(vec![same]));
}

#[test]
fn an_alias_is_not_an_unknown_field() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Before {
        #[serde(alias = "place")]
        site: new::Part,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct After {
        #[serde(alias = "site")]
        place: old::Part,
    }
    let before = |n| Before {
        site: new::part(n, 7),
    };
    let change = |after: &mut After| after.place.n = 2;
    assert_eq!(update(&before(1), change), Ok(before(2)));
}

#[test]
fn a_field_is_not_written_under_two_names() {
    #[derive(Serialize, Deserialize)]
    struct Before {
        #[serde(default)]
        site: u8,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct After {
        #[serde(alias = "site")]
        place: u8,
    }
    let refused = update(&After { place: 5 }, |before: &mut Before| before.site += 1);
    assert!(refused.unwrap_err().0.contains("renamed"));
}

#[test]
fn self_describing_types_keep_unknown_fields_within_a_variant() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Old {
        Free {
            #[serde(alias = "number")]
            n: u8,
        },
        Paid {
            n: u8,
        },
        #[serde(other)]
        Other,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum New {
        Free {
            #[serde(alias = "n")]
            number: u8,
        },
        Paid {
            n: u8,
            card: Option<String>,
        },
        Team,
    }
    let paid = |n| New::Paid {
        n,
        card: Some("visa".to_owned()),
    };
    assert_eq!(update(&paid(1), |it| *it = Old::Paid { n: 2 }), Ok(paid(2)));
    assert!(update(&paid(1), |it| *it = Old::Free { n: 1 }).is_err());
    let free = update(&New::Free { number: 1 }, |it| *it = Old::Free { n: 2 });
    assert_eq!(free, Ok(New::Free { number: 2 }));
    let team = update(&(New::Team, 1u8), |it: &mut (Old, u8)| it.1 = 2);
    assert_eq!(team, Ok((New::Team, 2)));
}

#[test]
fn flattened_fields_and_catch_all_variants_are_kept() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Flat<P, V> {
        plan: V,
        #[serde(flatten)]
        part: P,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum OldPlan {
        Free,
        #[serde(other)]
        Other,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum NewPlan {
        Free,
        Team,
    }
    let flat = |n| Flat {
        plan: NewPlan::Team,
        part: new::part(n, 3),
    };
    let change = |flat: &mut Flat<old::Part, OldPlan>| flat.part.n = 2;
    assert_eq!(update(&flat(1), change), Ok(flat(2)));
    let change = |pair: &mut (OldPlan, u8)| pair.1 = 2;
    assert_eq!(
        update(&(NewPlan::Team, 1u8), change),
        Ok((NewPlan::Team, 2))
    );
}

#[test]
fn large_byte_strings_are_kept_and_other_large_values_are_refused() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Large<T> {
        n: i32,
        content: Vec<T>,
        // Leaving a field out selects the encoding with names, in which each byte is an element.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    }
    fn large<T: Clone>(n: i32, element: T) -> Large<T> {
        Large {
            n,
            content: vec![element; (1 << 20) + 1],
            note: None,
        }
    }
    let change = |part: &mut old::Part| part.n = 2;
    assert!(update(&large(1, 200u8), change).is_ok_and(|kept| kept == large(2, 200)));
    assert!(update(&large(1, true), change).is_err_and(|why| why.0.contains("parts")));
}
