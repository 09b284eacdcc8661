//! The programs that some tests need, and that a machine with only Rust and a C compiler may lack.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
};

/// Each program with its package, which is Debian's unless it says otherwise.
const PACKAGES: [(&str, &str); 15] = [
    ("apt-get", "apt"),
    ("bash", "bash"),
    ("caddy", "caddy"),
    ("chromium", "chromium"),
    ("curl", "curl"),
    ("git", "git"),
    ("ip", "iproute2"),
    ("mount", "mount"),
    ("nft", "nftables"),
    ("nginx", "nginx-light"),
    ("node", "nodejs from conda-forge"),
    ("script", "bsdutils"),
    ("tmux", "tmux"),
    ("unshare", "util-linux"),
    ("weed", "seaweedfs from conda-forge"),
];
/// Starts the line with which a test names a program that it needs. `cargo xtask test` reads these lines.
pub const NEEDS: &str = "NEEDS: ";

fn search_path() -> Vec<PathBuf> {
    env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect()
}

/// Looks a program up in `PATH`.
pub fn on_path(name: &str) -> Option<PathBuf> {
    let file = format!("{name}{}", env::consts::EXE_SUFFIX);
    search_path()
        .iter()
        .map(|it| it.join(&file))
        .find(|it| it.is_file())
}

/// Returns the path of a program, or an error for [`or_skip`](crate::or_skip) that names its package.
pub fn find(name: &str) -> Result<PathBuf, String> {
    let (_, package) = PACKAGES
        .iter()
        .find(|it| it.0 == name)
        .expect("the program is listed");
    // One write keeps the line whole beside the output of other processes.
    let line = format!("{NEEDS}{name}\n");
    eprint!("{line}");
    on_path(name).ok_or_else(|| format!("`{name}` is not on PATH; install the package {package}"))
}

/// Returns whether a program is installed, and otherwise reports the test as skipped.
pub fn has(name: &str) -> bool {
    crate::or_skip("a program", find(name)).is_some()
}

/// Fills a new `directory` with links to every program on `PATH` but `hidden`.
pub fn link_all_but(hidden: &str, directory: &Path) -> io::Result<()> {
    fs::create_dir(directory)?;
    for entry in search_path().iter().flat_map(fs::read_dir).flatten() {
        let entry = entry?;
        let link = directory.join(entry.file_name());
        if entry.file_name() != hidden && !link.is_symlink() {
            #[cfg(unix)]
            std::os::unix::fs::symlink(entry.path(), link)?;
            #[cfg(windows)]
            std::os::windows::fs::symlink_file(entry.path(), link)?;
        }
    }
    Ok(())
}
