//! Probes an enum, one variant at a time.

use {
    super::{Draft, Probe, Prober, Stop, VisitEnum},
    crate::shape::{Id, Node, Variant},
    serde::de::{
        DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, VariantAccess, Visitor,
        value::U32Deserializer,
    },
};

pub(super) struct EnumDraft {
    names: &'static [&'static str],
    /// How many of two checks have passed: an enum with n variant names must reject index n,
    /// and accept index n - 1. Together they show that no variant has an alias.
    checked: u8,
    of: Vec<Option<Id>>,
}

impl EnumDraft {
    pub(super) const fn new(names: &'static [&'static str]) -> Self {
        Self {
            names,
            checked: 0,
            of: Vec::new(),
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
        let mut seen = Seen::default();
        drop(visit(Pick {
            prober: &mut *prober,
            depth,
            index: index as u32,
            stops: self.checked < 2,
            seen: &mut seen,
        }));
        if self.checked < 2 {
            // An enum with n variant names must accept index n - 1 and reject index n. Otherwise it
            // has aliases or a `#[serde(other)]` variant, and names cannot be mapped to indices.
            if seen.is_known != (self.checked == 1) {
                return Draft::Known(Node::Any);
            }
            self.checked += 1;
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
        if self.of.len() < self.names.len() {
            return Draft::Enum(self);
        }
        let variants = self.names.iter().zip(self.of);
        let variants = variants.map(|(name, of)| Variant {
            name: (*name).into(),
            of,
        });
        Draft::Known(Node::Enum(variants.collect()))
    }
}

/// Records whether a visitor accepted a variant index, and whether it was a unit variant.
#[derive(Default)]
struct Seen {
    is_known: bool,
    is_unit: bool,
}

pub(super) struct Pick<'p> {
    prober: &'p mut Prober,
    depth: usize,
    index: u32,
    /// Whether to stop after checking that the variant exists, without probing its payload.
    stops: bool,
    seen: &'p mut Seen,
}

impl<'p> Pick<'p> {
    fn probe(self) -> Probe<'p> {
        Probe {
            prober: self.prober,
            depth: self.depth,
        }
    }
}

impl<'de> EnumAccess<'de> for Pick<'_> {
    type Error = Stop;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Stop> {
        let index: U32Deserializer<Stop> = self.index.into_deserializer();
        let variant = seed.deserialize(index)?;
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
        seed.deserialize(self.probe())
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        self.probe().deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.probe().deserialize_struct("", fields, visitor)
    }
}
