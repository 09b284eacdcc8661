//! Detects that a store's files were copied or restored from a copy.
//!
//! A restored store may lack acknowledged writes, and its contents alone cannot reveal
//! that. However, copied files get new creation times. A marker file therefore records the
//! creation times of the store's files and of itself, together with a random *place id*. If
//! the times no longer match, the directory gets a new place id.
//!
//! Overwriting files in place keeps their creation times. To detect that too, the marker is
//! recreated in each run, when the place id is first requested and before any group is
//! opened. A marker copied from an earlier run then records the wrong time for itself.
//!
//! Volume and virtual machine snapshots preserve creation times, so the other group members
//! must detect a rollback to one (see `mosaik_protocol::consensus`). On file systems
//! without creation times, inode numbers are compared instead. Without either, copies go
//! undetected.

use {
    super::{
        lock::{failed, remove_if_present, sync_directory},
        medium::{JOURNALS, TABLES},
        store::random_number,
    },
    mosaik_protocol::store::StoreError,
    std::{
        fmt::Write as _,
        fs::{self, Metadata},
        io::{self, Write as _},
        path::Path,
        time::UNIX_EPOCH,
    },
};

const PLACE: &str = "place";
const NEW: &str = "place.new";
const HEADER: &str = "mosaik store: tells this directory from copies of it, version 1";

/// The creation time and inode number of a file, which distinguish it from its copies.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Birth {
    nanos: Option<u128>,
    inode: Option<u64>,
}

impl Birth {
    fn of(metadata: &Metadata) -> Self {
        let created = metadata.created().ok();
        let since = created.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        #[cfg(unix)]
        let inode = Some(std::os::unix::fs::MetadataExt::ino(metadata));
        #[cfg(not(unix))]
        let inode = None;
        Self {
            nanos: since.map(|since| since.as_nanos()),
            inode,
        }
    }

    /// Returns `true` if both may describe the same file. Inodes are compared only if `check_inode`
    /// is set or a creation time is missing, as some file systems change them on every mount.
    fn matches(&self, other: &Self, check_inode: bool) -> bool {
        let same_inode = self.inode.is_none() || other.inode.is_none() || self.inode == other.inode;
        match (self.nanos, other.nanos) {
            (Some(one), Some(other)) => one == other && (same_inode || !check_inode),
            _ => same_inode,
        }
    }

    fn write(&self, name: &str, text: &mut String) {
        let nanos = self.nanos.map_or("-".to_owned(), |nanos| nanos.to_string());
        let inode = self.inode.map_or("-".to_owned(), |inode| inode.to_string());
        writeln!(text, "{nanos} {inode} {name}").expect("writing to a string cannot fail");
    }

    fn read(line: &str) -> Option<(&str, Self)> {
        let mut words = line.splitn(3, ' ');
        let (nanos, inode, name) = (words.next()?, words.next()?, words.next()?);
        let birth = Self {
            nanos: if nanos == "-" {
                None
            } else {
                Some(nanos.parse().ok()?)
            },
            inode: if inode == "-" {
                None
            } else {
                Some(inode.parse().ok()?)
            },
        };
        Some((name, birth))
    }
}

