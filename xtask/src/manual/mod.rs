//! Reads the manual in `docs/`, for the checks and for mdBook.

pub(crate) mod book;
pub(crate) mod code;
pub(crate) mod markdown;

/// The manual's directory, relative to the repository's root.
pub(crate) const DIRECTORY: &str = "docs/";

/// The directories within [`DIRECTORY`] that are for contributors.
const INTERNAL: [&str; 2] = ["docs/adr/", "docs/internals/"];

/// Returns whether a file is for contributors, and so is left out of the book.
pub(crate) fn is_internal(file: &str) -> bool {
    INTERNAL.iter().any(|directory| file.starts_with(directory))
}
