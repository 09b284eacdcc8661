//! [`Fee`]: the fee that the verifier deducts from every amount sold.

use {
    crate::types::{Deltas, Intent, Payload, Standard, TokenId},
    core::fmt,
    serde::{Deserialize, Serialize},
};

/// A fee in pips, millionths of an amount.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct Fee(u32);

/// The error for a fee of 100% or more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the fee must be less than {} pips", Fee::WHOLE)]
pub struct TooHigh;

impl Fee {
    /// No fee.
    pub const ZERO: Self = Self(0);
    /// 100%, in pips.
    const WHOLE: u32 = 1_000_000;

    /// Creates a fee of `pips` millionths, which must be less than 100%.
    pub const fn from_pips(pips: u32) -> Result<Self, TooHigh> {
        if pips < Self::WHOLE {
            Ok(Self(pips))
        } else {
            Err(TooHigh)
        }
    }

    /// Returns the fee in pips.
    pub const fn pips(self) -> u32 {
        self.0
    }

    /// Returns the fee on `amount` of `token`, rounded up.
    ///
    /// Non-fungible tokens and single units of multi-tokens are indivisible and therefore exempt.
    pub fn of(self, token: &TokenId, amount: u128) -> u128 {
        let exempt = match token.standard() {
            Standard::Nep141 => false,
            Standard::Nep171 => true,
            Standard::Nep245 => amount <= 1,
        };
        if exempt { 0 } else { self.ceil(amount) }
    }

    /// Returns `amount` minus the fee.
    pub fn net(self, token: &TokenId, amount: u128) -> u128 {
        amount - self.of(token, amount)
    }

    /// Returns the smallest amount that leaves `net` after the fee, if there is one.
    pub fn gross(self, token: &TokenId, net: u128) -> Option<u128> {
        let (whole, rest) = (u128::from(Self::WHOLE), u128::from(Self::WHOLE - self.0));
        // Scale the quotient and the remainder separately, because `net * whole` could overflow.
        let part = (net % rest * whole).div_ceil(rest);
        let gross = (net / rest).checked_mul(whole)?.checked_add(part)?;
        [net, gross]
            .into_iter()
            .find(|amount| self.net(token, *amount) == net)
    }

    /// Returns a balance change net of the fee: a positive change (an amount bought) stays the
    /// same, and a negative one (an amount sold) shrinks by the fee. Returns `None` on
    /// overflow.
    pub(crate) fn arriving(self, token: &TokenId, delta: i128) -> Option<i128> {
        let given = delta.min(0).unsigned_abs();
        delta.checked_add(i128::try_from(self.of(token, given)).ok()?)
    }

    /// Returns the balance changes of a payload's trades after fees, or `None` on overflow.
    ///
    /// Counterparties must offset these changes. Negative amounts are offered and positive amounts
    /// are requested.
    pub fn imbalance(self, payload: &Payload) -> Option<Deltas> {
        let mut open = Deltas::default();
        for (token, delta) in payload.intents.iter().flat_map(Intent::deltas) {
            open.add(token, self.arriving(token, delta)?)?;
        }
        Some(open)
    }

    /// Returns the trade that a counterparty must sign to match `payload`, or `None` on overflow.
    pub fn complement(self, payload: &Payload) -> Option<Deltas> {
        let mut trade = Deltas::default();
        for (token, delta) in self.imbalance(payload)?.complement()?.iter() {
            let signed = if delta < 0 {
                let gross = self.gross(token, delta.unsigned_abs())?;
                i128::try_from(gross).ok()?.checked_neg()?
            } else {
                delta
            };
            trade.add(token, signed)?;
        }
        Some(trade)
    }

    fn ceil(self, amount: u128) -> u128 {
        let (whole, pips) = (u128::from(Self::WHOLE), u128::from(self.0));
        amount / whole * pips + (amount % whole * pips).div_ceil(whole)
    }
}

impl TryFrom<u32> for Fee {
    type Error = TooHigh;

    fn try_from(pips: u32) -> Result<Self, TooHigh> {
        Self::from_pips(pips)
    }
}

impl From<Fee> for u32 {
    fn from(fee: Fee) -> Self {
        fee.0
    }
}

impl fmt::Display for Fee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} pips", self.0)
    }
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    fn usdc() -> TokenId {
        "nep141:usdc.near".parse().unwrap()
    }

    #[test]
    fn fees_round_up_and_exempt_non_fungible_tokens() {
        let fee = Fee::from_pips(1).unwrap();
        assert_eq!(fee.of(&usdc(), 1_000_000), 1);
        assert_eq!(fee.of(&usdc(), 1_000_001), 2);
        assert_eq!(fee.of(&usdc(), 1), 1);
        assert_eq!(fee.of(&"nep171:art.near:7".parse().unwrap(), 1), 0);
        let shares = "nep245:pool.near:7".parse().unwrap();
        assert_eq!((fee.of(&shares, 1), fee.of(&shares, 2)), (0, 1));
        assert_eq!(Fee::from_pips(1_000_000), Err(TooHigh));
    }

    proptest! {
        #[test]
        fn gross_is_the_smallest_amount_with_this_net(
            net in 0..u128::MAX / 2_000_000, pips in 0..1_000_000_u32,
        ) {
            let fee = Fee::from_pips(pips).unwrap();
            let gross = fee.gross(&usdc(), net).unwrap();
            prop_assert_eq!(fee.net(&usdc(), gross), net);
            prop_assert!(gross == 0 || fee.net(&usdc(), gross - 1) < net);
        }

        #[test]
        fn no_amount_overflows(amount: u128, pips in 0..1_000_000_u32) {
            let fee = Fee::from_pips(pips).unwrap();
            prop_assert!(fee.of(&usdc(), amount) <= amount);
            if let Some(gross) = fee.gross(&usdc(), amount) {
                prop_assert_eq!(fee.net(&usdc(), gross), amount);
            }
        }
    }
}
