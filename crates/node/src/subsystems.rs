//! [`Subsystems`]: the parts of a running node that its role, inspection and control socket use.

use {
    mosaik_groups::Groups,
    mosaik_messaging::{functions::Functions, streams::Streams},
    mosaik_peers::{
        discovery::Discovery, transport::relay::Relays, util::inspection::report::Subject,
    },
    std::time::Instant,
};

#[derive(Debug)]
pub(super) struct Subsystems {
    pub(super) name: String,
    pub(super) network: Subject,
    pub(super) started: Instant,
    pub(super) relays: Relays,
    pub(super) discovery: Discovery,
    pub(super) streams: Streams,
    pub(super) functions: Functions,
    pub(super) groups: Groups,
}

impl Subsystems {
    /// Returns the name of a node that was given none: that of its program.
    pub(super) fn default_name() -> String {
        let program = std::env::current_exe().ok();
        let name = program.and_then(|path| Some(path.file_stem()?.to_string_lossy().into_owned()));
        name.unwrap_or_default()
    }
}
