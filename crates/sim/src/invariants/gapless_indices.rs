//! Command indices count from 1 without gaps, even though the log also holds internal entries.

use {
    super::{Fact, Scene, Stateless, Subject},
    mosaik_protocol::consensus::{EntryBody, Index},
};

pub(super) const INVARIANT: Stateless = Stateless("command indices have no gaps", see);

fn see(subject: &Subject<'_>, fact: &Fact<'_>, scene: &Scene<'_>) -> Result<(), String> {
    let Fact::Applies(applied) = fact else {
        return Ok(());
    };
    let held = match applied.entry.decode() {
        Ok(EntryBody::Commands(commands)) => commands.count,
        _ => 0,
    };
    if held != applied.count {
        return Err(format!(
            "counts {} commands where there are {held}",
            applied.count
        ));
    }
    let before = match applied.entry.index.0 {
        1 => Some(Index::ZERO),
        index => scene
            .chronicle
            .line(subject.lineage)
            .and_then(|line| line.entry(mosaik_protocol::consensus::LogIndex(index - 1)))
            .map(|previous| previous.before.plus(u64::from(previous.count))),
    };
    if before.is_some_and(|before| before != applied.before) {
        return Err(format!(
            "numbers the commands of {} after {} instead of {before:?}",
            applied.entry.position(),
            applied.before
        ));
    }
    Ok(())
}
