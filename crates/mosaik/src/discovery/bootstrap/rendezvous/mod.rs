//! The rendezvous directory: how the processes of one user on one machine find each other by
//! the network's name alone.
//!
//! ```text
//! <runtime directory>/mosaik/<network id>/<peer id>      one note a node, see [`note`]
//! ```
//!
//! There is one in each runtime directory that a process of the user may know: `XDG_RUNTIME_DIR`, the
//! usual place of that, and a directory of the user's own under those for temporary files. Each node
//! leaves its note in all of them and looks into all of them, so that a login shell and a job of cron
//! meet. `MOSAIK_RUNTIME_DIR` replaces them. Everything in it is owner-only; what
//! belongs to somebody else, or is a link, is refused (see [`directory`]). Notes are refreshed;
//! those of dead processes and those that were not refreshed are removed.
//!
//! Two processes with one key find each other's notes in place of their own. The one that was there
//! first keeps its note there.
//!
//! Absent on purpose: file locks and change notifications. The directory is small, and a newcomer
//! looks often at first and seldom later: whoever was there before is met by the newcomer.

#[cfg(unix)]
mod directory;
#[cfg(unix)]
mod note;
#[cfg(unix)]
mod presence;
#[cfg(unix)]
mod watch;

#[cfg(unix)]
pub(crate) use directory::control_directories;
#[cfg(unix)]
pub(in crate::discovery) use directory::networks;
#[cfg(all(test, unix))]
pub(in crate::discovery) use directory::tests::Scratch;
#[cfg(all(fuzzing, unix))]
pub(in crate::discovery) use note::fuzz as fuzz_note;
#[cfg(unix)]
pub(crate) use presence::Presence;
#[cfg(unix)]
pub(in crate::discovery) use watch::{Rendezvous, start};

/// Without runtime directories, only a farewell proves that a node has ended.
#[cfg(not(unix))]
#[derive(Debug)]
pub(crate) struct Presence;

#[cfg(not(unix))]
impl Presence {
    pub(crate) fn announce(_: core::num::NonZeroU64) -> Self {
        Self
    }

    pub(crate) fn is_running(_: core::num::NonZeroU64) -> Option<bool> {
        None
    }

    pub(crate) fn sweep() {}
}

#[cfg(not(unix))]
pub(in crate::discovery) fn networks() -> std::collections::BTreeMap<
    crate::util::NetworkId,
    std::collections::BTreeSet<crate::util::PeerId>,
> {
    std::collections::BTreeMap::new()
}

/// Where there are no owner-only directories, there is no rendezvous.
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
}
