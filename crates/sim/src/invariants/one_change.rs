//! At most one membership change is uncommitted at a time, and it changes at most one voter. A
//! leader must first commit an entry of its own term (Ongaro's correction of 2015).

use {
    super::{Fact, Scene, Stateless, Subject},
    crate::chronicle::{membership_of, written_membership},
    mosaik_protocol::consensus::{EntryBody, LogIndex, Write},
};

pub(super) const INVARIANT: Stateless = Stateless("at most one uncommitted membership change", see);

fn see(subject: &Subject<'_>, fact: &Fact<'_>, _: &Scene<'_>) -> Result<(), String> {
    let Fact::Writes {
        lineage,
        write: Write::Append(entries),
    } = fact
    else {
        return Ok(());
    };
    if !subject.leading || *lineage != subject.lineage {
        return Ok(());
    }
    let mut pending: Vec<LogIndex> = subject
        .written
        .entries
        .iter()
        .filter(|entry| entry.index > subject.commit && membership_of(entry).is_some())
        .map(|entry| entry.index)
        .collect();
    let mut in_force = written_membership(subject.written).cloned();
    for entry in entries.iter().filter(|entry| entry.term == subject.term) {
        let Ok(EntryBody::Membership(next)) = entry.decode() else {
            continue;
        };
        if !pending.is_empty() {
            return Err(format!(
                "changes the membership at {} while {pending:?} is not committed",
                entry.index
            ));
        }
        if subject.written.term(subject.commit) != Some(subject.term) {
            return Err(format!(
                "changes the membership at {} before committing in term {}",
                entry.index, subject.term
            ));
        }
        if in_force
            .as_ref()
            .is_some_and(|before| !before.leads_to(&next))
        {
            return Err(format!("changes more than one voter at {}", entry.index));
        }
        pending.push(entry.index);
        in_force = Some(next);
    }
    Ok(())
}
