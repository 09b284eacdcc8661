//! Values whose type is known only at run time, for tools and for bindings to other languages.
//!
//! A [`Shape`] describes a type. A [`Value`] holds any value, and converts from and to JSON.
//! [`Shape::encode_value`] checks a value and gives the bytes that the Rust type would give, and
//! [`Shape::decode`] reverses that.
//!
//! Streams and functions take [`Value`] as their type, and get their shapes from the builder:
//!
//! | role | given shapes | shapes of peers |
//! |---|---|---|
//! | producer | [`with_shape`](crate::streams::producer::Builder::with_shape) | [`with_shape_of_consumers`](crate::streams::producer::Builder::with_shape_of_consumers) |
//! | consumer | [`with_shape`](crate::streams::consumer::Builder::with_shape) | [`producer_shape`](crate::streams::Consumer::producer_shape) |
//! | caller | [`with_shapes`](crate::functions::caller::Builder::with_shapes) | [`handler_shapes`](crate::functions::Caller::handler_shapes) |
//! | handler | [`with_shapes`](crate::functions::handler::Builder::with_shapes) | |
//!
//! ```
//! use mosaik::dynamic::{Shape, Value};
//!
//! let shape: Shape = "{ items: [{ name: text, price: u64 }] }".parse()?;
//! let order = Value::from_json(r#"{"items": [{"name": "tea", "price": "x"}]}"#)?;
//! let refused = shape.encode_value(&order).unwrap_err();
//! assert_eq!(refused.to_string(), r#"items[0].price: expected u64, found "x""#);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub use mosaik_peers::dynamic::{
    Field, Id, Mismatch, Node, Number, Record, Shape, ShapeError, Unreadable, Value, ValueError,
    Variant,
};
