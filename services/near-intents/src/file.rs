//! Reads secrets and settings, in the encodings that text editors use.

use {crate::Failure, mosaik::primitives::text, std::path::Path};

/// Reads a UTF-8 file, or a UTF-16 file with a byte-order mark. The mark is stripped, so that the
/// secret does not depend on the editor that saved it.
pub(crate) fn read(what: &str, file: &Path) -> Result<String, Failure> {
    let describe = |why: String| format!("{what} in {}: {why}", file.display());
    let bytes = std::fs::read(file).map_err(|why| describe(why.to_string()))?;
    Ok(decode(&bytes).map_err(|why| describe(why.to_string()))?)
}

fn decode(bytes: &[u8]) -> Result<String, text::InvalidText> {
    text::decode(bytes).map(|text| text::strip_bom(&text).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_decodes_the_same_from_utf_8_and_utf_16() {
        let text = "sésame\r\n";
        let marked = || "\u{feff}sésame\r\n".encode_utf16();
        let saved = [
            text.as_bytes().to_vec(),
            "\u{feff}sésame\r\n".as_bytes().to_vec(),
            marked().flat_map(u16::to_le_bytes).collect(),
            marked().flat_map(u16::to_be_bytes).collect(),
        ];
        for bytes in saved {
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
        }
        for broken in [&b"s\xe9same"[..], b"\xff\xfes", b"\xff\xfe\x00\xd8"] {
            assert!(decode(broken).is_err());
        }
    }
}
