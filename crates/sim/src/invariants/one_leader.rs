//! Election safety (Raft, figure 3): at most one leader per term and lineage.

use super::{Fact, Scene, Stateless, Subject};

pub(super) const INVARIANT: Stateless = Stateless("at most one leader per term and lineage", see);

fn see(subject: &Subject<'_>, fact: &Fact<'_>, scene: &Scene<'_>) -> Result<(), String> {
    if !matches!(fact, Fact::Leads) {
        return Ok(());
    }
    match scene
        .chronicle
        .leaders
        .get(&(subject.lineage, subject.term))
    {
        Some(other) if *other != subject.member => Err(format!(
            "leads term {} of {}, which {other} led",
            subject.term, subject.lineage
        )),
        _ => Ok(()),
    }
}
