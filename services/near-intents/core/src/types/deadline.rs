//! [`Deadline`]: the expiry time of a message or nonce.

use {
    super::Malformed,
    crate::text::debug_as_text,
    chrono::{DateTime, Datelike, SecondsFormat},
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

impl Deadline {
    /// The latest time that RFC 3339 can express. Later values are clamped to it.
    const MAX_SECONDS: i64 = 253_402_300_799;
    /// The earliest time that RFC 3339 can express.
    const MIN_SECONDS: i64 = -62_167_219_200;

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

    /// Rewrites the contract's two extensions to RFC 3339, because chrono's lenient parser accepts
    /// further spellings, and replicas must agree on which commands are valid.
    fn parse(text: &str) -> Option<Self> {
        // chrono would accept U+2212 as a minus sign.
        let (year, rest) = text.split_once('-').filter(|_| text.is_ascii())?;
        let year = match year.as_bytes() {
            [b'0'..=b'9', _, _, _] | [b'+', _, _, _, _, ..] => year.parse().ok()?,
            _ => return None,
        };
        // A leap year has every date. `with_year` refuses those that the real year lacks.
        let mut strict = format!("2000-{rest}");
        if let [.., b'+' | b'-', _, _, _, _] = rest.as_bytes() {
            strict.insert(strict.len() - 2, ':');
        }
        let time = DateTime::parse_from_rfc3339(&strict).ok()?;
        let local = time.naive_local().with_year(year)?.and_utc();
        let seconds = local.timestamp() - i64::from(time.offset().local_minus_utc());
        // chrono counts a leap second among the nanoseconds.
        let nanos = i64::from(local.timestamp_subsec_nanos());
        Some(Self {
            nanos: (nanos % SECOND) as u32,
            ..Self::from_seconds(seconds + nanos / SECOND)
        })
    }
}

impl FromStr for Deadline {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        Self::parse(text).ok_or(Malformed::Deadline)
    }
}

impl fmt::Display for Deadline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = DateTime::from_timestamp(self.seconds, self.nanos);
        let time = time.expect("deadlines are within the years 0 to 9999");
        f.write_str(&time.to_rfc3339_opts(SecondsFormat::AutoSi, true))
    }
}

debug_as_text!(Deadline);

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
            "2025-1-1T00:00:00Z",
            "2025-01-01T00:00:00 UTC",
            "2025-01-01T00:00:00\u{2212}01:00",
        ] {
            assert_eq!(bad.parse::<Deadline>(), Err(Malformed::Deadline), "{bad}");
        }
    }

    #[test]
    fn text_is_clamped_and_has_as_few_groups_of_digits_as_it_needs() {
        for (text, written) in [
            ("0000-01-01T00:00:00.1+00:01", "0000-01-01T00:00:00.100Z"),
            (
                "+10000-01-01T00:00:00.0001+0100",
                "9999-12-31T23:00:00.000100Z",
            ),
            ("+262142-12-31T23:59:60-23:59", "9999-12-31T23:59:59Z"),
        ] {
            assert_eq!(text.parse::<Deadline>().unwrap().to_string(), written);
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
