//! Keeps the store's files from other users, whatever the mode of their directory.

use std::fs::{File, OpenOptions};

/// Returns options for writing a file that, if it is created, only its owner can access.
pub(super) fn options() -> OpenOptions {
    let mut options = File::options();
    options.write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Closes an existing file to other users. Releases up to `e3556a92` used the default mode.
#[cfg(unix)]
pub(super) fn restrict(file: &File) -> std::io::Result<()> {
    use std::{fs::Permissions, io::ErrorKind, os::unix::fs::PermissionsExt};
    // Access for the group alone was granted on purpose, for example by Kubernetes' `fsGroup`.
    // A link may lead to a device, which is not the store's to change.
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.permissions().mode().is_multiple_of(0o10) {
        return Ok(());
    }
    match file.set_permissions(Permissions::from_mode(0o600)) {
        // The file is another user's, or its file system has no modes. It must still open.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::PermissionDenied | ErrorKind::Unsupported
            ) =>
        {
            Ok(())
        }
        changed => changed,
    }
}
