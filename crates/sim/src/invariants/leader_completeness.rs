//! Leader completeness (Raft, figure 3): a leader's log contains all entries committed in earlier
//! terms. Entries committed in later terms are exempt, because votes can reach a candidate late.

use super::{Fact, Scene, Stateless, Subject};

pub(super) const INVARIANT: Stateless = Stateless("leader completeness", see);

fn see(subject: &Subject<'_>, fact: &Fact<'_>, scene: &Scene<'_>) -> Result<(), String> {
    if !matches!(fact, Fact::Leads) {
        return Ok(());
    }
    let Some(line) = scene.chronicle.line(subject.lineage) else {
        return Ok(());
    };
    let base = subject.written.base.index.0 as usize;
    let entries = line.entries.iter().zip(&line.known_in);
    for (committed, known_in) in entries.skip(base.saturating_sub(1)) {
        let position = committed.entry.position();
        if *known_in > subject.term {
            return Ok(());
        }
        if subject.written.term(position.index) != Some(position.term) {
            return Err(format!(
                "leads term {} without the committed entry {position}; its log ends at {}",
                subject.term,
                subject.written.last()
            ));
        }
    }
    Ok(())
}
