//! [`PeerEntryVersion`]: tells which of two entries of a peer is newer.

use {
    chrono::{DateTime, Utc},
    core::fmt,
    mosaik_protocol::catalog::Version,
    serde::{Deserialize, Serialize},
    std::time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The version of a peer's entry: when the peer started, and when the entry last changed.
///
/// Versions are ordered. Any entry from a later start is newer than all entries from an earlier
/// one. Within one start, each change is newer than the previous one, whatever the peer's clock did
/// in between. Both times come from the peer's own clock (in milliseconds and microseconds since
/// the Unix epoch), so they are claims, not proofs. They can lie in the future if that clock was
/// set back. [`PeerEntry::updated_at`](crate::discovery::PeerEntry::updated_at) corrects for this.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct PeerEntryVersion(u64, u64);

impl PeerEntryVersion {
    pub(crate) fn starting_now() -> Self {
        let now_us = unix_micros();
        Self(now_us / 1_000, now_us)
    }

    #[cfg(test)]
    pub(crate) const fn from_parts(started_ms: u64, updated_us: u64) -> Self {
        Self(started_ms, updated_us)
    }

    pub(crate) const fn started_ms(self) -> u64 {
        self.0
    }

    pub(crate) const fn updated_us(self) -> u64 {
        self.1
    }

    /// Returns the next version, dated `now_us` but at least 1 µs after `self`.
    #[must_use]
    pub(crate) fn next(self, now_us: u64) -> Self {
        Self(self.0, now_us.max(self.1.saturating_add(1)))
    }

    /// When the entry last changed, according to the peer's clock.
    pub fn updated_at(&self) -> DateTime<Utc> {
        DateTime::from_timestamp_micros(i64::try_from(self.1).unwrap_or(i64::MAX))
            .unwrap_or(DateTime::<Utc>::MAX_UTC)
    }

    /// When the peer started, according to its own clock.
    pub fn started_at(&self) -> DateTime<Utc> {
        date(self.0)
    }
}

impl fmt::Display for PeerEntryVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.0, self.1)
    }
}

impl From<PeerEntryVersion> for Version {
    fn from(version: PeerEntryVersion) -> Self {
        Self {
            start: version.0,
            seq: version.1,
        }
    }
}

impl From<Version> for PeerEntryVersion {
    fn from(version: Version) -> Self {
        Self(version.start, version.seq)
    }
}

/// Converts Unix milliseconds to a date, saturating at the maximum.
pub(crate) fn date(unix_ms: u64) -> DateTime<Utc> {
    DateTime::from_timestamp_millis(i64::try_from(unix_ms).unwrap_or(i64::MAX))
        .unwrap_or(DateTime::<Utc>::MAX_UTC)
}

/// The wall clock, microseconds since the Unix epoch; zero for clocks set before it.
pub(crate) fn unix_micros() -> u64 {
    let since_epoch: Duration = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let shown = u64::try_from(since_epoch.as_micros()).unwrap_or(u64::MAX);
    #[cfg(any(test, feature = "testing"))]
    let shown = shown.saturating_add_signed(AHEAD_US.load(std::sync::atomic::Ordering::Relaxed));
    shown
}

/// An offset added to the wall clock. Only tests that run in their own process may set it.
#[cfg(any(test, feature = "testing"))]
pub static AHEAD_US: std::sync::atomic::AtomicI64 = std::sync::atomic::AtomicI64::new(0);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_start_beats_any_update_of_an_earlier_one() {
        let old = PeerEntryVersion::from_parts(1, 1_000);
        let new = PeerEntryVersion::from_parts(2, 2);
        assert!(new > old);
        assert!(old.next(unix_micros()) > old);
        assert!(Version::from(new) > Version::from(old));
    }

    #[test]
    fn versions_increase_even_if_the_clock_does_not() {
        let ahead = PeerEntryVersion::from_parts(u64::MAX, u64::MAX - 2);
        assert_eq!(ahead.next(unix_micros()).updated_us(), u64::MAX - 1);
        assert_eq!(ahead.updated_at(), DateTime::<Utc>::MAX_UTC);
        assert_eq!(ahead.started_at(), DateTime::<Utc>::MAX_UTC);
    }
}
