//! Verifies downloads by their SHA-256 digests.

use {
    super::Error,
    ring::digest::{SHA256, digest},
    std::{fs, path::Path},
};

pub(crate) fn sha256(content: &[u8]) -> String {
    hex::encode(digest(&SHA256, content))
}

/// Reads a file and checks its digest against `expected` (hexadecimal, in either case).
pub(crate) fn read_checked(path: &Path, expected: &str) -> Result<Vec<u8>, Error> {
    let content = fs::read(path).map_err(Error::file(path))?;
    let found = sha256(&content);
    if found.eq_ignore_ascii_case(expected) {
        Ok(content)
    } else {
        Err(Error::Digest {
            path: path.to_owned(),
            expected: expected.to_owned(),
            found,
        })
    }
}

/// Finds the digest of `name` in a checksum file, which holds `sha256sum` output or a bare digest.
pub(crate) fn published(list: &str, name: &str) -> Option<String> {
    let mut lines = list.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.find_map(|line| {
        let (digest, file) = line.split_once(char::is_whitespace).unwrap_or((line, name));
        let is_digest = digest.len() == 64 && hex::decode(digest).is_ok();
        let file = file.trim_start().trim_start_matches(['*', '.', '/']);
        (is_digest && file == name).then(|| digest.to_ascii_lowercase())
    })
}

/// Looks up a file's digest in an adjacent `.sha256` or `SHA256SUMS` file.
pub(crate) fn beside(path: &Path) -> Result<Option<String>, Error> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    for list in [format!("{name}.sha256"), "SHA256SUMS".to_owned()] {
        let list = path.with_file_name(list);
        if !list.exists() {
            continue;
        }
        let content = crate::files::read_text(&list)?;
        if let Some(digest) = published(&content, &name) {
            return Ok(Some(digest));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksum_files_are_parsed_in_common_formats() {
        let digest = "AB".repeat(32);
        let lists = [
            format!("\u{feff}{digest}  root.tar.gz\r\n"),
            format!("\n{}  other\n{digest} *root.tar.gz", "00".repeat(32)),
            format!("{digest}\n"),
            format!("{digest}  ./root.tar.gz"),
        ];
        for list in lists {
            let list = mosaik_primitives::text::decode(list.as_bytes()).unwrap();
            let found = published(&list, "root.tar.gz");
            assert_eq!(found, Some("ab".repeat(32)), "{list:?}");
        }
        for list in ["", "abc  root.tar.gz", &format!("{digest}  xroot.tar.gz")] {
            assert_eq!(published(list, "root.tar.gz"), None, "{list:?}");
        }
    }
}
