//! Offers a shard's messages to their receivers, and applies those of other shards.

use {
    super::{Place, Replica, Witness},
    crate::{
        Error, Link, Stopped,
        build::Effects,
        entry::{Batch, Order, Origin, Reply},
        messages::{Delivery, Pending, Step},
        planted,
    },
};

impl Replica {
    /// Returns what this shard has for the shard `to`, which has applied the messages up to `received`.
    pub fn pending(&self, to: u32, received: Link) -> Result<Pending, Error> {
        self.status().serving()?;
        let exchange = &self.ledger.exchange;
        Ok(Pending {
            from: self.own.shard.index,
            after: received,
            messages: exchange.after(to, &received),
            types: self.ledger.versions.all().to_vec(),
            resumption: exchange.resumption(to, &received),
        })
    }

    pub(super) fn deliver(
        &mut self,
        types: u64,
        deliveries: Vec<Delivery>,
        place: Place,
        witness: Witness<'_>,
    ) -> Result<Reply, Stopped> {
        let ledger = &mut self.ledger;
        let active = ledger.versions.active().cloned();
        let (Some(program), Some(active)) = (
            &mut self.program,
            active.filter(|active| active.id() == types),
        ) else {
            return Ok(Reply::OtherVersion);
        };
        for Delivery { from, after, step } in deliveries {
            if from >= ledger.shard.count {
                continue;
            }
            let pair = ledger.exchange.pair(from);
            let is_resumption = matches!(step, Step::Resume(_));
            if pair.received != after && !planted("delivers-again")
                || pair.is_stopped != is_resumption
            {
                continue;
            }
            let messages = match step {
                Step::Apply(messages) => messages,
                Step::Stop => {
                    ledger.exchange.pair_mut(from).is_stopped = true;
                    continue;
                }
                Step::Resume(position) => {
                    let pair = ledger.exchange.pair_mut(from);
                    (pair.received, pair.is_stopped) = (position, false);
                    continue;
                }
            };
            for (link, command) in messages {
                let order = Order { id: None, command };
                let batch = Batch {
                    types,
                    origin: Origin::Shard(from),
                    orders: vec![Some(order.clone())],
                };
                let witness = |effects: &Effects| witness(&batch, 0, effects);
                let outcome = ledger.run(
                    &mut **program,
                    &active,
                    &order,
                    &batch.origin,
                    place,
                    witness,
                )?;
                // The outputs' topic is behind. The rest comes again.
                if outcome.is_err() {
                    break;
                }
                ledger.exchange.pair_mut(from).received = link;
            }
        }
        Ok(Reply::Done)
    }
}
