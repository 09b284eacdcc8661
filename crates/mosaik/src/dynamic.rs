//! Values whose type is known only at run time, for tools and for bindings to other languages.
//!
//! A [`Shape`] describes a type. A [`Value`] holds any value, and converts from and to JSON.
//! [`Shape::encode`] checks a value and gives the bytes that the Rust type would give, and
//! [`Shape::decode`] reverses that.
//!
//! ```
//! use mosaik::dynamic::{Shape, Value};
//!
//! let shape: Shape = "{ items: [{ name: text, price: u64 }] }".parse()?;
//! let order = Value::from_json(r#"{"items": [{"name": "tea", "price": "x"}]}"#)?;
//! let refused = shape.encode(&order).unwrap_err();
//! assert_eq!(refused.to_string(), r#"items[0].price: expected u64, found "x""#);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub use mosaik_primitives::{
    Unreadable,
    dynamic::{Value, ValueError},
    shape::{Field, Id, Mismatch, Node, Number, Record, Shape, ShapeError, Variant},
};
