//! Presents a [`Value`] to serde.
//!
//! The generic methods here are compiled for every part of every type that a program sends. They
//! only call the visitor, and leave all decisions to functions without type parameters.

use {
    super::{Elements, Entries, Fields, Form, Head, Input, Result, Unreadable, Value},
    core::slice,
    serde::{
        Deserialize,
        de::{
            DeserializeSeed, Deserializer, EnumAccess, Error as _, Expected, MapAccess, SeqAccess,
            Unexpected, VariantAccess, Visitor,
            value::{BorrowedStrDeserializer, U8Deserializer},
        },
    },
};

/// The kinds of target type that accept other kinds of value.
#[derive(Clone, Copy)]
enum Target {
    Any,
    /// Any other type that is not an `Option`. serde's visitors convert between integer types.
    Plain,
    Option,
    Unit,
    Text,
    Bytes,
    Seq,
    Tuple,
}

/// A call of a visitor.
enum Visit<'i, 'de> {
    Unit,
    Bool(bool),
    None,
    Some(Value<'i, 'de>),
    Unsigned(u64),
    Signed(i64),
    WideUnsigned(u128),
    WideSigned(i128),
    F32(f32),
    F64(f64),
    Char(char),
    Text(&'de str),
    /// Some target types accept invalid UTF-8 as bytes, but `String` does not.
    InvalidText(&'de [u8]),
    Bytes(&'de [u8]),
    Seq(Seq<'i, 'de>),
    Map(Map<'i, 'de>),
}

impl<'i, 'de> Value<'i, 'de> {
    /// Unwraps any `Some` layers, for a target type that is not an `Option`.
    fn some(mut self) -> Result<Self> {
        while let Head::Some(form) = self.head {
            self = Self::within(self.input, form, self.depth + 1)?;
        }
        Ok(self)
    }

    fn prepare(self, target: Target) -> Result<Visit<'i, 'de>> {
        let Self { input, head, depth } = match (target, &self.head) {
            (Target::Option, Head::None | Head::Unit) => return Ok(Visit::None),
            (Target::Option | Target::Any, Head::Some(_)) => self,
            // A plain value was encoded, so read it as `Some`.
            (Target::Option, _) => return Ok(Visit::Some(self)),
            (_, Head::Some(_)) => self.some()?,
            _ => self,
        };
        let seq = |input, rest| Visit::Seq(Seq { input, rest, depth });
        let map = |input, pairs| {
            Visit::Map(Map {
                input,
                pairs,
                depth,
                value: None,
            })
        };
        Ok(match (target, head) {
            (Target::Text, Head::Bytes(bytes) | Head::Octets(bytes)) => {
                core::str::from_utf8(bytes).map_or(Visit::InvalidText(bytes), Visit::Text)
            }
            (Target::Bytes, Head::Text(text)) => Visit::Bytes(text.as_bytes()),
            (Target::Seq | Target::Tuple, Head::Text(text)) => {
                seq(input, Rest::Octets(text.as_bytes().iter()))
            }
            (Target::Bytes, Head::Octets(bytes)) => Visit::Bytes(bytes),
            (Target::Seq | Target::Tuple, Head::Bytes(bytes)) | (_, Head::Octets(bytes)) => {
                seq(input, Rest::Octets(bytes.iter()))
            }
            (Target::Tuple, Head::Struct(fields)) => {
                seq(input, Rest::Elements(Elements::Fields(fields)))
            }
            (Target::Unit, Head::None) | (_, Head::Unit) => Visit::Unit,
            (_, Head::None) => Visit::None,
            (_, Head::Some(form)) => Visit::Some(Self::within(input, form, depth + 1)?),
            (_, Head::Bool(value)) => Visit::Bool(value),
            (_, Head::Unsigned(value)) => Visit::Unsigned(value),
            (_, Head::Signed(value)) => Visit::Signed(value),
            (_, Head::WideUnsigned(value)) => Visit::WideUnsigned(value),
            (_, Head::WideSigned(value)) => Visit::WideSigned(value),
            (_, Head::F32(value)) => Visit::F32(value),
            (_, Head::F64(value)) => Visit::F64(value),
            (_, Head::Char(value)) => Visit::Char(value),
            (_, Head::Bytes(value)) => Visit::Bytes(value),

            (_, Head::Text(text) | Head::Variant(text, None)) => Visit::Text(text),
            (_, Head::Seq(elements)) => seq(input, Rest::Elements(elements)),
            (_, Head::Map(entries)) => map(input, Pairs::Entries(entries)),
            (_, Head::Struct(fields)) => map(input, Pairs::Fields(fields)),
            (_, Head::Variant(name, Some(form))) => map(input, Pairs::One(Some((name, form)))),
        })
    }

    #[inline(never)]
    fn visit<V: Visitor<'de>>(self, target: Target, visitor: V) -> Result<V::Value> {
        match self.prepare(target)? {
            Visit::Unit => visitor.visit_unit(),
            Visit::None => visitor.visit_none(),
            Visit::Some(value) => visitor.visit_some(value),
            Visit::Bool(value) => visitor.visit_bool(value),
            Visit::Unsigned(value) => visitor.visit_u64(value),
            Visit::Signed(value) => visitor.visit_i64(value),
            Visit::WideUnsigned(value) => visitor.visit_u128(value),
            Visit::WideSigned(value) => visitor.visit_i128(value),
            Visit::F32(value) => visitor.visit_f32(value),
            Visit::F64(value) => visitor.visit_f64(value),
            Visit::Char(value) => visitor.visit_char(value),
            Visit::Text(value) => visitor.visit_borrowed_str(value),
            Visit::Bytes(value) => visitor.visit_borrowed_bytes(value),
            Visit::InvalidText(bytes) => visitor.visit_borrowed_bytes(bytes).map_err(not_utf8),
            Visit::Seq(mut seq) => {
                let result = visitor.visit_seq(&mut seq);
                if result.is_ok() {
                    seq.end()?;
                }
                result
            }
            Visit::Map(mut map) => {
                let result = visitor.visit_map(&mut map);
                if result.is_ok() {
                    map.end()?;
                }
                result
            }
        }
    }

    fn variant(self, expected: &dyn Expected) -> Result<Variant<'i, 'de>> {
        let Self { input, head, depth } = self.some()?;
        let (name, of, pairs) = match head {
            Head::Variant(name, of) => (name, of, None),
            Head::Text(name) => (name, None, None),
            // Types such as `serde_json::Value` represent a variant as a single-entry map.
            Head::Map(entries) => {
                let mut pairs = Pairs::Entries(entries);
                let Some((Name::Value(key), of)) = pairs.next(input)? else {
                    return Err(Unreadable::invalid_type(Unexpected::Map, expected));
                };
                let key = Value::within(input, key, depth + 1)?;
                let Head::Text(name) = key.head else {
                    return Err(Unreadable::invalid_type(key.head.unexpected(), expected));
                };
                (name, Some(of), Some(pairs))
            }
            other => return Err(Unreadable::invalid_type(other.unexpected(), expected)),
        };
        Ok(Variant {
            input,
            name,
            of,
            pairs,
            depth,
        })
    }
}

fn not_utf8(_: Unreadable) -> Unreadable {
    Unreadable::new("a text is not UTF-8")
}

/// Converts a number to `f64`, if the conversion is exact.
fn as_float(head: &Head<'_>) -> Option<f64> {
    match head {
        Head::Unsigned(value) => {
            let float = *value as f64;
            (float as u128 == u128::from(*value)).then_some(float)
        }
        Head::Signed(value) => {
            let float = *value as f64;
            (float as i128 == i128::from(*value)).then_some(float)
        }
        Head::F32(value) => Some((*value).into()),
        Head::F64(value) => Some(*value),
        _ => None,
    }
}

macro_rules! targets {
    ($($target:ident: $($method:ident($($ignored:ty),*))+;)*) => {$($(
        fn $method<V: Visitor<'de>>(self, $(_: $ignored,)* visitor: V) -> Result<V::Value> {
            self.visit(Target::$target, visitor)
        }
    )+)*};
}

impl<'de> Deserializer<'de> for Value<'_, 'de> {
    type Error = Unreadable;

