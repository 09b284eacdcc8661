//! Amounts and balance changes: integers with checked arithmetic, serialized as decimal strings.

use {
    super::{Malformed, TokenId},
    crate::text::serde_as_text,
    core::{fmt, marker::PhantomData, str::FromStr},
    serde::{
        Deserialize, Deserializer, Serialize, Serializer,
        de::{self, MapAccess, Visitor},
    },
    std::collections::{BTreeMap, btree_map::Entry},
};

/// An amount of one token, in its smallest unit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Amount(pub u128);

impl FromStr for Amount {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        text.parse().map(Self).map_err(|_| Malformed::Amount)
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

serde_as_text!(Amount);

/// An integer type that [`PerToken`] can hold.
pub trait Quantity: Copy + Default + PartialEq + fmt::Display + FromStr {
    /// Returns the sum, or `None` on overflow.
    fn plus(self, other: Self) -> Option<Self>;
}

impl Quantity for u128 {
    fn plus(self, other: Self) -> Option<Self> {
        self.checked_add(other)
    }
}

impl Quantity for i128 {
    fn plus(self, other: Self) -> Option<Self> {
        self.checked_add(other)
    }
}

/// Quantities of different tokens, none of them zero.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PerToken<Q>(BTreeMap<TokenId, Q>);

/// Balance changes per token: negative for amounts sold, positive for amounts bought.
pub type Deltas = PerToken<i128>;
/// Amounts of several tokens.
pub type Amounts = PerToken<u128>;

impl<Q> Default for PerToken<Q> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<Q: Quantity> PerToken<Q> {
    /// Adds to the quantity of a token. On overflow, returns `None` and changes nothing.
    #[must_use = "the sum may be too large"]
    pub fn add(&mut self, token: &TokenId, quantity: Q) -> Option<()> {
        if quantity == Q::default() {
            return Some(());
        }
        match self.0.entry(token.clone()) {
            Entry::Vacant(entry) => {
                entry.insert(quantity);
            }
            Entry::Occupied(mut entry) => match entry.get().plus(quantity)? {
                sum if sum == Q::default() => {
                    entry.remove();
                }
                sum => {
                    entry.insert(sum);
                }
            },
        }
        Some(())
    }

    /// Adds up quantities. Returns `None` if a sum overflows.
    pub(crate) fn sum<'t>(quantities: impl IntoIterator<Item = (&'t TokenId, Q)>) -> Option<Self> {
        let mut sum = Self::default();
        for (token, quantity) in quantities {
            sum.add(token, quantity)?;
        }
        Some(sum)
    }

    /// Returns the quantity of `token`, or zero if it is absent.
    pub fn get(&self, token: &TokenId) -> Q {
        self.0.get(token).copied().unwrap_or_default()
    }

    /// Iterates over the non-zero quantities, ordered by token id.
    pub fn iter(&self) -> impl Iterator<Item = (&TokenId, Q)> {
        self.0.iter().map(|(token, quantity)| (token, *quantity))
    }

    /// Returns whether all quantities are zero.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Amounts {
    /// Subtracts `amount` of `token`. On underflow, returns `None` and changes nothing.
    #[must_use = "the balance may be insufficient"]
    pub fn take(&mut self, token: &TokenId, amount: u128) -> Option<()> {
        match self.get(token).checked_sub(amount)? {
            0 => {
                self.0.remove(token);
            }
            rest => {
                self.0.insert(token.clone(), rest);
            }
        }
        Some(())
    }
}

impl Deltas {
    /// Returns the negation of every change, or `None` on overflow.
    pub fn complement(&self) -> Option<Self> {
        let negate =
            |(token, delta): (&TokenId, &i128)| Some((token.clone(), delta.checked_neg()?));
        self.0.iter().map(negate).collect::<Option<_>>().map(Self)
    }
}

impl<Q: fmt::Display> fmt::Debug for PerToken<Q> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.0.iter().map(|(token, q)| (token, q.to_string()));
        f.debug_map().entries(entries).finish()
    }
}

impl<Q: fmt::Display> Serialize for PerToken<Q> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.0.iter().map(|(token, q)| (token, q.to_string())))
    }
}

impl<'de, Q: Quantity> Deserialize<'de> for PerToken<Q> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Read<Q>(PhantomData<Q>);

        impl<'de, Q: Quantity> Visitor<'de> for Read<Q> {
            type Value = PerToken<Q>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map from token ids to amounts in decimal text")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<PerToken<Q>, A::Error> {
                let mut tokens = BTreeMap::new();
                while let Some((token, Decimal(quantity))) =
                    map.next_entry::<TokenId, Decimal<Q>>()?
                {
                    if quantity == Q::default() {
                        return Err(de::Error::custom("an amount is zero"));
                    }
                    // Reject duplicate keys, because JSON parsers disagree on which one wins.
                    if tokens.insert(token, quantity).is_some() {
                        return Err(de::Error::custom("duplicate token"));
                    }
                }
                Ok(PerToken(tokens))
            }
        }

        from.deserialize_map(Read(PhantomData))
    }
}

struct Decimal<Q>(Q);

impl<Q: Quantity> FromStr for Decimal<Q> {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        text.parse().map(Self).map_err(|_| Malformed::Amount)
    }
}

impl<'de, Q: Quantity> Deserialize<'de> for Decimal<Q> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_str(crate::text::FromText(PhantomData))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_do_not_overflow_and_zero_entries_are_removed() {
        let usdc: TokenId = "nep141:usdc.near".parse().unwrap();
        let mut deltas = Deltas::default();
        assert_eq!(deltas.add(&usdc, i128::MAX), Some(()));
        assert_eq!(deltas.add(&usdc, 1), None);
        assert_eq!(deltas.get(&usdc), i128::MAX);
        assert_eq!(deltas.add(&usdc, -i128::MAX), Some(()));
        assert!(deltas.is_empty());
        assert_eq!(deltas.add(&usdc, i128::MIN), Some(()));
        assert_eq!(deltas.complement(), None);
    }

    #[test]
    fn maps_with_invalid_amounts_are_refused() {
        let read = serde_json::from_str::<Deltas>;
        assert_eq!(read("{\"nep141:a.b\":\"-5\"}").unwrap().iter().count(), 1);
        for bad in [
            "{\"nep141:a.b\":\"0\"}",
            "{\"nep141:a.b\":5}",
            "{\"nep141:a.b\":\"5.0\"}",
            "{\"nep141:a.b\":\"1\",\"nep141:a.b\":\"2\"}",
            "{\"nep141:a.b\":\"170141183460469231731687303715884105728\"}",
            "{\"x\":\"1\"}",
        ] {
            assert!(read(bad).is_err(), "{bad}");
        }
        assert!(serde_json::from_str::<Amounts>("{\"nep141:a.b\":\"-1\"}").is_err());
    }
}
