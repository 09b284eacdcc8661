//! [`fingerprint`]: a hash of a value that is the same in every build of a machine.
//!
//! The hash covers names and values. It ignores the widths of numbers, the order of fields, variants
//! and the entries of maps and sets, and the fields that the active version's shape lacks. It
//! detects mistakes, and is no defence against a member that lies. Logs and snapshots contain these
//! hashes, so they must never change.

use {
    crate::tables::UNLISTED,
    core::{any::type_name, fmt},
    mosaik_primitives::{
        Datum,
        shape::{Id, Node, Number, Shape},
    },
    serde::ser::{self, Serialize, Serializer},
};

#[derive(Debug)]
pub(crate) struct Fingerprint {
    pub(crate) hash: u64,
    /// The number of values that were visited, as a measure of the cost.
    pub(crate) parts: u64,
    /// The approximate size of the encoding.
    pub(crate) bytes: u64,
    /// How deep the values are nested.
    pub(crate) depth: u32,
    /// The names of the fields that the shape lacks.
    pub(crate) ignored: Vec<&'static str>,
    /// Whether the value contains a table that its machine has not listed.
    pub(crate) has_unlisted_table: bool,
}

/// Hashes `value`. Fails if it has a variant or a number that `shape` cannot express.
pub(crate) fn fingerprint<D: Datum>(value: &D, shape: &Shape) -> Result<Fingerprint, String> {
    let mut hasher = Hasher {
        nodes: shape.nodes(),
        node: &shape.nodes()[0],
        type_name: type_name::<D>(),
        hash: 0,
        parts: 0,
        size: 0,
        depth: 0,
        max_depth: 0,
        ignored: Vec::new(),
        has_unlisted_table: false,
    };
    value.inspect(&mut hasher).map_err(|misfit| misfit.0)?;
    Ok(Fingerprint {
        hash: finish(hasher.hash),
        parts: hasher.parts,
        bytes: hasher.size,
        depth: hasher.max_depth,
        ignored: hasher.ignored,
        has_unlisted_table: hasher.has_unlisted_table,
    })
}

/// Adds a word to a hash.
pub(crate) const fn mix(hash: u64, word: u64) -> u64 {
    let product = (hash.rotate_left(23) ^ word)
        .wrapping_add(1)
        .wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 32)
}

/// Spreads the last word's bits, so that sums of hashes do not cancel.
const fn finish(hash: u64) -> u64 {
    mix(mix(hash, 0), 0)
}

/// Serde has no notion of a set, so only the name of a collection's type tells. A heap's order
/// depends on its history.
fn is_unordered(type_name: &str) -> bool {
    let path = type_name.split('<').next().unwrap_or_default();
    path.ends_with("Set") || path.ends_with("BinaryHeap")
}

fn holds(number: Number, value: i128) -> bool {
    match number {
        Number::I8 => i8::try_from(value).is_ok(),
        Number::I16 => i16::try_from(value).is_ok(),
        Number::I32 => i32::try_from(value).is_ok(),
        Number::I64 => i64::try_from(value).is_ok(),
        Number::U8 => u8::try_from(value).is_ok(),
        Number::U16 => u16::try_from(value).is_ok(),
        Number::U32 => u32::try_from(value).is_ok(),
        Number::U64 => u64::try_from(value).is_ok(),
        Number::U128 => value >= 0,
        _ => true,
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Misfit(String);

impl ser::Error for Misfit {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self(text.to_string())
    }
}

type Hashed = Result<(), Misfit>;

struct Hasher<'s> {
    nodes: &'s [Node],
    /// The type that the shape gives the current value.
    node: &'s Node,
    /// The Rust type of the current value.
    type_name: &'static str,
    hash: u64,
    parts: u64,
    size: u64,
    depth: u32,
    max_depth: u32,
    ignored: Vec<&'static str>,
    has_unlisted_table: bool,
}

