//! The values and text files that the library and the tool both read. Not a stable API.

use {
    core::str::FromStr,
    mosaik::PeerId,
    mosaik_toolkit::{
        files::{self, at},
        text::{escape, is_unsafe},
    },
    std::path::Path,
};

/// The `message_type` of deployments whose messages are lines of text.
pub const MESSAGE_TYPE: &str = "zipnet.text";
const MAX_NAME_BYTES: usize = 64;
const MAX_FILE_MIB: u64 = 1;

/// Reads a small file in UTF-8, or in UTF-16 with a byte-order mark.
pub fn read_file(path: &Path) -> Result<String, String> {
    files::read(path, MAX_FILE_MIB).map_err(at(path))
}

pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"));
    hex::decode(digits.unwrap_or(text)).ok()
}

/// Escapes the characters that could control a terminal, break the line or reorder it.
pub fn printable(text: &str) -> String {
    escape(text, |letter| letter != '\t' && is_unsafe(letter)).into_owned()
}

#[derive(Clone)]
pub struct Name(pub String);

impl FromStr for Name {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.is_empty() || text.len() > MAX_NAME_BYTES || printable(text) != text {
            return Err(format!(
                "a name has 1 to {MAX_NAME_BYTES} bytes of printable text"
            ));
        }
        Ok(Self(text.to_owned()))
    }
}

/// 32 bytes as hexadecimal digits.
pub struct Hex(pub [u8; 32]);

impl FromStr for Hex {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bytes = from_hex(text).and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or("expected 64 hexadecimal digits")
    }
}

/// An Ed25519 public key.
#[derive(Clone)]
pub struct Key(pub PeerId);

impl FromStr for Key {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let key = PeerId::from_bytes(&text.parse::<Hex>()?.0);
        key.map(Self)
            .or(Err("these digits are not an Ed25519 public key"))
    }
}
