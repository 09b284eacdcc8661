//! Unsigned LEB128 varints: seven bits per byte, least significant first.

use bytes::{BufMut, BytesMut};

/// Why a varint could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// The input ends inside the varint.
    Truncated,
    /// The varint is too long or too large for the requested width.
    Overflow,
}

/// Returns the encoded length of `value`.
#[inline]
pub const fn len(value: u64) -> usize {
    (64 - (value | 1).leading_zeros() as usize).div_ceil(7)
}

/// Writes `value` to the start of `out` and returns its length. Panics if `out` is too short.
#[inline]
pub const fn encode(mut value: u64, out: &mut [u8]) -> usize {
    let mut at = 0;
    while value >= 0x80 {
        out[at] = value as u8 | 0x80;
        value >>= 7;
        at += 1;
    }
    out[at] = value as u8;
    at + 1
}

/// Appends `value` to `out`.
#[inline]
pub fn put(out: &mut BytesMut, value: u64) {
    put_wide(out, value.into());
}

/// Appends a 128-bit `value` to `out`.
#[inline]
pub fn put_wide(out: &mut BytesMut, mut value: u128) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Decodes an unsigned integer from the start of `bytes`, and returns it with its encoded length.
#[inline]
pub fn decode<T>(bytes: &[u8]) -> Result<(T, usize), Error>
where
    T: From<u8> + core::ops::Shl<usize, Output = T> + core::ops::BitOrAssign,
{
    let mut value = T::from(0);
    for (at, byte) in bytes.iter().enumerate() {
        let bits_left = 8 * size_of::<T>() - 7 * at;
        // The last possible byte must have no excess bits and no continuation bit.
        if bits_left <= 7 && byte >> bits_left != 0 {
            return Err(Error::Overflow);
        }
        value |= T::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return Ok((value, at + 1));
        }
    }
    Err(Error::Truncated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_width_matches_postcard_and_rejects_larger_values() {
        for value in (0..128).flat_map(|shift| [1 << shift, u128::MAX >> shift]) {
            let mut bytes = BytesMut::new();
            put_wide(&mut bytes, value);
            assert_eq!(bytes, postcard::to_stdvec(&value).unwrap());
            let len = bytes.len();
            assert_eq!(decode(&bytes), Ok((value, len)));
            assert_eq!(decode::<u128>(&bytes[..len - 1]), Err(Error::Truncated));
            assert_eq!(
                decode(&bytes).ok(),
                u64::try_from(value).ok().zip(Some(len))
            );
            assert_eq!(
                decode(&bytes).ok(),
                u32::try_from(value).ok().zip(Some(len))
            );
        }
    }
}
