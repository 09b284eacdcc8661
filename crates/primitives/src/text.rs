//! Turns the bytes of a user's file or input into text.
//!
//! Every reader calls [`decode`], or [`transcode`] for a stream, so that parsers need not know how
//! an editor has saved the text. Arguments and environment variables are not decoded.

use {
    encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8},
    std::io::{self, BufRead, BufReader, Read},
};

const BOM: &str = "\u{feff}";
const BUFFER_BYTES: usize = 64 << 10;

/// Returns `text` without leading byte order marks.
///
/// This is for text that has not passed through [`decode`]: a file's content from a program's
/// `fs::read_to_string` or a shell's `$(cat FILE)`, or a line of concatenated files.
pub fn strip_bom(text: &str) -> &str {
    text.trim_start_matches(BOM)
}

/// Removes one leading byte order mark from bytes that need not be valid UTF-8.
pub fn strip_bom_bytes(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(BOM.as_bytes()).unwrap_or(bytes)
}

/// The line, starting at 1, in which a file stops being text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {0}: invalid character encoding; save the file as UTF-8")]
pub struct InvalidText(pub usize);

impl From<InvalidText> for io::Error {
    fn from(error: InvalidText) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Decodes UTF-8, or UTF-16 that starts with a byte order mark. The mark is removed.
pub fn decode(bytes: &[u8]) -> Result<String, InvalidText> {
    let (text, _, is_invalid) = UTF_8.decode(bytes);
    if !is_invalid {
        return Ok(text.into_owned());
    }
    let valid = &text[..text.find(char::REPLACEMENT_CHARACTER).unwrap_or(0)];
    let line_ends = valid.matches(['\n', '\r']).count() - valid.matches("\r\n").count();
    Err(InvalidText(line_ends + 1))
}

/// Converts a stream to UTF-8 if it starts with a UTF-16 byte order mark, and passes any other
/// stream on unchanged. Blocks until the first byte arrives.
///
/// Reading invalid UTF-16 fails with [`io::ErrorKind::InvalidData`].
// `encoding_rs_io` would replace invalid input silently, and hold back a first line of two bytes.
pub fn transcode<'r>(mut reader: impl Read + 'r) -> io::Result<Box<dyn BufRead + 'r>> {
    let mut start = Vec::new();
    while matches!(start[..], [] | [0xfe | 0xff])
        && reader.by_ref().take(1).read_to_end(&mut start)? > 0
    {}
    let Some((encoding, position)) = Encoding::for_bom(&start) else {
        let whole = io::Cursor::new(start).chain(reader);
        return Ok(Box::new(BufReader::new(whole)));
    };
    let utf16 = Utf16 {
        reader: BufReader::with_capacity(BUFFER_BYTES, reader),
        decoder: encoding.new_decoder_without_bom_handling(),
        position: position as u64,
        has_ended: false,
    };
    Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, utf16)))
}

/// Reads UTF-16 as UTF-8, into buffers that have space for a whole character.
struct Utf16<R> {
    reader: R,
    decoder: Decoder,
    /// The number of bytes read, for error messages.
    position: u64,
    has_ended: bool,
}

impl<R: BufRead> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.has_ended {
            let raw = self.reader.fill_buf()?;
            self.has_ended = raw.is_empty();
            let (result, read, written) =
                self.decoder
                    .decode_to_utf8_without_replacement(raw, buffer, self.has_ended);
            self.reader.consume(read);
            self.position += read as u64;
            if let DecoderResult::Malformed(invalid, after) = result {
                let position = self.position - u64::from(invalid + after);
                let why = format!("the input is invalid UTF-16 at byte {position}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
            if written > 0 {
                return Ok(written);
            }
        }
        Ok(0)
    }
}

