//! Lets a stopped server give up a cluster that no client has used, to join another one or to take
//! a backup's data.

use {
    super::{Refused, stopped},
    crate::cluster::offsite::is_unused,
    mosaik_storage::DiskStore,
    std::{fs, path::Path},
};

/// Removes a server's store if no group but an unused registry has formed in it, and returns whether
/// it did. The identity stays. Blocks.
pub fn discard_unused(directory: &Path) -> Result<bool, Refused> {
    if !is_unused(&mut stopped::open_store(directory)?).map_err(Refused::new)? {
        return Ok(false);
    }
    let files = DiskStore::set_aside(directory).map_err(Refused::new)?;
    fs::remove_dir_all(files).map_err(Refused::new)?;
    Ok(true)
}
