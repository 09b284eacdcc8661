//! Parses, signs and validates tokens through the public API.

mod hostile;
mod jsonwebtoken;
mod keys;
mod parsers;
mod policy;
mod providers;
mod revocations;
mod vectors;
