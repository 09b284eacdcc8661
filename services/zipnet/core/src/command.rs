//! [`Command`]: an entry of the committee's log.

use {
    crate::{
        Aggregate, ClientId, ClientKeys, Hash, Params, Partial, Peer, ServerId, Signature,
        SigningKey,
    },
    bytes::Bytes,
    serde::{Deserialize, Serialize},
};

const COMMAND_CONTEXT: &str = "zipnet command v1";
const FREEZE_CONTEXT: &str = "zipnet freeze v1";

/// An action, signed by the server that proposes it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command {
    /// The proposing server.
    pub author: ServerId,
    /// What to do.
    pub action: Action,
    /// Covers the deployment, the author and the action.
    pub signature: Signature,
}

/// A change to the committee's state. Applying one twice has the effect of applying it once.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Action {
    /// The author is running, as this member of the committee's group.
    Announce(Peer),
    /// The leader has lost contact with this server, or the server is the author and is stopping.
    MarkAbsent(ServerId),
    /// The author has admitted this peer and shares a ratchet with it.
    Admit(Peer, ClientKeys),
    /// The client must register again.
    Evict(ClientId),
    /// Starts this round.
    Open(u64),
    /// Adds envelopes to the round.
    Fold(Aggregate),
    /// Stops accepting envelopes for this round.
    Close(u64),
    /// Removes the author's pads from the round.
    Unblind(Partial),
    /// The author's signature of the round's record.
    Sign(Signature),
    /// Gives up on this round.
    Abort(u64),
    /// Ends the history.
    Freeze(Freeze),
    /// Stores an encoded successor record, so that servers advertise it after a restart, or the
    /// author's statement that a round's slots stayed closed.
    Remember(Bytes),
}

impl Command {
    /// Signs `action`.
    pub fn new(params: &Params, author: ServerId, key: &SigningKey, action: Action) -> Self {
        Self {
            signature: key.sign(COMMAND_CONTEXT, &(params.deployment, author, &action)),
            author,
            action,
        }
    }

    pub(crate) fn is_signed(&self, params: &Params) -> bool {
        let signed = (params.deployment, self.author, &self.action);
        let key = &self.author.key;
        self.signature.is_by(key, COMMAND_CONTEXT, &signed)
    }
}

/// The operator's order to end a deployment's history in favour of a successor.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Freeze {
    /// The id of the deployment that takes over.
    pub successor: Hash,
    /// Covers the ids of both deployments.
    pub signature: Signature,
}

impl Freeze {
    /// Signs the order.
    pub fn new(params: &Params, operator: &SigningKey, successor: Hash) -> Self {
        Self {
            successor,
            signature: operator.sign(FREEZE_CONTEXT, &(params.deployment, successor)),
        }
    }

    /// Returns whether the deployment's operator signed the order.
    pub fn is_signed(&self, params: &Params) -> bool {
        let signed = (params.deployment, self.successor);
        let by = |key| self.signature.is_by(&key, FREEZE_CONTEXT, &signed);
        params.operator.is_some_and(by)
    }
}
