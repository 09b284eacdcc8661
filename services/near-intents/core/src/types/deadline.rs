//! [`Deadline`]: the expiry time of a message or nonce.

use {
    super::Malformed,
    core::{fmt, str::FromStr},
    serde::{
        Deserialize, Deserializer, Serialize, Serializer,
        de::{self, MapAccess, Visitor},
    },
};

/// A point in time, to the nanosecond.
///
/// In JSON, it is read from an RFC 3339 string or from `{"timestamp": <seconds>}`, because wallets
/// use both. Like the contract, the parser also takes an offset without a colon (`+0000`) and an
/// expanded year (`+010000`). A deadline is always written as RFC 3339.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Deadline {
    /// Seconds since the Unix epoch.
    seconds: i64,
    nanos: u32,
}

const SECOND: i64 = 1_000_000_000;
const DAY: i64 = 86_400;

impl Deadline {
    /// The latest time that RFC 3339 can express. Later values are clamped to it.
    const MAX_SECONDS: i64 = 253_402_300_799;
    /// The earliest time that RFC 3339 can express.
    const MIN_SECONDS: i64 = -62_167_219_200;

    /// The latest year that the contract reads.
    const MAX_YEAR: i64 = 262_142;

    /// Creates a deadline from seconds since the Unix epoch, clamped to the years 0 to 9999.
    pub fn from_seconds(seconds: i64) -> Self {
        let seconds = seconds.clamp(Self::MIN_SECONDS, Self::MAX_SECONDS);
        Self { seconds, nanos: 0 }
    }

    /// Creates a deadline from milliseconds since the Unix epoch, clamped to the year 9999.
    pub fn from_millis(millis: u64) -> Self {
        let seconds = i64::try_from(millis / 1000).unwrap_or(i64::MAX);
        let nanos = (millis % 1000 * 1_000_000) as u32;
        Self {
            nanos,
            ..Self::from_seconds(seconds)
        }
    }

    /// Creates a deadline from nanoseconds since the Unix epoch.
    pub fn from_nanos(nanos: i64) -> Self {
        let seconds = nanos.div_euclid(SECOND);
        let nanos = nanos.rem_euclid(SECOND) as u32;
        Self { seconds, nanos }
    }

    /// Returns the nanoseconds since the Unix epoch, saturating on overflow.
    pub fn to_nanos(self) -> i64 {
        let whole = self.seconds.saturating_mul(SECOND);
        whole.saturating_add(i64::from(self.nanos))
    }

    /// Returns the whole milliseconds since the Unix epoch, or zero for earlier times.
    pub fn to_millis(self) -> u64 {
        let millis = self.seconds * 1000 + i64::from(self.nanos / 1_000_000);
        u64::try_from(millis).unwrap_or(0)
    }

    /// Returns the number of days from the Unix epoch to a Gregorian date.
    ///
    /// Years start in March here, so that leap days come last. An era of 400 years has 146,097
    /// days.
    fn days(year: i64, month: i64, day: i64) -> i64 {
        let year = year - i64::from(month <= 2);
        let (era, of_era) = (year.div_euclid(400), year.rem_euclid(400));
        let of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
        era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719_468
    }

    /// Converts days since the Unix epoch to `(year, month, day)`; the inverse of [`Self::days`].
    fn date(days: i64) -> (i64, i64, i64) {
        let days = days + 719_468;
        let (era, of_era) = (days.div_euclid(146_097), days.rem_euclid(146_097));
        let year = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
        let of_year = of_era - (365 * year + year / 4 - year / 100);
        let month = (5 * of_year + 2) / 153;
        let day = of_year - (153 * month + 2) / 5 + 1;
        let month = (month + 2) % 12 + 1;
        (era * 400 + year + i64::from(month <= 2), month, day)
    }

    fn parse(text: &str) -> Option<Self> {
        // Require ASCII, because fields are sliced at fixed byte offsets: 2025-05-21T10:34:04
        if !text.is_ascii() {
            return None;
        }
        let (year, text) = text.split_once('-')?;
        let year = match year.strip_prefix('+') {
            Some(year) if year.len() >= 4 => number(year).filter(|it| *it <= Self::MAX_YEAR)?,
            None if year.len() == 4 => number(year)?,
            _ => return None,
        };
        let (date_time, rest) = text.split_at_checked(14)?;
        let marks = [(2, "-"), (5, "Tt "), (8, ":"), (11, ":")];
        let bytes = date_time.as_bytes();
        if !marks
            .iter()
            .all(|(at, any)| any.as_bytes().contains(&bytes[*at]))
        {
            return None;
        }
        let field = |from: usize, to: usize| number(&date_time[from..to]);
        let (month, day) = (field(0, 2)?, field(3, 5)?);
        let (hour, minute, second) = (field(6, 8)?, field(9, 11)?, field(12, 14)?);
        let days = Self::days(year, month, day);
        // Convert back to reject dates such as February 30. Allow second 60 for leap seconds.
        let exists = (1..=12).contains(&month) && Self::date(days) == (year, month, day);
        if !exists || hour > 23 || minute > 59 || second > 60 {
            return None;
        }
        let (nanos, zone) = match rest.strip_prefix('.') {
            Some(rest) => {
                let len = rest.bytes().take_while(u8::is_ascii_digit).count();
                let (digits, zone) = rest.split_at(len);
                let used = &digits[..len.min(9)];
                let nanos = number(used)? * 10_i64.pow(9 - used.len() as u32);
                (nanos as u32, zone)
            }
            None => (0, rest),
        };
        let east = match zone.as_bytes() {
            [b'Z' | b'z'] => 0,
            [sign @ (b'+' | b'-'), _, _, b':', _, _] | [sign @ (b'+' | b'-'), _, _, _, _] => {
                let (hours, minutes) = (number(&zone[1..3])?, number(&zone[zone.len() - 2..])?);
                if hours > 23 || minutes > 59 {
                    return None;
                }
                let east = hours * 3600 + minutes * 60;
                if *sign == b'+' { east } else { -east }
            }
            _ => return None,
        };
        let seconds = days * DAY + hour * 3600 + minute * 60 + second - east;
        Some(Self {
            nanos,
            ..Self::from_seconds(seconds)
        })
    }
}

