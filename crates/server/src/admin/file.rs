//! The file of an export. All methods block.
//!
//! The line `mosaik export 1` is followed by [`Piece`]s in postcard, each after its length as a
//! little-endian `u32`. The last piece is `End`, and the BLAKE3 hash of all pieces follows it.

use {
    super::wire::Head,
    crate::{calls::Piece, object::Error},
    mosaik_peers::util::{GroupId, paths::sync_parent},
    std::{
        collections::BTreeMap,
        fs::{self, File},
        io::{self, BufReader, BufWriter, Read, Write},
        path::{Path, PathBuf},
    },
};

pub(super) const FIRST_LINE: &[u8; 16] = b"mosaik export 1\n";
const MAX_PIECE_BYTES: u32 = 16 << 20;

fn failed(error: &io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => Error::Invalid("the export is truncated".to_owned()),
        _ => Error::File(error.to_string()),
    }
}

pub(super) fn damaged() -> Error {
    Error::Invalid("the export is damaged".to_owned())
}

/// Removes its file unless it is finished.
pub(super) struct Writer {
    path: PathBuf,
    out: BufWriter<File>,
    hasher: Box<blake3::Hasher>,
    is_finished: bool,
}

impl Writer {
    pub(super) fn create(path: &Path) -> Result<Self, Error> {
        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options
            .write(true)
            .create_new(true)
            .open(path)
            .map_err(|error| failed(&error).about(&path.display()))?;
        let mut writer = Self {
            path: path.to_owned(),
            out: BufWriter::new(file),
            hasher: Box::default(),
            is_finished: false,
        };
        writer.write(FIRST_LINE).map(|()| writer)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.out
            .write_all(bytes)
            .map_err(|error| failed(&error).about(&self.path.display()))
    }

    pub(super) fn add(&mut self, piece: &Piece) -> Result<(), Error> {
        let bytes = postcard::to_allocvec(piece).expect("bytes can be encoded");
        if bytes.len() > MAX_PIECE_BYTES as usize {
            return Err(Error::Invalid("an entry is too large to export".to_owned()));
        }
        self.hasher.update(&bytes);
        self.write(&(bytes.len() as u32).to_le_bytes())?;
        self.write(&bytes)
    }

    pub(super) fn finish(mut self) -> Result<(), Error> {
        self.add(&Piece::End)?;
        let hash = self.hasher.finalize();
        self.write(hash.as_bytes())?;
        self.out
            .flush()
            .and_then(|()| mosaik_storage::sync_file(self.out.get_ref()))
            .and_then(|()| sync_parent(&self.path))
            .map_err(|error| failed(&error).about(&self.path.display()))?;
        self.is_finished = true;
        Ok(())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if !self.is_finished {
            // If the file stays, an import refuses it as truncated.
            let _ = fs::remove_file(&self.path);
        }
    }
}

pub(super) struct Reader<R> {
    from: R,
    hasher: Box<blake3::Hasher>,
}

impl Reader<BufReader<File>> {
    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        if !fs::metadata(path)
            .map_err(|error| failed(&error))?
            .is_file()
        {
            return Err(Error::Invalid("an export must be a regular file. For a backup, run `mosaik export --from-backup` first".to_owned()));
        }
        Self::new(BufReader::new(
            File::open(path).map_err(|error| failed(&error))?,
        ))
    }
}

impl<R: Read> Reader<R> {
    pub(super) fn new(from: R) -> Result<Self, Error> {
        let mut reader = Self {
            from,
            hasher: Box::default(),
        };
        let line = reader.up_to(FIRST_LINE.len() as u32)?;
        let why = match &line[..] {
            line if FIRST_LINE.starts_with(line) => return Ok(reader),
            b"mosaik export 1\r" => {
                "the export's line endings have been converted; copy it as a binary file"
            }
            line if line.starts_with(b"mosaik export ") => {
                "the export is from a later version of mosaik"
            }
            _ => "this is no file of `mosaik export`, or it is compressed or converted",
        };
        Err(Error::Invalid(why.to_owned()))
    }

    fn up_to(&mut self, len: u32) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        self.from
            .by_ref()
            .take(len.into())
            .read_to_end(&mut bytes)
            .map_err(|error| failed(&error))?;
        Ok(bytes)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut bytes = [0; N];
        self.from
            .read_exact(&mut bytes)
            .map_err(|error| failed(&error))?;
        Ok(bytes)
    }

    /// Returns `End` only if the whole file is intact.
    pub(super) fn next(&mut self) -> Result<Piece, Error> {
        let len = Some(u32::from_le_bytes(self.array()?))
            .filter(|len| *len <= MAX_PIECE_BYTES)
            .ok_or_else(damaged)?;
        let bytes = self.up_to(len)?;
        if bytes.len() < len as usize {
            return Err(failed(&io::ErrorKind::UnexpectedEof.into()));
        }
        self.hasher.update(&bytes);
        match postcard::from_bytes(&bytes).map_err(|_| damaged())? {
            Piece::End
                if self.hasher.finalize() != self.array::<32>()? || !self.up_to(1)?.is_empty() =>
            {
                Err(damaged())
            }
            piece => Ok(piece),
        }
    }

    /// Verifies the whole export, and returns its objects.
    pub(super) fn heads(mut self) -> Result<BTreeMap<GroupId, Head>, Error> {
        let mut heads = BTreeMap::new();
        loop {
            match self.next()? {
                Piece::Object(id, description) => {
                    let Piece::Command(first) = self.next()? else {
                        return Err(damaged());
                    };
                    if heads
                        .insert(
                            id,
                            Head {
                                id,
                                description,
                                first,
                            },
                        )
                        .is_some()
                    {
                        return Err(damaged());
                    }
                }
                Piece::Command(_) => {}
                Piece::End => return Ok(heads),
            }
        }
    }
}

#[test]
fn every_missing_or_changed_byte_is_noticed() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("export");
    let mut writer = Writer::create(&path).unwrap();
    for piece in [
        Piece::Object(GroupId::zero(), "object".into()),
        Piece::Command("command".into()),
    ] {
        writer.add(&piece).unwrap();
    }
    writer.finish().unwrap();
    let mut bytes = fs::read(&path).unwrap();
    mosaik_peers::util::pinned::bytes("an export", [&bytes]);
    let read = |bytes: &[u8]| Reader::new(bytes)?.heads().map(|heads| heads.len());
    assert_eq!(read(&bytes), Ok(1));
    for at in 0..bytes.len() {
        assert!(
            read(&bytes[..at])
                .unwrap_err()
                .to_string()
                .contains("truncated")
        );
        bytes[at] ^= 1;
        assert!(read(&bytes).is_err(), "{at}");
        bytes[at] ^= 1;
    }
}
