//! A strong read sees every write that its lineage acknowledged before the read began.

use super::{Fact, Scene, Stateless, Subject};

pub(super) const INVARIANT: Stateless = Stateless("no stale strong read", see);

fn see(subject: &Subject<'_>, fact: &Fact<'_>, _: &Scene<'_>) -> Result<(), String> {
    match fact {
        Fact::Reads {
            floor: (lineage, floor),
            index,
        } if *lineage == subject.lineage && index < floor => Err(format!(
            "reads at {index}, though {floor} was acknowledged before"
        )),
        _ => Ok(()),
    }
}
