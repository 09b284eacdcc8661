//! [`HandlerConditions`]: a condition on how many handlers there are, and of which kind.

use {
    super::candidate::{CandidateInfo, CandidatesMap},
    mosaik_peers::discovery::conditions::conditions,
};

conditions! {
    /// A condition on the handlers that a caller can call.
    ///
    /// The condition is met when enough handlers (see `minimum_of`) have all the tags and meet all
    /// the predicates. You can await it, or compare it with a `bool`.
    pub struct HandlerConditions on CandidatesMap, peer: CandidateInfo::entry;
    /// Requires at least `min` handlers. Default: 1.
    minimum_of;
    /// Counts only handlers that have all of these tags. Repeated calls add tags.
    with_tags;
    /// Counts only handlers that meet this predicate. Repeated calls add predicates.
    with_predicate;
    /// Resolves when the condition is met. Stays pending if the caller is dropped before that.
    Future;
}
