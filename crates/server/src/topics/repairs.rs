//! Retries, skips and discards a consumer group's items. Each request commits at most one such
//! change.

use {
    super::{TopicServer, replica::Replica},
    mosaik_state::work::Stage,
    mosaik_topics::{
        Error,
        state::{Letter, Operation, Outcome, Resolution, Turn},
        wire::{Action, Answer, Attached, POLL, Refusal, Repair},
    },
    tokio::time::timeout,
};

/// How often a request scans ahead for an item that is to be skipped.
const MAX_SCANS: usize = 32;

fn answer(outcome: Outcome, rest: Option<Repair>) -> Answer {
    match outcome {
        Outcome::Count(count) => Answer::Repaired(count, rest),
        other => Answer::Done(other, Attached::Nothing),
    }
}

impl Replica {
    /// Brings the item at `offset` into the group's window, if it is still to come.
    async fn reach(&self, name: &str, offset: u64) -> Result<(), Refusal> {
        for _ in 0..MAX_SCANS {
            let (is_ahead, is_full) = self.with_group(name, |state, group| {
                let is_in_log = (group.next.offset..state.end.offset).contains(&offset);
                let is_ahead = match state.kept(offset) {
                    Some(item) => {
                        item.due().is_none() && (is_in_log || group.reach().due < state.reach().due)
                    }
                    None => is_in_log,
                };
                (
                    is_ahead && group.standing(offset).is_none(),
                    group.is_full(),
                )
            })?;
            if !is_ahead {
                return Ok(());
            }
            if is_full {
                break;
            }
            self.advance(name).await?;
        }
        Err(Error::Invalid(format!(
            "item {offset} is too far ahead of the group to be skipped; let the workers catch up, or reset the group"
        ))
        .into())
    }

    /// Gives the dead letters that the group has now a moment to reach their topic.
    async fn await_moved_letters(&self, name: &str) -> Result<(), Refusal> {
        let latest = self.with_group(name, |_, group| {
            group.dead().map(|letter| letter.token).max()
        })?;
        let is_over = || {
            let left = self.with_group(name, |_, group| {
                group.dead().any(|letter| Some(letter.token) <= latest)
            });
            !left.unwrap_or(false)
        };
        let mut changed = self.store.subscribe();
        // `wait_for` would lock the state inside the watch's lock, and the store takes them in the
        // other order.
        let over = async { while !is_over() && changed.changed().await.is_ok() {} };
        timeout(POLL, over).await.map_err(|_| {
            Refusal::offline("the group's latest dead letters have not reached their topic yet")
        })
    }
}

impl TopicServer {
    pub(super) async fn repair(
        &self,
        replica: &Replica,
        turn: Turn,
        repair: Repair,
    ) -> Result<Answer, Refusal> {
        replica.refresh().await?;
        let Repair { group, action, .. } = repair.clone();
        let earlier = replica.store.state.read().sessions.recall(&turn);
        if let Some(outcome) = earlier {
            return Ok(answer(outcome, repair.offset.is_none().then_some(repair)));
        }
        let stage = replica.with_group(&group, |_, consumers| {
            Some(consumers.standing(repair.offset?)?.stage)
        })?;
        let operation = match (action, repair.offset, stage) {
            (Action::Skip, None, _) => return Err(Error::invalid("malformed request").into()),
            (Action::Skip, Some(offset), _) => {
                replica.reach(&group, offset).await?;
                Operation::Skip(group, offset)
            }
            (Action::Retry, Some(offset), Some(Stage::Delayed)) => Operation::Hasten(group, offset),
            _ => return self.resolve(replica, turn, repair).await,
        };
        Ok(answer(replica.execute(Some(turn), operation).await?, None))
    }

    async fn resolve(
        &self,
        replica: &Replica,
        turn: Turn,
        repair: Repair,
    ) -> Result<Answer, Refusal> {
        if repair.end.is_none() {
            replica.await_moved_letters(&repair.group).await?;
        }
        let from = repair.from.filter(|_| repair.offset.is_some());
        let search = self
            .search_letters(replica, &repair.group, from, repair.end)
            .await?;
        // Fix the end now, so that new dead letters cannot prolong the repair for ever.
        let rest = Repair {
            from: search.rest(),
            end: Some(search.end),
            ..repair.clone()
        };
        let (chosen, others): (Vec<_>, Vec<_>) = search
            .open
            .iter()
            .partition(|open| repair.offset.is_none_or(|offset| offset == open.offset));
        if chosen.is_empty() && (repair.offset.is_some() || rest.from.is_none()) {
            return Ok(Answer::Repaired(0, rest.from.is_some().then_some(rest)));
        }
        let records = chosen.iter().flat_map(|open| open.record.iter().copied());
        let resolution = Resolution {
            group: repair.group,
            letters: chosen.iter().map(|open| open.letter).collect(),
            records: matches!(repair.action, Action::Retry).then(|| records.collect()),
            before: match from {
                Some(_) => Letter::default(),
                None => others.first().map_or(search.next, |open| open.letter),
            },
        };
        let outcome = replica.execute(Some(turn), Operation::Resolve(resolution));
        Ok(answer(
            outcome.await?,
            repair.offset.is_none().then_some(rest),
        ))
    }
}
