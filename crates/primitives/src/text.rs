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