    fn is_human_readable(&self) -> bool {
        false
    }

    targets! {
        Any: deserialize_any() deserialize_ignored_any();
        Plain: deserialize_bool() deserialize_char() deserialize_map()
            deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
            deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
            deserialize_struct(&'static str, &'static [&'static str]);
        Option: deserialize_option();
        Unit: deserialize_unit() deserialize_unit_struct(&'static str);
        Text: deserialize_str() deserialize_string() deserialize_identifier();
        Bytes: deserialize_bytes() deserialize_byte_buf();
        Seq: deserialize_seq();
        Tuple: deserialize_tuple(usize) deserialize_tuple_struct(&'static str, usize);
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let this = self.some()?;
        match as_float(&this.head) {
            Some(value)
                if value.is_nan() || f64::from(value as f32).to_bits() == value.to_bits() =>
            {
                visitor.visit_f32(value as f32)
            }
            _ => Err(Unreadable::invalid_type(this.head.unexpected(), &visitor)),
        }
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let this = self.some()?;
        match as_float(&this.head) {
            Some(value) => visitor.visit_f64(value),
            None => Err(Unreadable::invalid_type(this.head.unexpected(), &visitor)),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    #[inline(never)]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let mut variant = self.variant(&visitor)?;
        let result = visitor.visit_enum(&mut variant);
        if result.is_ok() {
            variant.end()?;
        }
        result
    }
}

/// The unread part of a sequence.
enum Rest<'de> {
    Elements(Elements<'de>),
    Octets(slice::Iter<'de, u8>),
    Nothing,
}

struct Seq<'i, 'de> {
    input: &'i mut Input<'de>,
    rest: Rest<'de>,
    depth: u16,
}

impl<'de> Seq<'_, 'de> {
    fn next(&mut self) -> Result<Option<Value<'_, 'de>>> {
        let depth = self.depth + 1;
        match &mut self.rest {
            Rest::Elements(elements) => {
                if let Some(form) = elements.next(self.input)? {
                    return Value::within(self.input, form, depth).map(Some);
                }
            }
            Rest::Octets(octets) => {
                if let Some(octet) = octets.next() {
                    let head = Head::Unsigned((*octet).into());
                    return Ok(Some(Value {
                        input: self.input,
                        head,
                        depth,
                    }));
                }
            }
            Rest::Nothing => {}
        }
        self.rest = Rest::Nothing;
        Ok(None)
    }

    fn end(&mut self) -> Result<()> {
        match self.next()? {
            None => Ok(()),
            Some(_) => Err(Unreadable::new("there are more elements than expected")),
        }
    }

    #[inline(never)]
    fn element<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        match self.next()? {
            Some(value) => seed.deserialize(value).map(Some),
            None => Ok(None),
        }
    }
}

impl<'de> SeqAccess<'de> for &mut Seq<'_, 'de> {
    type Error = Unreadable;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        // A fast path for `Vec<u8>` and arrays, which is not compiled for larger elements.
        if const { size_of::<T::Value>() == 1 }
            && let Rest::Octets(octets) = &mut self.rest
            && let Some(octet) = octets.next()
        {
            return seed.deserialize(U8Deserializer::new(*octet)).map(Some);
        }
        self.element(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        match &self.rest {
            Rest::Elements(elements) => elements.hint(self.input),
            Rest::Octets(octets) => Some(octets.len()),
            Rest::Nothing => Some(0),
        }
    }
}

/// A map key: either a field or variant name, or a value still to be decoded.
enum Name<'de> {
    Known(&'de str),
    Value(Form<'de>),
}

/// A source of key-value pairs for a map visitor.
enum Pairs<'de> {
    Entries(Entries<'de>),
    Fields(Fields<'de>),
    /// An enum variant presented as a single-entry map.
    One(Option<(&'de str, Form<'de>)>),
}

impl<'de> Pairs<'de> {
    fn next(&mut self, input: &mut Input<'de>) -> Result<Option<(Name<'de>, Form<'de>)>> {
        Ok(match self {
            Self::Entries(entries) => entries
                .next(input)?
                .map(|(key, value)| (Name::Value(key), value)),
            Self::Fields(fields) => fields
                .next(input)?
                .map(|(name, value)| (Name::Known(name), value)),
            Self::One(one) => one.take().map(|(name, value)| (Name::Known(name), value)),
        })
    }
}

struct Map<'i, 'de> {
    input: &'i mut Input<'de>,
    pairs: Pairs<'de>,
    depth: u16,
    /// The field name and encoding of the pending value, set once its key has been read.
    value: Option<(Option<&'de str>, Form<'de>)>,
}

enum Key<'i, 'de> {
    Name(&'de str),
    Value(Value<'i, 'de>),
    End,
}

impl<'de> Map<'_, 'de> {
    /// Keeps returning `End` after the last entry.
    fn key(&mut self) -> Result<Key<'_, 'de>> {
        Ok(match self.pairs.next(self.input)? {
            Some((Name::Known(name), form)) => {
                self.value = Some((Some(name), form));
                Key::Name(name)
            }
            Some((Name::Value(key), form)) => {
                self.value = Some((None, form));
                Key::Value(Value::within(self.input, key, self.depth + 1)?)
            }
            None => {
                self.pairs = Pairs::One(None);
                Key::End
            }
        })
    }

    /// Returns the value of the last key, and its field's name.
    fn value(&mut self) -> Result<(Option<&'de str>, Value<'_, 'de>)> {
        let pending = self.value.take();
        let (name, form) =
            pending.ok_or_else(|| Unreadable::new("map value read without a key"))?;
        let value = Value::within(self.input, form, self.depth + 1);
        Ok((name, value.map_err(|error| in_field(name, error))?))
    }

    fn end(&mut self) -> Result<()> {
        if self.value.is_some() || self.pairs.next(self.input)?.is_some() {
            return Err(Unreadable::new("there are more entries than expected"));
        }
        Ok(())
    }
}

fn in_field(name: Option<&str>, error: Unreadable) -> Unreadable {
    match name {
        Some(name) => error.within(name),
        None => error,
    }
}

impl<'de> MapAccess<'de> for &mut Map<'_, 'de> {
    type Error = Unreadable;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        match self.key()? {
            Key::Name(name) => seed.deserialize(BorrowedStrDeserializer::new(name)),
            Key::Value(key) => seed.deserialize(key),
            Key::End => return Ok(None),
        }
        .map(Some)
    }

    #[inline(never)]
    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value> {
        let (name, value) = self.value()?;
        seed.deserialize(value)
            .map_err(|error| in_field(name, error))
    }
}

struct Variant<'i, 'de> {
    input: &'i mut Input<'de>,
    name: &'de str,
    of: Option<Form<'de>>,
    /// The map whose only entry the variant must be.
    pairs: Option<Pairs<'de>>,
    depth: u16,
}

impl<'de> Variant<'_, 'de> {
    fn end(&mut self) -> Result<()> {
        if let Some(pairs) = &mut self.pairs
            && pairs.next(self.input)?.is_some()
        {
            return Err(Unreadable::new("there is more than one variant"));
        }
        Ok(())
    }

    fn value(&mut self) -> Result<Value<'_, 'de>> {
        match self.of {
            Some(form) => Value::within(self.input, form, self.depth + 1),
            None => Ok(Value {
                input: self.input,
                head: Head::Unit,
                depth: self.depth,
            }),
        }
    }
}

impl<'de> EnumAccess<'de> for &mut Variant<'_, 'de> {
    type Error = Unreadable;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self)> {
        let name = seed.deserialize(BorrowedStrDeserializer::new(self.name))?;
        Ok((name, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Variant<'_, 'de> {
    type Error = Unreadable;

    fn unit_variant(self) -> Result<()> {
        <()>::deserialize(self.value()?)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value> {
        seed.deserialize(self.value()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        self.value()?.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.value()?.deserialize_struct("", fields, visitor)
    }
}
