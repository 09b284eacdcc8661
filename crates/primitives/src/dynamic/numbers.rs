//! Finds the numbers in JSON that parsing would change.
//!
//! A field of the type `f32` or `f64` asks for rounding. A place that takes any value does not, so a
//! number that would lose digits there is refused.

use {super::Value, core::ops::Range};

/// Stands for a number that parsing would change. It is a NaN, which JSON cannot express, and only a float type takes it.
const ROUNDED: u64 = 0x7ff8_6d6f_7361_696b;

pub(super) const fn rounded_number() -> Value {
    Value::F64(f64::from_bits(ROUNDED))
}

pub(super) const fn is_rounded(value: &Value) -> bool {
    matches!(value, Value::F64(float) if float.to_bits() == ROUNDED)
}

/// Checks a value that becomes a `serde_json::Value`.
pub fn check_value_64(value: &Value) -> Result<(), String> {
    let wide = value.find(&|part| match part {
        Value::Unsigned(integer) => *integer > u64::MAX.into(),
        Value::Signed(integer) => !(i64::MIN.into()..=u64::MAX.into()).contains(integer),
        _ => false,
    });
    refuse(wide.map(Value::to_json).as_deref())
}

/// Checks valid JSON that becomes a `serde_json::Value`, whose integers have 64 bits.
pub fn check_64(json: &str) -> Result<(), String> {
    let is_kept = |word: &str| word.parse::<u64>().is_ok() || word.parse::<i64>().is_ok();
    refuse(
        numbers(json)
            .map(|at| &json[at])
            .find(|word| loses_digits(word, is_kept)),
    )
}

/// Checks valid JSON that becomes a [`Value`] of a type. `fits` checks a value against that type.
pub fn check(json: &str, fits: impl Fn(&Value) -> bool) -> Result<(), String> {
    let is_kept = |word: &str| word.parse::<u128>().is_ok() || word.parse::<i128>().is_ok();
    let words = numbers(json).map(|at| &json[at]).enumerate();
    let rounded: Vec<_> = words
        .filter(|(_, word)| loses_digits(word, is_kept))
        .collect();
    // Whether the type takes all of those numbers up to the one with this ordinal.
    let takes = |&(last, _): &(usize, &str)| {
        let is_marked =
            |nth| nth <= last && rounded.binary_search_by_key(&nth, |(nth, _)| *nth).is_ok();
        Value::from_json_marking(json, &is_marked).is_ok_and(|probe| fits(&probe))
    };
    // A value that does not fit anyway has a better message.
    if rounded.last().is_none_or(takes) || !Value::from_json(json).is_ok_and(|value| fits(&value)) {
        return Ok(());
    }
    refuse(
        rounded
            .get(rounded.partition_point(takes))
            .map(|(_, word)| *word),
    )
}

/// Checks valid JSON that becomes a [`Value`] without a type.
pub fn check_untyped(json: &str) -> Result<(), String> {
    check(json, |probe| probe.find(&is_rounded).is_none())
}

/// Returns the first number in valid JSON that `print` writes in another way, such as `1.10`.
pub fn respelled(json: &str, print: impl Fn(&Value) -> String) -> Option<&str> {
    let mut words = numbers(json).map(|at| &json[at]);
    words.find(|word| Value::from_json(word).is_ok_and(|number| print(&number) != *word))
}

fn refuse(number: Option<&str>) -> Result<(), String> {
    number.map_or(Ok(()), |number| {
        Err(format!(
            "{number:.100}: the number has too many digits to be kept exactly; round it, or put it in \
             quotes to keep it as text"
        ))
    })
}

fn loses_digits(word: &str, is_kept: fn(&str) -> bool) -> bool {
    /// An `f64` keeps this many decimal digits.
    const SAFE_DIGITS: usize = 15;
    if word.contains(['e', 'E']) || word.len() > SAFE_DIGITS && word.contains('.') {
        return !spells_f64(word);
    }
    word.len() > SAFE_DIGITS && !is_kept(word)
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
    use {super::*, crate::shape::Shape};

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
        let shape: Shape = "{ a: [f64], b: anything }".parse().unwrap();
        let accepts = |b: &str| {
            let floats = ["3.14159265358979323846"; 100].join(",");
            let json = format!(r#"{{"a": [{floats}], "b": {b}}}"#);
            check(&json, |value| shape.fit(value).is_ok()).is_ok()
        };
        assert!(accepts(&u128::MAX.to_string()));
        assert!(!accepts(&format!("[{}0]", u128::MAX)));
        assert!(!accepts("3.14159265358979323846"));
    }
}
