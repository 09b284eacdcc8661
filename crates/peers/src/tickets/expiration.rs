//! [`Expiration`]: when a ticket stops being valid.

use {
    chrono::{DateTime, Duration, Utc},
    serde::{Deserialize, Serialize},
};

/// When a ticket stops being valid, by the wall clock of the validating node.
///
/// Earlier expirations compare as smaller: `At(earlier) < At(later) < Never`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiration {
    /// The ticket never expires.
    Never,
    /// The ticket expires at this time.
    At(DateTime<Utc>),
}

impl Expiration {
    /// Returns whether the expiry time has passed.
    pub fn is_expired(&self) -> bool {
        match self {
            Self::Never => false,
            Self::At(moment) => *moment <= Utc::now(),
        }
    }

    /// Returns the time left, which is zero once expired, or `None` for [`Expiration::Never`].
    pub fn remaining(&self) -> Option<Duration> {
        match self {
            Self::Never => None,
            Self::At(moment) => Some((*moment - Utc::now()).max(Duration::zero())),
        }
    }

    /// Returns [`Expiration::Never`].
    pub const fn never() -> Self {
        Self::Never
    }

    /// Returns an expiration in the past.
    pub fn already_expired() -> Self {
        Self::At(DateTime::<Utc>::UNIX_EPOCH)
    }

    /// Expires `duration` from now, saturating at the bounds of [`DateTime`].
    pub fn after(duration: impl Into<Duration>) -> Self {
        let duration = duration.into();
        let end = if duration < Duration::zero() {
            DateTime::<Utc>::MIN_UTC
        } else {
            DateTime::<Utc>::MAX_UTC
        };
        Self::At(Utc::now().checked_add_signed(duration).unwrap_or(end))
    }

    /// Expires `hours` hours from now. A negative value gives a time in the past.
    pub fn in_n_hours(hours: i64) -> Self {
        let limit = if hours < 0 {
            Duration::MIN
        } else {
            Duration::MAX
        };
        Self::after(Duration::try_hours(hours).unwrap_or(limit))
    }

    /// One hour from now.
    pub fn in_1h() -> Self {
        Self::in_n_hours(1)
    }

    /// Three hours from now.
    pub fn in_3h() -> Self {
        Self::in_n_hours(3)
    }

    /// Six hours from now.
    pub fn in_6h() -> Self {
        Self::in_n_hours(6)
    }

    /// Twenty-four hours from now.
    pub fn in_24h() -> Self {
        Self::in_n_hours(24)
    }
}

impl PartialOrd for Expiration {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Expiration {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        match (self, other) {
            (Self::Never, Self::Never) => std::cmp::Ordering::Equal,
            (Self::Never, Self::At(_)) => std::cmp::Ordering::Greater,
            (Self::At(_), Self::Never) => std::cmp::Ordering::Less,
            (Self::At(a), Self::At(b)) => a.cmp(b),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soonest_expiration_is_the_smallest() {
        let soon = Expiration::in_1h();
        let late = Expiration::in_24h();
        assert_eq!(
            [Expiration::Never, late, soon].into_iter().min(),
            Some(soon)
        );
        assert!(late < Expiration::never());
        assert_eq!(
            Expiration::Never.cmp(&Expiration::Never),
            std::cmp::Ordering::Equal
        );
    }

    #[test]
    fn remaining_time_saturates_at_zero() {
        assert_eq!(Expiration::Never.remaining(), None);
        assert_eq!(
            Expiration::already_expired().remaining(),
            Some(Duration::zero())
        );
        assert!(Expiration::already_expired().is_expired());
        assert!(Expiration::in_n_hours(-1).is_expired());
        let left = Expiration::in_3h().remaining().unwrap();
        assert!(left <= Duration::hours(3) && left > Duration::hours(2));
        assert!(!Expiration::in_6h().is_expired());
    }

    #[test]
    fn absurd_durations_saturate() {
        assert_eq!(
            Expiration::in_n_hours(i64::MAX),
            Expiration::At(DateTime::<Utc>::MAX_UTC)
        );
        assert_eq!(
            Expiration::in_n_hours(i64::MIN),
            Expiration::At(DateTime::<Utc>::MIN_UTC)
        );
        assert!(!Expiration::after(Duration::MAX).is_expired());
    }

    #[test]
    fn encoding_round_trips() {
        for expiration in [Expiration::Never, Expiration::in_1h()] {
            let bytes = postcard::to_stdvec(&expiration).unwrap();
            assert_eq!(
                postcard::from_bytes::<Expiration>(&bytes).unwrap(),
                expiration
            );
        }
    }
}
