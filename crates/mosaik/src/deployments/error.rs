//! The errors of binding, serving and succession.

use {
    super::{
        advert::{MAX_ADVERT_BYTES, MAX_ADVERTS},
        fingerprint::DeploymentId,
        successor::Successor,
    },
    mosaik_peers::{tickets::Denial, util::PeerId},
};

/// Why a node did not bind to a deployment. Nothing was sent to the service, so it is safe to
/// retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BindError {
    /// The instance is served, but only with another configuration.
    #[error("{}", mismatch(differing, peers, *is_verified))]
    #[non_exhaustive]
    FingerprintMismatch {
        /// The names of what differs; see [`Mismatch::differing`](super::Mismatch::differing).
        differing: Vec<String>,
        /// The id of the deployment that this node asked for.
        ours: DeploymentId,
        /// The id of the most similar deployment that is advertised.
        theirs: DeploymentId,
        /// Up to 8 peers that advertise it.
        peers: Vec<PeerId>,
        /// Whether those peers satisfy one of this node's `operators` rules. If not, the mismatch
        /// is only a hint, because any peer can advertise any name.
        is_verified: bool,
    },
    /// The operator has replaced the deployment.
    #[error(
        "the operator has replaced this deployment with {} (epoch {}); use its configuration",
        successor.to(),
        successor.epoch()
    )]
    #[non_exhaustive]
    Superseded {
        /// The verified record.
        successor: Successor,
    },
    /// The operator signed two different successors for the deployment.
    #[error(
        "the operator signed two different successors for this deployment, to {} and to {}; ask \
         the operator which configuration to use",
        successors[0].to(),
        successors[1].to()
    )]
    #[non_exhaustive]
    ConflictingSuccessors {
        /// The two verified records.
        successors: [Successor; 2],
    },
    /// The record that was to be followed is not valid, or leads to another configuration.
    #[error("cannot follow the successor: {0}")]
    InvalidSuccessor(#[from] SuccessorError),
    /// Peers advertise the deployment, but none of them satisfies an `operators` rule.
    #[error(
        "no peer that advertises this deployment may serve it: {}",
        refusals(refused)
    )]
    #[non_exhaustive]
    ServersRefused {
        /// Up to 8 of these peers, each with the reason.
        refused: Vec<(PeerId, Denial)>,
    },
    /// The declaration does not say who may serve an item.
    #[error(transparent)]
    NoOperatorsRule(#[from] NoOperatorsRule),
    /// Other nodes are known, but none of them serves the instance.
    #[error(
        "no peer serves this instance; check that its servers are running, and that they use the \
         same name and operator key (`mosaik deployments` lists what is served)"
    )]
    NotServed,
    /// This node knows no other node.
    #[error(
        "no other node was found in this network; check the network's name and the bootstrap peers \
         (`mosaik doctor` can help)"
    )]
    Unreachable,
    /// The network has closed.
    #[error("the network has closed")]
    Closed,
}

fn mismatch(differing: &[String], peers: &[PeerId], is_verified: bool) -> String {
    let peers: Vec<_> = peers
        .iter()
        .map(|peer| peer.fmt_short().to_string())
        .collect();
    let what = if differing.is_empty() {
        "the advert does not show what differs".to_owned()
    } else {
        format!("it differs in {}", differing.join(", "))
    };
    let hint = if is_verified {
        ""
    } else {
        "; this is only a hint, because any peer can advertise any name"
    };
    let peers = peers.join(", ");
    format!("this instance is served with another configuration: {what} (by {peers}{hint})")
}

fn refusals(refused: &[(PeerId, Denial)]) -> String {
    let texts = refused.iter().map(|(peer, denial)| {
        // A denial may quote the peer's ticket.
        let text = format!("{}: {denial}", peer.fmt_short());
        text.replace(char::is_control, "\u{fffd}")
    });
    texts.collect::<Vec<_>>().join("; ")
}

/// The instance has an operator's key, but an item has no `operators` rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the instance names an operator, whose key only signs successors, but `{item}` does not say \
     who may serve it; give it an `operators` rule, or `operators: |_| Access::OPEN`, which keeps \
     the deployment's id"
)]
#[non_exhaustive]
pub struct NoOperatorsRule {
    /// The first such item.
    pub item: &'static str,
}

/// Why a node does not serve a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The names of the instance, its fields and its items do not fit into an advert.
    #[error(
        "the advert takes {bytes} bytes, more than {MAX_ADVERT_BYTES}; shorten the instance's name \
         or use fewer fields"
    )]
    AdvertTooLarge {
        /// The size of the advert.
        bytes: usize,
    },
    /// The declaration does not say who may serve an item.
    #[error(transparent)]
    NoOperatorsRule(#[from] NoOperatorsRule),
    /// The node already serves 256 deployments.
    #[error("a node serves at most {MAX_ADVERTS} deployments")]
    TooManyDeployments,
    /// The network has closed.
    #[error("the network has closed")]
    Closed,
}

/// Why a [`Successor`] was not signed or not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SuccessorError {
    /// The instance has no operator key.
    #[error("the instance has no operator key, so it cannot have a successor")]
    NoOperator,
    /// The key given for signing is not the operator's.
    #[error("the key is not the operator key of this instance")]
    WrongKey,
    /// The signature is not the operator's, or the record was changed.
    #[error("the operator did not sign this record")]
    Forged,
    /// The record or the new deployment belongs to another instance.
    #[error("the successor belongs to another service, name or operator")]
    Foreign,
    /// The record is for an earlier version of the instance.
    #[error("the record is for an earlier epoch")]
    Replayed,
    /// The step does not lead to a later epoch.
    #[error("a successor needs a later epoch than its predecessor")]
    Cyclic,
    /// The step leaves out an epoch.
    #[error("a successor's epoch must be exactly one more than its predecessor's")]
    EpochSkipped,
    /// The record replaces another deployment of the instance.
    #[error("the record replaces another deployment")]
    OtherPredecessor,
    /// The configuration is not the one that the record names.
    #[error("the record leads to another configuration than the given one")]
    OtherTarget,
    /// A different successor of the same deployment is already known.
    #[error("the operator has already signed a different successor for that deployment")]
    Conflict,
    /// The payload is longer than [`Successor::MAX_PAYLOAD_BYTES`].
    #[error("the payload is longer than {} bytes", Successor::MAX_PAYLOAD_BYTES)]
    PayloadTooLarge,
    /// The bytes are not a record, or one of a later format.
    #[error("not a successor record of a known format")]
    Malformed,
}

impl SuccessorError {
    /// Returns the label under which metrics count an advertised record with this error.
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Forged | Self::NoOperator => "forged",
            Self::Foreign => "foreign",
            Self::Cyclic => "cyclic",
            _ => "invalid",
        }
    }
}
