//! [`Error`]: why an operation failed.

use {
    crate::Role,
    mosaik::{
        deployments::{BindError, ServeError, SuccessorError},
        functions::handler::BuilderError,
        network::NetworkError,
    },
    zipnet_core::InvalidParams,
};

/// Why an operation failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration is invalid.
    #[error("invalid configuration: {0}")]
    Config(#[from] InvalidParams),
    /// No node serves this configuration.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The deployment is advertised, but its servers did not answer, or refused this node.
    #[error("the committee is not available: {0}")]
    Unavailable(String),
    /// A message does not have the deployment's size. Nothing was sent.
    #[error("the message has {actual} bytes, but the deployment's messages have {expected}")]
    WrongSize {
        /// The size of the deployment's messages.
        expected: usize,
        /// The size of this message.
        actual: usize,
    },
    /// The network has closed, the servers have lost their history, or the deployment has a
    /// successor that this process cannot follow. The last two are logged.
    #[error("the client has stopped")]
    Closed,
    /// The configuration pins keys for this role, and the node has none of them.
    #[error("this key is not among the configuration's {} keys", .0.name())]
    NotPinned(Role),
    /// The configuration pins neither the servers' keys nor their attestation.
    #[error(
        "the configuration pins neither the servers' keys nor their attestation, so anybody could \
         pose as the committee, identify senders and forge records; list the keys in `servers`, or \
         for a demo use --allow-unpinned-servers or `Config::allow_unpinned_servers`"
    )]
    UnpinnedServers,
    /// This node already serves the deployment in this role.
    #[error("this node already serves the deployment in this role")]
    AlreadyServing(#[from] BuilderError),
    /// The deployment could not be advertised.
    #[error(transparent)]
    Serve(#[from] ServeError),
    /// The committee's private network could not start.
    #[error(transparent)]
    Network(#[from] NetworkError),
    /// The server's copy of the committee's state has stopped.
    #[error("the committee's group has ended on this server: {0}")]
    Halted(String),
    /// The servers no longer have records that this process has verified.
    #[error(
        "the servers' history lacks records that were already published, so they have lost their \
         data; restart this process to use their new history"
    )]
    HistoryLost,
    /// A successor is invalid.
    #[error(transparent)]
    Successor(#[from] SuccessorError),
    /// A deployment cannot be succeeded by this one.
    #[error("cannot move to the successor: {0}")]
    Succession(&'static str),
    /// A [configuration file](crate::ConfigFile) is unusable, or this node does not meet it.
    #[error("{0}")]
    File(String),
}
