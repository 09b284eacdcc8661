//! Tests the catalog, subscription criteria and decoders. Consensus has its own test binary.

mod catalog;
mod criteria;
pub mod decoders;
mod type_names;
