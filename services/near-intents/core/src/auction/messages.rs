//! The commands, events and query results of an auction.

use {
    super::{ChainCommand, Needs},
    crate::{
        fee::Fee,
        ledger::Effects,
        refusal::Refusal,
        types::{AccountId, Amounts, Deadline, Hash, PublicKey, Salt, TokenId},
        verified::Verified,
    },
    serde::{Deserialize, Serialize},
    std::collections::BTreeSet,
};

/// An input to the auction. Every command is safe to retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Only advances the clock; see [`Auction::next_tick_ms`](super::Auction::next_tick_ms).
    Tick,
    /// Requests quotes from solvers for a trade that the user has not signed yet.
    Ask(Request),
    /// Offers a trade for a request or a pending intent.
    Quote {
        /// The request's id or the intent's hash.
        subject: Hash,
        /// The solver's half of the trade.
        signed: Verified,
    },
    /// Submits a signed intent for matching.
    Publish {
        /// The intent.
        signed: Verified,
        /// Conditions on the match. The signature does not cover them, so if the intent is
        /// published more than once, the terms of the first publication apply.
        terms: Terms,
    },
    /// Records an on-chain event. Refused once the auction follows the chain.
    Observe {
        /// The event's sequence number, starting at 1. An event at or below the last recorded
        /// position is ignored as a duplicate.
        position: u64,
        /// The event.
        news: News,
    },
    /// Reports the progress of a settlement. Refused once the auction follows the chain.
    Report {
        /// The settlement's id.
        settlement: Hash,
        /// The stage that the settlement has reached.
        progress: Progress,
    },
    /// Acquires or renews the lease to submit settlements.
    Lease {
        /// The id of the requesting relayer.
        relayer: Hash,
    },
    /// Submits messages that execute in this order, all or none.
    PublishBatch {
        /// The messages. They may have different signers.
        messages: Vec<Verified>,
        /// Conditions on the match. They apply to the first message that trades.
        terms: Terms,
    },
    /// Reads from the chain, or tracks a settlement on it.
    Chain(ChainCommand),
    /// Switches an auction that follows the chain to the newer rules; see
    /// [`Auction::is_upgraded`](super::Auction::is_upgraded).
    Upgrade,
    /// Offers a trade that executes only together with other quotes. Refused before the upgrade.
    RoutedQuote {
        /// The request's id or the intent's hash.
        subject: Hash,
        /// The routing solver's message.
        signed: Verified,
        /// The hashes of stored quotes, which execute in this order before `signed`.
        others: Vec<Hash>,
    },
}

/// A request for quotes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The client whose quota the request counts against.
    pub requester: Hash,
    /// Random bytes that distinguish otherwise identical requests.
    pub random: [u8; 16],
    /// The token that the user sells.
    pub asset_in: TokenId,
    /// The token that the user buys.
    pub asset_out: TokenId,
    /// The exact amount that the user sells or buys. Solvers quote the other amount.
    pub amount: Exact,
    /// How long a quote must remain valid, in milliseconds from when the request was accepted.
    pub min_deadline_ms: u64,
    /// How long to wait for quotes, at most [`Config::window_ms`](super::Config::window_ms).
    pub wait_ms: u64,
}

impl Request {
    /// Returns the request's id, a hash of all its fields.
    ///
    /// If requesters chose their ids, one could claim another's id first, or choose the hash of an
    /// intent and receive its quotes.
    pub fn id(&self) -> Hash {
        let fields = postcard::to_stdvec(self).expect("serialization cannot fail");
        Hash(blake3::derive_key(
            "near-intents request for quotes",
            &fields,
        ))
    }

    /// Converts the user's fixed amount to the amount that the solver receives or pays, which
    /// differs by the verifier's fee. Returns `None` if no payment by the solver would leave
    /// the user exactly the requested amount after the fee.
    pub fn solver_amount(&self, fee: Fee) -> Option<Exact> {
        match self.amount {
            Exact::In(amount) => Some(Exact::In(fee.net(&self.asset_in, amount))),
            Exact::Out(amount) => fee.gross(&self.asset_out, amount).map(Exact::Out),
        }
    }
}

/// Which side of a trade is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exact {
    /// The user sells exactly this amount. The quote with the highest output wins.
    In(u128),
    /// The user buys exactly this amount. The quote with the lowest input wins.
    Out(u128),
}

/// Conditions for matching an intent, in addition to its signed contents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// The hashes of quotes that the user chose. The intent is matched immediately, with all of
    /// them together or else with the best one. On the chain, it is refused if that fails.
    pub quotes: Vec<Hash>,
    /// The minimum amounts that the account must receive, including the solver's bonus.
    pub min_out: Amounts,
    /// The maximum amounts that the account pays, net of the solver's bonus.
    pub max_in: Amounts,
    /// If not empty, only these accounts may be counterparties.
    pub allowed: BTreeSet<AccountId>,
    /// Accounts that must not be counterparties.
    pub excluded: BTreeSet<AccountId>,
    /// The earliest time to match the intent, in milliseconds since the Unix epoch.
    pub not_before_ms: u64,
    /// How many rounds of collecting quotes may pass before the intent is abandoned. `Some(0)`
    /// requires an immediate match, and `None` keeps trying until the deadline.
    pub rounds: Option<u32>,
    /// Quotes are ranked by how much of this token they give the user beyond what was asked for.
    /// Defaults to the first token that the account buys.
    pub prefer: Option<TokenId>,
}

impl Terms {
    /// The maximum number of entries in each list, set or map of a `Terms`.
    pub const MAX_ENTRIES: usize = 64;

