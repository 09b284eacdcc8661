//! Prints results, and names files in errors.

use {
    crate::Failure,
    core::fmt::Display,
    std::{io::Write, path::Path},
};

pub(crate) fn say(line: impl Display) -> Result<(), Failure> {
    Ok(writeln!(std::io::stdout(), "{line}")?)
}

pub(crate) fn at<E: Display>(path: &Path) -> impl Fn(E) -> String {
    move |error| format!("{}: {error}", path.display())
}