/// Returns the directory's place id, a non-zero number that changes when the store is copied, and
/// rewrites the marker file that records it. The caller must hold the directory lock, and the
/// store's files must exist.
pub(super) fn settle(directory: &Path) -> Result<u64, StoreError> {
    let path = directory.join(PLACE);
    let known = match fs::read_to_string(&path) {
        Ok(text) => recognize(directory, &text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        // Treat a marker that is not valid UTF-8 as missing.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
        Err(error) => return Err(failed(&path, "read", &error)),
    };
    // The id must be unlikely to repeat, but need not be unpredictable.
    let number = known.unwrap_or_else(random_number);
    match mark(directory, number, None) {
        // On a full disk, keep the existing marker, which is still valid.
        Err(StoreError::NoSpace { .. }) if known.is_some() => Ok(number),
        marked => marked.map(|()| number),
    }
}

fn births(directory: &Path, mark: &str) -> io::Result<Vec<(String, Birth)>> {
    let names = [mark, TABLES, JOURNALS[0], JOURNALS[1]];
    let birth = |name: &str| {
        let metadata = fs::metadata(directory.join(name))?;
        Ok((name.to_owned(), Birth::of(&metadata)))
    };
    names.into_iter().map(birth).collect()
}

/// Parses the marker file's `text` and returns the place id in it. Returns `None` if the
/// text is invalid or does not describe the files now in `directory`, as after a copy.
fn recognize(directory: &Path, text: &str) -> Option<u64> {
    let mut lines = text.lines();
    if lines.next()? != HEADER {
        return None;
    }
    let number = lines.next()?.strip_prefix("place ")?;
    let number = u64::from_str_radix(number, 16).ok()?;
    let mut found = births(directory, PLACE).ok()?.into_iter();
    // The macOS Finder preserves creation times when copying, so also compare inode numbers on
    // APFS and HFS, where they are stable across mounts.
    #[cfg(target_os = "macos")]
    let check_inode = {
        let kind = rustix::fs::statfs(directory)
            .ok()?
            .f_fstypename
            .map(|byte| byte as u8);
        kind.starts_with(b"apfs\0") || kind.starts_with(b"hfs\0")
    };
    #[cfg(not(target_os = "macos"))]
    let check_inode = false;
    let marked: Vec<_> = lines.map(Birth::read).collect::<Option<_>>()?;
    let is_same = found.all(|(name, birth)| {
        marked
            .iter()
            .any(|(known, marked)| name == *known && birth.matches(marked, check_inode))
    });
    (is_same && number != 0).then_some(number)
}

/// Atomically replaces the marker file. `next_tables` is about to replace the tables, and either file is recognized.
pub(super) fn mark(
    directory: &Path,
    number: u64,
    next_tables: Option<&str>,
) -> Result<(), StoreError> {
    let (new, path) = (directory.join(NEW), directory.join(PLACE));
    // Remove any leftover from an interrupted attempt, so that the marker gets a new creation time.
    remove_if_present(&new)?;
    #[cfg(windows)]
    let created = std::time::SystemTime::now();
    let write = || {
        let mut file = super::private::options().create_new(true).open(&new)?;
        #[cfg(windows)]
        set_created(&new, created)?;
        let mut text = format!("{HEADER}\nplace {number:016x}\n");
        for (name, birth) in births(directory, NEW)? {
            let name = if name == NEW { PLACE } else { name.as_str() };
            birth.write(name, &mut text);
        }
        if let Some(next) = next_tables {
            Birth::of(&fs::metadata(directory.join(next))?).write(TABLES, &mut text);
        }
        file.write_all(text.as_bytes())?;
        super::sync_file(&file)
    };
    if let Err(error) = write() {
        // Free the partial marker's space. If this fails, the next attempt removes the file.
        let _ = fs::remove_file(&new);
        return Err(failed(&new, "write", &error));
    }
    fs::rename(&new, &path).map_err(|error| failed(&path, "rename", &error))?;
    // On Windows, renaming can change the creation time, so restore it. If we crash first, the
    // store is later treated as a copy, which is safe.
    #[cfg(windows)]
    set_created(&path, created).map_err(|error| failed(&path, "write", &error))?;
    sync_directory(directory)
}

/// Durably sets a file's creation time, to undo NTFS "tunneling": a file that takes over a recently
/// used name, by creation or by rename, inherits the previous file's creation time.
#[cfg(windows)]
fn set_created(path: &Path, created: std::time::SystemTime) -> io::Result<()> {
    use std::os::windows::fs::FileTimesExt;
    let file = fs::File::options().write(true).open(path)?;
    file.set_times(fs::FileTimes::new().set_created(created))?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use {super::*, std::path::PathBuf};

    fn directory() -> (tempfile::TempDir, PathBuf) {
        let temp = tempfile::tempdir().unwrap();
        let directory = temp.path().join("store");
        fs::create_dir(&directory).expect("created");
        for name in [TABLES, JOURNALS[0], JOURNALS[1]] {
            fs::write(directory.join(name), name).expect("written");
        }
        (temp, directory)
    }

    /// Waits until a new file would get a later creation time than all existing files.
    fn tick(directory: &Path) {
        let probe = directory.join("probe");
        let birth = || {
            fs::write(&probe, "").expect("written");
            let birth = Birth::of(&fs::metadata(&probe).expect("there"));
            fs::remove_file(&probe).expect("removed");
            birth.nanos
        };
        let first = birth();
        while first.is_some() && birth() == first {}
    }

    fn copy(from: &Path, to: &Path) {
        fs::create_dir_all(to).expect("created");
        for entry in fs::read_dir(from).expect("listed") {
            let entry = entry.expect("read");
            fs::copy(entry.path(), to.join(entry.file_name())).expect("copied");
        }
        tick(to);
    }

    // Guarantees: G6
    #[test]
    fn copying_or_overwriting_a_directory_changes_its_location_id() {
        let (_temp, original) = directory();
        let number = settle(&original).expect("marked");
        assert_eq!(settle(&original).expect("marked"), number);
        let backup = original.with_extension("backup");
        copy(&original, &backup);
        tick(&original);
        assert_eq!(settle(&original).expect("marked"), number, "still the same");
        copy(&backup, &original);
        let second = settle(&original).expect("marked");
        assert_ne!(
            second, number,
            "overwriting the files in place must change the id"
        );
        assert_ne!(settle(&backup).expect("marked"), number);
        assert_eq!(settle(&original).expect("marked"), second);
        fs::remove_dir_all(&original).expect("removed");
        copy(&backup, &original);
        assert_ne!(settle(&original).expect("marked"), second);
    }

    #[test]
    fn a_copy_that_keeps_its_creation_time_is_detected_by_its_inode() {
        let [original, copy] = [1, 2].map(|inode| Birth {
            nanos: Some(7),
            inode: Some(inode),
        });
        assert!(original.matches(&original, true) && !original.matches(&copy, true));
        assert!(original.matches(&copy, false), "inodes may be unstable");
    }

    #[test]
    fn restored_file_or_damaged_marker_changes_the_location_id() {
        let (_temp, directory) = directory();
        for name in [TABLES, JOURNALS[1], PLACE] {
            let number = settle(&directory).expect("marked");
            let path = directory.join(name);
            let content = fs::read(&path).expect("read");
            tick(&directory);
            fs::remove_file(&path).expect("removed");
            fs::write(&path, &content).expect("written");
            assert_ne!(settle(&directory).expect("marked"), number, "{name}");
        }
        for bad in [&b""[..], b"\xff\xfe", b"mosaik\n"] {
            let number = settle(&directory).expect("marked");
            fs::write(directory.join(PLACE), bad).expect("written");
            assert_ne!(settle(&directory).expect("marked"), number);
        }
    }
}
