//! [`Refusal`]: why a request has no answer, whether it may have run, and whether to repeat it.

use {
    crate::cluster::Distrust,
    core::fmt,
    serde::{Deserialize, Serialize},
};

/// Decisions use `kind` and `may_have_run`. The texts are only for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal<E> {
    pub kind: Kind<E>,
    /// Whether the request may have taken effect, or may still do so.
    pub may_have_run: bool,
    pub detail: String,
    /// What an operator can do, or nothing.
    pub remedy: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind<E> {
    /// No server that the client trusts has answered.
    Unreachable,
    /// The server cannot serve now. Another server, or a later attempt, may succeed.
    Unavailable,
    /// A program or a setting must change first.
    Rejected,
    /// Like `Rejected`, and the client must not use its own replica either.
    Excluded,
    /// The client lacks a grant or valid credentials, which also excludes its replica.
    Denied,
    /// The client does not accept the credentials of the servers in reach.
    Untrusted,
    /// The server does not know the request, or the cluster's feature level does not allow it yet.
    Unsupported,
    /// The object's own error, such as a full topic.
    Object(E),
}

/// The errors of one kind of object.
pub trait ObjectError {
    /// Returns whether the error may only mean that the server lags, as when the client's new ticket is on its way.
    fn may_be_outdated(&self) -> bool {
        false
    }
}

/// The error type of refusals that concern the cluster. They convert to those of any object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoObject {}

impl<E> Refusal<E> {
    pub fn new(kind: Kind<E>, detail: impl Into<String>, remedy: &str) -> Self {
        Self {
            kind,
            may_have_run: false,
            detail: detail.into(),
            remedy: remedy.to_owned(),
        }
    }

    pub fn unreachable(detail: impl Into<String>) -> Self {
        Self::new(Kind::Unreachable, detail, "")
    }

    pub fn unavailable(detail: impl Into<String>, remedy: &str) -> Self {
        Self::new(Kind::Unavailable, detail, remedy)
    }

    /// The server is unavailable, and there is no advice to give.
    pub fn offline(detail: impl Into<String>) -> Self {
        Self::unavailable(detail, "")
    }

    /// The server is unavailable for a reason that its own report explains, should it last.
    pub fn temporary(detail: impl Into<String>) -> Self {
        Self::unavailable(
            detail,
            "If this lasts, run `mosaik inspect` on the keepers' machines.",
        )
    }

    /// The server cannot tell whether the request has taken effect.
    pub fn unconfirmed(detail: impl Into<String>) -> Self {
        Self::offline(detail).uncertain(true)
    }

    pub fn rejected(detail: impl Into<String>, remedy: &str) -> Self {
        Self::new(Kind::Rejected, detail, remedy)
    }

    pub fn excluded(detail: impl Into<String>, remedy: &str) -> Self {
        Self::new(Kind::Excluded, detail, remedy)
    }

    pub fn unsupported(detail: impl Into<String>) -> Self {
        Self::new(
            Kind::Unsupported,
            detail,
            "Upgrade every server, and run `mosaik cluster upgrade`.",
        )
    }

    pub fn object(error: E) -> Self {
        Self::new(Kind::Object(error), "", "")
    }

    #[must_use]
    pub const fn uncertain(mut self, may_have_run: bool) -> Self {
        self.may_have_run = may_have_run;
        self
    }

    /// Changes whether clients repeat the request, and keeps the texts.
    #[must_use]
    pub fn final_if(mut self, is_final: bool) -> Self {
        if self.is_final() != is_final {
            self.kind = if is_final {
                Kind::Rejected
            } else {
                Kind::Unavailable
            };
        }
        self
    }

    /// Returns whether repeating the request would not help.
    pub const fn is_final(&self) -> bool {
        !matches!(self.kind, Kind::Unreachable | Kind::Unavailable)
    }

    /// Returns whether grants or credentials are the cause.
    pub const fn is_denial(&self) -> bool {
        matches!(self.kind, Kind::Denied | Kind::Untrusted)
    }

    pub const fn excludes_replica(&self) -> bool {
        matches!(self.kind, Kind::Excluded | Kind::Denied)
    }

    pub const fn error(&self) -> Option<&E> {
        match &self.kind {
            Kind::Object(error) => Some(error),
            _ => None,
        }
    }
}

/// Shows the texts. An object's error has its own message.
impl<E> fmt::Display for Refusal<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.remedy.is_empty() { "" } else { ". " };
        write!(f, "{}{separator}{}", self.detail, self.remedy)
    }
}

impl<E: fmt::Debug> core::error::Error for Refusal<E> {}

impl<E: ObjectError> From<Refusal<NoObject>> for Refusal<E> {
    fn from(refusal: Refusal<NoObject>) -> Self {
        Self {
            kind: match refusal.kind {
                Kind::Unreachable => Kind::Unreachable,
                Kind::Unavailable => Kind::Unavailable,
                Kind::Rejected => Kind::Rejected,
                Kind::Excluded => Kind::Excluded,
                Kind::Denied => Kind::Denied,
                Kind::Untrusted => Kind::Untrusted,
                Kind::Unsupported => Kind::Unsupported,
            },
            may_have_run: refusal.may_have_run,
            detail: refusal.detail,
            remedy: refusal.remedy,
        }
    }
}

impl<E: From<crate::topics::Refusal>> From<crate::topics::Refusal> for Refusal<E> {
    fn from(error: crate::topics::Refusal) -> Self {
        Self::object(error.into())
    }
}

impl<E> From<Distrust> for Refusal<E> {
    fn from(why: Distrust) -> Self {
        Self::unavailable(
            why.to_string(),
            "`mosaik keeper list` shows a server's cluster.",
        )
    }
}
