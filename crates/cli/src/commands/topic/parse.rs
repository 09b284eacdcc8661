//! Parses positions, sizes and ages.

use {
    crate::args::{Span, parse_instant, parse_span, parse_time},
    bytesize::ByteSize,
    core::time::Duration,
    mosaik::topics::Start,
    std::time::SystemTime,
};

pub(crate) fn start(text: &str) -> Result<Start, &'static str> {
    let given = text.trim();
    let text = given.to_ascii_lowercase();
    let ago = || {
        // The unit keeps its case, so that `M` gets its warning.
        let age = Some(given[..text.trim_end_matches("ago").len()].trim())
            .filter(|it| it.ends_with(char::is_alphabetic))?;
        SystemTime::now().checked_sub(parse_time(age).ok()?)
    };
    match (text.as_str(), text.replace([',', '_'], "").parse()) {
        ("first", _) => Ok(Start::First),
        ("now", _) => Ok(Start::Now),
        (_, Ok(offset)) => Ok(Start::Offset(offset)),
        _ => parse_instant(given).or_else(ago).map(Start::Time)
            .ok_or("expected first, now, an offset, an age such as 2h, or a time such as 2026-01-31T08:00:00Z"),
    }
}

pub(crate) fn moment(text: &str) -> Result<SystemTime, &'static str> {
    match start(text) {
        Ok(Start::Time(time)) => Ok(time),
        _ => Err(
            "expected an age such as 10m, or a time with its zone, such as 2026-01-31T14:02:00Z",
        ),
    }
}

pub(super) fn offset(text: &str) -> Result<u64, &'static str> {
    let digits = text.trim().replace('_', "");
    digits
        .parse()
        .map_err(|_| "expected an offset, such as 17; separate several with spaces")
}

/// Accepts `NAME=VALUE`, and HTTP's `NAME: VALUE`.
pub(super) fn header(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once(['=', ':']).ok_or("expected NAME=VALUE")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

pub(crate) fn size(text: &str) -> Result<u64, &'static str> {
    let size = text.trim().parse::<ByteSize>();
    size.map(|size| size.as_u64())
        .or(Err("expected a size such as 1048576, 500MB or 4GiB"))
}

pub(super) fn age(text: &str) -> Result<Span, &'static str> {
    match text.trim() {
        none if none.eq_ignore_ascii_case("none") => Ok(Span {
            time: Duration::MAX,
            is_ambiguous: false,
        }),
        // Taking days for seconds would remove every item.
        bare if bare.parse::<f64>().is_ok() => {
            Err("an age needs a unit, as in 7d or 90s, or must be `none`")
        }
        age => parse_span(age),
    }
}

#[test]
fn arguments_are_read_as_people_write_them() {
    let noon = Start::Time(SystemTime::UNIX_EPOCH + Duration::from_hours(12));
    assert_eq!(
        [" First\r", "1,000", "1970-01-01T13:00:00+01:00"].map(start),
        [Start::First, Start::Offset(1_000), noon].map(Ok)
    );
    assert!(
        matches!(start("2h ago"), Ok(Start::Time(time)) if time.elapsed().unwrap() >= Duration::from_hours(2))
    );
    assert!(
        ["", "-1", "1.5", "2026-01-31", "last"]
            .iter()
            .all(|it| start(it).is_err())
    );
    assert_eq!(
        ["2048", "1.5 kB", "4GiB", "1Mi", " 500mb\r", "2k"].map(size),
        [2_048, 1_500, 4 << 30, 1 << 20, 500_000_000, 2_000].map(Ok)
    );
    assert!(
        ["", "GB", "-1", "1,5GB", "1e3", "4 gigs"]
            .iter()
            .all(|it| size(it).is_err())
    );
    for text in ["a=b=c:d", " a : b=c:d\r"] {
        assert_eq!(header(text), Ok(("a".to_owned(), "b=c:d".to_owned())));
    }
    assert!(header("a").is_err() && offset("1,2").is_err() && offset(" 17\r") == Ok(17));
    assert!(
        age("7").is_err()
            && age("7d").is_ok()
            && age("None").map(|age| age.time) == Ok(Duration::MAX)
    );
}
