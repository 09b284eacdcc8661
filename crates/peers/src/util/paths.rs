//! Handles paths that users give. Such a path may be relative, or may by mistake be a file's secret
//! content.

use std::{
    borrow::Cow,
    fs::File,
    io,
    path::{self, Path, PathBuf},
};

/// The longest file name on common file systems.
const MAX_NAME_BYTES: usize = 255;
/// A little less than a 256-bit key takes in base64.
const MIN_SECRET_BYTES: usize = 40;

/// Returns a path that names the same file after the working directory has changed.
///
/// Symbolic links are not resolved, because files are renewed by swapping their links. An empty
/// path is returned unchanged, and fails when it is opened.
pub fn anchored(path: impl Into<PathBuf>) -> PathBuf {
    let path = path.into();
    path::absolute(&path).unwrap_or(path)
}

/// Makes the creation or renaming of a file durable. Only Unix can sync a directory.
pub fn sync_parent(file: &Path) -> io::Result<()> {
    match anchored(file).parent() {
        Some(directory) if cfg!(unix) => match File::open(directory) {
            // A directory may be writable without being readable.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            opened => match mosaik_storage::sync_file(&opened?) {
                // The file system cannot sync directories.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
                synced => synced,
            },
        },
        _ => Ok(()),
    }
}

/// Returns a path for an error message, or an explanation if it looks like a file's content.
pub fn shown_path(path: &Path) -> Cow<'_, str> {
    if is_content(path) {
        "(not shown: expected a file's path, but this looks like its secret content)".into()
    } else {
        path.to_string_lossy()
    }
}

/// Returns whether `text` quotes credentials, a root or a private key.
pub fn has_secret_label(text: &str) -> bool {
    ["certificate ey", "root-secret ", "PRIVATE KEY-----"]
        .iter()
        .any(|label| text.contains(label))
}

/// Returns whether `path` looks like a file's secret content. This is a guess, so it must not
/// decide whether a path is accepted.
pub fn is_content(path: &Path) -> bool {
    let text = path.to_string_lossy();
    let text = text.trim();
    let is_suspect = text.contains(['\n', '\r'])
        || text.starts_with('{') && text.contains('"')
        || has_secret_label(text)
        || path.iter().any(|name| name.len() > MAX_NAME_BYTES)
        || text
            .split([' ', '"', '\'', '\u{feff}'])
            .any(is_key_or_token);
    is_suspect && !path.exists()
}

fn is_key_or_token(word: &str) -> bool {
    let count = |is_counted: fn(&u8) -> bool| word.bytes().filter(is_counted).count();
    let is_hex = count(u8::is_ascii_hexdigit) == word.len();
    // Paths use the same characters as base64, but have few capitals.
    let is_base64 = count(|byte| byte.is_ascii_alphanumeric() || b"+/=-_".contains(byte))
        == word.len()
        && count(u8::is_ascii_uppercase) * 5 >= word.len();
    let is_token = (word.starts_with("mosaik_") || word.starts_with("eyJ")) && !word.contains('/');
    word.len() >= MIN_SECRET_BYTES && (is_hex || is_base64 || is_token)
}
