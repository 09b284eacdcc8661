//! Finds lock files that a cleaner of temporary directories has removed while they were in use.
//!
//! Such a file has no name any more, but Linux still offers it as `/proc/<process>/fd/<number>`, even
//! while the process is suspended. On other systems nothing is found.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    path::{Path, PathBuf},
};

/// A file that was removed from a runtime directory, and that a process still has open.
#[derive(Debug)]
pub struct RemovedFile {
    /// The name that the file had.
    pub name: String,
    link: PathBuf,
    target: PathBuf,
}

impl RemovedFile {
    /// Lists the files that were removed from `directories`, whose paths must be canonical. Searches
    /// the processes that hold a file lock, except for those in `skipped`. Takes about 10 ms.
    pub fn find(directories: &[PathBuf], skipped: &BTreeSet<u32>) -> Vec<Self> {
        // The format is `1: FLOCK ADVISORY WRITE <process> ...`.
        let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
        let holder = |line: &str| {
            let (_, rest) = line.split_once(": FLOCK")?;
            rest.split_whitespace().nth(2)?.parse::<u32>().ok()
        };
        let holders: BTreeSet<_> = locks.lines().filter_map(holder).collect();
        let removed = |link: PathBuf| {
            let target = fs::read_link(&link).ok()?;
            let name = target.file_name()?.to_str()?;
            let name = name.strip_suffix(" (deleted)")?.to_owned();
            let is_ours = |parent: &Path| directories.iter().any(|directory| directory == parent);
            is_ours(target.parent()?).then_some(Self { name, link, target })
        };
        // Listing fails for the processes of other users, and for those that have exited.
        let lists = holders.difference(skipped);
        let lists = lists.flat_map(|process| fs::read_dir(format!("/proc/{process}/fd")));
        let links = lists.flatten().flatten().map(|entry| entry.path());
        links.filter_map(removed).collect()
    }

    /// Opens the file for reading. Returns `None` if its process has closed it.
    pub fn open(&self) -> Option<File> {
        let is_same = fs::read_link(&self.link).ok()? == self.target;
        is_same.then(|| File::open(&self.link).ok())?
    }
}
