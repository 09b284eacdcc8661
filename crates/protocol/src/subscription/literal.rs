//! Constants in selections, and how the values of an item compare with them.
//!
//! Values are compared only with values of the same kind. The kinds are null, booleans, numbers,
//! and text or bytes. Numbers of any type are compared by value, integers with floats exactly. An
//! `f32` is compared in single precision, so that `3.1` selects the `f32` that is printed as 3.1.
//! NaN is neither equal to, less than nor greater than anything.

use {
    bytes::Bytes,
    core::cmp::Ordering,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
};

/// A constant to compare fields with. Create it with `From`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Literal(pub(super) Repr);

/// The value of a literal. Part of the wire format: add new variants only at the end.
///
/// The derived `Ord` only sorts a filter's conditions. [`Scalar::position`] compares by value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) enum Repr {
    Null,
    Bool(bool),
    Int(i128),
    /// An integer above `i128::MAX`.
    Big(u128),
    /// An `f64`, stored as bits so that `Eq`, `Ord` and `Hash` can be derived.
    Float(u64),
    Text(String),
    Bytes(Vec<u8>),
}

/// A value found in an item.
#[derive(Clone, Copy, Debug)]
pub(super) enum Scalar<'v> {
    Null,
    Bool(bool),
    Int(i128),
    Big(u128),
    Single(f32),
    Float(f64),
    Blob(&'v [u8]),
    /// A struct, map or sequence. It equals no literal and is not null.
    Compound,
}

impl<'v> Scalar<'v> {
    pub(super) fn unsigned(value: u128) -> Self {
        i128::try_from(value).map_or(Self::Big(value), Self::Int)
    }

    const fn kind(self) -> Option<u8> {
        match self {
            Self::Null => Some(0),
            Self::Bool(_) => Some(1),
            Self::Int(_) | Self::Big(_) | Self::Single(_) | Self::Float(_) => Some(2),
            Self::Blob(_) => Some(3),
            Self::Compound => None,
        }
    }

    /// Compares the value with `literal`. Returns `None` if they are of different kinds.
    pub(super) fn compare(self, literal: &'v Literal) -> Option<Ordering> {
        let literal = literal.scalar();
        (self.kind() == literal.kind()).then(|| self.by_value(literal))?
    }

    /// Compares the value with `literal` in a total order over all kinds. Returns `None` if one of
    /// them has no place in that order (NaN, a struct, map or sequence).
    pub(super) fn position(self, literal: &'v Literal) -> Option<Ordering> {
        let literal = literal.scalar();
        match self.kind()?.cmp(&literal.kind()?) {
            Ordering::Equal => self.by_value(literal),
            other => Some(other),
        }
    }

    /// Compares two values of the same kind.
    fn by_value(self, other: Self) -> Option<Ordering> {
        Some(match (self, other) {
            (Self::Null, Self::Null) => Ordering::Equal,
            (Self::Bool(a), Self::Bool(b)) => a.cmp(&b),
            (Self::Blob(a), Self::Blob(b)) => a.cmp(b),
            (Self::Single(a), b) => return a.partial_cmp(&b.to_single()?),
            (a, Self::Single(b)) => return a.to_single()?.partial_cmp(&b),
            (Self::Int(a), Self::Int(b)) => a.cmp(&b),
            (Self::Big(a), Self::Big(b)) => a.cmp(&b),
            (Self::Int(_), Self::Big(_)) => Ordering::Less,
            (Self::Big(_), Self::Int(_)) => Ordering::Greater,
            (Self::Float(a), Self::Float(b)) => return a.partial_cmp(&b),
            (Self::Int(a), Self::Float(b)) => return int_and_float(a, b),
            (Self::Float(a), Self::Int(b)) => return int_and_float(b, a).map(Ordering::reverse),
            (Self::Big(a), Self::Float(b)) => return big_and_float(a, b),
            (Self::Float(a), Self::Big(b)) => return big_and_float(b, a).map(Ordering::reverse),
            _ => return None,
        })
    }

    /// Converts a number to `f32`. Returns `None` for other kinds of values.
    fn to_single(self) -> Option<f32> {
        match self {
            Self::Int(value) => Some(value as f32),
            Self::Big(value) => Some(value as f32),
            Self::Single(value) => Some(value),
            Self::Float(value) => Some(value as f32),
            Self::Null | Self::Bool(_) | Self::Blob(_) | Self::Compound => None,
        }
    }
}

const TWO_POW_127: f64 = 170_141_183_460_469_231_731_687_303_715_884_105_728.0;
const TWO_POW_128: f64 = 2.0 * TWO_POW_127;

/// Compares an integer with a float exactly, without rounding the integer.
fn int_and_float(int: i128, float: f64) -> Option<Ordering> {
    if float.is_nan() {
        None
    } else if float >= TWO_POW_127 {
        Some(Ordering::Less)
    } else if float < -TWO_POW_127 {
        Some(Ordering::Greater)
    } else {
        let whole = float.trunc();
        Some(int.cmp(&(whole as i128)).then(whole.partial_cmp(&float)?))
    }
}

/// Compares an integer above `i128::MAX` with a float. Floats of that size are whole numbers.
fn big_and_float(big: u128, float: f64) -> Option<Ordering> {
    if float.is_nan() {
        None
    } else if float >= TWO_POW_128 {
        Some(Ordering::Less)
    } else if float < TWO_POW_127 {
        Some(Ordering::Greater)
    } else {
        Some(big.cmp(&(float as u128)))
    }
}

