//! The names of the files that hold a machine's tables, and the list of them in a snapshot.
//!
//! A file is immutable, and is named after its *id*, which is a hash of its rows, and the *checksum*
//! of its bytes. Members may have different bytes for one id. A stored snapshot begins with the ids
//! that it needs, so installing the snapshot commits the files. A machine writes and removes the
//! files through its `folder`, and reads each `file`. The store only copies them.

#[cfg(feature = "tables")]
mod file;
#[cfg(feature = "tables")]
mod folder;

use {
    bytes::{Buf, Bytes},
    mosaik_protocol::store::GroupId,
    std::{
        fs::File,
        io::{self, Read},
        path::{Path, PathBuf},
    },
    xxhash_rust::xxh3::Xxh3,
};
#[cfg(feature = "tables")]
pub use {file::TableFile, folder::Folder};

/// The folder of a data directory that has a folder of files for each group with tables.
pub const DIRECTORY: &str = "tables";
/// The most files that one snapshot can list.
pub const MAX_LISTED: usize = 1 << 22;
/// Begins a list. Any other snapshot begins with its version, which is not this first byte.
const LIST_MARK: &[u8] = b"\xf5mosaik: the files of tables\x00\x01";
const ID_BYTES: usize = size_of::<u128>();
const READ_BYTES: usize = 256 << 10;

/// Returns the folder that has a group's files.
pub fn directory(data_dir: &Path, group: GroupId) -> PathBuf {
    data_dir.join(DIRECTORY).join(group.to_string())
}

/// Returns the name of a file. `checksum` is the XXH3-128 of all its bytes.
pub fn file_name(id: u128, checksum: u128) -> String {
    format!("{id:032x}-{checksum:032x}")
}

/// Returns the id and the checksum in a name, if [`file_name`] can have made that name.
pub fn parse_name(name: &str) -> Option<(u128, u128)> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let number = |digits: &str| {
        let is_plain = digits.len() == 2 * ID_BYTES && digits.bytes().all(is_digit);
        u128::from_str_radix(digits, 16).ok().filter(|_| is_plain)
    };
    let (id, checksum) = name.split_once('-')?;
    Some((number(id)?, number(checksum)?))
}

/// Reads a file, and returns whether it has the checksum in its name. Fails with
/// [`InvalidInput`](io::ErrorKind::InvalidInput) if the name has no checksum.
pub fn is_intact(path: &Path) -> io::Result<bool> {
    let name = path.file_name().and_then(|name| parse_name(name.to_str()?));
    let Some((_, checksum)) = name else {
        let why = format!("{} is not named like a table's file", path.display());
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    };
    let (mut file, mut hasher, mut buffer) = (File::open(path)?, Xxh3::new(), vec![0; READ_BYTES]);
    loop {
        match file.read(&mut buffer) {
            Ok(0) => return Ok(hasher.digest128() == checksum),
            Ok(len) => hasher.update(&buffer[..len]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// Encodes the start of a snapshot that needs these files: a mark, the number of ids as a `u32`, and
/// the ids, in little-endian order. Fails if there are more than [`MAX_LISTED`].
pub fn encode_list(ids: &[u128]) -> io::Result<Vec<u8>> {
    if ids.len() > MAX_LISTED {
        let why = format!("the tables have more than {MAX_LISTED} files");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    }
    let mut list = [LIST_MARK, &(ids.len() as u32).to_le_bytes()].concat();
    list.extend(ids.iter().flat_map(|id| id.to_le_bytes()));
    Ok(list)
}

/// Reads the list at the start of a snapshot, whose first chunk must have the whole mark. Returns the
/// ids, and the rest of the last chunk that was read. A snapshot without a list has no ids.
pub fn read_list<E>(
    mut next_chunk: impl FnMut() -> Result<Option<Bytes>, E>,
    invalid: impl Fn(&'static str) -> E,
) -> Result<(Vec<u128>, Bytes), E> {
    let mut chunk = next_chunk()?.unwrap_or_default();
    if !chunk.starts_with(LIST_MARK) {
        return Ok((Vec::new(), chunk));
    }
    chunk.advance(LIST_MARK.len());
    let mut fill = |mut out: &mut [u8]| -> Result<(), E> {
        while !out.is_empty() {
            if chunk.is_empty() {
                chunk = next_chunk()?.ok_or_else(|| invalid("the list of files is cut short"))?;
            }
            let (filled, rest) = out.split_at_mut(out.len().min(chunk.len()));
            chunk.copy_to_slice(filled);
            out = rest;
        }
        Ok(())
    };
    let mut count = [0; 4];
    fill(&mut count)?;
    let count = u32::from_le_bytes(count) as usize;
    if count > MAX_LISTED {
        return Err(invalid("the list of files is too long"));
    }
    // Allocate as the ids arrive, instead of trusting their number.
    let mut ids = Vec::new();
    for _ in 0..count {
        let mut id = [0; ID_BYTES];
        fill(&mut id)?;
        ids.push(u128::from_le_bytes(id));
    }
    Ok((ids, chunk))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(chunks: &[&[u8]]) -> Result<(Vec<u128>, Bytes), &'static str> {
        let mut chunks = chunks.iter().copied().map(Bytes::copy_from_slice);
        read_list(|| Ok(chunks.next()), |what| what)
    }

    #[test]
    fn only_the_names_of_tables_files_are_parsed() {
        let name = file_name(0xab, u128::MAX);
        assert_eq!(parse_name(&name), Some((0xab, u128::MAX)));
        for other in [
            &name[1..],
            &name.to_uppercase(),
            &format!("+{}", &name[1..]),
            &format!("{name}.new"),
            &format!("../{}", &name[3..]),
            "",
        ] {
            assert_eq!(parse_name(other), None, "{other}");
        }
    }

    #[test]
    fn a_list_may_span_chunks_but_must_be_whole() {
        let ids = vec![1, u128::MAX, 3];
        let list = encode_list(&ids).unwrap();
        for at in LIST_MARK.len()..list.len() {
            let rest = [&list[at..], b"state"].concat();
            let expected = (ids.clone(), Bytes::from("state"));
            assert_eq!(read(&[&list[..at], &rest]), Ok(expected));
            assert_eq!(read(&[&list[..at]]), Err("the list of files is cut short"));
        }
        let too_long = read(&[&[LIST_MARK, &[0xff; 4]].concat()]);
        assert_eq!(too_long, Err("the list of files is too long"));
        assert_eq!(read(&[b"state"]), Ok((Vec::new(), Bytes::from("state"))));
        assert_eq!(read(&[]), Ok((Vec::new(), Bytes::new())));
    }
}
