//! Keeps objects as files that only their owner can read, because backups hold a server's identity. All functions block.

use {
    super::location::{Listing, Mode},
    mosaik::Digest,
    mosaik_toolkit::files::if_found,
    std::{
        fs::{self, DirBuilder, File, OpenOptions},
        io::{self, Read, Write},
        path::Path,
    },
};

pub(super) fn sync(directory: &Path) -> io::Result<()> {
    if cfg!(unix) {
        File::open(directory)?.sync_all()?;
    }
    Ok(())
}

fn parent(path: &Path) -> &Path {
    path.parent()
        .filter(|parent| !parent.is_empty())
        .unwrap_or(Path::new("."))
}

fn create_directories(path: &Path) -> io::Result<()> {
    if path.try_exists()? {
        return Ok(());
    }
    create_directories(parent(path))?;
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(path)?;
    sync(parent(path))
}

pub(super) fn create(path: &Path) -> io::Result<File> {
    create_directories(parent(path))?;
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create_new(true).open(path)
}

/// Returns whether the file was written.
pub(super) fn put(path: &Path, bytes: &[u8], mode: Mode) -> io::Result<bool> {
    let unfinished = path.with_file_name(format!("unfinished-{}", Digest::random()));
    let mut file = create(&unfinished)?;
    let written = file
        .write_all(bytes)
        .and_then(|()| file.sync_all())
        .and_then(|()| match mode {
            Mode::Replace => fs::rename(&unfinished, path).map(|()| true),
            Mode::IfAbsent => match fs::hard_link(&unfinished, path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
                linked => linked.map(|()| true),
            },
        });
    let removed = if_found(fs::remove_file(&unfinished));
    let is_written = written?;
    removed?;
    sync(parent(path)).map(|()| is_written)
}

pub(super) fn get(path: &Path, max_bytes: u64) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| {
        bytes.reserve_exact(file.metadata()?.len().min(max_bytes) as usize);
        file.take(max_bytes).read_to_end(&mut bytes)
    });
    Ok(if_found(read)?.map(|_| bytes))
}

pub(super) fn list(path: &Path) -> io::Result<Listing> {
    let mut listing = Listing::default();
    for entry in if_found(fs::read_dir(path))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().display().to_string();
        match if_found(entry.metadata())? {
            Some(metadata) if metadata.is_dir() => listing.folders.push(name),
            Some(metadata) => {
                listing.objects.insert(name, metadata.len());
            }
            None => {}
        }
    }
    Ok(listing)
}