    pub(super) fn is_bounded(&self) -> bool {
        let lens = [
            self.quotes.len(),
            self.min_out.iter().count(),
            self.max_in.iter().count(),
            self.allowed.len(),
            self.excluded.len(),
        ];
        lens.iter().all(|len| *len <= Self::MAX_ENTRIES)
    }

    pub(super) fn admit(&self, other: &AccountId) -> bool {
        !self.excluded.contains(other) && (self.allowed.is_empty() || self.allowed.contains(other))
    }
}

/// An on-chain event that affects the auction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum News {
    /// Tokens were deposited with the verifier.
    Deposit {
        /// The account to credit.
        account: AccountId,
        /// The deposited token.
        token: TokenId,
        /// The amount, in the token's smallest unit.
        amount: u128,
    },
    /// An account authorized a signing key.
    KeyAdded {
        /// The account.
        account: AccountId,
        /// The key.
        key: PublicKey,
    },
    /// The contract has a new salt for nonces to embed. Nonces with the previous salt stay valid.
    SaltChanged(Salt),
    /// The contract revoked an earlier salt, which invalidates all nonces that embed it.
    SaltRevoked(Salt),
}

/// The stage that a settlement has reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// The match is binding, but has not been submitted to the chain yet.
    Matched,
    /// Submitted in the transaction with this hash.
    Broadcast(String),
    /// Executed in the transaction with this hash. This stage is final.
    Settled(String),
    /// Rejected by the chain for this reason. This stage is final.
    Failed(String),
}

impl Progress {
    /// The reason in [`Self::Failed`] for a message that may have executed in a transaction that the
    /// auction does not know. Anybody who has a signed message can submit it, or cancel their own.
    pub const OUTCOME_UNKNOWN: &str = "outcome unknown: nonce was already used, but by no transaction that the relayers could find";

    /// The longest transaction hash or reason that is kept, in bytes.
    const MAX_TEXT: usize = 160;

    /// Returns whether the settlement has either been executed or failed.
    pub fn is_final(&self) -> bool {
        matches!(self, Self::Settled(_) | Self::Failed(_))
    }

    pub(super) fn bounded(mut self) -> Self {
        if let Self::Broadcast(text) | Self::Settled(text) | Self::Failed(text) = &mut self {
            text.truncate(text.floor_char_boundary(Self::MAX_TEXT));
        }
        self
    }
}

/// A set of matched intents and quotes that the verifier contract executes atomically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settlement {
    /// The hash of the sorted hashes of `members`, and of `index` if they were matched before.
    pub id: Hash,
    /// The settlement's sequence number, starting at 0.
    pub index: u64,
    /// When the match was made, in milliseconds since the Unix epoch.
    pub matched_ms: u64,
    /// The stage that the settlement has reached.
    pub progress: Progress,
    /// The messages in execution order: a user's intent, then its counterparties.
    pub members: Vec<Verified>,
    /// The ledger changes in progress: the payers are debited, but the recipients are not credited
    /// yet. `None` once the settlement is final.
    pub(super) held: Option<Effects>,
}

impl Settlement {
    /// Returns the arguments of the contract's `execute_intents` and `simulate_intents`.
    pub fn to_arguments(&self) -> String {
        format!("{{\"signed\":{}}}", self.to_json())
    }

    /// Returns the JSON array of signed messages to pass to the contract's `execute_intents`.
    pub fn to_json(&self) -> String {
        let signed: Vec<_> = self
            .members
            .iter()
            .map(|member| member.signed().to_json())
            .collect();
        format!("[{}]", signed.join(","))
    }
}

/// The status of an intent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// The intent was never published, or its status has been evicted.
    Unknown,
    /// The intent is waiting for a match.
    Pending,
    /// The intent is part of a settlement.
    Matched {
        /// The settlement's id.
        settlement: Hash,
        /// The stage that the settlement has reached.
        progress: Progress,
    },
    /// The intent was refused, or abandoned without a match.
    Refused(Refusal),
}

/// A quote as the requester sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The quote's hash, for use in [`Terms::quotes`].
    pub quote: Hash,
    /// The amount that the user's intent must sell.
    pub amount_in: u128,
    /// The amount that the user's intent must buy.
    pub amount_out: u128,
    /// When the quote expires.
    pub deadline: Deadline,
}

/// An effect of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// Solvers may quote for this request.
    Asked(Hash),
    /// The quote window of this request has closed.
    Closed(Hash),
    /// A quote was accepted.
    Quoted {
        /// The id of the request, or the hash of the intent, that the quote is for.
        subject: Hash,
        /// The quote's hash.
        quote: Hash,
    },
    /// An intent was accepted for matching.
    Published(Hash),
    /// The settlement with this index was created.
    Matched(u64),
    /// Progress was reported for the settlement with this index.
    Progressed(u64),
    /// A match for this intent was discarded because its balance changes did not sum to zero. This
    /// indicates a bug in the auction.
    Unbalanced(Hash),
    /// A request, quote or intent was refused, or a pending intent was abandoned.
    Refused {
        /// The id of the refused request, or the hash of the refused quote or intent.
        subject: Hash,
        /// The reason for the refusal.
        why: Refusal,
    },
    /// An intent is still unmatched, and solvers should hear of it again.
    Reopened(Hash),
    /// A member asks a relayer to read the chain.
    Wanted {
        /// The id that the answer must repeat.
        id: Hash,
        /// The facts to read.
        needs: Needs,
    },
    /// The ledger has the facts that were wanted under this id.
    Answered(Hash),
    /// This solver was suspended.
    Suspended(AccountId),
}
