//! [`Dummy`]: a deserializer that produces placeholder values. A type's structure is discovered by
//! deserializing it, which needs a value for each field before it can go on to the next.

use {
    super::{Mode, Stop},
    core::{
        any::TypeId,
        cell::{Cell, RefCell},
    },
    serde::de::{
        DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
        value::U32Deserializer,
    },
    std::collections::HashMap,
};

const ATTEMPTS: u8 = 11;
/// Maximum number of placeholder values generated in one run over a tuple, struct or map.
const MAX_DUMMIES: u32 = 100_000;
const MAX_DEPTH: u8 = 32;

/// Strings that validating types commonly accept, such as numbers, timestamps and addresses.
const TEXTS: [&str; ATTEMPTS as usize] = [
    "",
    "1",
    "1970-01-01T00:00:00Z",
    "00000000-0000-0000-0000-000000000000",
    "127.0.0.1",
    "a:/b",
    "1970-01-01",
    "1.0.0",
    "1970-01-01T00:00:00",
    "00:00:00",
    "a@example.com",
];
const LENGTHS: [usize; ATTEMPTS as usize] = [0, 16, 32, 4, 8, 64, 20, 12, 33, 48, 6];

impl Mode {
    /// Returns how many different placeholder values to try when a type rejects one.
    pub(super) const fn attempts(self) -> u8 {
        match self {
            Self::Released => 8,
            Self::Exact => ATTEMPTS,
        }
    }
}

/// What the placeholders of one type have in common.
#[derive(Default)]
pub(super) struct Placeholders {
    mode: Mode,
    /// How many more placeholder values may be produced. Without this limit, a recursive type
    /// could request exponentially many.
    left: Cell<u32>,
    /// The attempts of the parts that have rejected their parent's, so that a UUID and a time can be in one struct.
    attempts: RefCell<HashMap<TypeId, u8>>,
    has_learned: Cell<bool>,
}

impl Placeholders {
    pub(super) fn new(mode: Mode) -> Self {
        Self {
            mode,
            ..Self::default()
        }
    }

    pub(super) fn start_run(&self) {
        self.left.set(MAX_DUMMIES);
        self.has_learned.set(false);
    }

    /// Returns whether repeating the last run would give a part another placeholder.
    pub(super) const fn has_learned(&self) -> bool {
        self.has_learned.get()
    }

    pub(super) const fn dummy(&self, attempt: u8) -> Dummy<'_> {
        Dummy {
            attempt,
            depth: 0,
            all: self,
        }
    }

    /// Advances the attempt of the innermost part that has failed and has one left.
    fn note_rejection(&self, part: TypeId) {
        if self.mode == Mode::Exact && !self.has_learned() {
            let mut attempts = self.attempts.borrow_mut();
            let next = attempts.get(&part).map_or(0, |last| ATTEMPTS.min(last + 1));
            attempts.insert(part, next);
            self.has_learned.set(next < ATTEMPTS);
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Dummy<'c> {
    attempt: u8,
    depth: u8,
    all: &'c Placeholders,
}

impl Dummy<'_> {
    fn part<'de, T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Stop> {
        let part = typeid::of::<T>();
        let made = seed.deserialize(self.inner_for(part)?);
        if made.is_err() {
            self.all.note_rejection(part);
        }
        made
    }

    fn inner_for(self, part: TypeId) -> Result<Self, Stop> {
        let own = self.all.attempts.borrow().get(&part).copied();
        let attempt = own.filter(|own| *own < ATTEMPTS).unwrap_or(self.attempt);
        Self { attempt, ..self }.inner()
    }

    fn inner(self) -> Result<Self, Stop> {
        let left = self.all.left.get().checked_sub(1).ok_or(Stop::Done)?;
        self.all.left.set(left);
        if self.depth == MAX_DEPTH {
            return Err(Stop::Done);
        }
        Ok(Self {
            depth: self.depth + 1,
            ..self
        })
    }
}

macro_rules! numbers {
    ($($method:ident $visit:ident $type:ty)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
            // Try 1 first, because some types reject 0.
            let value = [1, 0, 2, 3, 4, 5, 6, 7, 10, 50, 100][usize::from(self.attempt)];
            visitor.$visit(value as $type)
        }
    )*};
}

impl<'de> Deserializer<'de> for Dummy<'_> {
    type Error = Stop;

    fn is_human_readable(&self) -> bool {
        false
    }

    numbers!(
        deserialize_i8 visit_i8 i8 deserialize_i16 visit_i16 i16 deserialize_i32 visit_i32 i32
        deserialize_i64 visit_i64 i64 deserialize_i128 visit_i128 i128
        deserialize_u8 visit_u8 u8 deserialize_u16 visit_u16 u16 deserialize_u32 visit_u32 u32
        deserialize_u64 visit_u64 u64 deserialize_u128 visit_u128 u128
        deserialize_f32 visit_f32 f32 deserialize_f64 visit_f64 f64
    );

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        match self.attempt {
            0 => visitor.visit_unit(),
            1 => visitor.visit_borrowed_str(""),
            2 => visitor.visit_u64(1),
            3 => visitor.visit_bool(false),
            4 => visitor.visit_seq(Several(self, 0)),
            5 => visitor.visit_f64(1.0),
            _ => visitor.visit_map(Several(self, 0)),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_bool(self.attempt % 2 == 1)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_char('a')
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_borrowed_str(TEXTS[usize::from(self.attempt)])
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_borrowed_bytes(&[0; 64][..LENGTHS[usize::from(self.attempt)]])
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_none()
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        visitor.visit_newtype_struct(self.inner()?)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        // Alternate between zero and one element, because some types reject empty sequences.
        visitor.visit_seq(Several(self, usize::from(self.attempt % 2)))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(Several(self, len))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_map(Several(self, usize::from(self.attempt % 2)))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let index = usize::from(self.attempt).checked_rem(variants.len());
        visitor.visit_enum(Variant(self, index.unwrap_or(0) as u32))
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_str(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_unit()
    }
}

struct Several<'c>(Dummy<'c>, usize);

impl Several<'_> {
    fn next(&mut self) -> bool {
        let is_left = self.1 > 0;
        self.1 = self.1.saturating_sub(1);
        is_left
    }
}

impl<'de> SeqAccess<'de> for Several<'_> {
    type Error = Stop;

    #[inline(never)]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Stop> {
        if !self.next() {
            return Ok(None);
        }
        self.0.part(seed).map(Some)
    }
}

impl<'de> MapAccess<'de> for Several<'_> {
    type Error = Stop;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Stop> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Stop> {
        self.0.part(seed)
    }
}

struct Variant<'c>(Dummy<'c>, u32);

impl<'de> EnumAccess<'de> for Variant<'_> {
    type Error = Stop;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Stop> {
        Ok((seed.deserialize(U32Deserializer::new(self.1))?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Stop> {
        self.0.part(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        self.0.inner()?.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.0.inner()?.deserialize_struct("", fields, visitor)
    }
}
