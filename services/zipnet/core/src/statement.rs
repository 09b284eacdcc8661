//! [`Statement`]: a server's signed word that nobody can read a round's message slots.
//!
//! A client that has the statements of all servers of the round may send its message again. The
//! enums of commands and events cannot grow, so a statement travels in two of their variants.

use {
    crate::{
        Action, ClientId, Params, Refusal, ServerId, Signature, SigningKey, receipt::SealedReceipt,
    },
    bytes::Bytes,
    serde::{Deserialize, Serialize},
    std::{collections::VecDeque, sync::Arc},
};

const CONTEXT: &str = "zipnet closed slots v1";
/// The number of rounds whose statements are kept for clients that are behind.
const MAX_ROUNDS: usize = 8;
/// X25519 never yields this key, so no receipt has it.
const NO_KEY: [u8; 32] = [0; 32];

/// This run of the server has not released its pads for these slots, and never will.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Statement {
    pub(crate) server: ServerId,
    pub(crate) round: u64,
    /// The clients that the server's partial left out. `None` if it opened no slots at all.
    only: Option<Vec<ClientId>>,
    signature: Signature,
}

impl Statement {
    pub(crate) fn new(
        params: &Params,
        (server, key): (ServerId, &SigningKey),
        round: u64,
        only: Option<Vec<ClientId>>,
    ) -> Self {
        Self {
            signature: key.sign(CONTEXT, &(params.deployment, server, round, &only)),
            server,
            round,
            only,
        }
    }

    /// Returns whether the server has signed that this client's slot stayed closed.
    pub(crate) fn covers(&self, params: &Params, client: &ClientId) -> bool {
        let signed = (params.deployment, self.server, self.round, &self.only);
        self.only.as_ref().is_none_or(|it| it.contains(client))
            && self.signature.is_by(&self.server.key, CONTEXT, &signed)
    }

    fn encode(&self) -> Bytes {
        let bytes = postcard::to_extend(self, CONTEXT.as_bytes().to_vec());
        bytes.expect("protocol types can be encoded").into()
    }

    /// Returns `None` if the bytes are something else, such as a successor record.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Result<Self, Refusal>> {
        let rest = bytes.strip_prefix(CONTEXT.as_bytes())?;
        Some(postcard::from_bytes(rest).or(Err(Refusal::Malformed)))
    }

    pub(crate) fn to_action(&self) -> Action {
        Action::Remember(self.encode())
    }

    pub(crate) fn to_receipt(&self) -> SealedReceipt {
        SealedReceipt {
            round: self.round,
            encapsulated: NO_KEY,
            ciphertext: self.encode(),
        }
    }

    pub(crate) fn from_receipt(receipt: &SealedReceipt) -> Option<Self> {
        let bytes = (receipt.encapsulated == NO_KEY).then_some(&receipt.ciphertext)?;
        Self::decode(bytes)?.ok()
    }
}

/// The committee's latest statements, in the order of their rounds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Statements {
    /// The number of statements ever added, by which feeds find their place.
    added: u64,
    latest: VecDeque<Arc<Statement>>,
}

impl Statements {
    pub(crate) const fn is_empty(&self) -> bool {
        self.added == 0
    }

    const fn capacity(params: &Params) -> usize {
        MAX_ROUNDS * params.committee_size as usize
    }

    pub(crate) fn is_consistent(&self, params: &Params) -> bool {
        self.latest.len() <= Self::capacity(params)
            && (self.latest.len() as u64..u64::MAX / 2).contains(&self.added)
    }

    pub(crate) fn add(&mut self, params: &Params, statement: Statement) -> Result<(), Refusal> {
        let clients = statement.only.as_ref().map_or(0, Vec::len);
        Refusal::Malformed.unless(clients <= params.max_participants as usize)?;
        if !self
            .authors(statement.round)
            .any(|it| it == statement.server)
        {
            if self.latest.len() == Self::capacity(params) {
                self.latest.pop_front();
            }
            self.latest.push_back(Arc::new(statement));
            self.added += 1;
        }
        Ok(())
    }

    pub(crate) fn authors(&self, round: u64) -> impl Iterator<Item = ServerId> {
        let about = self.latest.iter().filter(move |it| it.round == round);
        about.map(|it| it.server)
    }

    /// Returns the statements from the number `first` on, each with its number.
    pub(crate) fn since(&self, first: u64) -> impl Iterator<Item = (u64, &Statement)> {
        let numbers = self.added - self.latest.len() as u64..;
        let all = numbers.zip(self.latest.iter().map(|it| &**it));
        all.skip_while(move |(number, _)| *number < first)
    }
}
