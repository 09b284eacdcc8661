//! Applies a batch of the program's commands, unless it is stale, repeated or in another version.

use {
    super::{
        Ledger, Place, Replica, Witness,
        repeats::{Named, Recall},
    },
    crate::{
        Stopped, Types,
        build::{Effects, Program},
        entry::{Batch, Encoded, Order, Origin, Refused, Reply},
        fingerprint::mix,
        machine::Call,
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
    ) -> Result<Reply, Stopped> {
        let ledger = &mut self.ledger;
        match &batch.origin {
            Origin::Leader { era } if *era != ledger.era && !planted("ignores-terms") => {
                return Ok(Reply::Stale);
            }
            Origin::Leader { .. } => {}
            Origin::Shard(_) => return Ok(Reply::Stale),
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
        let (Some(program), Some(active)) = (&mut self.program, active) else {
            ledger.report_other_version(batch);
            return Ok(Reply::OtherVersion);
        };
        let mut outcomes = Vec::with_capacity(batch.orders.len());
        for (nth, order) in batch.orders.iter().enumerate() {
            let witness = |effects: &Effects| witness(batch, nth, effects);
            let outcome = match order {
                Some(order) => ledger.run(
                    &mut **program,
                    &active,
                    order,
                    &batch.origin,
                    place,
                    witness,
                )?,
                None => Err(Refused::Omitted),
            };
            let bytes = outcome.as_ref().map_or(0, |outcome| outcome.bytes.len());
            outcomes.push(outcome);
            outcome_bytes = outcome_bytes.saturating_sub(bytes);
            if outcome_bytes == 0 {
                break;
            }
        }
        if let Origin::Client { turn, .. } = &batch.origin {
            let index = ledger.index;
            ledger.repeats.remember(turn, index, outcomes.clone());
        }
        Ok(Reply::Executed(outcomes, ledger.index))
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

    pub(super) fn run(
        &mut self,
        program: &mut dyn Program,
        active: &Types,
        Order { id, command }: &Order,
        origin: &Origin,
        place: Place,
        witness: impl FnOnce(&Effects),
    ) -> Result<Result<Encoded, Refused>, Stopped> {
        if let Some(named) = id.and_then(|id| self.repeats.named(id)) {
            let then = self.versions.find(named.outcome.types);
            let content = then.and_then(|then| program.fingerprint_command(command, then));
            return Ok(if content == named.content || planted("ignores-content") {
                Ok(named.outcome.clone())
            } else {
                Err(Refused::IdInUse)
            });
        }
        if id.is_some() && !self.repeats.takes_ids() {
            return Ok(Err(Refused::TooManyIds));
        }
        // Two full shards could wait for each other if they refused each other's commands.
        let is_from_shard = matches!(origin, Origin::Shard(_));
        if self.outbox.is_full()
            || (!is_from_shard || planted("refuses-when-full")) && self.exchange.is_full()
        {
            return Ok(Err(Refused::OutboxFull));
        }
        let call = Call {
            version: active.version(),
            time_ms: place.time_ms,
            sender: match origin {
                Origin::Client { sender, .. } => sender.as_deref(),
                Origin::Leader { .. } | Origin::Shard(_) => None,
            },
            is_from_leader: matches!(origin, Origin::Leader { .. }),
            is_from_shard,
            shard: self.shard,
            ..Call::default()
        };
        let effects = program.apply(command, call)?;
        witness(&effects);
        let encoded = |bytes| Encoded {
            types: active.id(),
            bytes,
        };
        self.audit.note_change(effects.fingerprint);
        for (output, fingerprint) in effects.outputs {
            self.audit.note_change(fingerprint);
            self.outbox
                .push(encoded(output), fingerprint, self.era, place.time_ms);
        }
        for (to, command, fingerprint) in effects.messages {
            self.audit.note_change(mix(fingerprint, to.into()));
            self.exchange
                .send(to, encoded(command), fingerprint, self.era, place.time_ms);
        }
        let outcome = encoded(effects.outcome);
        if let Some(id) = *id {
            let named = Named {
                content: program.fingerprint_command(command, active),
                outcome: outcome.clone(),
            };
            self.repeats.remember_named(id, named, place.time_ms);
        }
        Ok(Ok(outcome))
    }
}
