//! Lets an enum of a protocol that compares shapes gain variants.
//!
//! A peer refuses every call whose type has a variant that it does not know. The shape therefore
//! lists only the first variants. Later ones go only to a server with their feature, which decodes
//! them by position. That needs equal shapes, so a release that also adds a field to the protocol
//! must give those variants new features.

use {
    mosaik_primitives::shape::FIRST_VARIANTS,
    serde::{Deserializer, de::Visitor},
};

/// Implements serde's traits for an enum that derives them with `#[serde(remote = "Self")]`, so
/// that its shape has only this many variants.
macro_rules! released_variants {
    ($name:ty, $count:literal) => {
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                Self::serialize(self, to)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                Self::deserialize($crate::compat::variants::FirstVariants(from, $count))
            }
        }
    };
}
pub(crate) use released_variants;

/// Shortens the list of variants that a derived implementation announces.
pub(crate) struct FirstVariants<D>(pub(crate) D, pub(crate) usize);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for FirstVariants<D> {
    type Error = D::Error;

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0
            .deserialize_enum(FIRST_VARIANTS, &variants[..self.1], visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use {
        crate::network::{Network, Preset},
        mosaik_primitives::{Digest, shape::Shape},
        serde::{Deserialize, Serialize},
    };

    #[derive(Clone, Serialize, Deserialize)]
    enum Old {
        Hello,
        Read(u8),
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(remote = "Self")]
    enum New {
        Hello,
        Read(u8),
        Later { name: String },
    }
    released_variants!(New, 2);

    #[tokio::test]
    async fn a_later_variant_reaches_new_handlers_and_does_not_keep_calls_from_old_ones() {
        let shapes = [Shape::of::<Old>(), Shape::of::<New>()];
        let [released, current] = shapes.map(|shape| shape.unwrap().to_wire());
        assert_eq!(released, current);
        let node = Network::builder(Digest::random()).with_preset(Preset::Isolated);
        let node = Box::pin(node.build()).await.unwrap();
        let functions = node.functions();
        let old = functions.handler().with_function_id("old");
        let _old = old
            .serve(|request: Old, _| async { Ok::<_, ()>(request) })
            .unwrap();
        let new = functions.handler().with_function_id("new");
        let _new = new
            .serve(|request: New, _| async { Ok::<_, ()>(request) })
            .unwrap();
        for (function, request) in [
            ("old", New::Read(7)),
            ("new", New::Later { name: "a".into() }),
        ] {
            let caller = functions
                .caller::<New, New, ()>()
                .with_function_id(function);
            let caller = caller.include_local(true).build();
            assert_eq!(caller.call(request.clone()).await.unwrap(), request);
        }
    }
}
