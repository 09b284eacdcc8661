//! Query consistency levels and results.

use {
    super::{index::Index, machine::StateMachine},
    core::{fmt, ops::Deref},
    serde::{Deserialize, Serialize},
};

/// How up to date an answer has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// Answers from what this member has applied. Returns at once, also while the group is offline,
    /// but the answer may be stale.
    Weak,
    /// Linearizable: the answer reflects every command that had been committed on any member when
    /// the query was made. Costs a round trip to the leader, and fails if there is none.
    Strong,
}

/// An answer, and the position in the log that it reflects.
#[derive(Serialize, Deserialize)]
#[serde(bound(serialize = "M::QueryResult: Serialize"))]
#[serde(bound(deserialize = "M::QueryResult: Deserialize<'de>"))]
pub struct QueryResultAt<M: StateMachine> {
    /// The answer.
    pub result: M::QueryResult,
    /// The last command that the answer reflects.
    pub at_position: Index,
}

impl<M: StateMachine> QueryResultAt<M> {
    /// Returns only the answer.
    pub fn into(self) -> M::QueryResult {
        self.result
    }

    /// Returns the answer.
    pub const fn result(&self) -> &M::QueryResult {
        &self.result
    }

    /// Returns the last command that the answer reflects.
    pub const fn state_position(&self) -> Index {
        self.at_position
    }
}

impl<M: StateMachine> Clone for QueryResultAt<M> {
    fn clone(&self) -> Self {
        Self {
            result: self.result.clone(),
            at_position: self.at_position,
        }
    }
}

impl<M: StateMachine> fmt::Debug for QueryResultAt<M>
where
    M::QueryResult: fmt::Debug,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueryResultAt")
            .field("result", &self.result)
            .field("at_position", &self.at_position)
            .finish()
    }
}

impl<M: StateMachine> fmt::Display for QueryResultAt<M>
where
    M::QueryResult: fmt::Display,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.result.fmt(f)
    }
}

impl<M: StateMachine> Deref for QueryResultAt<M> {
    type Target = M::QueryResult;

    fn deref(&self) -> &M::QueryResult {
        &self.result
    }
}

impl<M: StateMachine> PartialEq<M::QueryResult> for QueryResultAt<M>
where
    M::QueryResult: PartialEq,
{
    fn eq(&self, result: &M::QueryResult) -> bool {
        self.result == *result
    }
}
