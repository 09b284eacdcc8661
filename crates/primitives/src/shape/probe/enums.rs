//! Probes an enum, one variant at a time.

use {
    super::{Draft, Prober, Stop, VisitEnum},
    crate::shape::{Id, Node, Variant, positions::ALIAS_SEPARATOR},
    core::{
        hash::{Hash, Hasher},
        mem::discriminant,
    },
    serde::de::{
        DeserializeSeed, Deserializer, EnumAccess, VariantAccess, Visitor,
        value::{BorrowedStrDeserializer, U32Deserializer},
    },
    std::hash::DefaultHasher,
};

pub(super) struct EnumDraft {
    names: &'static [&'static str],
    /// How many of two checks have passed: an enum with n variant names must reject index n,
    /// and accept index n - 1. Together they show that no variant has an alias.
    checked: u8,
    of: Vec<Option<Id>>,
    /// If the checks have failed, a hash of the variant to which each name is parsed.
    keys: Option<Vec<u64>>,
}

impl EnumDraft {
    /// If the enum `has_more` variants than it names, accepting index n shows no alias.
    pub(super) const fn new(names: &'static [&'static str], has_more: bool) -> Self {
        Self {
            names,
            checked: has_more as u8,
            of: Vec::new(),
            keys: None,
        }
    }

    pub(super) fn learn(
        mut self,
        prober: &mut Prober,
        depth: usize,
        visit: VisitEnum<'_>,
    ) -> Draft {
        prober.last = None;
        let index = match self.checked {
            0 => self.names.len(),
            1 => self.names.len().saturating_sub(1),
            _ => self.of.len(),
        };
        let name = self
            .keys
            .as_ref()
            .and_then(|keys| self.names.get(keys.len()))
            .copied();
        let mut seen = Seen::default();
        drop(visit(Pick {
            prober: &mut *prober,
            depth,
            index: index as u32,
            name,
            stops: self.checked < 2 || name.is_some(),
            seen: &mut seen,
        }));
        if let Some(keys) = self.keys.as_mut().filter(|_| name.is_some()) {
            keys.push(seen.key.finish());
            return if seen.is_known {
                Draft::Enum(self)
            } else {
                Draft::Known(Node::Any)
            };
        }
        if self.checked < 2 {
            // An enum with n variant names must accept index n - 1 and reject index n. Otherwise it
            // has aliases or a `#[serde(other)]` variant, and names cannot be mapped to indices.
            if seen.is_known == (self.checked == 1) {
                self.checked += 1;
            } else if prober.joins_aliases {
                (self.checked, self.keys) = (2, Some(Vec::new()));
            } else {
                return Draft::Known(Node::Any);
            }
            return Draft::Enum(self);
        }
        if seen.is_unit {
            self.of.push(None);
        } else {
            let asked = prober.asked();
            if prober.is_settled(asked) {
                self.of.push(Some(asked));
            }
        }
        let count = self
            .keys
            .as_ref()
            .map_or(self.names.len(), |keys| keys.chunk_by(u64::eq).count());
        if self.of.len() < count {
            return Draft::Enum(self);
        }
        // serde lists a variant's names together.
        let keys = self.keys.unwrap_or_else(|| (0..count as u64).collect());
        let mut names = self.names.iter().copied();
        let variants = keys.chunk_by(u64::eq).zip(self.of).map(|(same, of)| {
            Variant::new(
                names
                    .by_ref()
                    .take(same.len())
                    .collect::<Vec<_>>()
                    .join(ALIAS_SEPARATOR),
                of,
            )
        });
        Draft::Known(Node::Enum(variants.collect()))
    }
}

/// Records whether a visitor accepted a variant index, and whether it was a unit variant.
#[derive(Default)]
struct Seen {
    is_known: bool,
    is_unit: bool,
    key: DefaultHasher,
}

pub(super) struct Pick<'p> {
    prober: &'p mut Prober,
    depth: usize,
    index: u32,
    /// The name that selects the variant instead of `index`.
    name: Option<&'static str>,
    /// Whether to stop after checking that the variant exists, without probing its payload.
    stops: bool,
    seen: &'p mut Seen,
}

impl<'de> EnumAccess<'de> for Pick<'_> {
    type Error = Stop;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Stop> {
        let variant = match self.name {
            Some(name) => seed.deserialize(BorrowedStrDeserializer::new(name)),
            None => seed.deserialize(U32Deserializer::<Stop>::new(self.index)),
        }?;
        discriminant(&variant).hash(&mut self.seen.key);
        self.seen.is_known = true;
        if self.stops {
            return Err(Stop::Done);
        }
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for Pick<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        self.seen.is_unit = true;
        Err(Stop::Done)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Stop> {
        seed.deserialize(self.prober.probe(self.depth))
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        self.prober
            .probe(self.depth)
            .deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.prober
            .probe(self.depth)
            .deserialize_struct("", fields, visitor)
    }
}
