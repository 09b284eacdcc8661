//! Human-readable formatting of numbers, sizes and durations.

use {bytesize::ByteSize, core::time::Duration};

/// Formats a number with three significant digits and a unit prefix: `12.3`, `4.56 K`, `789 M`.
pub(crate) fn scaled(number: f64) -> String {
    let mut number = number;
    let mut prefix = "";
    for next in [" K", " M", " G", " T"] {
        if number < 999.5 {
            break;
        }
        number /= 1000.0;
        prefix = next;
    }
    // The thresholds allow for rounding: 9.996 is shown as 10.0.
    let decimals = match number {
        n if n.fract().abs() < f64::EPSILON && prefix.is_empty() => 0,
        n if n < 9.995 => 2,
        n if n < 99.95 => 1,
        _ => 0,
    };
    format!("{number:.decimals$}{prefix}")
}

/// Formats a size in bytes: `0 B`, `12.3 kB`.
pub(crate) fn bytes(number: f64) -> String {
    ByteSize(number.round() as u64).display().si().to_string()
}

/// Formats an integer with thousands separators: `1,234,567`.
pub(crate) fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number of things whose plural ends in `s`: `1 node`, `2 nodes`.
pub(crate) fn counted(number: usize, noun: &str) -> String {
    let ending = if number == 1 { "" } else { "s" };
    format!("{} {noun}{ending}", count(number as u64))
}

/// Joins `items`, or returns `-` if there are none.
pub(crate) fn list(items: impl IntoIterator<Item: ToString>, separator: &str) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() {
        return "-".to_owned();
    }
    items.join(separator)
}

/// Formats milliseconds like [`duration`]. A number that is not a valid duration gives `-`.
pub(crate) fn millis(number: f64) -> String {
    Duration::try_from_secs_f64(number / 1e3).map_or_else(|_| "-".to_owned(), duration)
}

/// Formats a duration in a suitable unit: `85 µs`, `1.24 ms`, `12.3 s`.
pub(crate) fn duration(time: Duration) -> String {
    let micros = time.as_secs_f64() * 1e6;
    let (number, unit) = match micros {
        m if m < 999.5 => (m, "µs"),
        m if m < 999_500.0 => (m / 1e3, "ms"),
        m => (m / 1e6, "s"),
    };
    let decimals = match number {
        n if n < 9.995 && unit != "µs" => 2,
        n if n < 99.95 && unit != "µs" => 1,
        _ => 0,
    };
    format!("{number:.decimals$} {unit}")
}

/// Formats a duration coarsely: `8 s`, `3 min`, `5 h`, `2 days`.
pub(crate) fn span(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_three_digits() {
        let cases = [
            (0.0, "0"),
            (7.0, "7"),
            (7.25, "7.25"),
            (12.34, "12.3"),
            (999.0, "999"),
            (999.7, "1.00 K"),
            (1234.0, "1.23 K"),
            (98_765.0, "98.8 K"),
            (9_996.0, "10.0 K"),
            (5e6, "5.00 M"),
            (2.5e12, "2.50 T"),
            (2.5e15, "2500 T"),
        ];
        for (number, expected) in cases {
            assert_eq!(scaled(number), expected, "{number}");
        }
        assert_eq!(bytes(3.0), "3 B");
        assert_eq!(bytes(1234.0), "1.2 kB");
        assert_eq!(bytes(f64::from(1 << 30)), "1.1 GB");
        for (number, expected) in [
            (0, "0"),
            (999, "999"),
            (1_000, "1,000"),
            (1_234_567, "1,234,567"),
        ] {
            assert_eq!(count(number), expected);
        }
        for (seconds, expected) in [
            (119, "119 s"),
            (120, "2 min"),
            (7_200, "2 h"),
            (180_000, "2 days"),
        ] {
            assert_eq!(span(Duration::from_secs(seconds)), expected);
        }
        for (micros, expected) in [
            (0, "0 µs"),
            (85, "85 µs"),
            (1_240, "1.24 ms"),
            (99_960, "100 ms"),
            (12_300_000, "12.3 s"),
        ] {
            assert_eq!(duration(Duration::from_micros(micros)), expected);
        }
    }
}
