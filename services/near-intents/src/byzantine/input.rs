//! [`Input`]: the commands of a Byzantine market, and who may send each.

use {
    crate::{machine::Proposal, quota::Exceeded},
    mosaik::PeerId,
    near_intents_core::{
        AccountId, Hash, Refusal, SignedTransaction,
        auction::{Needs, Reading},
    },
    serde::{Deserialize, Serialize},
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Input {
    /// From anybody.
    Propose(Proposal),
    /// From anybody. The answer has the [`answer_id`].
    Want(Hash, Needs),
    /// From the auctioneer whose turn it is.
    Record {
        settlement: Hash,
        replaces: Option<Hash>,
        sender: AccountId,
        transaction: SignedTransaction,
    },
    /// Why an auctioneer cannot read the chain.
    Trouble(String),
    Report(Fact),
}

/// What f + 1 auctioneers must report identically.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Fact {
    /// The answer to an [`Input::Want`].
    Reading(Hash, Reading),
    Executed {
        settlement: Hash,
        transaction: Hash,
        height: u64,
    },
    /// The reading that shows who caused the failure is wanted next, because its block must be agreed.
    Failed {
        settlement: Hash,
        latest: Option<Hash>,
        why: String,
    },
    /// A node holds a gateway's ticket in this period.
    Holder(PeerId, u64),
}

/// Why an input had no effect. The inputs of auctioneers have no result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Denial {
    Refused(Refusal),
    Exceeded(Exceeded),
}

/// Otherwise another sender could have the id answered with other facts.
pub(crate) fn answer_id(sender: &PeerId, id: Hash) -> Hash {
    Hash(blake3::derive_key(
        "near-intents reading",
        &[*sender.as_bytes(), id.0].concat(),
    ))
}
