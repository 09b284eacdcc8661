//! [`Filter`]: the tokens for which a solver wants quote requests.

use {super::rpc::Problem, serde_json::Value};

/// The most tokens in each list of a filter.
const MAX_TOKENS: usize = 2000;

/// Passes a request whose input is in `tokens_in` and whose output is in `tokens_out`.
///
/// A list that is missing or empty passes every token. Solvers check requests themselves, so too
/// many events do less harm than too few.
#[derive(Clone, Debug)]
pub(super) struct Filter {
    tokens_in: Tokens,
    tokens_out: Tokens,
}

/// Sorted hashes of token ids, which bound a session's memory however long the ids are.
#[derive(Clone, Debug)]
struct Tokens(Vec<[u8; 8]>);

impl Filter {
    pub(super) fn read(filter: &Value) -> Result<Self, Problem> {
        if !filter.is_object() && !filter.is_null() {
            return Err(Problem::params("the filter must be an object or null"));
        }
        Ok(Self {
            tokens_in: Tokens::read(filter, "tokens_in")?,
            tokens_out: Tokens::read(filter, "tokens_out")?,
        })
    }

    /// Returns whether the event with this data passes. Events that name no tokens always do.
    pub(super) fn passes(&self, data: &Value) -> bool {
        self.tokens_in.pass(&data["defuse_asset_identifier_in"])
            && self.tokens_out.pass(&data["defuse_asset_identifier_out"])
    }
}

impl Tokens {
    fn read(filter: &Value, name: &str) -> Result<Self, Problem> {
        let hashes = match &filter[name] {
            Value::Null => Some(Vec::new()),
            Value::Array(ids) if ids.len() <= MAX_TOKENS => ids.iter().map(hash).collect(),
            _ => None,
        };
        let why = || format!("`{name}` must be a list of at most {MAX_TOKENS} token ids");
        let mut hashes = hashes.ok_or_else(|| Problem::params(why()))?;
        hashes.sort_unstable();
        Ok(Self(hashes))
    }

    fn pass(&self, id: &Value) -> bool {
        self.0.is_empty() || hash(id).is_none_or(|hash| self.0.binary_search(&hash).is_ok())
    }
}

fn hash(id: &Value) -> Option<[u8; 8]> {
    let hash = blake3::hash(id.as_str()?.trim().as_bytes());
    hash.as_bytes().first_chunk().copied()
}