impl<'s> Hasher<'s> {
    const fn word(&mut self, word: u64) {
        self.hash = mix(self.hash, word);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.word(u64::from_le_bytes(word));
        }
        self.parts += bytes.len() as u64 / 32;
    }

    fn integer(&mut self, value: i128) -> Hashed {
        if let Node::Number(number) = self.node
            && !holds(*number, value)
        {
            return Err(Misfit(format!("{value} does not fit {number}")));
        }
        self.word(value as u64);
        self.size += u64::from((value.unsigned_abs() | 1).ilog2() / 7 + 1);
        if value >> 64 != 0 {
            self.word((value >> 64) as u64);
        }
        Ok(())
    }

    /// A part that the shape does not describe is hashed whole.
    fn node_of(&self, id: Option<Id>) -> &'s Node {
        id.map_or(&Node::Any, |id| &self.nodes[usize::from(id)])
    }

    fn part<T: ?Sized + Serialize>(&mut self, id: Option<Id>, value: &T) -> Hashed {
        (self.node, self.type_name) = (self.node_of(id), type_name::<T>());
        self.parts += 1;
        self.depth += 1;
        self.max_depth = self.max_depth.max(self.depth);
        value.serialize(&mut *self)?;
        self.depth -= 1;
        Ok(())
    }

    /// Hashes a variant's name, and returns the type of its content.
    fn variant(&mut self, name: &str) -> Result<Option<Id>, Misfit> {
        self.bytes(name.as_bytes());
        self.size += 1;
        let Node::Enum(variants) = self.node else {
            return Ok(None);
        };
        let variant = variants.iter().find(|variant| *variant.name == *name);
        variant
            .map(|variant| variant.of)
            .ok_or_else(|| Misfit(format!("there is no variant {name:?}")))
    }

    const fn compound(&mut self, is_unordered: bool) -> Compound<'_, 's> {
        Compound {
            node: self.node,
            outer: self.hash,
            is_unordered,
            sum: 0,
            count: 0,
            hasher: self,
        }
    }

    fn variant_compound(
        &mut self,
        name: &str,
        is_unordered: bool,
    ) -> Result<Compound<'_, 's>, Misfit> {
        let content = self.variant(name)?;
        self.node = self.node_of(content);
        Ok(self.compound(is_unordered))
    }
}

/// The parts of a sequence, tuple, map or struct. Unordered parts are hashed separately, and added.
struct Compound<'h, 's> {
    hasher: &'h mut Hasher<'s>,
    node: &'s Node,
    /// The hash before the first part.
    outer: u64,
    is_unordered: bool,
    sum: u64,
    count: usize,
}

impl Compound<'_, '_> {
    const fn begin(&mut self) {
        if self.is_unordered {
            self.hasher.hash = 0;
        }
    }

    const fn add(&mut self) {
        self.count += 1;
        if self.is_unordered {
            self.sum = self.sum.wrapping_add(finish(self.hasher.hash));
        }
    }

    fn element<T: ?Sized + Serialize>(&mut self, value: &T) -> Hashed {
        let id = match self.node {
            Node::Seq(of) | Node::Array(_, of) => Some(*of),
            Node::Tuple(of) => of.get(self.count).copied(),
            _ => None,
        };
        self.begin();
        self.hasher.part(id, value)?;
        self.add();
        Ok(())
    }

    fn field<T: ?Sized + Serialize>(&mut self, name: &'static str, value: &T) -> Hashed {
        let mut id = None;
        if let Node::Struct(record) = self.node {
            let Some(field) = record.field(name) else {
                if !self.hasher.ignored.contains(&name) {
                    self.hasher.ignored.push(name);
                }
                return Ok(());
            };
            id = Some(field.of);
        }
        self.begin();
        self.hasher.bytes(name.as_bytes());
        self.hasher
            .part(id, value)
            .map_err(|misfit| Misfit(format!("{name}: {misfit}")))?;
        self.add();
        Ok(())
    }

    const fn close(self) {
        if self.is_unordered {
            self.hasher.hash = mix(self.outer, self.sum);
        }
        self.hasher.word(self.count as u64);
    }
}

macro_rules! integers {
    ($($method:ident: $type:ty),*) => {$(
        fn $method(self, value: $type) -> Hashed {
            self.integer(value.into())
        }
    )*};
}

impl<'h, 's> Serializer for &'h mut Hasher<'s> {
    type Ok = ();
    type Error = Misfit;
    type SerializeSeq = Compound<'h, 's>;
    type SerializeTuple = Compound<'h, 's>;
    type SerializeTupleStruct = Compound<'h, 's>;
    type SerializeTupleVariant = Compound<'h, 's>;
    type SerializeMap = Compound<'h, 's>;
    type SerializeStruct = Compound<'h, 's>;
    type SerializeStructVariant = Compound<'h, 's>;

