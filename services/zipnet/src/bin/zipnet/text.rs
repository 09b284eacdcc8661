//! Text in files, in messages and on the terminal.

use {
    crate::Failure,
    mosaik_toolkit::files::read_text,
    std::{fs::File, path::Path},
};

/// The `message_type` of deployments whose messages are lines of text.
pub(crate) const MESSAGE_TYPE: &str = "zipnet.text";
/// Ends the text in a message. Zeros fill the rest.
const END: u8 = 0x80;
const MAX_FILE_MIB: u64 = 1;

/// Reads a small file in UTF-8, or in UTF-16 with a byte-order mark.
pub(crate) fn read_file(path: &Path) -> Result<String, Failure> {
    let text = File::open(path).and_then(|file| read_text(file, MAX_FILE_MIB));
    text.map_err(|why| format!("{}: {why}", path.display()).into())
}

pub(crate) fn from_hex(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"));
    hex::decode(digits.unwrap_or(text)).ok()
}

/// Escapes the characters that could control a terminal, break the line or reorder it.
pub(crate) fn printable(text: &str) -> String {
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

/// How lines of input and output correspond to messages.
#[derive(Clone, Copy)]
pub(crate) struct Format {
    size: usize,
    is_text: bool,
}

impl Format {
    pub(crate) fn of(deployment: &zipnet::Untyped) -> Self {
        let datum = deployment.datum();
        Self {
            size: datum.message_size as usize,
            is_text: datum.message_type == mosaik::UniqueId::from(MESSAGE_TYPE),
        }
    }

    /// Returns a length that no valid line reaches.
    pub(crate) const fn max_line_bytes(self) -> usize {
        2 * self.size + 1024
    }

    pub(crate) fn encode(self, line: &str) -> Result<Vec<u8>, String> {
        let size = self.size;
        if !self.is_text {
            let bytes = from_hex(line).filter(|bytes| bytes.len() == size);
            return bytes.ok_or_else(|| format!("expected {size} bytes as hexadecimal digits"));
        }
        if line.len() >= size {
            return Err(format!(
                "it is longer than the deployment's {} bytes",
                size - 1
            ));
        }
        let mut bytes = [line.as_bytes(), &[END]].concat();
        bytes.resize(size, 0);
        Ok(bytes)
    }

    /// Shows a message as one line. Bytes that are not text appear as hexadecimal digits.
    pub(crate) fn show(self, message: &[u8]) -> String {
        let end = message.iter().rposition(|byte| *byte != 0);
        let end = end.filter(|end| self.is_text && message[*end] == END);
        match end.and_then(|end| str::from_utf8(&message[..end]).ok()) {
            Some(text) => printable(text),
            None => hex::encode(message),
        }
    }
}
