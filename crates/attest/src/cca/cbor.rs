//! Reads and writes the part of CBOR (RFC 8949) that tokens use: definite lengths, no floating-point numbers.

use {crate::Refusal, std::collections::BTreeSet};

/// Maximum nesting depth, with a margin above the three levels that tokens need.
const MAX_DEPTH: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    Integer(i64),
    Bytes(&'a [u8]),
    Text(&'a str),
    Array(Vec<Self>),
    Map(Vec<(Self, Self)>),
    Tagged(u64, Box<Self>),
}

fn malformed() -> Refusal {
    Refusal::Malformed("the token is truncated, or its CBOR is invalid or unsupported".into())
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
            let entries: Vec<_> = entries.collect::<Option<_>>()?;
            // Parsers disagree on the value of a duplicate key.
            let mut seen = BTreeSet::new();
            let mut keys = entries.iter().filter_map(|(key, _)| key.integer());
            keys.all(|key| seen.insert(key))
                .then_some(Value::Map(entries))?
        }
        6 => Value::Tagged(number, Box::new(read_value(rest, depth)?)),
        _ => return None,
    })
}

/// Returns the shortest head for an item.
fn head(kind: u8, number: u64) -> Vec<u8> {
    let (size, extra) = match number {
        0..24 => (number as u8, 0),
        24..0x100 => (24, 1),
        0x100..0x1_0000 => (25, 2),
        0x1_0000..0x1_0000_0000 => (26, 4),
        _ => (27, 8),
    };
    [&[kind << 5 | size], &number.to_be_bytes()[8 - extra..]].concat()
}

impl<'a> Value<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (kind, number, content) = match self {
            Self::Integer(number @ 0..) => (0, *number as u64, Vec::new()),
            Self::Integer(number) => (1, !*number as u64, Vec::new()),
            Self::Bytes(bytes) => (2, bytes.len() as u64, bytes.to_vec()),
            Self::Text(text) => (3, text.len() as u64, text.as_bytes().to_vec()),
            Self::Array(all) => (
                4,
                all.len() as u64,
                all.iter().flat_map(Self::encode).collect(),
            ),
            Self::Map(all) => {
                let items = all.iter().flat_map(|(key, value)| [key, value]);
                (5, all.len() as u64, items.flat_map(Self::encode).collect())
            }
            Self::Tagged(tag, value) => (6, *tag, value.encode()),
        };
        [head(kind, number), content].concat()
    }

    pub(super) fn array(&self) -> Option<&[Self]> {
        match self {
            Self::Array(all) => Some(all),
            _ => None,
        }
    }

    /// Looks up an integer key in a map.
    pub(super) fn get(&self, key: i64) -> Option<&Self> {
        let Self::Map(entries) = self else {
            return None;
        };
        let is_it = |entry: &&(Self, Self)| entry.0 == Self::Integer(key);
        entries.iter().find(is_it).map(|(_, value)| value)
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
