//! Small text files, such as keys, tickets and settings.

use {
    mosaik::{network::environment::sync_parent, primitives::text},
    std::{
        fmt::Display,
        fs::{File, OpenOptions},
        io::{Error, ErrorKind, Read, Result, Write},
        path::Path,
    },
};

/// Reads UTF-8, or UTF-16 with a byte-order mark. The mark is stripped, so that a secret does not
/// depend on the editor that saved it.
pub fn read_text(from: impl Read, max_mib: u64) -> Result<String> {
    let (mut bytes, max) = (Vec::new(), max_mib << 20);
    if from.take(max + 1).read_to_end(&mut bytes)? as u64 > max {
        return Err(Error::other(format!(
            "the file is larger than {max_mib} MiB"
        )));
    }
    Ok(text::decode(&bytes)?)
}

/// Like [`read_text`], for the file at `path`.
pub fn read(path: &Path, max_mib: u64) -> Result<String> {
    read_text(File::open(path)?, max_mib)
}

/// Returns a function that puts `path` before an error's message.
pub fn at<E: Display>(path: &Path) -> impl Fn(E) -> String {
    move |error| format!("{}: {error}", path.display())
}

/// Turns the error for a missing file into `None`.
pub fn if_found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Writes a file that must not exist yet. On Unix, only the owner can read a secret one.
#[cfg_attr(not(unix), allow(unused_variables))]
pub fn create(path: &Path, content: &str, is_secret: bool) -> Result<()> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, if is_secret { 0o600 } else { 0o666 });
    let mut file = options.write(true).create_new(true).open(path)?;
    file.write_all(content.as_bytes())?;
    file.sync_all()?;
    sync_parent(path)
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
            assert_eq!(read_text(&*bytes, 1).unwrap(), text);
        }
        for broken in [&b"s\xe9same"[..], b"\xff\xfes", b"\xff\xfe\x00\xd8"] {
            assert!(read_text(broken, 1).is_err());
        }
        assert!(read_text(std::io::repeat(b'a'), 1).is_err());
    }
}
