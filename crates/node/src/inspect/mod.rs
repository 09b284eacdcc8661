//! Inspection: what a running node is doing, and what is wrong with it.

pub(super) mod gauges;
mod groups;
mod local;
mod problems;
pub(super) mod remote;
mod report;
mod shards;
mod stopped;
mod topics;

#[doc(hidden)]
pub use mosaik_peers::util::inspection::problem_kind;
pub(super) use report::report;
pub use {
    local::{LocalNode, local_nodes},
    mosaik_peers::util::inspection::report::{
        CallerReport, ConsumerGroupReport, ConsumerReport, FlowReport, GaugeReport, GroupReport,
        HandlerReport, LocksReport, MachineReport, MemberReport, PeerReport, Problem,
        ProducerReport, QueueReport, RefusalReport, Report, Subject, TicketReport, TopicReport,
        WaitReport,
    },
    remote::Remote,
    stopped::{StoppedDirectory, stopped_directories},
};

/// Why a node gave no report.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InspectError {
    /// The node has closed its network, or no longer allows inspection.
    #[error("the node has stopped")]
    Stopped,
    /// The node's process has ended without closing its network.
    #[error("the node's process has ended without closing its network")]
    Dead,
    /// The node does not accept this node's tickets for inspection.
    #[error("the node accepts none of this node's tickets for inspection")]
    NotAllowed,
    /// The node did not answer, or its answer was malformed.
    #[error("{0}")]
    Failed(String),
}
