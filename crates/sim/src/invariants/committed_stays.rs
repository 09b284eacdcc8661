//! A member never truncates or changes a committed entry, even across restarts.

use {
    super::{Fact, Scene, Stateless, Subject},
    mosaik_protocol::consensus::Write,
};

pub(super) const INVARIANT: Stateless = Stateless("committed entries never change", see);

fn see(subject: &Subject<'_>, fact: &Fact<'_>, scene: &Scene<'_>) -> Result<(), String> {
    let Some(line) = scene.chronicle.line(subject.lineage) else {
        return Ok(());
    };
    match fact {
        Fact::Writes {
            lineage,
            write: Write::Truncate(from),
        } if *lineage == subject.lineage && subject.written.hard.lineage == subject.lineage => {
            let entry = subject.written.entry(*from);
            // A member whose term is older than the term in which the entry was committed was
            // not part of the commit quorum. An outdated leader may legitimately make it
            // truncate the entry.
            let counted = line
                .known_in(*from)
                .is_some_and(|term| term <= subject.term);
            let committed = line.entry(*from).map(|committed| committed.entry.term);
            if counted && entry.is_some_and(|entry| Some(entry.term) == committed) {
                return Err(format!("truncates its log from {from}, which is committed"));
            }
        }
        Fact::Starts => {
            for entry in &subject.durable.entries {
                let committed = line.entry(entry.index);
                if entry.index <= subject.durable.hard.commit
                    && committed.is_some_and(|committed| committed.entry != *entry)
                {
                    return Err(format!(
                        "starts with {}, which differs from what was committed",
                        entry.position()
                    ));
                }
            }
        }
        _ => {}
    }
    Ok(())
}
