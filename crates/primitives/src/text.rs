//! Reads text files as editors save them: with a byte order mark, or in UTF-16.

const BOM: &str = "\u{feff}";

/// Returns `text` without leading byte order marks.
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

/// Decodes UTF-8, or UTF-16 that starts with a byte order mark. The mark is kept.
pub fn decode(bytes: &[u8]) -> Result<String, InvalidText> {
    let invalid_after = |text: &str| {
        let ends = text.matches(['\n', '\r']).count() - text.matches("\r\n").count();
        InvalidText(ends + 1)
    };
    let order = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => {
            return match bytes.utf8_chunks().next() {
                Some(chunk) if !chunk.invalid().is_empty() => Err(invalid_after(chunk.valid())),
                chunk => Ok(chunk.map_or("", |chunk| chunk.valid()).to_owned()),
            };
        }
    };
    let (units, rest) = bytes.as_chunks();
    let mut text = String::new();
    for letter in char::decode_utf16(units.iter().copied().map(order)) {
        let letter = letter.map_err(|_| invalid_after(&text))?;
        text.push(letter);
    }
    if rest.is_empty() {
        Ok(text)
    } else {
        Err(invalid_after(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_decoded_or_refused_with_a_line_number() {
        let text = "\u{feff}Zürich\r\n🏔\r";
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let mut bytes: Vec<u8> = text.encode_utf16().flat_map(order).collect();
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
            bytes.push(b'\n');
            assert_eq!(decode(&bytes), Err(InvalidText(3)));
        }
        assert_eq!(decode(text.as_bytes()).as_deref(), Ok(text));
        assert_eq!(decode(b"").as_deref(), Ok(""));
        assert_eq!(decode(b"a\nZ\xfcrich"), Err(InvalidText(2)));
    }
}
