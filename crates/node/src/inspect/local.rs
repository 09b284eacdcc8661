//! Inspects the current user's nodes on this machine through their control sockets.

use {
    super::{InspectError, Report, problems},
    crate::{
        control::{self, Kept, Listed},
        refused::Refused,
    },
    mosaik_peers::util::NetworkId,
    mosaik_primitives::ShortFmtExt,
};

/// A node in a process of the current user on this machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LocalNode(Listed);

/// Lists the current user's nodes on this machine, in all networks. The list may include nodes that
/// were killed, and is empty on systems without Unix sockets.
///
/// Nodes are found through the runtime directory, so `MOSAIK_RUNTIME_DIR` must have the same value
/// as in their processes.
pub fn local_nodes() -> Vec<LocalNode> {
    let all = control::listed().into_iter();
    all.filter(Listed::is_for_inspection)
        .map(LocalNode)
        .collect()
}

/// Only [`LocalNode::report`] needs the node to answer.
impl LocalNode {
    /// Returns the id of the node's process.
    pub const fn process(&self) -> u32 {
        self.0.process
    }

    /// Returns whether the node is in `network`. Never returns `None`.
    pub fn is_in(&self, network: &NetworkId) -> Option<bool> {
        Some(self.0.network == network.short().to_string())
    }

    /// Returns the first ten digits of the node's id.
    pub fn short_id(&self) -> &str {
        &self.0.node
    }

    /// Returns the start of the node's name.
    pub fn short_name(&self) -> &str {
        &self.0.name
    }

    /// Returns what the node keeps on disk, even if it has been killed. For the command-line tool.
    #[doc(hidden)]
    pub fn kept(&self) -> Option<Kept> {
        Kept::read(&self.0.socket)
    }

    /// Asks the node for its report. Fails after 30 s if the process is suspended.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn report(&self) -> Result<Report, InspectError> {
        let socket = &self.0.socket;
        match control::inspect(socket).await {
            Ok(Some(report)) => Ok(with_release_problem(report)),
            // A node removes its socket when it closes.
            _ if !socket.exists() => Err(InspectError::Stopped),
            Ok(None) => Err(InspectError::Dead),
            Err(Refused(why)) => Err(InspectError::Failed(why)),
        }
    }
}

/// Replaces the problems of a node of another release. That node wrongly counts this release's
/// nodes as lost, and would advise a recovery.
fn with_release_problem(mut report: Report) -> Report {
    if let Some(other) = control::other_release_of(&report) {
        report.problems = vec![problems::incompatible_peer(other, &report.network)];
    }
    report
}
