//! [`Listed`]: what the file name of a control socket says about its node.
//!
//! A suspended or killed node cannot answer, so the name of its inspection socket identifies it:
//! `inspect.<process id>-<network>-<node>-<random>-<name>`.

use {
    mosaik_peers::util::{NetworkId, PeerId},
    mosaik_primitives::{Digest, ShortFmtExt},
    std::path::PathBuf,
};

const PREFIX: &str = "inspect.";
/// A socket's whole path must fit into about 100 bytes.
const MAX_NAME_BYTES: usize = 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Listed {
    pub(crate) socket: PathBuf,
    pub(crate) process: u32,
    /// The first ten digits of the network's id. Like the fields below, it is empty unless the
    /// socket is for inspection.
    pub(crate) network: String,
    /// The first ten digits of the node's id.
    pub(crate) node: String,
    /// The start of the node's name, in characters that are safe in a file name.
    pub(crate) name: String,
}

impl Listed {
    /// Returns a new name for an inspection socket.
    pub(super) fn file_name(network: &NetworkId, node: &PeerId, name: &str) -> String {
        let is_safe = |letter: char| letter.is_ascii_alphanumeric() || " ._-".contains(letter);
        let name = name
            .chars()
            .map(|letter| if is_safe(letter) { letter } else { '_' });
        let name: String = name.take(MAX_NAME_BYTES).collect();
        let (process, random) = (std::process::id(), &Digest::random().to_string()[..4]);
        let (network, node) = (network.short(), node.fmt_short());
        format!("{PREFIX}{process}-{network}-{node}-{random}-{name}")
    }

    /// Returns `None` if the path is not that of a control socket.
    pub(super) fn parse(socket: PathBuf) -> Option<Self> {
        let file = socket.file_name()?.to_str()?;
        let Some(rest) = file.strip_prefix(PREFIX) else {
            return Some(Self {
                process: file.split_once('-')?.0.parse().ok()?,
                socket,
                ..Self::default()
            });
        };
        let mut parts = rest.splitn(5, '-');
        Some(Self {
            process: parts.next()?.parse().ok()?,
            network: parts.next()?.to_owned(),
            node: parts.next()?.to_owned(),
            name: parts.nth(1)?.to_owned(),
            socket,
        })
    }

    pub(crate) fn is_for_inspection(&self) -> bool {
        !self.node.is_empty()
    }
}
