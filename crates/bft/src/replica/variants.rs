//! [`Variants`]: a set of enum variants, and the search for them in a value.
//!
//! The search serializes the value. Reading its bytes by a shape would not do, because a shape
//! can be wrong about the content of variants with several fields.

use {
    super::types::counterparts,
    core::fmt::Display,
    mosaik::{
        Datum,
        dynamic::{Node, Shape},
    },
    serde::{Serialize, Serializer, ser},
    std::collections::BTreeSet,
};

/// Each variant's position in its enum, and its name. Shapes do not name the enums.
#[derive(Default)]
pub(super) struct Variants(BTreeSet<(u32, Box<str>)>);

impl Variants {
    /// Returns the variants that `new` has at the end of the enums of `old`, except those that cannot
    /// be told from a variant of `old`.
    pub(super) fn appended(new: &Shape, old: &Shape) -> Self {
        let shared = counterparts(new, old).unwrap_or_default();
        let ours: BTreeSet<_> = shared
            .into_iter()
            .flat_map(|(node, _)| numbered(node))
            .collect();
        Self(&ours - &old.nodes().iter().flat_map(numbered).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn occur_in(&self, value: &impl Datum) -> bool {
        matches!(value.inspect(Search(self)), Err(End::Found))
    }
}

fn numbered(node: &Node) -> Vec<(u32, Box<str>)> {
    match node {
        Node::Enum(variants) => (0..)
            .zip(variants.iter().map(|variant| variant.name.clone()))
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns a variant that the exact shape `new` appends to an enum of `old`, and that the group
/// would apply without adopting it, because the group compares only the released shapes.
pub(crate) fn unnoticed(new: &Shape, old: &Shape) -> Option<Box<str>> {
    let noticed = Variants::appended(new.released(), old.released());
    counterparts(new, old)?
        .into_iter()
        .flat_map(|(ours, theirs)| numbered(ours).into_iter().skip(numbered(theirs).len()))
        .find(|variant| !noticed.0.contains(variant))
        .map(|(_, name)| name)
}

#[derive(Clone, Copy)]
struct Search<'v>(&'v Variants);

#[derive(Debug, thiserror::Error)]
#[error("the search has ended")]
enum End {
    Found,
    /// The type has its own encoding.
    Opaque,
}

impl ser::Error for End {
    fn custom<T: Display>(_: T) -> Self {
        Self::Opaque
    }
}

impl Search<'_> {
    fn enter(self, index: u32, name: &str) -> Result<Self, End> {
        let is_sought = self
            .0
            .0
            .iter()
            .any(|sought| (sought.0, &*sought.1) == (index, name));
        if is_sought { Err(End::Found) } else { Ok(self) }
    }
}

type Name = &'static str;

macro_rules! methods {
    ($($method:ident($($ignored:ty),*))* => $($compound:ident($($detail:ty),*))*) => {
        $(fn $method(self, $(_: $ignored),*) -> Result<(), End> {
            Ok(())
        })*
        $(fn $compound(self, $(_: $detail),*) -> Result<Self, End> {
            Ok(self)
        })*
    };
}

impl Serializer for Search<'_> {
    type Ok = ();
    type Error = End;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    methods! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64) serialize_bool(bool) serialize_char(char)
        serialize_str(&str) serialize_bytes(&[u8]) serialize_none() serialize_unit()
        serialize_unit_struct(Name)
        =>
        serialize_seq(Option<usize>) serialize_map(Option<usize>) serialize_tuple(usize)
        serialize_tuple_struct(Name, usize) serialize_struct(Name, usize)
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), End> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: Name,
        value: &T,
    ) -> Result<(), End> {
        value.serialize(self)
    }

    fn serialize_unit_variant(self, _: Name, index: u32, name: Name) -> Result<(), End> {
        self.enter(index, name).map(drop)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        index: u32,
        name: Name,
        value: &T,
    ) -> Result<(), End> {
        value.serialize(self.enter(index, name)?)
    }

    fn serialize_tuple_variant(
        self,
        _: Name,
        index: u32,
        name: Name,
        _: usize,
    ) -> Result<Self, End> {
        self.enter(index, name)
    }

    fn serialize_struct_variant(
        self,
        _: Name,
        index: u32,
        name: Name,
        _: usize,
    ) -> Result<Self, End> {
        self.enter(index, name)
    }
}

macro_rules! compounds {
    ($($kind:ident { $($method:ident($($name:ty)?))* })*) => {$(
        impl ser::$kind for Search<'_> {
            type Ok = ();
            type Error = End;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? part: &T) -> Result<(), End> {
                part.serialize(*self)
            })*

            fn end(self) -> Result<(), End> {
                Ok(())
            }
        }
    )*};
}

compounds! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeStruct { serialize_field(Name) }
    SerializeStructVariant { serialize_field(Name) }
}

#[cfg(test)]
mod tests {
    use {super::*, serde::Deserialize, std::collections::BTreeMap};

    macro_rules! version {
        ($command:ident { $($added:tt)* }, $side:ident { $($new:tt)* }) => {
            #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
            enum $side { Buy, $($new)* }

            #[derive(Clone, Serialize, Deserialize)]
            enum $command {
                Pair(u8, u8),
                Texts(String, String),
                Order { sides: Vec<Option<$side>> },
                Book(BTreeMap<$side, u8>),
                $($added)*
            }
        };
    }

    version!(Old {}, OldSide {});
    version!(New { Rename(String, u64), Stop }, Side { Sell });

    #[test]
    fn exactly_the_values_that_the_old_program_cannot_decode_have_a_new_variant() {
        let added = Variants::appended(&Shape::of::<New>().unwrap(), &Shape::of::<Old>().unwrap());
        let mut values = vec![
            New::Pair(4, 5),
            New::Texts("Stop".into(), "Sell".into()),
            New::Rename("a".into(), 1),
            New::Stop,
        ];
        for side in [Side::Buy, Side::Sell] {
            values.push(New::Order {
                sides: vec![None, Some(side.clone())],
            });
            values.push(New::Book([(side, 1)].into()));
        }
        for (at, value) in values.iter().enumerate() {
            let is_new = Old::decode(&value.encode().unwrap()).is_err();
            assert_eq!(added.occur_in(value), is_new, "value {at}");
        }
    }
}
