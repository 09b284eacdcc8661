//! Messages, log entries and their binary encoding.

pub(super) mod authority;
pub mod codec;
pub mod entry;
mod field;
pub mod message;
mod primitives;
pub mod profile;

pub use primitives::WireError;
pub(super) use primitives::{
    Reader, check_limit, put_bool, put_bytes, put_member, put_members, put_option_member,
    put_position, put_varint, varint_len,
};
