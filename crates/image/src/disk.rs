//! The data disk's place in the guest.

use super::{
    Error,
    files::{Files, Node},
};

/// The kernel options and modules that the disk needs.
pub(crate) const DRIVERS: &[(&str, &str)] = &[("VIRTIO_BLK", "virtio_blk"), ("EXT4_FS", "ext4")];

/// Directories in which the guest looks for programs, libraries, keys or settings, or mounts other
/// file systems.
const RESERVED: &[&str] = &[
    "app", "bin", "dev", "etc", "image", "init", "lib", "lib32", "lib64", "proc", "root", "run",
    "sbin", "sys", "tmp", "usr",
];

/// Creates the mount point and tells `/init` about it. The host controls the disk's content, so
/// the disk must not take the place of any measured file.
pub(crate) fn add(mount_point: &str, files: &mut Files) -> Result<(), Error> {
    let real = files.real(mount_point)?;
    let top = real.split('/').next().unwrap_or_default();
    let inside = format!("{real}/");
    let hides_files = files.iter().any(|(path, entry)| {
        path.starts_with(&inside) || (path == real && entry.node != Node::Directory)
    });
    if !mount_point.starts_with('/')
        || real.contains(char::is_control)
        || top.is_empty()
        || RESERVED.contains(&top)
        || hides_files
    {
        return Err(Error::Setting {
            name: "with_data_disk",
            value: mount_point.to_owned(),
            expected: "the absolute path of a new or empty directory outside the system's own, such as /data",
        });
    }
    files.add_directory(&real, 0o700)?;
    files.add("image/disk", 0o644, Node::File(format!("/{real}").into()))
}
