//! Two versions of a type, or of mosaik.

use {
    crate::properties::{Containing, Reader, received},
    mosaik_primitives::{
        Datum,
        codec::{Versioned, try_serialize},
        datum::Audience,
        dynamic::Value,
        shape::{Node, Shape, Variant},
    },
    proptest::prelude::*,
    serde::{Deserialize, Serialize},
    serde_json::json,
    std::{
        collections::{HashMap, HashSet},
        sync::Arc,
    },
    uuid::Uuid,
};

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Serialize, Deserialize)] $item)* };
}

#[test]
fn a_hidden_variant_of_an_earlier_release_is_recovered_or_unreadable() {
    types! {
        enum Entry { Deposit { cents: u32 }, Adjustment { cents: i64 } }
        enum Reordered { Fee, Adjustment { cents: i64 }, Deposit { cents: u32 } }
        enum Widened { Deposit { cents: u32 }, Adjustment { cents: i64, #[serde(default)] added: String } }
        struct Old { entry: Entry }
        struct New<E> { entry: E, #[serde(default)] added: String }
    }
    let exact = Shape::of::<Old>().unwrap();
    let old = received(&exact.to_wire());
    assert_eq!(
        (old.doubtful_variant(), exact.doubtful_variant()),
        (Some("Adjustment"), None)
    );
    let stored = try_serialize(&Old {
        entry: Entry::Adjustment { cents: -500 },
    })
    .unwrap();
    let wanted = Ok(json!({ "entry": { "Adjustment": { "cents": -500 } } }));
    for (reader, recovers) in [
        (Reader::of::<New<Entry>>(), true),
        (Reader::of::<New<Reordered>>(), true),
        (Reader::of::<New<Widened>>(), false),
    ] {
        assert_eq!(
            reader.read(Some(&old), &stored).ok(),
            wanted.clone().ok().filter(|_| recovers)
        );
        assert_eq!(reader.read(Some(&exact), &stored), wanted);
    }

    let given = json!({ "entry": { "Adjustment": { "cents": 20 } } });
    let written = old
        .encode_value(&Value::from_json(&given.to_string()).unwrap())
        .unwrap();
    assert_eq!(Reader::of::<Old>().read(None, &written), Ok(given));
}

#[test]
fn a_field_after_a_validated_one_is_required_only_where_that_is_certain() {
    types! {
        struct Meta { id: Uuid, at: Containing<'T'> }
        struct Old<V> { first: V }
        struct Defaulted<V> { first: V, #[serde(default)] added: u8 }
        struct Required<V> { first: V, added: u8 }
    }
    type Code = Containing<'#'>;
    let (meta, code) = (
        Shape::of::<Old<Meta>>().unwrap(),
        Shape::of::<Old<Code>>().unwrap(),
    );
    for (reader, writer, is_admitted) in [
        (Shape::of::<Defaulted<Meta>>(), &meta, true),
        (Shape::of::<Defaulted<Code>>(), &code, true),
        (Shape::of::<Required<Meta>>(), &meta, false),
    ] {
        let (own, wire) = reader
            .map(|shape| (Arc::clone(&shape), shape.to_marked_wire()))
            .unwrap();
        let as_released = Arc::new(Shape::from_versioned(&wire, usize::MAX).unwrap());
        assert_eq!(
            received(&wire).split_uuids().0.nodes(),
            own.split_uuids().0.nodes()
        );
        for reader in [own, received(&wire), as_released] {
            assert_eq!(reader.reads(writer).is_ok(), is_admitted, "{reader}");
        }
    }
    let uncertain = received(&Shape::of::<Required<Code>>().unwrap().to_marked_wire());
    assert!(
        uncertain
            .encode_value(&Value::from_json(r#"{"first": "a#"}"#).unwrap())
            .is_err()
    );
}

#[test]
fn one_sided_attributes_lose_no_field() {
    types! {
        struct Shifted { #[serde(skip_serializing, default)] _secret: u8, kept: u8, #[serde(skip_deserializing)] shown: u8 }
        struct Renamed { #[serde(rename(serialize = "other"))] kept: Option<u8> }
    }
    for audience in [Audience::Anyone, Audience::SameType, Audience::Bytewise] {
        let shifted = Shifted {
            _secret: 0,
            kept: 0,
            shown: 15,
        }
        .encoded_for(audience)
        .unwrap();
        assert_eq!(Shifted::decode(&shifted).unwrap().kept, 0);
        let renamed = Renamed { kept: Some(1) }.encoded_for(audience).unwrap();
        assert_eq!(Renamed::decode(&renamed).unwrap().kept, Some(1));
    }
}

#[test]
fn commands_may_be_renamed_and_appended_but_not_moved_or_retyped() {
    let old =
        "T = enum { Pay: { from: u32, to: u64 }, Batch: [{ part: T }], Note: (text, bool), Stop }";
    for (from, to, conflict) in [
        ("Stop", "Stop, Go: u8", None),
        ("Pay", "Send", None),
        ("from", "payer", None),
        ("u32", "u64", None),
        ("text", "[u8]", None),
        ("(text, bool)", "{ text: text, is_urgent: bool }", None),
        ("{ part: T }", "T", None),
        (
            "Pay",
            "Burn: { from: u32, to: u64 }, Pay",
            Some("\"Pay\" is at position 2 instead of 1"),
        ),
        (
            "from: u32, to",
            "to: u32, from",
            Some("\"to\" is at position 1"),
        ),
        ("u64", "i64", Some("\"to\" is i64 instead of u64")),
        ("u32", "u8", Some("u8 instead of u32")),
        ("u32", "optional u32", Some("optional u32")),
        ("Stop", "Stop: u8", Some("\"Stop\" has content")),
        // In a batch, the new field would take the bytes of the next command.
        ("u64", "u64, fee: u8", Some("\"Pay\" is")),
    ] {
        let [old, new] = [old, &old.replace(from, to)].map(|text| text.parse::<Shape>().unwrap());
        let found = new.positional_conflict(&old);
        assert_eq!(found.is_some(), conflict.is_some(), "{to}: {found:?}");
        assert_eq!(
            old.positional_conflict(&new).is_some(),
            conflict.is_some(),
            "{to}"
        );
        assert!(
            found
                .unwrap_or_default()
                .contains(conflict.unwrap_or_default()),
            "{to}"
        );
    }
}

#[test]
fn no_version_of_a_command_may_ignore_a_field() {
    // A part that takes anything makes a type's values carry their names.
    for (template, with_default) in [
        ("{ a: u8 FEE }", ", fee: default u8"),
        ("{ a: u8 FEE }", ", fee: optional u8"),
        ("enum { Stop, Pay: { a: u8, b: u8 FEE } }", ", fee: u8"),
        ("{ a: u8, last: optional { b: u8 FEE } }", ", fee: u8"),
        ("{ a: anything FEE }", ", fee: default u8"),
        ("{ a: anything FEE, b: u8 }", ", fee: default u8"),
        ("enum { Note: anything, Pay: [{ a: u8 FEE }] }", ", fee: u8"),
    ] {
        let [old, new] =
            ["", with_default].map(|fee| template.replace("FEE", fee).parse::<Shape>().unwrap());
        for (ours, theirs) in [(&old, &new), (&new, &old)] {
            assert_eq!(
                ours.positional_conflict(theirs).as_deref(),
                Some("only one version has the field \"fee\""),
                "{template}"
            );
        }
    }
}

#[test]
fn commands_with_names_may_be_moved_and_renamed_with_an_alias() {
    types! {
        enum Old { Note(serde_json::Value), Pay { from: u8, to: u8 } }
        enum New { Stop, #[serde(alias = "Pay")] Send { #[serde(alias = "to")] payee: u8, from: u8 }, Note(serde_json::Value) }
    }
    let [old, new] = [Old::positional_shape(), New::positional_shape()].map(Option::unwrap);
    assert_eq!(new.positional_conflict(&old), None);
    assert_eq!(old.positional_conflict(&new), None);
}

#[test]
fn recorded_commands_that_differ_in_a_field_stay_accepted() {
    let shape = |variants: &str| format!("enum {{ {variants} }}").parse::<Shape>().unwrap();
    let (old, new) = ("Pay: { a: u8 }", "Pay: { a: u8, fee: u8 }");
    let with_burn = "Pay: { a: u8 }, Burn: { a: u8 }";
    for (recorded, program, is_accepted) in [
        ([old, new], old, true),
        ([old, new], new, true),
        ([old, new], with_burn, true),
        ([old, new], "Pay: { a: u8, fee: u8 }, Stop", true),
        ([old, new], "Pay: { a: u8, fee: u8, tip: u8 }", false),
        ([old, new], "Pay: { a: u8, fee: i8 }", false),
        ([old, with_burn], new, false),
        (
            [old, with_burn],
            "Pay: { a: u8 }, Burn: { a: u8, fee: u8 }",
            false,
        ),
        ([new, with_burn], "Pay: { a: u8, fee: u8 }, Stop", false),
    ] {
        let conflict = shape(program).conflict_with_recorded(&recorded.map(shape));
        assert_eq!(conflict.is_none(), is_accepted, "{program}: {conflict:?}");
    }
}

#[test]
fn an_alias_hides_no_change_of_commands() {
    types! {
        enum Old { Add(u32), Move { from: u8, to: u8 } }
        enum Renamed<N> { #[serde(alias = "Add")] Plus(N), Move { from: u8, to: u8 }, #[serde(other)] Unknown }
        enum Moved { Burn(u32), #[serde(alias = "Add")] Plus(u8, u8) }
        enum Swapped { Add(u32), Move { #[serde(alias = "to")] payee: u8, payer: u8 } }
    }
    let old = Old::positional_shape().unwrap();
    let shapes = [
        Renamed::<u32>::positional_shape(),
        Renamed::<i32>::positional_shape(),
        Moved::positional_shape(),
        Swapped::positional_shape(),
    ];
    let conflicts = shapes.map(|new| {
        received(&new.unwrap().to_exact_wire())
            .positional_conflict(&old)
            .is_some()
    });
    assert_eq!(conflicts, [false, true, true, true]);
}

fn nodes(first: u16) -> impl Strategy<Value = Vec<Node>> {
    let parts = || prop::collection::vec(first..first + 4, 0..4);
    let variants = |parts: Vec<u16>| {
        Node::Enum(
            parts
                .iter()
                .zip(["A", "B", "C"])
                .map(|(of, name)| Variant::new(name, Some(*of)))
                .collect(),
        )
    };
    let array = (prop_oneof![0..3_u32, Just(u32::MAX)], first..first + 4)
        .prop_map(|(len, of)| Node::Array(len, of));
    prop::collection::vec(
        prop_oneof![
            Just(Node::Bytes),
            array,
            parts().prop_map(Node::Tuple),
            parts().prop_map(variants)
        ],
        4,
    )
}

proptest! {
    #[test]
    fn only_the_order_of_maps_and_hash_sets_is_ignored(entries in any::<Vec<(u8, Vec<u16>)>>()) {
        let hashed = || entries.iter().map(|(key, all)| (*key, all.iter().copied().collect())).collect::<HashMap<_, HashSet<_>>>();
        let (mut other, reversed): (_, Vec<_>) = (hashed(), entries.iter().rev().cloned().collect());
        prop_assert!(hashed().is_same_datum(&other));
        let is_changed = other.entry(0).or_default().insert(0);
        prop_assert_eq!(hashed().is_same_datum(&other), !is_changed);
        prop_assert_eq!(entries.is_same_datum(&reversed), entries == reversed);
    }

    // Guarantees: N1
    #[test]
    fn a_peers_arbitrary_note_causes_no_panic(released in nodes(0), exact in nodes(4), root in prop_oneof![Just(4), 0..10_u16], other in nodes(0)) {
        let note = vec![Node::Any, Node::Enum(vec![Variant::new("exact 0 99", Some(root))])];
        let [noted, other] = [[released, exact, note].concat(), other].map(|nodes| received(&Shape::from_nodes(nodes).unwrap().to_wire()));
        let again = received(&noted.to_marked_wire());
        prop_assert_eq!(again.nodes(), noted.nodes());
        for (reader, writer) in [(&noted, &other), (&other, &noted)] {
            drop((reader.reads(writer), reader.positional_conflict(writer)));
            if let Ok(value) = reader.lenient_reading(writer).decode::<Value>(&[1, 0]) {
                drop(writer.encode_value(&value));
            }
        }
    }
}
