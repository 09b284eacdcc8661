//! [`Denial`]: why a peer is not admitted.

use {
    super::{InvalidTicket, Refusal},
    crate::util::inspection::Cause,
    std::borrow::Cow,
};

/// Maximum length of a reason, in bytes.
const MAX_REASON_BYTES: usize = 256;

/// Why a peer is not admitted.
///
/// The reason appears in the rejecting node's logs, events and metrics. It is not sent to the peer,
/// which may be an attacker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Denial {
    label: &'static str,
    why: Cow<'static, str>,
}

impl Denial {
    /// Creates a denial from a one-word metric label and an explanation for operators. A long
    /// explanation is truncated, since it may contain text from the peer.
    pub fn new(label: &'static str, why: impl Into<Cow<'static, str>>) -> Self {
        let mut why = why.into();
        if why.len() > MAX_REASON_BYTES {
            let mut short = why[..why.floor_char_boundary(MAX_REASON_BYTES)].to_owned();
            short.push('…');
            why = short.into();
        }
        Self { label, why }
    }

    /// Like [`Denial::new`], but never truncates. Only for a text that no peer has chosen.
    pub(crate) fn whole(label: &'static str, why: String) -> Self {
        let why = why.into();
        Self { label, why }
    }

    /// Returns the label under which metrics count this denial.
    pub const fn label(&self) -> &'static str {
        self.label
    }
}

#[doc(hidden)]
impl Denial {
    pub(super) const MISSING: Self =
        Self::fixed("missing", "the peer has no ticket of the required class");
    pub const EXPIRED: Self = Self::fixed("expired", "the peer's ticket has expired");

    /// The peer's manifest is outdated. This holds briefly for every member of a zone after an
    /// eviction.
    pub const OUTDATED: Self = Self::fixed(
        "manifest_outdated",
        "the peer does not use the zone's newest manifest",
    );
    /// The validator is fetching what it needs. A [`Policy`](super::Policy) retries instead of
    /// refusing the peer, so a validator may return this for a few seconds only.
    pub const UNDECIDED: Self = Self::fixed("undecided", "the ticket cannot be verified yet");

    pub const fn fixed(label: &'static str, why: &'static str) -> Self {
        Self {
            label,
            why: Cow::Borrowed(why),
        }
    }

    pub fn cause(&self) -> Cause {
        if self.label == Self::EXPIRED.label {
            Cause::Expired
        } else {
            Cause::Other
        }
    }
}

impl From<InvalidTicket> for Denial {
    fn from(_: InvalidTicket) -> Self {
        Self::fixed("invalid", "the ticket is not valid")
    }
}

impl From<Refusal> for Denial {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.label(), refusal.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_denial_text_is_truncated() {
        let denial = Denial::from(Refusal::Issuer("é".repeat(10_000)));
        let text = denial.to_string();
        assert!(text.starts_with("the issuer is") && text.ends_with('…'));
        assert!(text.len() <= MAX_REASON_BYTES + '…'.len_utf8());
    }
}
