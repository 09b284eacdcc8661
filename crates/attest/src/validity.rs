//! [`Validity`]: checks a ticket's age and lifetime.

use {
    crate::{Refusal, Statement},
    chrono::{DateTime, TimeDelta, Utc},
    mosaik_primitives::Digest,
};

/// How far the clock of a peer may be ahead of ours.
const MAX_CLOCK_SKEW: TimeDelta = TimeDelta::minutes(5);
/// Default maximum lifetime of a ticket. It equals the validity period of the data that
/// Intel publishes for verifying quotes (collateral).
pub const MAX_LIFETIME: TimeDelta = TimeDelta::days(30);

/// Checks that collateral which is valid from `starts` to `ends` is so at `now`.
pub(crate) fn check_period(
    starts: DateTime<Utc>,
    ends: DateTime<Utc>,
    now: DateTime<Utc>,
) -> Result<(), Refusal> {
    if now < starts {
        return Err(Refusal::CollateralFromTheFuture(starts));
    }
    if now > ends {
        return Err(Refusal::CollateralExpired(ends));
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Validity {
    pub(crate) max_age: Option<TimeDelta>,
    pub(crate) not_before: Option<DateTime<Utc>>,
    pub(crate) max_lifetime: Option<TimeDelta>,
}

impl Validity {
    pub(crate) const DEFAULT: Self = Self {
        max_age: None,
        not_before: None,
        max_lifetime: None,
    };

    /// Checks the statement's times and returns when the ticket stops being acceptable.
    pub(crate) fn check(
        &self,
        statement: &Statement,
        now: DateTime<Utc>,
    ) -> Result<DateTime<Utc>, Refusal> {
        let (quoted, expires) = (*statement.quoted(), *statement.expires());
        if quoted.signed_duration_since(now) > MAX_CLOCK_SKEW {
            return Err(Refusal::FromTheFuture(quoted));
        }
        if expires <= now {
            return Err(Refusal::Expired(expires));
        }
        let lifetime = expires.signed_duration_since(quoted);
        if lifetime > self.max_lifetime.unwrap_or(MAX_LIFETIME) {
            return Err(Refusal::TooLong(lifetime));
        }
        if self.not_before.is_some_and(|earliest| quoted < earliest) {
            return Err(Refusal::TooOld(quoted));
        }
        let Some(max_age) = self.max_age else {
            return Ok(expires);
        };
        let aged = quoted.checked_add_signed(max_age);
        let aged = aged.unwrap_or(DateTime::<Utc>::MAX_UTC);
        if aged <= now {
            return Err(Refusal::TooOld(quoted));
        }
        Ok(expires.min(aged))
    }

    /// Mixes these limits into a policy's fingerprint.
    pub(crate) fn sign(&self, signature: Digest) -> Digest {
        let times = [
            self.max_age.map(|age| age.num_seconds()),
            self.not_before.map(|time| time.timestamp()),
            self.max_lifetime.map(|lifetime| lifetime.num_seconds()),
        ];
        times.into_iter().fold(signature, |signature, time| {
            signature.derive(time.unwrap_or(i64::MIN).to_le_bytes())
        })
    }
}
