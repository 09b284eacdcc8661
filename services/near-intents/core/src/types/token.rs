//! [`TokenId`]: a validated token identifier.

use {
    super::{AccountId, Malformed},
    crate::text::serde_as_text,
    core::{fmt, str::FromStr},
    std::sync::Arc,
};

/// A token on NEAR, written `nep141:<contract>`, `nep171:<contract>:<token>` or
/// `nep245:<contract>:<token>`, or a token minted inside the verifier, `imt:<minter>:<token>`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenId(Arc<str>);

/// The standard that a token's contract follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Standard {
    /// A fungible token.
    Nep141,
    /// Non-fungible tokens.
    Nep171,
    /// A NEP-245 multi-token contract, which manages balances of many different tokens. The
    /// verifier is such a contract for `imt:` tokens.
    Nep245,
}

impl TokenId {
    /// The longest id of a token within its contract, in bytes.
    const MAX_TOKEN: usize = 127;

    /// Returns the id of the fungible token of `contract`.
    pub fn nep141(contract: &AccountId) -> Self {
        Self(format!("nep141:{contract}").into())
    }

    /// Returns the id of a non-fungible token. Fails if `token` is too long.
    pub fn nep171(contract: &AccountId, token: &str) -> Result<Self, Malformed> {
        format!("nep171:{contract}:{token}").parse()
    }

    /// Returns the id of a token in a multi-token contract. Fails if `token` is too long.
    pub fn nep245(contract: &AccountId, token: &str) -> Result<Self, Malformed> {
        format!("nep245:{contract}:{token}").parse()
    }

    /// Returns the id of a token minted inside the verifier. Fails if `token` is too long.
    pub fn imt(minter: &AccountId, token: &str) -> Result<Self, Malformed> {
        format!("imt:{minter}:{token}").parse()
    }

    /// Returns the id of wrapped NEAR, which pays for deposits and native withdrawals.
    pub(crate) fn wrapped_near() -> Self {
        Self("nep141:wrap.near".into())
    }

    pub(crate) fn is_imt(&self) -> bool {
        self.0.starts_with("imt:")
    }

    /// Returns the full id as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the standard that the token's contract follows.
    pub fn standard(&self) -> Standard {
        match self.0.get(..6) {
            Some("nep141") => Standard::Nep141,
            Some("nep171") => Standard::Nep171,
            _ => Standard::Nep245,
        }
    }
}

impl FromStr for TokenId {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let (standard, rest) = text.split_once(':').ok_or(Malformed::TokenId)?;
        let contract = match standard {
            "nep141" => rest,
            "nep171" | "nep245" | "imt" => {
                let (contract, token) = rest.split_once(':').ok_or(Malformed::TokenId)?;
                if token.len() > Self::MAX_TOKEN {
                    return Err(Malformed::TokenId);
                }
                contract
            }
            _ => return Err(Malformed::TokenId),
        };
        contract.parse::<AccountId>()?;
        Ok(Self(text.into()))
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

serde_as_text!(TokenId);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_name_their_standard_and_contract() {
        let parse = str::parse::<TokenId>;
        assert_eq!(parse("nep141:abc").unwrap().standard(), Standard::Nep141);
        assert_eq!(
            parse("nep171:abc:x:y").unwrap().standard(),
            Standard::Nep171
        );
        assert_eq!(parse("nep245:abc:é").unwrap().standard(), Standard::Nep245);
        assert_eq!(parse("imt:abc:x").unwrap().standard(), Standard::Nep245);
        let long = format!("nep171:abc:{}", "x".repeat(128));
        for bad in [
            "",
            "nep141",
            "nep141:",
            "nep141:A",
            "nep141:abc:x",
            "nep171:abc",
            "imt:abc",
            "x:abc",
            &long,
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
