//! Reads the manual in `docs/`, for the checks and for mdBook.

pub(crate) mod book;
pub(crate) mod code;
pub(crate) mod markdown;

/// The manual's directory, relative to the repository's root.
pub(crate) const DIRECTORY: &str = "docs/";
