//! The parts that the policies of all platforms share.

use crate::{KeyOrigin, Refusal, Statement};

/// What a policy's signature is derived from, in place of its own rules.
#[derive(Clone, Debug)]
pub(crate) enum Identity<P> {
    Name(String),
    Earlier(Box<P>),
}

/// Returns the digits of a hexadecimal value as people type it.
pub(crate) const fn digits(text: &str) -> &[u8] {
    match text.as_bytes().trim_ascii() {
        [b'0', b'x' | b'X', digits @ ..] | digits => digits,
    }
}

/// Refuses a peer whose key others may have, unless that is allowed.
pub(crate) const fn check_key(statement: &Statement, allows_provided: bool) -> Result<(), Refusal> {
    match statement.key_origin() {
        KeyOrigin::Provided if !allows_provided => Err(Refusal::ProvidedKey),
        KeyOrigin::Provided | KeyOrigin::Generated => Ok(()),
    }
}

/// Defines the methods of a policy that has the fields `identity`, `allows_provided_keys` and `validity`.
macro_rules! common_rules {
    () => {
        /// Gives the policy a name, so that its rules can change while groups, collections and
        /// functions keep their ids and their data. See [`signature`](Self::signature).
        ///
        /// Each node enforces its own rules, and two members work together only if each admits the
        /// other. To change an image, allow the new one on every node, replace the nodes, and then
        /// remove the old one.
        #[must_use]
        pub fn named(mut self, name: impl Into<String>) -> Self {
            self.identity = Some(crate::policy::Identity::Name(name.into()));
            self
        }

        /// Keeps the ids, and so the data, of an `earlier` policy that had no name. Use it in place of
        /// [`named`](Self::named), and keep `earlier` unchanged from then on.
        ///
        /// The rules of `earlier` are not enforced, and its roots are not trusted.
        #[must_use]
        pub fn succeeding(mut self, earlier: Self) -> Self {
            self.identity = Some(crate::policy::Identity::Earlier(Box::new(earlier)));
            self
        }

        /// Also admits peers that have not generated their key after starting. **Whoever else has such
        /// a key can use the peer's ticket from any machine.** This call does not change the
        /// [signature](Self::signature).
        #[must_use]
        pub const fn allow_provided_keys(mut self) -> Self {
            self.allows_provided_keys = true;
            self
        }

        /// Rejects tickets whose evidence is older than `max_age`.
        #[must_use]
        pub const fn max_age(mut self, max_age: chrono::TimeDelta) -> Self {
            self.validity.max_age = Some(max_age);
            self
        }

        /// Rejects evidence produced before `not_before`.
        #[must_use]
        pub const fn not_before(mut self, not_before: chrono::DateTime<chrono::Utc>) -> Self {
            self.validity.not_before = Some(not_before);
            self
        }

        /// Rejects tickets whose lifetime exceeds `max_lifetime`. The default is 30 days.
        #[must_use]
        pub const fn max_lifetime(mut self, max_lifetime: chrono::TimeDelta) -> Self {
            self.validity.max_lifetime = Some(max_lifetime);
            self
        }
    };
}
pub(crate) use common_rules;
