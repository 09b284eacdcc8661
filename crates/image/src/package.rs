//! Reads Debian packages: an `ar` archive with a compressed tar archive of the files (deb(5)).

use {
    super::{Error, compression, files::Files},
    std::{fs, path::Path},
};

const MAGIC: &[u8] = b"!<arch>\n";
const HEADER: usize = 60;

/// Extracts a package into `files`, overwriting existing entries.
pub(crate) fn unpack(path: &Path, files: &mut Files) -> Result<(), Error> {
    let name = path.display().to_string();
    let package = fs::read(path).map_err(Error::file(path))?;
    let data = data(&package).ok_or_else(|| Error::archive(&name)("not a Debian package"))?;
    let archive = compression::unpack(&name, data.to_vec())?;
    files.add_tar(&name, &archive)
}

/// Returns the `data.tar` member of the `ar` archive.
fn data(package: &[u8]) -> Option<&[u8]> {
    let mut left = package.strip_prefix(MAGIC)?;
    loop {
        let (header, rest) = left.split_at_checked(HEADER)?;
        let length = str::from_utf8(&header[48..58]).ok()?.trim_end();
        let length: usize = length.parse().ok()?;
        let content = rest.get(..length)?;
        if header.starts_with(b"data.tar") {
            return Some(content);
        }
        // Members are aligned to two bytes.
        left = rest.get(length.next_multiple_of(2)..)?;
    }
}
