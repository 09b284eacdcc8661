//! Encoding primitives: varints and length-prefixed slices, decoded without copying payloads.
//!
//! Reading never allocates more than the input justifies: every count is checked against its
//! named limit and against what the rest of the input could hold before anything is reserved.

use {
    crate::consensus::ids::{LogIndex, Member, PeerKey, Position, Term},
    bytes::{Buf, BufMut, Bytes, BytesMut},
    mosaik_primitives::varint,
};

pub(crate) use varint::{len as varint_len, put as put_varint};

/// Why bytes from a peer or a file were refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// The input ended in the middle of a value.
    #[error("unexpected end of input")]
    Truncated,
    /// This many bytes remain after the value.
    #[error("{0} bytes follow the value")]
    TrailingBytes(usize),
    /// The format version is not supported.
    #[error("format version {0} is not supported")]
    UnknownVersion(u8),
    /// An enum tag is unknown.
    #[error("unknown {what} tag {tag}")]
    UnknownTag {
        /// What was being read.
        what: &'static str,
        /// The tag found.
        tag: u8,
    },
    /// A count or a size exceeds its limit; nothing was reserved for it.
    #[error("{what}: {len} exceeds the limit of {max}")]
    TooLarge {
        /// What was being read.
        what: &'static str,
        /// The count or size declared in the input.
        len: u64,
        /// The limit.
        max: u64,
    },
    /// The input is well-formed but violates an invariant.
    #[error("{0}")]
    Invalid(&'static str),
}

/// Fails if `len` exceeds the limit `max`.
pub(crate) const fn check_limit(what: &'static str, len: u64, max: usize) -> Result<(), WireError> {
    let max = max as u64;
    if len > max {
        return Err(WireError::TooLarge { what, len, max });
    }
    Ok(())
}

pub(crate) fn put_bytes(buf: &mut BytesMut, bytes: &[u8]) {
    put_varint(buf, bytes.len() as u64);
    buf.extend_from_slice(bytes);
}

pub(crate) fn put_bool(buf: &mut BytesMut, value: bool) {
    buf.put_u8(u8::from(value));
}

pub(crate) fn put_member(buf: &mut BytesMut, member: &Member) {
    buf.extend_from_slice(&member.peer.0);
    buf.put_u64_le(member.incarnation);
}

pub(crate) fn put_members(buf: &mut BytesMut, members: &[Member]) {
    put_varint(buf, members.len() as u64);
    for member in members {
        put_member(buf, member);
    }
}

pub(crate) fn put_option_member(buf: &mut BytesMut, member: Option<&Member>) {
    put_bool(buf, member.is_some());
    if let Some(member) = member {
        put_member(buf, member);
    }
}

pub(crate) fn put_position(buf: &mut BytesMut, position: Position) {
    put_varint(buf, position.term.0);
    put_varint(buf, position.index.0);
}

/// A cursor over a buffer. The slices that it returns share the buffer's memory.
#[derive(Clone, Debug)]
pub(crate) struct Reader(Bytes);

impl Reader {
    pub(crate) const fn new(bytes: Bytes) -> Self {
        Self(bytes)
    }

    /// Starts after the first byte, which must be the format's `version`.
    pub(crate) fn versioned(bytes: Bytes, version: u8) -> Result<Self, WireError> {
        let mut reader = Self(bytes);
        match reader.u8()? {
            found if found == version => Ok(reader),
            found => Err(WireError::UnknownVersion(found)),
        }
    }

    pub(crate) fn remaining(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn into_rest(self) -> Bytes {
        self.0
    }

    /// Fails if any bytes are unread.
    pub(crate) fn finish(self) -> Result<(), WireError> {
        match self.0.len() {
            0 => Ok(()),
            rest => Err(WireError::TrailingBytes(rest)),
        }
    }

    pub(crate) fn u8(&mut self) -> Result<u8, WireError> {
        self.array().map(u8::from_le_bytes)
    }

    pub(crate) fn u64_le(&mut self) -> Result<u64, WireError> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    pub(crate) fn bool(&mut self) -> Result<bool, WireError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(WireError::UnknownTag { what: "bool", tag }),
        }
    }

    pub(crate) fn varint(&mut self) -> Result<u64, WireError> {
        let (value, len) = varint::decode(&self.0).map_err(|error| match error {
            varint::Error::Truncated => WireError::Truncated,
            varint::Error::Overflow => WireError::Invalid("varint exceeds 64 bits"),
        })?;
        self.0.advance(len);
        Ok(value)
    }

    /// Reads the number of items, each at least `min_bytes` long. Fails if it exceeds `max` or the
    /// items cannot fit into the remaining input.
    pub(crate) fn count(
        &mut self,
        what: &'static str,
        max: usize,
        min_bytes: usize,
    ) -> Result<usize, WireError> {
        let len = self.varint()?;
        check_limit(what, len, max)?;
        if len as usize * min_bytes > self.remaining() {
            return Err(WireError::Truncated);
        }
        Ok(len as usize)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        let array = *self.0.first_chunk::<N>().ok_or(WireError::Truncated)?;
        self.0.advance(N);
        Ok(array)
    }

    /// Reads a length-prefixed slice without copying it.
    pub(crate) fn bytes(&mut self, what: &'static str, max: usize) -> Result<Bytes, WireError> {
        let len = self.count(what, max, 1)?;
        Ok(self.0.split_to(len))
    }

    /// Skips a length-prefixed slice.
    pub(crate) fn skip_bytes(&mut self, what: &'static str, max: usize) -> Result<(), WireError> {
        let len = self.count(what, max, 1)?;
        self.0.advance(len);
        Ok(())
    }

    pub(crate) fn member(&mut self) -> Result<Member, WireError> {
        Ok(Member::new(PeerKey(self.array()?), self.u64_le()?))
    }

    pub(crate) fn option_member(&mut self) -> Result<Option<Member>, WireError> {
        if self.bool()? {
            self.member().map(Some)
        } else {
            Ok(None)
        }
    }

    pub(crate) fn members(
        &mut self,
        what: &'static str,
        max: usize,
    ) -> Result<Vec<Member>, WireError> {
        let count = self.count(what, max, 40)?;
        (0..count).map(|_| self.member()).collect()
    }

    pub(crate) fn position(&mut self) -> Result<Position, WireError> {
        Ok(Position::new(
            Term(self.varint()?),
            LogIndex(self.varint()?),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_round_trip_at_their_edges() {
        for shift in 0..64 {
            for value in [1u64 << shift, (1u64 << shift) - 1, u64::MAX >> shift] {
                let mut buf = BytesMut::new();
                put_varint(&mut buf, value);
                assert_eq!(buf.len(), varint_len(value));
                let mut reader = Reader::new(buf.freeze());
                assert_eq!(reader.varint(), Ok(value));
                assert_eq!(reader.finish(), Ok(()));
            }
        }
        let overlong = Bytes::from_static(&[0xff; 11]);
        assert!(matches!(
            Reader::new(overlong).varint(),
            Err(WireError::Invalid(_))
        ));
        assert_eq!(
            Reader::new(Bytes::from_static(&[0x80])).varint(),
            Err(WireError::Truncated)
        );
    }

    #[test]
    fn a_count_larger_than_the_input_reserves_nothing() {
        let mut buf = BytesMut::new();
        put_varint(&mut buf, 1_000);
        let mut reader = Reader::new(buf.freeze());
        assert_eq!(reader.members("members", 1_024), Err(WireError::Truncated));
    }
}
