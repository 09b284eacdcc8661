//! [`Record`]: one entry of the history, and [`Head`], the end of the entries' hash chain.

use {
    super::Step,
    crate::{Place, Skipped, fingerprint::mix, messages::Kind},
    bytes::Bytes,
    serde::{Deserialize, Serialize},
    xxhash_rust::xxh3::xxh3_64_with_seed,
};

/// A larger outcome is not kept.
const MAX_OUTCOME_BYTES: usize = 1 << 20;

/// The place of an entry in the chain. The hash covers only what the log has, so a restore can
/// check it without the program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub index: u64,
    pub hash: u64,
    pub time_ms: u64,
}

impl Head {
    /// Returns the head after the next entry.
    pub(crate) fn after(self, entry: &[u8], place: Place) -> Self {
        let index = self.index + 1;
        let seed = [index, place.term, place.time_ms];
        Self {
            index,
            hash: xxh3_64_with_seed(entry, seed.into_iter().fold(self.hash, mix)),
            time_ms: place.time_ms,
        }
    }
}

// These are stored, so add variants only at the end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// The entry's batch has the command at this place, and its sender.
    Client(usize),
    Leader(Bytes),
    Timer(Bytes),
    Shard(u32, Kind, Bytes),
}

/// A command that has run, or has been skipped.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Ran {
    pub(crate) origin: Origin,
    /// `None` if the outcome is too large.
    pub(crate) outcome: Result<Option<Bytes>, Skipped>,
}

impl Ran {
    pub(crate) fn new(origin: Origin, outcome: Result<&Bytes, &Skipped>) -> Self {
        let outcome = match &origin {
            Origin::Shard(_, Kind::Reply(replied), _) => outcome.and(replied.as_ref()),
            _ => outcome,
        };
        let keep = |outcome: &Bytes| (outcome.len() <= MAX_OUTCOME_BYTES).then(|| outcome.clone());
        let outcome = outcome.map(keep).map_err(Skipped::clone);
        Self { origin, outcome }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) step: Step,
    /// The id of the version in which the commands have run.
    pub(crate) types: u64,
    pub(crate) ran: Vec<Ran>,
}
