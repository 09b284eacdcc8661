//! The encodings of single fields, and the macros that turn a table of fields into an encoder and
//! a decoder.
//!
//! A table lists fields in their order on the wire, as `name: CODEC`, or as `name` for [`Plain`].

use {
    crate::consensus::{
        Member, OpRun,
        config::limits,
        entry::{Entry, get_runs, put_runs},
        ids::{GroupKeyId, Index, Lineage, LogIndex, Position, Term},
        state::SnapshotMeta,
        wire::{
            Reader, WireError, check_limit, put_bool, put_bytes, put_member, put_members,
            put_option_member, put_position, put_varint,
        },
    },
    bytes::{BufMut, Bytes, BytesMut},
    core::borrow::Borrow,
};

/// One way to encode a `T`. A codec's name and limit appear in its errors.
pub(super) trait Codec<T> {
    fn put(self, buf: &mut BytesMut, value: &T);
    fn get(self, reader: &mut Reader) -> Result<T, WireError>;
}

/// The usual encoding of a type that needs no limit.
pub(super) struct Plain;
/// Eight bytes, for random numbers.
pub(super) struct Fixed;
/// An index whose presence an earlier flag states. An absent index is written as 0.
pub(super) struct ZeroUnless(pub(super) bool);
pub(super) struct AtMost(pub(super) &'static str, pub(super) u32);
/// Bytes that fit into a log entry.
pub(super) struct Blob(pub(super) &'static str);
pub(super) struct Commands;
pub(super) struct Members(pub(super) &'static str, pub(super) usize);
/// Consecutive entries, without their indices.
pub(super) struct Entries(LogIndex);

impl Entries {
    pub(super) fn after(prev: impl Borrow<Position>) -> Self {
        Self(prev.borrow().index)
    }
}

macro_rules! one_liners {
    (|$buf:ident, $value:ident, $reader:ident| $($codec:ident, $type:ty: $put:expr, $get:expr;)*) => {$(
        impl Codec<$type> for $codec {
            fn put(self, $buf: &mut BytesMut, $value: &$type) {
                $put;
            }

            fn get(self, $reader: &mut Reader) -> Result<$type, WireError> {
                $get
            }
        }
    )*};
}

one_liners! { |buf, value, reader|
    Fixed, u64: buf.put_u64_le(*value), reader.u64_le();
    Plain, u64: put_varint(buf, *value), reader.varint();
    Plain, bool: put_bool(buf, *value), reader.bool();
    Plain, Term: put_varint(buf, value.0), reader.varint().map(Term);
    Plain, Index: put_varint(buf, value.0), reader.varint().map(Index);
    Plain, LogIndex: put_varint(buf, value.0), reader.varint().map(LogIndex);
    Plain, Position: put_position(buf, *value), reader.position();
    Plain, Lineage: buf.extend_from_slice(&value.0), reader.array().map(Lineage);
    Plain, GroupKeyId: buf.extend_from_slice(&value.0), reader.array().map(GroupKeyId);
    Plain, Member: put_member(buf, value), reader.member();
    Plain, Option<Member>: put_option_member(buf, value.as_ref()), reader.option_member();
    Plain, Vec<OpRun>: put_runs(buf, value), get_runs(reader);
    Plain, Box<SnapshotMeta>: put_bytes(buf, &value.encode()),
        SnapshotMeta::decode(reader.bytes("snapshot", limits::MESSAGE_BYTES)?).map(Box::new);
}

impl Codec<Option<LogIndex>> for ZeroUnless {
    fn put(self, buf: &mut BytesMut, index: &Option<LogIndex>) {
        put_varint(buf, index.unwrap_or_default().0);
    }

    fn get(self, reader: &mut Reader) -> Result<Option<LogIndex>, WireError> {
        let index = LogIndex(reader.varint()?);
        Ok(self.0.then_some(index))
    }
}

impl Codec<u32> for AtMost {
    fn put(self, buf: &mut BytesMut, value: &u32) {
        put_varint(buf, u64::from(*value));
    }

    fn get(self, reader: &mut Reader) -> Result<u32, WireError> {
        let len = reader.varint()?;
        check_limit(self.0, len, self.1 as usize)?;
        Ok(len as u32)
    }
}

impl Codec<Bytes> for Blob {
    fn put(self, buf: &mut BytesMut, bytes: &Bytes) {
        put_bytes(buf, bytes);
    }

    fn get(self, reader: &mut Reader) -> Result<Bytes, WireError> {
        reader.bytes(self.0, limits::ENTRY_BYTES)
    }
}

impl Codec<Vec<Bytes>> for Commands {
    fn put(self, buf: &mut BytesMut, commands: &Vec<Bytes>) {
        buf.reserve(commands.iter().map(|command| command.len() + 4).sum());
        put_varint(buf, commands.len() as u64);
        for command in commands {
            put_bytes(buf, command);
        }
    }

    fn get(self, reader: &mut Reader) -> Result<Vec<Bytes>, WireError> {
        let count = reader.count("commands", limits::ENTRY_COMMANDS, 1)?;
        (0..count).map(|_| Blob("command").get(reader)).collect()
    }
}

impl Codec<Vec<Member>> for Members {
    fn put(self, buf: &mut BytesMut, members: &Vec<Member>) {
        put_members(buf, members);
    }

    fn get(self, reader: &mut Reader) -> Result<Vec<Member>, WireError> {
        reader.members(self.0, self.1)
    }
}

impl Codec<Vec<Entry>> for Entries {
    fn put(self, buf: &mut BytesMut, entries: &Vec<Entry>) {
        let bytes: usize = entries.iter().map(|entry| entry.body.len() + 12).sum();
        buf.reserve(16 + bytes);
        put_varint(buf, entries.len() as u64);
        for entry in entries {
            put_varint(buf, entry.term.0);
            put_bytes(buf, &entry.body);
        }
    }

    fn get(self, reader: &mut Reader) -> Result<Vec<Entry>, WireError> {
        let Self(prev) = self;
        let count = reader.count("entries", limits::APPEND_ENTRIES, 4)? as u64;
        if prev.0.checked_add(count).is_none() {
            return Err(WireError::Invalid("log indices do not wrap"));
        }
        let entry = |at| {
            Ok(Entry {
                index: prev.plus(at + 1),
                term: Term(reader.varint()?),
                body: Blob("entry").get(reader)?,
            })
        };
        (0..count).map(entry).collect()
    }
}

macro_rules! codec {
    () => {
        Plain
    };
    ($codec:expr) => {
        $codec
    };
}

/// Encodes a struct as its fields.
macro_rules! fields {
    ($name:ident => $type:ident { $($field:ident $(: $codec:expr)?),* } $(..$rest:expr)?) => {
        impl Codec<$type> for $name {
            fn put(self, buf: &mut BytesMut, value: &$type) {
                $(codec!($($codec)?).put(buf, &value.$field);)*
            }

            fn get(self, reader: &mut Reader) -> Result<$type, WireError> {
                Ok($type { $($field: codec!($($codec)?).get(reader)?,)* $(..$rest)? })
            }
        }
    };
}

/// Encodes an enum as a tag byte and the variant's fields. `[flag = …]` adds a boolean after the
/// tag. A codec may use the flag and earlier fields.
macro_rules! variants {
    ($type:ident, $what:tt: $(
        $tag:literal => $variant:ident
        $([$flag:ident = $is_set:expr])?
        $(($inner:ident $(: $inner_codec:expr)?))?
        $({ $($field:ident $(: $codec:expr)?),* })?,
    )*) => {
        impl Codec<$type> for Plain {
            fn put(self, buf: &mut BytesMut, value: &$type) {
                match value {$(
                    $type::$variant $(($inner))? $({ $($field),* })? => {
                        buf.put_u8($tag);
                        $(let $flag = $is_set; Plain.put(buf, &$flag);)?
                        $(codec!($($inner_codec)?).put(buf, $inner);)?
                        $($(codec!($($codec)?).put(buf, $field);)*)?
                    }
                )*}
            }

            fn get(self, reader: &mut Reader) -> Result<$type, WireError> {
                match reader.u8()? {
                    $($tag => {
                        $(let $flag = reader.bool()?;)?
                        $(let $inner = codec!($($inner_codec)?).get(reader)?;)?
                        $($(let $field = codec!($($codec)?).get(reader)?;)*)?
                        Ok($type::$variant $(($inner))? $({ $($field),* })?)
                    })*
                    tag => Err(WireError::UnknownTag { what: $what, tag }),
                }
            }
        }
    };
}

pub(super) use {codec, fields, variants};
