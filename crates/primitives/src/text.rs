//! Removes the byte order mark that some editors put at the start of UTF-8 files.

const BOM: &str = "\u{feff}";

/// Returns `text` without leading byte order marks.
pub fn strip_bom(text: &str) -> &str {
    text.trim_start_matches(BOM)
}

/// Removes one leading byte order mark from bytes that need not be valid UTF-8.
pub fn strip_bom_bytes(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(BOM.as_bytes()).unwrap_or(bytes)
}
