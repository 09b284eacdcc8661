//! Finds the numbers in JSON that parsing would change.
//!
//! A field of the type `f32` or `f64` asks for rounding. A place that takes any value does not, so a
//! number that would lose digits there is refused.

use {core::ops::Range, mosaik::dynamic::Value};

/// Limits how often a value with many long floats is parsed again.
const MAX_PROBES: usize = 64;

/// Checks valid JSON that becomes a `serde_json::Value`, whose integers have 64 bits.
pub(crate) fn check_64(json: &str) -> Result<(), String> {
    let is_kept = |word: &str| word.parse::<u64>().is_ok() || word.parse::<i64>().is_ok();
    refuse(json, rounded(json, is_kept).next())
}

/// Checks valid JSON that becomes a [`Value`] of a type. `fits` checks a value against that type.
pub(crate) fn check(json: &str, fits: impl Fn(&Value) -> bool) -> Result<(), String> {
    let is_kept = |word: &str| word.parse::<u128>().is_ok() || word.parse::<i128>().is_ok();
    let takes_anything = |at: &Range<usize>| {
        let probe = [&json[..at.start], "true", &json[at.end..]].concat();
        Value::from_json(&probe).is_ok_and(|probe| fits(&probe))
    };
    refuse(
        json,
        rounded(json, is_kept).take(MAX_PROBES).find(takes_anything),
    )
}

fn refuse(json: &str, number: Option<Range<usize>>) -> Result<(), String> {
    number.map_or(Ok(()), |at| {
        Err(format!(
            "{:.100}: the number has too many digits to be kept exactly; round it, or put it in \
             quotes to keep it as text",
            &json[at]
        ))
    })
}

/// Returns the positions of the floats that lose digits, and of the integers that are not kept.
fn rounded(json: &str, is_kept: fn(&str) -> bool) -> impl Iterator<Item = Range<usize>> {
    numbers(json).filter(move |at| match &json[at.clone()] {
        float if float.contains(['.', 'e', 'E']) => !spells_f64(float),
        integer => !is_kept(integer),
    })
}

fn numbers(json: &str) -> impl Iterator<Item = Range<usize>> {
    let (mut next, mut is_in_string) = (0, false);
    core::iter::from_fn(move || {
        loop {
            let start = next;
            next += 1;
            match json.as_bytes().get(start)? {
                b'"' => is_in_string = !is_in_string,
                b'\\' => next += 1,
                b'-' | b'0'..=b'9' if !is_in_string => {
                    let is_part = |byte: &u8| b"0123456789+-.eE".contains(byte);
                    next += json[next..].bytes().take_while(is_part).count();
                    return Some(start..next);
                }
                _ => {}
            }
        }
    })
}

/// Returns whether `word` is how some `f64` prints, in its shortest form or with a fixed precision.
/// C's `%.17g` prints 0.1 as 0.10000000000000001, which loses nothing.
fn spells_f64(word: &str) -> bool {
    /// No `f64` has more significant digits.
    const MAX_DIGITS: usize = 767;
    let digits = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        mantissa
            .replace(['-', '.'], "")
            .trim_matches('0')
            .to_owned()
    };
    let given = digits(word);
    let precision = given.len().clamp(1, MAX_DIGITS) - 1;
    word.parse::<f64>().is_ok_and(|float| {
        digits(&format!("{float:e}")) == given || digits(&format!("{float:.precision$e}")) == given
    })
}

#[cfg(test)]
mod tests {
    use {super::*, mosaik::dynamic::Shape};

    #[test]
    fn only_numbers_that_lose_digits_are_refused() {
        let kept = r#"[18446744073709551615, -9223372036854775808, -0, 0.0, 1.50, 1E+22, 5e-324,
            0.10000000000000001, 0.30000000000000004, "é\"25000000000000000001", true]"#;
        assert_eq!(check_64(kept), Ok(()));
        for number in [
            "18446744073709551616",
            "-9223372036854775809",
            "1.000000000000000001",
            "9007199254740993.0",
            "1e-400",
        ] {
            let refusal = check_64(&format!(r#"{{"a\\": [1, {number}]}}"#)).unwrap_err();
            assert!(refusal.starts_with(number), "{refusal}");
        }
    }

    #[test]
    fn a_float_field_rounds_and_a_field_for_anything_does_not() {
        let shape: Shape = "{ a: f64, b: anything }".parse().unwrap();
        let accepts = |b: &str| {
            let json = format!(r#"{{"a": 3.14159265358979323846, "b": {b}}}"#);
            check(&json, |value| shape.fit(value).is_ok()).is_ok()
        };
        assert!(accepts(&u128::MAX.to_string()));
        assert!(!accepts(&format!("[{}0]", u128::MAX)));
        assert!(!accepts("3.14159265358979323846"));
    }
}
