//! Reads the part of CBOR (RFC 8949) that tokens use: definite lengths, no floating-point numbers.

use crate::Refusal;

/// Maximum nesting depth, with a margin above the three levels that tokens need.
const MAX_DEPTH: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value<'a> {
    Integer(i64),
    Bytes(&'a [u8]),
    Text(&'a str),
    Array(Vec<Self>),
    Map(Vec<(Self, Self)>),
    Tagged(u64, Box<Self>),
}

fn malformed() -> Refusal {
    Refusal::Malformed("invalid or unsupported CBOR in the token".into())
}

/// Decodes exactly one value, rejecting trailing bytes.
pub(super) fn read(bytes: &[u8]) -> Result<Value<'_>, Refusal> {
    let mut rest = bytes;
    let value = read_value(&mut rest, MAX_DEPTH).ok_or_else(malformed)?;
    rest.is_empty().then_some(value).ok_or_else(malformed)
}

/// Reads the major type of an item and its argument (a value, length or tag).
fn read_head(rest: &mut &[u8]) -> Option<(u8, u64)> {
    let (first, after) = rest.split_first()?;
    let extra = match first & 0x1f {
        number @ 0..24 => {
            *rest = after;
            return Some((first >> 5, number.into()));
        }
        size @ 24..28 => 1 << (size - 24),
        _ => return None,
    };
    let (number, after) = after.split_at_checked(extra)?;
    *rest = after;
    let number = number
        .iter()
        .fold(0, |sum, byte| sum << 8 | u64::from(*byte));
    Some((first >> 5, number))
}

fn read_value<'a>(rest: &mut &'a [u8], depth: usize) -> Option<Value<'a>> {
    let depth = depth.checked_sub(1)?;
    let (kind, number) = read_head(rest)?;
    let piece = |rest: &mut &'a [u8]| {
        let (piece, after) = rest.split_at_checked(usize::try_from(number).ok()?)?;
        *rest = after;
        Some(piece)
    };
    // A huge declared length cannot exhaust memory: arrays and maps grow one element at a
    // time, and each element consumes at least one input byte.
    Some(match kind {
        0 => Value::Integer(i64::try_from(number).ok()?),
        1 => Value::Integer(-1 - i64::try_from(number).ok()?),
        2 => Value::Bytes(piece(rest)?),
        3 => Value::Text(core::str::from_utf8(piece(rest)?).ok()?),
        4 => {
            let elements = (0..number).map(|_| read_value(rest, depth));
            Value::Array(elements.collect::<Option<_>>()?)
        }
        5 => {
            let entries =
                (0..number).map(|_| Some((read_value(rest, depth)?, read_value(rest, depth)?)));
            Value::Map(entries.collect::<Option<_>>()?)
        }
        6 => Value::Tagged(number, Box::new(read_value(rest, depth)?)),
        _ => return None,
    })
}

impl<'a> Value<'a> {
    /// Looks up an integer key in a map. Returns `None` for a duplicate key, because parsers may
    /// disagree on its value.
    pub(super) fn get(&self, key: i64) -> Option<&Self> {
        let Self::Map(entries) = self else {
            return None;
        };
        let is_it = |entry: &&(Self, Self)| entry.0 == Self::Integer(key);
        let mut found = entries.iter().filter(is_it);
        let (_, value) = found.next()?;
        found.next().is_none().then_some(value)
    }

    pub(super) fn bytes(&self) -> Option<&'a [u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    pub(super) fn text(&self) -> Option<&'a str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    pub(super) fn integer(&self) -> Option<i64> {
        match self {
            Self::Integer(number) => Some(*number),
            _ => None,
        }
    }
}
