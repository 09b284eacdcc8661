//! The data of earlier releases, and the upgrade from the last one.
//!
//! Each archive in `fixtures` is named after the commit that wrote it, with a `write-*` program beside it.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod checks;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod program;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod shop;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod table;
mod upgrade;

use {
    crate::{backups::sh, map::Shell, tool::Place},
    std::{fs, os::unix::fs::MetadataExt, path::Path, time::UNIX_EPOCH},
};

/// Unpacks an archive, whose path is relative to `fixtures`.
pub(crate) fn unpack(archive: &str) -> Shell {
    let shell = Shell(Place::keyed());
    sh(&shell, &format!(r#"tar xzf "$FIXTURES/{archive}.tgz""#));
    shell
}

/// Waits until no other test runs the nodes of an archive. Nodes with one identity would meet.
pub(crate) fn reserve(archive: &str) -> fs::File {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures");
    let file = fs::File::open(format!("{directory}/{archive}.tgz")).unwrap();
    file.lock().unwrap();
    file
}

/// Makes an unpacked data directory count as the original, as in an upgrade, instead of a restored copy.
///
/// The file `place` has a line with the creation time and the inode of each of the store's files.
/// A directory without that file stays as it is.
pub(crate) fn pass_as_original(directory: &Path) {
    let place = directory.join("place");
    if !place.exists() {
        return;
    }
    let text = fs::read_to_string(&place).unwrap();
    let header = text.lines().take(2).map(|line| format!("{line}\n"));
    let births = text.lines().skip(2).map(|line| {
        let name = line.rsplit(' ').next().unwrap();
        let metadata = directory.join(name).metadata().unwrap();
        let nanos = metadata.created().map_or("-".to_owned(), |time| {
            let since = time.duration_since(UNIX_EPOCH).unwrap();
            since.as_nanos().to_string()
        });
        format!("{nanos} {} {name}\n", metadata.ino())
    });
    fs::write(place, header.chain(births).collect::<String>()).unwrap();
}
