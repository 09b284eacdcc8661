//! Reads the tested fields of a value, and no others.
//!
//! This is a serde serializer without output. It follows the paths of the tests, passes the values
//! at their ends to the predicates, and stores one bit per test. It skips all other values and
//! descends only as deep as the longest path, so a deeply nested value needs no more stack. Up to
//! [`INLINE_TESTS`] tests need no allocation.

use {
    super::{
        key::{Digits, Key},
        literal::Scalar,
        predicate::{Predicate, Test},
    },
    core::fmt::Display,
    mosaik_primitives::dynamic::VARIANT,
    serde::{Serialize, Serializer, ser},
};

const WORDS: usize = 4;
/// The results of up to this many tests are stored without an allocation.
const INLINE_TESTS: usize = WORDS * 64;

pub(super) struct Outcomes {
    inline: [u64; WORDS],
    spilled: Vec<u64>,
}

impl Outcomes {
    /// Returns the outcomes that `tests` have when all the tested fields are missing.
    pub(super) fn of_absent(tests: &[Test]) -> Self {
        let spilled = if tests.len() > INLINE_TESTS {
            vec![0; tests.len().div_ceil(64)]
        } else {
            Vec::new()
        };
        let mut outcomes = Self {
            inline: [0; WORDS],
            spilled,
        };
        for (index, test) in tests.iter().enumerate() {
            outcomes.set(index, test.predicate.holds(Scalar::Null));
        }
        outcomes
    }

    pub(super) fn get(&self, index: usize) -> bool {
        let words = if self.spilled.is_empty() {
            &self.inline[..]
        } else {
            &self.spilled
        };
        words[index / 64] >> (index % 64) & 1 == 1
    }

    fn set(&mut self, index: usize, holds: bool) {
        let words = if self.spilled.is_empty() {
            &mut self.inline[..]
        } else {
            &mut self.spilled
        };
        let bit = 1 << (index % 64);
        if holds {
            words[index / 64] |= bit;
        } else {
            words[index / 64] &= !bit;
        }
    }
}

/// The value's own `Serialize` implementation returned an error.
#[derive(Debug, thiserror::Error)]
#[error("the value cannot be serialised")]
pub(super) struct Unreadable;

impl ser::Error for Unreadable {
    fn custom<T: Display>(_: T) -> Self {
        Self
    }
}

/// A position in the value, with the tests whose paths end there or lead through it.
pub(super) struct Walk<'w> {
    /// The tests that apply to this value or its fields, sorted by path. All their paths share
    /// the first `depth` segments.
    tests: &'w [Test],
    /// The index of `tests[0]` in the criteria's full list of tests.
    base: usize,
    depth: usize,
    /// Whether this value is an element of the sequence being tested. If so, only
    /// [`Predicate::Has`] tests are evaluated against it.
    element: bool,
    /// Whether the value is a map that stands for a variant of a dynamic value.
    is_variant: bool,
    outcomes: &'w mut Outcomes,
}

impl<'w> Walk<'w> {
    pub(super) const fn new(tests: &'w [Test], outcomes: &'w mut Outcomes) -> Self {
        Self {
            tests,
            base: 0,
            depth: 0,
            element: false,
            is_variant: false,
            outcomes,
        }
    }

    /// Returns the number of tests whose path ends at this depth. They sort first in `tests`.
    fn ending_here(&self) -> usize {
        self.tests
            .iter()
            .take_while(|test| test.path.len() == self.depth)
            .count()
    }

    fn observe(&mut self, value: Scalar<'_>) {
        for (offset, test) in self.tests[..self.ending_here()].iter().enumerate() {
            if !self.element {
                self.outcomes
                    .set(self.base + offset, test.predicate.holds(value));
            } else if test.predicate.holds_for_element(value) {
                self.outcomes.set(self.base + offset, true);
            }
        }
    }

    fn compound(mut self) -> Compound<'w> {
        self.observe(Scalar::Compound);
        let ending = self.ending_here();
        let asks_elements = !self.element
            && self.tests[..ending]
                .iter()
                .any(|test| matches!(test.predicate, Predicate::Has(_)));
        Compound {
            ending: &self.tests[..ending],
            through: &self.tests[ending..],
            asks_elements,
            walk: self,
            index: 0,
            key: (0, 0),
        }
    }
}

/// Visits the fields or elements of a struct, map, sequence or tuple.
pub(super) struct Compound<'w> {
    walk: Walk<'w>,
    ending: &'w [Test],
    through: &'w [Test],
    asks_elements: bool,
    index: usize,
    /// The index range, within `through`, of the tests whose paths continue with the current key.
    key: (usize, usize),
}

impl Compound<'_> {
    /// Returns the index range of the tests in `self.through` whose next path segment is `name`.
    fn find(&self, name: &str) -> (usize, usize) {
        let depth = self.walk.depth;
        let segment = |test: &Test| test.path[depth].as_str().cmp(name);
        let from = self.through.partition_point(|test| segment(test).is_lt());
        let len = self.through[from..].partition_point(|test| segment(test).is_eq());
        (from, from + len)
    }

    fn descend<T: Serialize + ?Sized>(
        &mut self,
        (from, to): (usize, usize),
        value: &T,
    ) -> Result<(), Unreadable> {
        if from == to {
            return Ok(());
        }
        value.serialize(Walk {
            tests: &self.through[from..to],
            base: self.walk.base + self.ending.len() + from,
            depth: self.walk.depth + 1,
            element: false,
            is_variant: false,
            outcomes: self.walk.outcomes,
        })
    }

    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Unreadable> {
        if self.through.is_empty() {
            return Ok(());
        }
        self.descend(self.find(name), value)
    }

    fn item<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Unreadable> {
        if self.asks_elements {
            value.serialize(Walk {
                tests: self.ending,
                base: self.walk.base,
                depth: self.walk.depth,
                element: true,
                is_variant: false,
                outcomes: self.walk.outcomes,
            })?;
        }
        if !self.through.is_empty() {
            let name = Digits::of(self.index);
            self.field(name.as_str(), value)?;
        }
        self.index += 1;
        Ok(())
    }
}

