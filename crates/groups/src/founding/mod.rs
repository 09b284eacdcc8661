//! Records of the data that may exist on this machine or its servers, so that no node founds a
//! second copy.
//!
//! [`mosaik_protocol::founding`] has the rule, and `driver/membership/founding.rs` applies it to
//! each member. This module has the rule's sources: the other data `directories` on this machine,
//! the known `servers`, and the `names` and `settings` in the node's own directory. These notes
//! guard against mistakes, and are not part of consensus.

#[doc(hidden)]
pub mod directories;
#[doc(hidden)]
pub mod names;
mod reservation;
pub mod servers;
#[doc(hidden)]
pub mod settings;

pub use reservation::{Reservation, reservation};
use {
    mosaik_peers::{
        discovery::{StateDirectory, runtime_directories},
        util::{NetworkId, unless_missing},
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    std::{
        fs, io,
        path::{Path, PathBuf},
    },
};

const MAX_NOTES: usize = 4_096;

fn children(folder: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.take(MAX_NOTES).map(|entry| entry.path())
}

/// Returns the id after which a file or folder is named.
fn id_of(path: &Path) -> Option<Digest> {
    Digest::from_hex(path.file_name()?.to_str()?)
}

/// Returns the path that `file` contains. An empty file is being written.
fn read_path(file: &Path) -> Option<PathBuf> {
    let path = fs::read_to_string(file).ok()?;
    (!path.is_empty()).then(|| path.into())
}

/// Returns the folder `name` in each runtime directory. Discovery reports the unusable ones.
fn runtime_roots(name: &str) -> impl Iterator<Item = PathBuf> {
    runtime_directories(name).into_iter().flatten()
}

/// Returns the folder `name` in each runtime directory, and in the state directory.
fn roots(name: &str) -> impl Iterator<Item = PathBuf> {
    let lasting = StateDirectory::find().map(|state| state.path().join(name));
    runtime_roots(name).chain(lasting)
}

/// Like [`roots`], for writing notes on a data `directory`. Skips a state directory inside it,
/// where the notes would be useless.
fn roots_for(name: &str, directory: &Path) -> Vec<PathBuf> {
    let state = StateDirectory::find().filter(|state| !state.path().starts_with(directory));
    let lasting = state.and_then(|state| match state.create() {
        Ok(()) => Some(state.path().join(name)),
        Err(error) => {
            debug!(%error, "cannot use the state directory, so the notes on data directories end with a reboot");
            None
        }
    });
    runtime_roots(name).chain(lasting).collect()
}

/// Returns the directory's canonical path, or the given one if that fails.
fn real_path(directory: &Path) -> PathBuf {
    fs::canonicalize(directory).unwrap_or_else(|_| directory.to_owned())
}

/// Returns the hash that identifies a data directory in the notes.
fn note_name(directory: &Path) -> String {
    let hash = Digest::hash(real_path(directory).as_os_str().as_encoded_bytes());
    hash.short().to_string()
}

/// Implements `mosaik keeper forget` for the networks that `selects` accepts. Returns whether any
/// had notes.
pub fn forget_notes(selects: &dyn Fn(NetworkId) -> bool) -> io::Result<bool> {
    let of_servers = servers::all_networks();
    let stopped = directories::all().filter(|note| !note.is_in_use());
    let mut had_notes = false;
    for (network, folder) in of_servers.chain(stopped.map(|note| (note.network, note.folder))) {
        if selects(network) {
            unless_missing(fs::remove_dir_all(folder))?;
            had_notes = true;
        }
    }
    Ok(had_notes)
}
