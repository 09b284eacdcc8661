//! Offers a shard's messages to their receivers, and applies those of other shards.

use {
    super::{
        Place, Replica,
        command::{Interruption, Source, Witness},
    },
    crate::{
        Encoded, Error, Link,
        entry::Reply,
        fingerprint::mix,
        messages::{Delivery, Kind, Message, Pending, Step},
        planted,
    },
};

impl Replica {
    /// Returns what this shard has for the shard `to`, which has applied the messages up to `received`.
    pub fn pending(&self, to: u32, received: Link) -> Result<Pending, Error> {
        self.serving()?;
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
    ) -> Result<Reply, Interruption> {
        let active = self.ledger.versions.active();
        if active.is_none_or(|active| active.id() != types) {
            return Ok(Reply::OtherVersion);
        }
        for Delivery { from, after, step } in deliveries {
            let ledger = &mut self.ledger;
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
                Step::Deliver(messages) => messages,
                Step::Apply(sent) => {
                    let message = |(link, command)| (link, command, Kind::Send);
                    sent.into_iter().map(message).collect()
                }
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
            for (link, bytes, kind) in messages {
                // Two full shards could wait for each other if they refused each other's commands.
                // So only a topic that is behind holds messages up. They then come again.
                if self.ledger.lacks_room_for_outputs()
                    || planted("refuses-when-full") && self.ledger.is_full()
                {
                    break;
                }
                let source = Source::Shard { from, kind: &kind };
                let outcome = self.command(&bytes, source, place, witness)?;
                let ledger = &mut self.ledger;
                ledger.exchange.pair_mut(from).received = link;
                if kind == Kind::Call && (outcome.is_ok() || !planted("hides-skipped-calls")) {
                    let fingerprint = outcome.as_ref().map_or(0, |outcome| outcome.fingerprint);
                    let reply = Message {
                        command: Encoded { types, bytes },
                        kind: Kind::Reply(outcome.map(|outcome| outcome.bytes)),
                    };
                    let (fingerprint, era) = (mix(link.hash, fingerprint), ledger.era);
                    (ledger.exchange).send(from, reply, fingerprint, era, place.time_ms);
                }
                if self.has_just_skipped() {
                    return Ok(Reply::Done);
                }
            }
        }
        Ok(Reply::Done)
    }
}
