//! Decides the next step of a migration. The step depends only on replicated state, so any migrator
//! can take it.

use {
    crate::state::{
        planted::planted,
        succession::{Attempt, Phase, Succession},
    },
    mosaik_peers::util::GroupId,
    mosaik_primitives::Digest,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Prepare,
    /// Make a dry run, and seal the old collection if its number of transitions is still this one.
    Seal(u64, Phase),
    /// Copy the entries from this offset, or open the successor if there are no more.
    Copy(Attempt, u64),
    Abort(Attempt),
    Resolve(Digest, Option<Phase>),
    Confirm,
    Done,
    Wait(&'static str),
    Fail(&'static str),
}

/// Returns the next step, if the successor alone decides it.
pub(super) fn begin(new: &Succession, is_empty: bool, old: &GroupId) -> Option<Step> {
    match &new.arrival {
        Some(arrival) if arrival.is_confirmed || arrival.from != *old && new.has_arrived() => {
            Some(Step::Done)
        }
        Some(arrival) if arrival.from == *old => None,
        Some(arrival) if arrival.source.is_some() => {
            Some(Step::Wait("a migration from another collection has begun"))
        }
        _ if new.handover().is_some() => {
            Some(Step::Wait("the servers are reopening the new collection"))
        }
        _ if new.seal.is_some() => Some(Step::Fail(
            "the new collection has itself been migrated; use a higher version (`with_version`, `version=`, --to-version)",
        )),
        _ if is_empty => Some(Step::Prepare),
        _ => Some(Step::Fail(
            "the new collection already has content of its own; empty it, or use a higher version (`with_version`, `version=`, --to-version)",
        )),
    }
}

/// Returns the next step after [`begin`] has returned `None`. **Read `new` before `old`**: a seal
/// that was lifted in between could otherwise be taken for the current one.
pub(super) fn next(new: &Succession, id: &GroupId, old: &Succession) -> Step {
    let Some(arrival) = &new.arrival else {
        return Step::Prepare;
    };
    let attempt = |seal| Attempt {
        round: arrival.round,
        seal,
    };
    if new.has_arrived() {
        return match old.seal {
            None if !old.is_arriving() => Step::Seal(old.transitions, Phase::Stray),
            Some(seal) if seal.phase == Phase::Pending && seal.successor == *id => {
                let is_source = arrival.source == Some(seal.id);
                Step::Resolve(
                    seal.id,
                    Some(if is_source {
                        Phase::Complete
                    } else {
                        Phase::Stray
                    }),
                )
            }
            _ => Step::Confirm,
        };
    }
    match (old.seal, arrival.source) {
        _ if old.is_arriving() => {
            Step::Wait("the old collection is itself waiting for a migration")
        }
        _ if old.handover().is_some() => Step::Wait("the servers are reopening the old collection"),
        (Some(seal), _) if seal.successor != *id => {
            Step::Fail("the old collection has another successor; migrate from that one")
        }
        (Some(seal), _) if seal.phase != Phase::Pending => {
            Step::Wait("the content has moved already, but the nodes that have it are missing")
        }
        (Some(seal), _) if arrival.aborted == Some(seal.id) && !planted("copies-after-abort") => {
            Step::Resolve(seal.id, None)
        }
        // The old collection has been restored or recovered without its seal.
        (seal, Some(source)) if seal.is_none_or(|seal| seal.id != source) => {
            Step::Abort(attempt(source))
        }
        (Some(seal), _) => Step::Copy(attempt(seal.id), arrival.copied),
        (None, _) => Step::Seal(old.transitions, Phase::Pending),
    }
}

#[cfg(test)]
mod tests {
    use crate::state::succession::{Attempt, Legacy, Succession};

    mosaik_peers::util::pinned::shapes!("the state of migrations": Succession, Attempt, Legacy);
}
