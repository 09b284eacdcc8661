//! Decides which of a name's collections accepts writes.
//!
//! A collection loses its name only while it is sealed. The seal of a handover contains the name's
//! revision, and is lifted only once the name has another revision. No other state is kept, so any
//! server can take the next step.

use {
    super::{Generation, namesakes::Summary},
    crate::collections::{
        planted::planted,
        succession::{Phase, Seal},
    },
    mosaik_primitives::Digest,
};

/// A collection, and whether the registry binds the name to it.
#[derive(Clone, Debug)]
pub struct Namesake {
    pub summary: Summary,
    pub is_bound: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The write may be submitted. A seal may still block it.
    Write,
    /// A migration has to end first.
    Wait,
    /// This other collection has the name.
    Taken(Digest),
    Seal {
        group: Digest,
        after: u64,
        seal: Seal,
    },
    Lift {
        group: Digest,
        seal: Digest,
    },
    Bind {
        group: Digest,
        released: Vec<Digest>,
    },
}

/// Returns the seal that closes a collection while its name has this revision.
pub fn seal(revision: Generation) -> Seal {
    let revision = if planted("one-seal") {
        Generation::ADOPTED
    } else {
        revision
    };
    Seal::of_handover(Digest::from_parts(&[
        revision.epoch.to_le_bytes(),
        revision.index.to_le_bytes(),
    ]))
}

/// Moves the name along a migration. An ancestry counts only if the predecessor's own seal confirms
/// it, which took the right to write there.
pub fn follow(all: &[Namesake]) -> Option<Step> {
    all.iter()
        .filter(|collection| collection.is_bound)
        .find_map(|Namesake { summary: old, .. }| {
            let successor = old.succession.migration().map(|seal| seal.successor);
            let new = all
                .iter()
                .map(|collection| &collection.summary)
                .find(|new| {
                    new.id != old.id
                        && (Some(new.id) == successor || planted("trusts-ancestry"))
                        && new.succession.ancestors().contains(&old.id)
                })?;
            Some(Step::Bind {
                group: new.id,
                released: vec![old.id],
            })
        })
}

/// Returns the next step towards a write to `own`, which is one of `all`.
///
/// **The name must have had `revision` both before and after the collections were read.**
pub fn next(own: &Namesake, all: &[Namesake], revision: Generation) -> Step {
    let (group, succession, current) = (own.summary.id, &own.summary.succession, seal(revision));
    if let Some(step) = follow(all) {
        return step;
    }
    match succession.migration() {
        Some(seal) if own.is_bound || seal.phase != Phase::Pending => return Step::Write,
        Some(_) => return Step::Wait,
        None if succession.is_arriving() => return Step::Wait,
        None => {}
    }
    let is_in_use = |other: &&Summary| match &other.succession.arrival {
        // A migration from `group` does not block it, because the target opens only after sealing
        // `group`.
        Some(arrival) if other.succession.is_arriving() => arrival.from != group,
        _ => {
            other.has_content && !planted("takes-any")
                || other
                    .succession
                    .migration()
                    .is_some_and(|seal| seal.phase == Phase::Pending)
                || other.succession.ancestors().contains(&group)
        }
    };
    let holders = all
        .iter()
        .filter(|collection| collection.is_bound && collection.summary.id != group)
        .map(|collection| &collection.summary);
    let (used, spare): (Vec<_>, Vec<_>) = holders.partition(is_in_use);
    // Both sides of a split name stay usable until an operator drops one.
    let blocks = |other: &&&Summary| {
        !own.is_bound || !own.summary.has_content && !other.succession.is_arriving()
    };
    if let Some(other) = used.iter().find(blocks) {
        return Step::Taken(other.id);
    }
    for other in &spare {
        match other.succession.handover() {
            Some(seal) if seal != current && !planted("trusts-old-seal") => {
                return Step::Lift {
                    group: other.id,
                    seal: seal.id,
                };
            }
            None if !other.succession.is_closed() && !planted("skips-seal") => {
                return Step::Seal {
                    group: other.id,
                    after: other.succession.transitions,
                    seal: current,
                };
            }
            _ => {}
        }
    }
    let is_leaving = succession.handover() == Some(current) && !planted("lifts-current-seal");
    if !own.is_bound || !spare.is_empty() || is_leaving {
        return Step::Bind {
            group,
            released: spare.iter().map(|other| other.id).collect(),
        };
    }
    succession
        .handover()
        .map_or(Step::Write, |seal| Step::Lift {
            group,
            seal: seal.id,
        })
}
