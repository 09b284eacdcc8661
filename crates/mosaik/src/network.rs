//! One node in a network: its identity, its socket and its links.
//!
//! Starting a network binds a socket and returns, without waiting for anything outside the process.
//! The subsystems belong to one [`Network`] handle and reach peers over its links.

#[cfg(feature = "http-server")]
#[doc(hidden)]
pub use mosaik_node::http;
#[doc(hidden)]
pub use mosaik_node::{control, environment, keys};
pub use {
    mosaik_node::{
        Audience, CloseReason, DamagedData, DeriveError, DerivedBuilder, Error, IncompatiblePeer,
        LinkError, LocalNode, Network, NetworkBuilder, NetworkConfig, NetworkError, NetworkStatus,
        NotDirect, PeerPath, PeerStatus, Preset, RelayHealth, RelayMode, RelayTokenError, Secret,
        UnknownPreset, shutdown_signal,
    },
    mosaik_peers::util::{NetworkId, PeerId},
};

pub mod error {
    //! Why a network could not start, and the reasons for which connections end.

    pub use mosaik_node::error::{CloseReason, Error};
}

pub mod inspect {
    //! Inspection: what a running node is doing, and what is wrong with it.
    //!
    //! A [`Report`] is read-only, and contains names and counts but no payloads or keys. There are
    //! three ways to get one:
    //!
    //! | from | with | allowed |
    //! |---|---|---|
    //! | the node's own program | [`Network::inspect`](crate::Network::inspect) | always |
    //! | another process on the machine | [`local_nodes`] | for the node's user |
    //! | a peer | [`Remote`] | by [`NetworkBuilder::allow_inspection`](super::NetworkBuilder::allow_inspection) |
    //!
    //! ```no_run
    //! # fn example(network: &mosaik::Network) {
    //! for problem in network.inspect().problems {
    //!     println!("{} ({}): {}", problem.kind, problem.subject.label(), problem.detail);
    //! }
    //! # }
    //! ```

    #[doc(hidden)]
    pub use mosaik_node::inspect::problem_kind;
    pub use mosaik_node::inspect::{
        CallerReport, ConsumerGroupReport, ConsumerReport, FlowReport, GaugeReport, GroupReport,
        HandlerReport, InspectError, LocalNode, LocksReport, MachineReport, MemberReport,
        PeerReport, Problem, ProducerReport, QueueReport, RefusalReport, Remote, Report,
        StoppedDirectory, Subject, TicketReport, TopicReport, WaitReport, local_nodes,
        stopped_directories,
    };
}
