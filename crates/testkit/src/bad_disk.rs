//! [`BadDisk`]: makes the syncs of a real process hang, take long, fail or kill it, without privileges.

use {
    crate::{Process, TempDir},
    std::{fs, os::unix::fs::symlink, process::Command},
};

/// What happens to a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syncs {
    /// It returns only after the fault has ended.
    Hung,
    /// It takes 3 s.
    Slow,
    /// It fails with `EIO`.
    Failing,
}

/// A library that replaces `fsync` and `fdatasync`, and the directory through which a test controls it.
#[derive(Debug)]
pub struct BadDisk(TempDir);

impl BadDisk {
    /// Compiles the library.
    pub fn build() -> Self {
        let directory = TempDir::new("disk");
        fs::write(directory.file("disk.c"), include_str!("bad_disk.c")).expect("written");
        let mut cc = Command::new("cc");
        cc.args("-shared -fPIC -Wall -Wextra -Werror -o disk.so disk.c".split(' '));
        assert!(
            cc.current_dir(directory.path())
                .status()
                .expect("a C compiler")
                .success()
        );
        Self(directory)
    }

    /// Makes `command` use the library.
    pub fn under<'c>(&self, command: &'c mut Command) -> &'c mut Command {
        command
            .env("LD_PRELOAD", self.0.file("disk.so"))
            .env("BAD_DISK", self.0.path())
    }

    /// Makes `command` kill itself when it begins the sync with this number, counted from 1.
    pub fn kill_at_sync(&self, command: &mut Command, number: usize) {
        self.under(command)
            .env("BAD_DISK_FATAL_SYNC", number.to_string());
    }

    /// Returns whether `process` has reached the sync of [`kill_at_sync`](Self::kill_at_sync).
    pub fn has_killed(process: &Process) -> bool {
        let said = process.said();
        said.iter()
            .any(|line| line.ends_with("killed at the fatal sync"))
    }

    /// Starts a fault for the files whose path contains `part`.
    pub fn begin(&self, fault: Syncs, part: &str) {
        symlink(part, self.0.file(format!("{fault:?}"))).expect("the fault is new");
    }

    /// Ends a fault.
    pub fn end(&self, fault: Syncs) {
        fs::remove_file(self.0.file(format!("{fault:?}"))).expect("the fault has begun");
    }
}
