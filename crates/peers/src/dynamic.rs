//! Values whose type is known only at run time, for tools and for bindings to other languages.

pub use mosaik_primitives::{
    Unreadable,
    dynamic::{Value, ValueError},
    shape::{Field, Id, Mismatch, Node, Number, Record, Shape, ShapeError, Variant},
};