/// Implements the methods for values without parts.
macro_rules! scalars {
    ($($method:ident($type:ty) => $scalar:path;)*) => {$(
        fn $method(mut self, value: $type) -> Result<(), Unreadable> {
            self.observe($scalar(value.into()));
            Ok(())
        }
    )*};
}

impl<'w> Serializer for Walk<'w> {
    type Error = Unreadable;
    type Ok = ();
    type SerializeMap = Compound<'w>;
    type SerializeSeq = Compound<'w>;
    type SerializeStruct = Compound<'w>;
    type SerializeStructVariant = Compound<'w>;
    type SerializeTuple = Compound<'w>;
    type SerializeTupleStruct = Compound<'w>;
    type SerializeTupleVariant = Compound<'w>;

    scalars! {
        serialize_bool(bool) => Scalar::Bool;
        serialize_i8(i8) => Scalar::Int;
        serialize_i16(i16) => Scalar::Int;
        serialize_i32(i32) => Scalar::Int;
        serialize_i64(i64) => Scalar::Int;
        serialize_i128(i128) => Scalar::Int;
        serialize_u8(u8) => Scalar::Int;
        serialize_u16(u16) => Scalar::Int;
        serialize_u32(u32) => Scalar::Int;
        serialize_u64(u64) => Scalar::Int;
        serialize_u128(u128) => Scalar::unsigned;
        serialize_f32(f32) => Scalar::Single;
        serialize_f64(f64) => Scalar::Float;
        serialize_bytes(&[u8]) => Scalar::Blob;
    }

    fn serialize_char(self, value: char) -> Result<(), Unreadable> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, value: &str) -> Result<(), Unreadable> {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_none(mut self) -> Result<(), Unreadable> {
        self.observe(Scalar::Null);
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Unreadable> {
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<(), Unreadable> {
        self.serialize_none()
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Unreadable> {
        self.serialize_none()
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<(), Unreadable> {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        mut self,
        name: &'static str,
        value: &T,
    ) -> Result<(), Unreadable> {
        self.is_variant = name == VARIANT;
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), Unreadable> {
        let mut compound = self.compound();
        compound.walk.observe(Scalar::Blob(variant.as_bytes()));
        compound.field(variant, value)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Compound<'w>, Unreadable> {
        Ok(self.compound())
    }

    fn serialize_tuple(self, _: usize) -> Result<Compound<'w>, Unreadable> {
        Ok(self.compound())
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Compound<'w>, Unreadable> {
        Ok(self.compound())
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Compound<'w>, Unreadable> {
        Ok(self.compound().variant(variant))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Compound<'w>, Unreadable> {
        Ok(self.compound())
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Compound<'w>, Unreadable> {
        Ok(self.compound())
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Compound<'w>, Unreadable> {
        Ok(self.compound().variant(variant))
    }
}

impl Compound<'_> {
    /// Descends into an enum variant. A test on the enum itself is evaluated against the
    /// variant's name. A test on one of the variant's fields has that name as a path segment.
    fn variant(mut self, name: &str) -> Self {
        self.walk.observe(Scalar::Blob(name.as_bytes()));
        let (from, to) = self.find(name);
        let base = self.walk.base + self.ending.len() + from;
        let inside = Walk {
            is_variant: false,
            tests: &self.through[from..to],
            base,
            depth: self.walk.depth + 1,
            element: self.walk.element,
            outcomes: self.walk.outcomes,
        };
        inside.compound()
    }
}

macro_rules! compounds {
    ($($of:ident :: $method:ident($($name:ident)?) => $part:ident),*) => {$(
        impl ser::$of for Compound<'_> {
            type Error = Unreadable;
            type Ok = ();

            fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: &'static str,)?
                value: &T,
            ) -> Result<(), Unreadable> {
                self.$part($($name,)? value)
            }

            fn end(self) -> Result<(), Unreadable> {
                Ok(())
            }
        }
    )*};
}

compounds!(
    SerializeSeq::serialize_element() => item,
    SerializeTuple::serialize_element() => item,
    SerializeTupleStruct::serialize_field() => item,
    SerializeTupleVariant::serialize_field() => item,
    SerializeStruct::serialize_field(name) => field,
    SerializeStructVariant::serialize_field(name) => field
);

impl ser::SerializeMap for Compound<'_> {
    type Error = Unreadable;
    type Ok = ();

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Unreadable> {
        self.key = (0, 0);
        if self.walk.is_variant {
            key.serialize(Key(|name: &str| {
                self.walk.observe(Scalar::Blob(name.as_bytes()));
            }))?;
        }
        if !self.through.is_empty() {
            // A key that cannot be a path segment, such as a tuple, matches no test.
            self.key = key
                .serialize(Key(|name: &str| self.find(name)))
                .unwrap_or((0, 0));
        }
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Unreadable> {
        self.descend(self.key, value)
    }

    fn end(self) -> Result<(), Unreadable> {
        Ok(())
    }
}
