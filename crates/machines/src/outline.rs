//! Checks compact encodings against a shape without decoding them.
//!
//! That is several times faster than decoding by the shape. The check is stricter than every
//! decoder, so a value that fails it may still be valid.

use mosaik_primitives::{
    datum::has_names,
    shape::{Id, Node, Number, Shape},
    varint,
};

/// Both limits are well below those of the decoders.
const MAX_DEPTH: u32 = 32;
const VALUES_PER_BYTE: usize = 16;

/// Returns whether equal values of the shape have equal compact encodings. A sequence may be a set
/// in any order, and processors differ in their NaNs.
pub(crate) fn is_canonical(shape: &Shape) -> bool {
    shape.nodes().iter().all(|node| match node {
        Node::Number(number) => !matches!(number, Number::F32 | Number::F64),
        Node::Unit
        | Node::Bool
        | Node::Char
        | Node::Text
        | Node::Bytes
        | Node::Option(_)
        | Node::Array(..)
        | Node::Tuple(_)
        | Node::Struct(_)
        | Node::Enum(_) => true,
        _ => false,
    })
}

/// Returns whether `bytes` are one compact value of the shape, with little nesting and few empty
/// parts. The ranges of integers are left to the decoder.
pub(crate) fn is_plain(shape: &Shape, bytes: &[u8]) -> bool {
    let mut walk = Walk {
        nodes: shape.nodes(),
        rest: bytes,
        values_left: VALUES_PER_BYTE * (bytes.len() + 1),
    };
    !has_names(bytes) && walk.value(0, MAX_DEPTH).is_some() && walk.rest.is_empty()
}

/// Finds a varint's last byte. For most, that needs no branch that depends on the length.
#[inline]
fn varint_len(bytes: &[u8]) -> Option<usize> {
    const HIGH_BITS: u128 = u128::from_le_bytes([0x80; 16]);
    let ends = bytes
        .first_chunk()
        .map(|first| !u128::from_le_bytes(*first) & HIGH_BITS);
    match ends {
        Some(ends @ 1..) => Some(ends.trailing_zeros() as usize / 8 + 1),
        _ => Some(bytes.iter().position(|byte| *byte < 0x80)? + 1),
    }
}

struct Walk<'a> {
    nodes: &'a [Node],
    rest: &'a [u8],
    values_left: usize,
}

impl<'a> Walk<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..len)
    }

    fn count(&mut self) -> Option<usize> {
        let (count, len) = varint::decode::<u32>(self.rest).ok()?;
        self.take(len).map(|_| count as usize)
    }

    fn text(&mut self) -> Option<&'a str> {
        let len = self.count()?;
        str::from_utf8(self.take(len)?).ok()
    }

    fn repeat(&mut self, count: usize, id: Id, depth: u32) -> Option<()> {
        if self.nodes[usize::from(id)] == Node::Number(Number::U8) {
            return self.take(count).map(drop);
        }
        (0..count).try_for_each(|_| self.value(id, depth))
    }

    /// Skips a value that may have `depth` further levels.
    #[inline(always)]
    #[expect(
        clippy::inline_always,
        reason = "a call would cost more than skipping a number"
    )]
    fn value(&mut self, id: Id, depth: u32) -> Option<()> {
        self.values_left = self.values_left.checked_sub(1)?;
        let len = match &self.nodes[usize::from(id)] {
            Node::Number(Number::I8 | Number::U8) => 1,
            Node::Number(Number::F32) => 4,
            Node::Number(Number::F64) => 8,
            Node::Number(_) => varint_len(self.rest)?,
            node => return self.other(node, depth.checked_sub(1)?),
        };
        self.take(len).map(drop)
    }

    #[inline(never)]
    fn other(&mut self, node: &'a Node, depth: u32) -> Option<()> {
        match node {
            Node::Unit => Some(()),
            Node::Bool => (self.take(1)? <= &[1][..]).then_some(()),
            Node::Char => (self.text()?.chars().count() == 1).then_some(()),
            Node::Text => self.text().map(drop),
            Node::Bytes => self.count().and_then(|len| self.take(len)).map(drop),
            Node::Option(of) => match self.take(1)? {
                [0] => Some(()),
                [1] => self.value(*of, depth),
                _ => None,
            },
            Node::Seq(of) => self.count().and_then(|len| self.repeat(len, *of, depth)),
            Node::Array(len, of) => self.repeat(*len as usize, *of, depth),
            Node::Tuple(each) => each.iter().try_for_each(|id| self.value(*id, depth)),
            Node::Map(key, value) => (0..self.count()?).try_for_each(|_| {
                self.value(*key, depth)
                    .and_then(|()| self.value(*value, depth))
            }),
            Node::Struct(record) => {
                (record.fields.iter()).try_for_each(|field| self.value(field.of, depth))
            }
            Node::Enum(variants) => match variants.get(self.count()?)?.of {
                Some(of) => self.value(of, depth),
                None => Some(()),
            },
            _ => None,
        }
    }
}
