//! Flushes files, including on file systems where the standard library cannot.

use std::{fs::File, io};

/// Flushes a file's data and metadata, like [`File::sync_all`].
///
/// On Apple systems, `sync_all` uses `F_FULLFSYNC`, which SMB shares do not support. This function
/// then uses `fsync`, and durability depends on the file server.
pub fn sync_file(file: &File) -> io::Result<()> {
    match file.sync_all() {
        #[cfg(unix)]
        Err(error) if cfg!(target_vendor = "apple") => fsync_if_unsupported(file, error),
        synced => synced,
    }
}

#[cfg(unix)]
fn fsync_if_unsupported(file: &File, error: io::Error) -> io::Result<()> {
    use rustix::io::Errno;
    let unsupported = [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOTTY, Errno::INVAL];
    match Errno::from_io_error(&error) {
        Some(code) if unsupported.contains(&code) => Ok(rustix::fs::fsync(file)?),
        // Do not retry other errors, because a second sync could succeed although data was lost.
        _ => Err(error),
    }
}

#[cfg(all(test, unix))]
mod tests {
    use {super::*, rustix::io::Errno};

    #[test]
    fn only_an_unsupported_sync_falls_back_to_fsync() {
        let file = tempfile::tempfile().unwrap();
        fsync_if_unsupported(&file, Errno::NOTSUP.into()).unwrap();
        for code in [Errno::IO, Errno::NOSPC] {
            let error = fsync_if_unsupported(&file, code.into()).unwrap_err();
            assert_eq!(Errno::from_io_error(&error), Some(code));
        }
    }
}
