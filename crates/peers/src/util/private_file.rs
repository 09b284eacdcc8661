//! Refuses files with secrets that every user of the machine can read or change.
//!
//! Read-only mounts are exempt. Container platforms mount secrets that way, with modes that the program cannot change.

use std::path::Path;

/// Fails if everybody can reach the file at `path`, and read or change it. The message does not name the file.
///
/// A file that cannot be examined passes, because reading it gives the better error.
pub fn check_private(path: &Path) -> Result<(), String> {
    #[cfg(unix)]
    {
        let is_passable =
            |directory: &Path| mode_for_others(directory).is_some_and(|mode| mode & 1 != 0);
        let is_reachable = |real: std::path::PathBuf| real.ancestors().skip(1).all(is_passable);
        if !path.canonicalize().is_ok_and(is_reachable) {
            return Ok(());
        }
    }
    check_mode(path)
}

/// Like [`check_private`], but ignores the modes of the file's directories.
#[cfg(unix)]
#[doc(hidden)]
pub fn check_mode(path: &Path) -> Result<(), String> {
    use rustix::fs::{StatVfsMountFlags, statvfs};
    let access = match mode_for_others(path).filter(|_| path.is_file()) {
        Some(mode) if mode & 4 != 0 => "read",
        Some(mode) if mode & 2 != 0 => "change",
        _ => return Ok(()),
    };
    if statvfs(path).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY)) {
        return Ok(());
    }
    Err(format!(
        "every user of this machine can {access} this file; make it private with `chmod 600`"
    ))
}

#[cfg(not(unix))]
#[expect(clippy::unnecessary_wraps, reason = "only Unix has modes")]
#[doc(hidden)]
pub const fn check_mode(_: &Path) -> Result<(), String> {
    Ok(())
}

/// Returns the three bits of a mode that apply to all other users.
#[cfg(unix)]
fn mode_for_others(path: &Path) -> Option<u32> {
    Some(std::os::unix::fs::MetadataExt::mode(&path.metadata().ok()?) & 0o7)
}

#[cfg(all(test, unix))]
mod tests {
    use {
        super::*,
        std::{fs, os::unix::fs::PermissionsExt},
    };

    #[test]
    fn only_files_that_everybody_can_use_are_refused() {
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        let file = directory.path().join("secret");
        fs::write(&file, "secret").unwrap();
        for (directory_mode, file_mode, is_private) in [
            (0o755, 0o600, true),
            (0o755, 0o660, true),
            (0o755, 0o644, false),
            (0o711, 0o604, false),
            (0o755, 0o602, false),
            (0o750, 0o666, true),
        ] {
            fs::set_permissions(&directory, fs::Permissions::from_mode(directory_mode)).unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(file_mode)).unwrap();
            assert_eq!(check_private(&file).is_ok(), is_private, "{file_mode:o}");
            assert_eq!(check_mode(&file).is_ok(), file_mode % 8 == 0);
        }
        assert_eq!(check_private(Path::new("/dev/null")), Ok(()));
    }
}