/// Finds the first comment or Markdown fence in text that should be JSON. Returns its line and the
/// remedy, which a parser's "expected value" does not give.
pub fn json_stray(json: &[u8]) -> Option<(usize, &'static str)> {
    let (mut line, mut is_quoted, mut is_escaped) = (1, false, false);
    for at in 0..json.len() {
        match json[at..] {
            _ if core::mem::take(&mut is_escaped) => {}
            [b'\n', ..] => line += 1,
            [b'\\', ..] => is_escaped = is_quoted,
            [b'"', ..] => is_quoted = !is_quoted,
            _ if is_quoted => {}
            [b'/', b'/' | b'*', ..] | [b'#', ..] => {
                return Some((line, "JSON allows no comments; remove the comment"));
            }
            [b'`', b'`', b'`', ..] => {
                return Some((line, "a Markdown fence (```) is not JSON; remove it"));
            }
            _ => {}
        }
    }
    None
}

/// Returns a parser's error, with the [`json_stray`] that is its likely cause.
pub fn json_error(json: impl AsRef<[u8]>, error: impl core::fmt::Display) -> String {
    match json_stray(json.as_ref()) {
        Some((line, remedy)) => format!("{error} (line {line}: {remedy})"),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that gives a few bytes at a time.
    struct Trickle<'b>(&'b [u8], usize);

    impl Read for Trickle<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let len = self.1.min(buffer.len());
            self.0.read(&mut buffer[..len])
        }
    }

    fn read(input: &[u8], step: usize) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        transcode(Trickle(input, step))?.read_to_end(&mut text)?;
        Ok(text)
    }

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let units = BOM.encode_utf16().chain(text.encode_utf16());
        units.flat_map(order).collect()
    }

    #[test]
    fn files_are_decoded_or_refused_with_a_line_number() {
        let text = "Zürich\r\n🏔\r";
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(decode(&utf16("", order)).as_deref(), Ok(""));
            let mut bytes = utf16(text, order);
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
            bytes.push(b'\n');
            assert_eq!(decode(&bytes), Err(InvalidText(3)));
        }
        for text in [text, "", "\u{fffd}"] {
            for mark in ["", BOM] {
                let saved = format!("{mark}{text}");
                assert_eq!(decode(saved.as_bytes()).as_deref(), Ok(text));
            }
        }
        assert_eq!(decode(b"a\nZ\xfcrich"), Err(InvalidText(2)));
    }

    #[test]
    fn utf_16_with_a_bom_is_decoded_in_any_chunk_size() {
        let text = "{\"site\": \"Zürich 🏔\"}\r\n€\n";
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            for (step, times) in [(1, 0), (1, 1), (3, 2), (BUFFER_BYTES - 1, 20_000)] {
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
        for (input, offset) in [
            (&b"\xff\xfea\0b\0\n"[..], 6),
            (b"\xff\xfea\0\0\xdcb\0", 4),
            (b"\xff\xfea\0\0\xd8b\0", 4),
            (b"\xff\xfea\0\0\xd8", 4),
        ] {
            for step in [1, 100] {
                let error = read(input, step).expect_err("invalid").to_string();
                assert!(error.ends_with(&format!("at byte {offset}")), "{error}");
            }
        }
    }

    #[test]
    fn a_short_first_line_is_not_held_back() {
        struct Silent;
        impl Read for Silent {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::ErrorKind::WouldBlock.into())
            }
        }
        for line in ["\n", "1\n"] {
            for input in [line.as_bytes(), &utf16(line, u16::to_le_bytes)] {
                let mut reader = transcode(input.chain(Silent)).unwrap();
                let mut read = String::new();
                reader.read_line(&mut read).unwrap();
                assert_eq!(read, line);
            }
        }
    }

    #[test]
    fn comments_and_fences_are_named_outside_strings() {
        let json = r#"{"a": "\"http://b/*#```\\"}"#;
        assert_eq!(json_error(json, "other"), "other");
        for (stray, cause) in [
            ("// a", "comment"),
            ("/* a */", "comment"),
            ("# a", "comment"),
            ("```json", "fence"),
        ] {
            for (text, line) in [
                (format!("{stray}\r\n{json}"), 1),
                (format!("{json}\r\n{stray}"), 2),
            ] {
                let found = json_stray(text.as_bytes()).unwrap();
                assert!(found.0 == line && found.1.contains(cause), "{text}");
            }
        }
    }
}
