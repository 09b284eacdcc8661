//! Prints results, and names files in errors.

use {
    crate::Failure,
    std::{io::Write, path::Path},
};

pub(crate) fn say(line: impl core::fmt::Display) -> Result<(), Failure> {
    Ok(writeln!(std::io::stdout(), "{line}")?)
}

pub(crate) fn at(path: &Path) -> impl Fn(std::io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}