impl Literal {
    /// Equals fields that are missing or null (`None`, unit).
    pub const NULL: Self = Self(Repr::Null);

    pub(super) fn scalar(&self) -> Scalar<'_> {
        match &self.0 {
            Repr::Null => Scalar::Null,
            Repr::Bool(value) => Scalar::Bool(*value),
            Repr::Int(value) => Scalar::Int(*value),
            Repr::Big(value) => Scalar::Big(*value),
            Repr::Float(bits) => Scalar::Float(f64::from_bits(*bits)),
            Repr::Text(text) => Scalar::Blob(text.as_bytes()),
            Repr::Bytes(bytes) => Scalar::Blob(bytes),
        }
    }

    /// Whether the literal is in its normal form, which is unique for each value.
    pub(super) fn is_canonical(&self) -> bool {
        match self.0 {
            Repr::Big(value) => i128::try_from(value).is_err(),
            _ => true,
        }
    }
}

impl From<u128> for Literal {
    fn from(value: u128) -> Self {
        Self(i128::try_from(value).map_or(Repr::Big(value), Repr::Int))
    }
}

macro_rules! from_integers {
    ($($int:ty)*) => {$(
        impl From<$int> for Literal {
            fn from(value: $int) -> Self {
                Self(Repr::Int(i128::from(value)))
            }
        }
    )*};
}
from_integers!(i8 i16 i32 i64 i128 u8 u16 u32 u64);

impl From<usize> for Literal {
    fn from(value: usize) -> Self {
        Self::from(value as u64)
    }
}

impl From<isize> for Literal {
    fn from(value: isize) -> Self {
        Self::from(value as i64)
    }
}

impl From<bool> for Literal {
    fn from(value: bool) -> Self {
        Self(Repr::Bool(value))
    }
}

impl From<f64> for Literal {
    fn from(value: f64) -> Self {
        Self(Repr::Float(value.to_bits()))
    }
}

impl From<f32> for Literal {
    fn from(value: f32) -> Self {
        Self::from(f64::from(value))
    }
}

impl From<char> for Literal {
    fn from(value: char) -> Self {
        Self(Repr::Text(value.to_string()))
    }
}

impl From<&str> for Literal {
    fn from(value: &str) -> Self {
        Self(Repr::Text(value.to_owned()))
    }
}

impl From<String> for Literal {
    fn from(value: String) -> Self {
        Self(Repr::Text(value))
    }
}

impl From<&[u8]> for Literal {
    fn from(value: &[u8]) -> Self {
        Self(Repr::Bytes(value.to_vec()))
    }
}

impl From<Vec<u8>> for Literal {
    fn from(value: Vec<u8>) -> Self {
        Self(Repr::Bytes(value))
    }
}

impl From<Bytes> for Literal {
    fn from(value: Bytes) -> Self {
        Self(Repr::Bytes(value.into()))
    }
}

impl From<Digest> for Literal {
    /// The digest as hexadecimal text, which is how it appears in a field of an item.
    fn from(value: Digest) -> Self {
        Self(Repr::Text(value.to_string()))
    }
}

impl<T: Into<Self>> From<Option<T>> for Literal {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::NULL, Into::into)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_compare_by_value_whatever_their_type() {
        let cases = [
            (Scalar::Int(3), Literal::from(3.0), Some(Ordering::Equal)),
            (Scalar::Int(3), Literal::from(3.5), Some(Ordering::Less)),
            (
                Scalar::Int(-3),
                Literal::from(-3.5),
                Some(Ordering::Greater),
            ),
            (
                Scalar::Float(2.5),
                Literal::from(2u8),
                Some(Ordering::Greater),
            ),
            (Scalar::Float(f64::NAN), Literal::from(2), None),
            (Scalar::Float(2.0), Literal::from(f64::NAN), None),
            (
                Scalar::Int(i128::MAX),
                Literal::from(f64::INFINITY),
                Some(Ordering::Less),
            ),
            (
                Scalar::Int(i128::MIN),
                Literal::from(-TWO_POW_127),
                Some(Ordering::Equal),
            ),
            (
                Scalar::unsigned(u128::MAX),
                Literal::from(TWO_POW_128),
                Some(Ordering::Less),
            ),
            (
                Scalar::unsigned(1 << 127),
                Literal::from(TWO_POW_127),
                Some(Ordering::Equal),
            ),
            (
                Scalar::unsigned(u128::MAX),
                Literal::from(i128::MAX),
                Some(Ordering::Greater),
            ),
            (
                Scalar::Single(3.1),
                Literal::from(3.1),
                Some(Ordering::Equal),
            ),
            (Scalar::Bool(true), Literal::from(1), None),
            (
                Scalar::Blob(b"a"),
                Literal::from("a"),
                Some(Ordering::Equal),
            ),
            (
                Scalar::Blob(b"a"),
                Literal::from(&b"b"[..]),
                Some(Ordering::Less),
            ),
            (
                Scalar::Null,
                Literal::from(None::<u8>),
                Some(Ordering::Equal),
            ),
            (Scalar::Compound, Literal::NULL, None),
        ];
        for (scalar, literal, expected) in cases {
            assert_eq!(
                scalar.compare(&literal),
                expected,
                "{scalar:?} to {literal:?}"
            );
        }
        // An f64 cannot represent 2^53 + 1, so a float comparison would find these equal.
        let odd = Scalar::Int((1 << 53) + 1);
        assert_eq!(
            odd.compare(&Literal::from(9_007_199_254_740_992.0)),
            Some(Ordering::Greater)
        );
    }
}