    integers!(
        serialize_bool: bool, serialize_i8: i8, serialize_i16: i16, serialize_i32: i32,
        serialize_i64: i64, serialize_u8: u8, serialize_u16: u16, serialize_u32: u32,
        serialize_u64: u64
    );

    fn is_human_readable(&self) -> bool {
        false
    }

    fn serialize_i128(self, value: i128) -> Hashed {
        self.integer(value)
    }

    fn serialize_u128(self, value: u128) -> Hashed {
        if *self.node == Node::Number(Number::U128) {
            self.node = &Node::Any;
        }
        self.integer(value.cast_signed())
    }

    fn serialize_f32(self, value: f32) -> Hashed {
        self.serialize_f64(value.into())
    }

    /// Processors differ in the bits of the NaN that an operation returns.
    fn serialize_f64(self, value: f64) -> Hashed {
        self.word(if value.is_nan() { 1 } else { value.to_bits() });
        self.size += 8;
        Ok(())
    }

    fn serialize_char(self, value: char) -> Hashed {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, value: &str) -> Hashed {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Hashed {
        self.bytes(value);
        self.size += value.len() as u64 + 1;
        Ok(())
    }

    fn serialize_none(self) -> Hashed {
        self.word(0);
        Ok(())
    }

    fn serialize_some<T: ?Sized + Serialize>(self, value: &T) -> Hashed {
        self.word(1);
        let id = match self.node {
            Node::Option(of) => Some(*of),
            _ => None,
        };
        self.part(id, value)
    }

    fn serialize_unit(self) -> Hashed {
        self.serialize_none()
    }

    fn serialize_unit_struct(self, _: &'static str) -> Hashed {
        self.serialize_none()
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, name: &'static str) -> Hashed {
        self.variant(name).map(drop)
    }

    fn serialize_newtype_struct<T: ?Sized + Serialize>(
        self,
        name: &'static str,
        value: &T,
    ) -> Hashed {
        self.has_unlisted_table |= name == UNLISTED;
        self.type_name = type_name::<T>();
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: ?Sized + Serialize>(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        value: &T,
    ) -> Hashed {
        let content = self.variant(name)?;
        self.part(content, value)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Compound<'h, 's>, Misfit> {
        let is_unordered = is_unordered(self.type_name);
        Ok(self.compound(is_unordered))
    }

    /// The standard collections come here, also from within a `Box` or an `Arc`.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Hashed {
        let mut elements = self.compound(is_unordered(type_name::<I>()));
        for item in items {
            elements.element(&item)?;
        }
        elements.close();
        Ok(())
    }

    fn serialize_tuple(self, _: usize) -> Result<Compound<'h, 's>, Misfit> {
        Ok(self.compound(false))
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Compound<'h, 's>, Misfit> {
        Ok(self.compound(false))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Compound<'h, 's>, Misfit> {
        self.variant_compound(name, false)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Compound<'h, 's>, Misfit> {
        Ok(self.compound(true))
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Compound<'h, 's>, Misfit> {
        Ok(self.compound(true))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Compound<'h, 's>, Misfit> {
        self.variant_compound(name, true)
    }
}

macro_rules! compounds {
    ($($of:ident :: $method:ident($($name:ident)?) => $part:ident),*) => {$(
        impl ser::$of for Compound<'_, '_> {
            type Ok = ();
            type Error = Misfit;

            fn $method<T: ?Sized + Serialize>(
                &mut self,
                $($name: &'static str,)?
                value: &T,
            ) -> Hashed {
                self.$part($($name,)? value)
            }

            fn end(self) -> Hashed {
                self.close();
                Ok(())
            }
        }
    )*};
}

compounds!(
    SerializeSeq::serialize_element() => element,
    SerializeTuple::serialize_element() => element,
    SerializeTupleStruct::serialize_field() => element,
    SerializeTupleVariant::serialize_field() => element,
    SerializeStruct::serialize_field(name) => field,
    SerializeStructVariant::serialize_field(name) => field
);

impl ser::SerializeMap for Compound<'_, '_> {
    type Ok = ();
    type Error = Misfit;

    fn serialize_key<T: ?Sized + Serialize>(&mut self, key: &T) -> Hashed {
        let id = match self.node {
            Node::Map(key, _) => Some(*key),
            _ => None,
        };
        self.begin();
        self.hasher.part(id, key)
    }

    fn serialize_value<T: ?Sized + Serialize>(&mut self, value: &T) -> Hashed {
        let id = match self.node {
            Node::Map(_, value) => Some(*value),
            _ => None,
        };
        self.hasher.part(id, value)?;
        self.add();
        Ok(())
    }

    fn end(self) -> Hashed {
        self.close();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        serde::{Deserialize, Serialize},
        std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, HashSet},
    };

    #[derive(Serialize, Deserialize)]
    enum OldKind {
        Plain,
        Sized { bytes: u16 },
    }

    #[derive(Serialize, Deserialize)]
    struct Old {
        kinds: HashMap<String, OldKind>,
        seen: HashSet<u32>,
        order: Vec<u8>,
    }

    #[derive(Serialize, Deserialize)]
    enum NewKind {
        Added,
        Sized { note: String, bytes: u64 },
        Plain,
    }

    #[derive(Serialize, Deserialize)]
    struct New {
        order: Vec<u8>,
        fees: u64,
        seen: BTreeSet<u64>,
        kinds: BTreeMap<String, NewKind>,
    }

    fn old() -> Old {
        let sized = (0..20).map(|bytes| (bytes.to_string(), OldKind::Sized { bytes }));
        Old {
            kinds: sized.chain([("plain".into(), OldKind::Plain)]).collect(),
            seen: (0..50).collect(),
            order: vec![1, 2],
        }
    }

    fn new() -> New {
        let sized = (0..20).map(|bytes| {
            let note = "ignored".to_owned();
            (bytes.to_string(), NewKind::Sized { note, bytes })
        });
        New {
            kinds: sized.chain([("plain".into(), NewKind::Plain)]).collect(),
            seen: (0..50).collect(),
            order: vec![1, 2],
            fees: 7,
        }
    }

    fn as_old(value: &impl Datum) -> Result<u64, String> {
        fingerprint(value, &Shape::of::<Old>().unwrap()).map(|found| found.hash)
    }

    #[test]
    fn the_hash_is_pinned_and_ignores_what_builds_may_change() {
        assert_eq!(as_old(&old()), Ok(PINNED));
        assert_eq!(as_old(&new()), Ok(PINNED));
        let (pushed, collected) = ([1, 2, 3, 4, 5], [5, 1, 4, 2, 3]);
        let heaps = [pushed, collected].map(|numbers| as_old(&BinaryHeap::<u8>::from(numbers)));
        assert_eq!(heaps[0], heaps[1]);
    }

    const PINNED: u64 = 15_069_462_860_930_808_568;

    #[test]
    fn every_other_change_gives_another_hash_or_an_error() {
        let sized = |bytes| NewKind::Sized {
            note: String::new(),
            bytes,
        };
        let changed = |change: &dyn Fn(&mut New)| {
            let mut value = new();
            change(&mut value);
            as_old(&value)
        };
        let hashes = [
            changed(&|_| {}),
            changed(&|value| value.order.reverse()),
            changed(&|value| value.order.push(0)),
            changed(&|value| value.seen.retain(|number| *number != 0)),
            changed(&|value| drop(value.kinds.insert("0".into(), NewKind::Plain))),
            changed(&|value| {
                value
                    .kinds
                    .extend([("1".into(), sized(2)), ("2".into(), sized(1))]);
            }),
        ];
        let distinct: BTreeSet<_> = hashes.iter().flatten().collect();
        assert_eq!(distinct.len(), hashes.len());
        assert_eq!(
            changed(&|value| drop(value.kinds.insert("0".into(), NewKind::Added))),
            Err("kinds: there is no variant \"Added\"".to_owned())
        );
        assert_eq!(
            changed(&|value| drop(value.kinds.insert("0".into(), sized(1 << 16)))),
            Err("kinds: bytes: 65536 does not fit u16".to_owned())
        );
    }
}
