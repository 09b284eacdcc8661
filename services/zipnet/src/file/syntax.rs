//! The values and text files that the library and the tool both read. Not a stable API.

use {
    core::str::FromStr,
    mosaik::PeerId,
    mosaik_toolkit::files::read_text,
    std::{fs::File, path::Path},
};

/// The `message_type` of deployments whose messages are lines of text.
pub const MESSAGE_TYPE: &str = "zipnet.text";
const MAX_NAME_BYTES: usize = 64;
const MAX_FILE_MIB: u64 = 1;

/// Reads a small file in UTF-8, or in UTF-16 with a byte-order mark.
pub fn read_file(path: &Path) -> Result<String, String> {
    let text = File::open(path).and_then(|file| read_text(file, MAX_FILE_MIB));
    text.map_err(|why| format!("{}: {why}", path.display()))
}

pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"));
    hex::decode(digits.unwrap_or(text)).ok()
}

/// Escapes the characters that could control a terminal, break the line or reorder it.
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        let reorders = matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if character != '\t' && character.is_control() || reorders {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    shown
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
