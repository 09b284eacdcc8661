//! Inspects the current user's nodes on this machine through their control sockets.

use {
    super::{InspectError, Report, Subject, groups},
    crate::{
        groups::GroupStatus,
        network::control::{self, Kept, Listed, NodeOverview, Refused},
        util::NetworkId,
    },
    mosaik_primitives::ShortFmtExt,
    std::collections::HashSet,
};

/// A node in a process of the current user on this machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LocalNode(Listed);

/// Lists the current user's nodes on this machine, in all networks. The list may include nodes that
/// were killed, and is empty on systems without Unix sockets. Nodes of `bc0eff1` are listed
/// only if they have joined a group.
///
/// Nodes are found through the runtime directory, so `MOSAIK_RUNTIME_DIR` must have the same value
/// as in their processes.
pub fn local_nodes() -> Vec<LocalNode> {
    let all = control::listed();
    let current = all.iter().filter(|one| one.is_for_inspection());
    let current: HashSet<u32> = current.map(|one| one.process).collect();
    let is_needed = |one: &Listed| one.is_for_inspection() || !current.contains(&one.process);
    all.into_iter().filter(is_needed).map(LocalNode).collect()
}

/// Only [`LocalNode::report`] needs the node to answer.
impl LocalNode {
    /// Returns the id of the node's process.
    pub const fn process(&self) -> u32 {
        self.0.process
    }

    /// Returns whether the node is in `network`, or `None` for a node of `bc0eff1`.
    pub fn is_in(&self, network: &NetworkId) -> Option<bool> {
        let is_known = self.0.is_for_inspection();
        is_known.then(|| self.0.network == network.short().to_string())
    }

    /// Returns the first ten digits of the node's id. Empty for a node of `bc0eff1`.
    pub fn short_id(&self) -> &str {
        &self.0.node
    }

    /// Returns the start of the node's name. Empty for a node of `bc0eff1`.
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
        let answer = if self.0.is_for_inspection() {
            control::inspect(socket).await
        } else {
            let status = control::status_at(socket).await;
            status.map(|status| status.map(of_earlier_version))
        };
        match answer {
            Ok(Some(report)) => Ok(report),
            // A node removes its socket when it closes.
            _ if !socket.exists() => Err(InspectError::Stopped),
            Ok(None) => Err(InspectError::Dead),
            Err(Refused(why)) => Err(InspectError::Failed(why)),
        }
    }
}

fn of_earlier_version(node: NodeOverview) -> Report {
    let unnamed = |id: Option<_>| Subject {
        id: id.unwrap_or_default(),
        name: String::new(),
    };
    let mut report = Report {
        node: unnamed(node.node),
        network: unnamed(node.network),
        process: node.process.unwrap_or_default(),
        ..Report::default()
    };
    for group in node.groups.into_iter().filter(|group| group.joined) {
        let subject = unnamed(Some(group.id));
        let problem = groups::diagnose(&group, &subject, &GroupStatus::default());
        report.problems.extend(problem);
        let described = groups::describe(&group, "group", &subject);
        report.groups.push(described);
    }
    report
}
