//! [`AccountId`]: a validated NEAR account id.

use {
    super::Malformed,
    crate::text::serde_as_text,
    core::{fmt, str::FromStr},
    std::sync::Arc,
};

/// A NEAR account id, either a chosen name or derived from a key ([`PublicKey::implicit_account`]).
///
/// [`PublicKey::implicit_account`]: super::PublicKey::implicit_account
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AccountId(Arc<str>);

impl AccountId {
    /// Returns the account id as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    fn is_valid(text: &str) -> bool {
        let separator = |byte: u8| matches!(byte, b'-' | b'_' | b'.');
        let mut after_separator = true;
        for byte in text.bytes() {
            let separates = separator(byte);
            let known = separates || byte.is_ascii_digit() || byte.is_ascii_lowercase();
            if !known || separates && after_separator {
                return false;
            }
            after_separator = separates;
        }
        (2..=64).contains(&text.len()) && !after_separator
    }
}

impl FromStr for AccountId {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        if Self::is_valid(text) {
            Ok(Self(text.into()))
        } else {
            Err(Malformed::AccountId)
        }
    }
}

impl fmt::Display for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

serde_as_text!(AccountId);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_follow_the_rules_of_near() {
        let longest = "a".repeat(64);
        for good in ["ab", "alice.near", "a-b_c.d", "0x0123", longest.as_str()] {
            assert_eq!(good.parse::<AccountId>().unwrap().as_str(), good);
        }
        let too_long = "a".repeat(65);
        for bad in [
            "",
            "a",
            "Alice.near",
            "a..b",
            "a-.b",
            ".ab",
            "ab_",
            "a b",
            "é.near",
            "a:b",
            &too_long,
        ] {
            assert_eq!(bad.parse::<AccountId>(), Err(Malformed::AccountId), "{bad}");
        }
    }
}