fn number(text: &str) -> Option<i64> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    digits.then(|| text.parse().ok()).flatten()
}

impl FromStr for Deadline {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        Self::parse(text).ok_or(Malformed::Deadline)
    }
}

impl fmt::Display for Deadline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (year, month, day) = Self::date(self.seconds.div_euclid(DAY));
        let of_day = self.seconds.rem_euclid(DAY);
        let (hour, minute, second) = (of_day / 3600, of_day / 60 % 60, of_day % 60);
        write!(
            f,
            "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}"
        )?;
        match self.nanos {
            0 => {}
            nanos if nanos % 1_000_000 == 0 => write!(f, ".{:03}", nanos / 1_000_000)?,
            nanos if nanos % 1000 == 0 => write!(f, ".{:06}", nanos / 1000)?,
            nanos => write!(f, ".{nanos:09}")?,
        }
        f.write_str("Z")
    }
}

impl fmt::Debug for Deadline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for Deadline {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() {
            to.collect_str(self)
        } else {
            (self.seconds, self.nanos).serialize(to)
        }
    }
}

impl<'de> Deserialize<'de> for Deadline {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() {
            return from.deserialize_any(EitherSpelling);
        }
        let (seconds, nanos) = Deserialize::deserialize(from)?;
        if i64::from(nanos) < SECOND {
            Ok(Self {
                nanos,
                ..Self::from_seconds(seconds)
            })
        } else {
            Err(de::Error::custom(Malformed::Deadline))
        }
    }
}

struct EitherSpelling;

impl<'de> Visitor<'de> for EitherSpelling {
    type Value = Deadline;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a date and time of RFC 3339, or a timestamp in seconds")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Deadline, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Deadline, A::Error> {
        #[derive(Deserialize)]
        struct Seconds {
            timestamp: i64,
        }
        let seconds = Seconds::deserialize(de::value::MapAccessDeserializer::new(map))?;
        Ok(Deadline::from_seconds(seconds.timestamp))
    }
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    #[test]
    fn text_and_timestamp_forms_are_equal() {
        let text: Deadline = serde_json::from_str("\"2024-11-19T16:53:39Z\"").unwrap();
        let seconds: Deadline = serde_json::from_str("{\"timestamp\":1732035219}").unwrap();
        assert_eq!(text, seconds);
        assert_eq!(
            serde_json::to_string(&seconds).unwrap(),
            "\"2024-11-19T16:53:39Z\""
        );
    }

    #[test]
    fn time_zones_fractions_and_leap_days_are_parsed() {
        for (text, nanos) in [
            ("1970-01-01T00:00:00Z", 0),
            ("+001970-01-01T01:30:00+0130", 0),
            ("1969-12-31T23:59:59.999999999Z", -1),
            ("2000-02-29t12:00:00.5+01:30", 951_820_200_500_000_000),
            ("2016-12-31 23:59:60-00:00", 1_483_228_800_000_000_000),
            ("2025-05-21T10:34:04.2543929999Z", 1_747_823_644_254_392_999),
        ] {
            assert_eq!(
                text.parse::<Deadline>().unwrap().to_nanos(),
                nanos,
                "{text}"
            );
        }
        for bad in [
            "",
            "2025",
            "10000-01-01T00:00:00Z",
            "+262143-01-01T00:00:00Z",
            "2025-02-29T00:00:00Z",
            "2025-13-01T00:00:00Z",
            "2025-00-01T00:00:00Z",
            "2025-01-01T24:00:00Z",
            "2025-01-01T00:00:00",
            "2025-01-01T00:00:00.Z",
            "2025-01-01T00:00:00+1:00",
            "2025-01-01T00:00:00Zx",
            "+025-01-01T00:00:00Z",
            "2025-01-01T00:00:0éZ",
        ] {
            assert_eq!(bad.parse::<Deadline>(), Err(Malformed::Deadline), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn deadlines_round_trip_through_text(seconds: i64, nanos in 0..1_000_000_000_u32) {
            let deadline = Deadline { nanos, ..Deadline::from_seconds(seconds) };
            prop_assert_eq!(deadline.to_string().parse(), Ok(deadline));
        }
    }
}
