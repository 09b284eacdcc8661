//! Selects the items of a stream that one subscriber wants. Everything here is pure and runs at the
//! producer.
//!
//! - [`Criteria`] say which items are wanted, what sample of them, and how many past ones. They are
//!   built in code, parsed from text, or received from a peer.
//! - A [`Selector`] applies the criteria of one subscription to one item after another. It holds
//!   the small state that sampling needs.
//!
//! Queues, history and connections belong to the producer's driver, which asks a [`Selector`] about
//! each item.

mod criteria;
mod display;
mod fields;
mod key;
mod literal;
mod parse;
mod predicate;
mod selector;
mod walk;

pub use {
    criteria::{Criteria, CriteriaError, Field, MAX_DEPTH, MAX_PATH_SEGMENTS},
    literal::Literal,
    parse::ParseCriteriaError,
    selector::Selector,
};
