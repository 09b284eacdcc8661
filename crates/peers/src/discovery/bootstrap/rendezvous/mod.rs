//! The rendezvous directory: how the processes of one user on one machine find each other by
//! the network's name alone.
//!
//! ```text
//! <runtime directory>/mosaik/<network id>/<peer id>      one note per node, see [`note`]
//! ```
//!
//! A note is a signed file with a node's address. Each node writes and reads notes under
//! `XDG_RUNTIME_DIR`, `/run/user/<uid>` and a per-user temporary directory, so that a login shell
//! and a cron job find each other. `MOSAIK_RUNTIME_DIR` overrides all three. Everything is
//! owner-only; symlinks and other users' files are rejected (see [`directory`]). Nodes refresh
//! their notes and remove stale ones. If two processes share a key, the earlier one keeps its note.
//!
//! Notes need no change notifications: the directory is small, and a new node polls it
//! frequently at first and contacts the existing nodes.

#[cfg(unix)]
mod directory;
#[cfg(unix)]
#[doc(hidden)]
mod holdings;
#[cfg(unix)]
mod note;
#[cfg(unix)]
mod presence;
#[cfg(unix)]
mod removed;
#[cfg(unix)]
#[doc(hidden)]
mod state;
#[cfg(unix)]
mod watch;

#[cfg(all(fuzzing, unix))]
pub(in crate::discovery) use note::fuzz as fuzz_note;
#[cfg(unix)]
pub(in crate::discovery) use {
    directory::networks,
    watch::{Rendezvous, start},
};
#[cfg(unix)]
pub use {
    directory::{control_directories, runtime_directories},
    holdings::Holdings,
    presence::Presence,
    removed::RemovedFile,
    state::StateDirectory,
};

#[cfg(not(unix))]
use {
    crate::util::{GroupId, NetworkId, PeerId},
    std::collections::{BTreeMap, BTreeSet, HashMap},
};

/// Only Unix has a state directory.
#[cfg(not(unix))]
#[doc(hidden)]
pub enum StateDirectory {}

#[cfg(not(unix))]
impl StateDirectory {
    pub const fn find() -> Option<Self> {
        None
    }

    pub const fn path(&self) -> &std::path::Path {
        match *self {}
    }

    pub const fn create(&self) -> std::io::Result<()> {
        match *self {}
    }
}

/// A stub for non-Unix systems, which cannot check whether a local node's process is running.
#[cfg(not(unix))]
#[derive(Debug)]
#[doc(hidden)]
pub struct Presence;

#[cfg(not(unix))]
impl Presence {
    pub fn announce(_: core::num::NonZeroU64) -> Self {
        Self
    }

    pub fn is_running(_: core::num::NonZeroU64) -> Option<bool> {
        None
    }

    pub fn sweep() {}
}

/// A stub for non-Unix systems, which have no runtime directory.
#[cfg(not(unix))]
#[derive(Debug)]
#[doc(hidden)]
pub struct Holdings;

#[cfg(not(unix))]
impl Holdings {
    pub fn new(_: NetworkId, _: PeerId) -> Self {
        Self
    }

    pub fn insert(&mut self, _: &GroupId) -> usize {
        0
    }

    pub fn remove(&mut self, _: usize) {}

    pub fn find_removed(&mut self) {}

    pub fn of_others(&self) -> HashMap<GroupId, Vec<(PeerId, u32)>> {
        HashMap::new()
    }
}

#[cfg(not(unix))]
pub(in crate::discovery) fn networks() -> BTreeMap<NetworkId, BTreeSet<PeerId>> {
    BTreeMap::new()
}

/// Does nothing: the rendezvous needs Unix's owner-only directories.
#[cfg(not(unix))]
pub(in crate::discovery) struct Rendezvous;

#[cfg(not(unix))]
pub(in crate::discovery) fn start(
    _: &crate::transport::links::Links,
    _: &super::introduce::Introducer,
) -> Option<Rendezvous> {
    None
}

#[cfg(not(unix))]
impl Rendezvous {
    pub(in crate::discovery) async fn leave(&self) {}

    pub(in crate::discovery) async fn pid_of(&self, _: PeerId) -> Option<i32> {
        None
    }
}
