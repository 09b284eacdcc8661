//! Text in messages and on the terminal.

pub(crate) use zipnet::syntax::{MESSAGE_TYPE, from_hex, printable, read_file};

/// Ends the text in a message. Zeros fill the rest.
const END: u8 = 0x80;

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
