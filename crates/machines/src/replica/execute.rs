//! Applies a batch of the program's commands, unless it is stale, repeated or in another version.

use {
    super::{
        Ledger, Place, Replica,
        command::{Interruption, Source, Witness},
        repeats::{Named, Recall},
    },
    crate::{
        Types,
        entry::{Batch, Encoded, Order, Origin, Refused, Reply},
        planted,
    },
};

/// A client's batch ends once its outcomes have this size, so that they fit into one answer, and
/// into the memory of sessions. This decides what is applied, so it is part of the stored format.
pub(super) const BATCH_OUTCOME_BYTES: usize = 4 << 20;

impl Replica {
    /// Applies commands until their outcomes have `outcome_bytes`. The others get no outcome.
    pub(super) fn execute(
        &mut self,
        batch: &Batch,
        mut outcome_bytes: usize,
        place: Place,
        witness: Witness<'_>,
    ) -> Result<Reply, Interruption> {
        let (ledger, may_end_early) = (&mut self.ledger, outcome_bytes < usize::MAX);
        match &batch.origin {
            Origin::Leader { era } if *era != ledger.era && !planted("ignores-terms") => {
                return Ok(Reply::Stale);
            }
            Origin::Leader { .. } => {}
            // A repeat gets its outcomes even if a version has been activated since.
            Origin::Client { turn, .. } => match ledger.repeats.recall(turn) {
                Recall::Repeat(outcomes) => {
                    return Ok(Reply::Executed(outcomes.clone(), ledger.index));
                }
                Recall::Forgotten => {
                    let (index, commands) = (ledger.index, batch.orders.len());
                    tracing::info!(
                        index,
                        commands,
                        "commands of a forgotten session were not applied"
                    );
                    return Ok(Reply::Forgotten(index));
                }
                Recall::New => {}
            },
        }
        let active = ledger.versions.active().cloned();
        let active =
            active.filter(|active| active.id() == batch.types || planted("ignores-versions"));
        let Some(active) = active else {
            ledger.report_other_version(batch);
            return Ok(Reply::OtherVersion);
        };
        let mut outcomes = Vec::with_capacity(batch.orders.len());
        for (nth, order) in batch.orders.iter().enumerate() {
            let source = match &batch.origin {
                Origin::Client { turn, sender } => {
                    let sender = sender.as_deref();
                    Source::Client { turn, nth, sender }
                }
                Origin::Leader { era } => Source::Leader { era: *era },
            };
            let outcome = match order {
                Some(order) => self.order(order, &active, source, place, witness)?,
                None => Err(Refused::Omitted),
            };
            let bytes = outcome.as_ref().map_or(0, |outcome| outcome.bytes.len());
            outcomes.push(outcome);
            outcome_bytes = outcome_bytes.saturating_sub(bytes);
            if self.has_just_skipped() && !may_end_early {
                outcomes.resize(batch.orders.len(), Err(Refused::AfterSkip));
            }
            if outcome_bytes == 0 || self.has_just_skipped() {
                break;
            }
        }
        let ledger = &mut self.ledger;
        if let Origin::Client { turn, .. } = &batch.origin {
            let index = ledger.index;
            ledger.repeats.remember(turn, index, outcomes.clone());
        }
        Ok(Reply::Executed(outcomes, ledger.index))
    }

    fn fingerprint_command(&self, command: &[u8], types: &Types) -> Option<u64> {
        self.program.as_ref()?.fingerprint_command(command, types)
    }

    /// Applies a command, unless its id is known or the machine has no room.
    fn order(
        &mut self,
        Order { id, command }: &Order,
        active: &Types,
        source: Source<'_>,
        place: Place,
        witness: Witness<'_>,
    ) -> Result<Result<Encoded, Refused>, Interruption> {
        let ledger = &self.ledger;
        if let Some(named) = id.and_then(|id| ledger.repeats.named(id)) {
            let then = ledger.versions.find(named.outcome.types);
            let content = then.and_then(|then| self.fingerprint_command(command, then));
            return Ok(if content == named.content || planted("ignores-content") {
                Ok(named.outcome)
            } else {
                Err(Refused::IdInUse)
            });
        }
        if let Some(skipped) = id.and_then(|id| ledger.skips.of_id(id, place.time_ms)) {
            return Ok(Err(Refused::Skipped(skipped.clone())));
        }
        if id.is_some() && ledger.repeats.timed.is_full(ledger.is_on_servers()) {
            return Ok(Err(Refused::TooManyIds));
        }
        if ledger.is_full() {
            return Ok(Err(Refused::OutboxFull));
        }
        let outcome = match self.command(command, source, place, witness)? {
            Ok(outcome) => Encoded {
                types: active.id(),
                bytes: outcome.bytes,
            },
            Err(skipped) => {
                if let Some(id) = *id {
                    let skips = &mut self.ledger.skips;
                    skips.remember_id(id, skipped.clone(), place.time_ms);
                }
                return Ok(Err(Refused::Skipped(skipped)));
            }
        };
        if let Some(id) = *id {
            let named = Named {
                content: self.fingerprint_command(command, active),
                outcome: outcome.clone(),
            };
            self.ledger.repeats.remember_named(id, named, place.time_ms);
        }
        Ok(Ok(outcome))
    }
}

impl Ledger {
    /// A caller sends such a batch again after an activation, but not after a merge.
    fn report_other_version(&self, batch: &Batch) {
        let (index, commands) = (self.index, batch.orders.len());
        if let Some(earlier) = self.versions.find(batch.types) {
            let version = earlier.version();
            tracing::info!(
                index,
                commands,
                version,
                "commands for an earlier version were not applied"
            );
        } else {
            tracing::warn!(
                index,
                commands,
                "commands from a merged fork were not applied, because their version is not active"
            );
        }
    }
}
