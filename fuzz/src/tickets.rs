//! Ticket parser checks shared by the fuzz targets and by a test on stable Rust.

use mosaik_jwt::{KeySet, Revocation, Revocations, SigningKey, Unproven, VerifyingKey};

/// Returns whether `bytes` parse as a token.
pub fn token(bytes: &[u8]) -> bool {
    Unproven::read(bytes).is_ok()
}

/// Returns whether `bytes` parse as a key or a key set.
pub fn keys(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    let set = KeySet::new("set", &text).is_ok();
    set | SigningKey::from_text(&text).is_ok() | VerifyingKey::from_text(&text).is_ok()
}

/// Parses a revocation list, and checks that its entries survive a round trip through text.
pub fn revocations(bytes: &[u8]) -> bool {
    let Ok(read) = Revocations::parse(&String::from_utf8_lossy(bytes)) else {
        return false;
    };
    let lines: Vec<_> = read.iter().map(Revocation::to_string).collect();
    let again = Revocations::parse(&lines.join("\n"));
    assert_eq!(again.as_ref(), Ok(&read), "writing it has changed it");
    true
}
