//! Transcodes UTF-16 input to UTF-8.
//!
//! UTF-16 is recognized only by its byte-order mark, which Windows programs and spreadsheets write.
//! All other input passes through unchanged.

use std::io::{self, Read};

const CHUNK_BYTES: usize = 64 << 10;

/// Decodes a UTF-16 code unit in either big-endian or little-endian byte order.
type Order = fn([u8; 2]) -> u16;

/// The encoding, as detected from the first two bytes.
#[derive(Clone, Copy)]
enum Encoding {
    /// The first bytes have not been read yet.
    Unknown,
    /// There is no UTF-16 byte-order mark, so the input passes through.
    Unmarked,
    Utf16(Order),
}

/// A reader that converts its input to UTF-8 if the input starts with a UTF-16 byte-order mark.
pub(crate) struct Decoder<R> {
    reader: R,
    encoding: Encoding,
    /// Input that has not been decoded yet.
    raw: Vec<u8>,
    /// Decoded output, of which the caller has consumed `taken` bytes.
    text: Vec<u8>,
    taken: usize,
    /// The offset of `raw` in the input, for error messages.
    position: u64,
}

impl<R: Read> Decoder<R> {
    pub(crate) const fn new(reader: R) -> Self {
        Self {
            reader,
            encoding: Encoding::Unknown,
            raw: Vec::new(),
            text: Vec::new(),
            taken: 0,
            position: 0,
        }
    }

    /// Reads more input into `raw`. Returns `false` at the end of the input.
    fn fill(&mut self) -> io::Result<bool> {
        let old = self.raw.len();
        self.raw.resize(old + CHUNK_BYTES, 0);
        let outcome = self.reader.read(&mut self.raw[old..]);
        self.raw
            .truncate(old + outcome.as_ref().map_or(0, |new| *new));
        Ok(outcome? > 0)
    }

    /// Detects the byte-order mark, which may be split across two reads.
    fn look(&mut self) -> io::Result<()> {
        while matches!(self.raw[..], [] | [0xfe | 0xff]) && self.fill()? {}
        self.encoding = match self.raw[..] {
            [0xff, 0xfe, ..] => Encoding::Utf16(u16::from_le_bytes),
            [0xfe, 0xff, ..] => Encoding::Utf16(u16::from_be_bytes),
            _ => Encoding::Unmarked,
        };
        if matches!(self.encoding, Encoding::Utf16(_)) {
            self.advance(2);
        } else {
            self.text = std::mem::take(&mut self.raw);
        }
        Ok(())
    }

    fn advance(&mut self, bytes: usize) {
        self.raw.drain(..bytes);
        self.position += bytes as u64;
    }

    /// Decodes `raw`, leaving an incomplete final character for the next call.
    fn decode(&mut self, order: Order, at_end: bool) -> io::Result<()> {
        let mut units = self
            .raw
            .as_chunks::<2>()
            .0
            .iter()
            .map(|unit| order([unit[0], unit[1]]));
        let mut decoded = 0;
        let wrong = |position: u64| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "the input is invalid UTF-16 at byte {position}; --frames sends \
                     any input as it is"
                ),
            )
        };
        let mut letter = [0; 4];
        while let Some(first) = units.next() {
            let mut units_of_one = 1;
            let one = match first {
                0xd800..=0xdbff => match units.next() {
                    Some(second) => {
                        units_of_one = 2;
                        char::decode_utf16([first, second]).next()
                    }
                    None => break,
                },
                _ => char::decode_utf16([first]).next(),
            };
            let Some(Ok(one)) = one else {
                return Err(wrong(self.position + decoded as u64));
            };
            self.text
                .extend_from_slice(one.encode_utf8(&mut letter).as_bytes());
            decoded += 2 * units_of_one;
        }
        self.advance(decoded);
        if at_end && !self.raw.is_empty() {
            return Err(wrong(self.position));
        }
        Ok(())
    }
}

impl<R: Read> Read for Decoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if matches!(self.encoding, Encoding::Unknown) {
            self.look()?;
        }
        while self.taken == self.text.len() {
            self.text.clear();
            self.taken = 0;
            let Encoding::Utf16(order) = self.encoding else {
                return self.reader.read(buffer);
            };
            let more = self.fill()?;
            self.decode(order, !more)?;
            if !more {
                break;
            }
        }
        let text = &self.text[self.taken..];
        let len = text.len().min(buffer.len());
        buffer[..len].copy_from_slice(&text[..len]);
        self.taken += len;
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::input::tests::Trickle, *};

    fn read(input: &[u8], step: usize) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        Decoder::new(Trickle(input.to_vec(), step)).read_to_end(&mut text)?;
        Ok(text)
    }

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let units = "\u{feff}".encode_utf16().chain(text.encode_utf16());
        units.flat_map(order).collect()
    }

    #[test]
    fn utf_16_with_a_bom_is_decoded_in_any_chunk_size() {
        let text = "{\"site\": \"Zürich 🏔\"}\r\n€\n";
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            for (step, times) in [(1, 1), (3, 2), (CHUNK_BYTES - 1, 20_000)] {
                let text = text.repeat(times);
                let read = read(&utf16(&text, order), step).expect("text");
                assert!(read == text.as_bytes(), "in steps of {step}");
            }
        }
    }

    #[test]
    fn input_without_a_utf_16_bom_passes_unchanged() {
        for input in [
            &b""[..],
            b"\xff",
            b"\xfe\xfd",
            b"\xef\xbb\xbfmarked UTF-8",
            b"caf\xe9",
            b"a\0b\0",
        ] {
            for step in [1, 100] {
                assert_eq!(read(input, step).expect("bytes"), input);
            }
        }
    }

    #[test]
    fn invalid_utf_16_is_refused_with_its_offset() {
        let mut input = utf16("ab", u16::to_le_bytes);
        input.push(b'\n');
        let error = read(&input, 1).expect_err("half a unit").to_string();
        assert!(
            error.contains("at byte 6") && error.contains("--frames"),
            "{error}"
        );
        let error = read(b"\xff\xfea\0\0\xdcb\0", 100).expect_err("half a pair");
        assert!(error.to_string().contains("at byte 4"), "{error}");
    }
}
