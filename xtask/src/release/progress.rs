//! Remembers which release checks have passed, so that an interrupted run can resume.

use {
    crate::cargo::stdout,
    std::{
        fs,
        hash::{DefaultHasher, Hash, Hasher},
        io::Result,
        path::{Path, PathBuf},
        process::Command,
    },
};

pub(super) struct Progress {
    /// Has a file for each check, with the hash of the sources that last passed that check.
    directory: PathBuf,
    sources: String,
}

impl Progress {
    /// Returns the progress for the files under `root` as they are now, whether committed or not.
    pub(super) fn of(root: &Path) -> Result<Self> {
        let mut git = Command::new("git");
        git.args([
            "ls-files",
            "-z",
            "--cached",
            "--others",
            "--exclude-standard",
        ]);
        let mut hasher = DefaultHasher::new();
        for name in stdout(git.current_dir(root))?.split_terminator('\0') {
            let file = root.join(name);
            // git also lists files whose deletion is not committed.
            if file.is_file() {
                (name, fs::read(file)?).hash(&mut hasher);
            }
        }
        let directory = root.join("target/release-checks");
        fs::create_dir_all(&directory)?;
        let sources = format!("{:016x}", hasher.finish());
        Ok(Self { directory, sources })
    }

    pub(super) fn has_passed(&self, name: &str) -> bool {
        fs::read_to_string(self.directory.join(name)).is_ok_and(|passed| passed == self.sources)
    }

    /// Runs a check, which counts as passed only if this run of it succeeds.
    pub(super) fn record(&self, name: &str, check: impl FnOnce() -> Result<()>) -> Result<()> {
        let file = self.directory.join(name);
        fs::write(&file, "")?;
        check()?;
        fs::write(file, &self.sources)
    }
}
