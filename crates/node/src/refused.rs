//! [`Refused`]: the error of an operator's command.

/// An error message for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub String);

impl Refused {
    pub(super) fn new(why: impl core::fmt::Display) -> Self {
        Self(why.to_string())
    }

    pub(super) fn at(path: &std::path::Path, why: impl core::fmt::Display) -> Self {
        Self(format!("{}: {why}", path.display()))
    }
}
