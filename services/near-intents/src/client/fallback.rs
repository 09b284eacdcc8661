//! [`Fallback`]: answers calls over the streams, while all auctioneers are too old to serve the function.
//!
//! Streams have no replies. An order is resent until its status is broadcast, and a bid is not confirmed.

use {
    super::Error,
    crate::{
        calls::{Answer, Call, Stage, WATCH_TIMEOUT},
        deployment::{Bound, Item},
        messages::{Bid, Order, Update},
        outcome::Outcome,
    },
    mosaik::{Criteria, futures::StreamExt, streams::Producer, tickets::Jwt},
    near_intents_core::{Hash, Refusal, Signed},
    parking_lot::Mutex,
    std::collections::VecDeque,
};

const MAX_ORDERS: usize = 1000;

pub(super) struct Fallback {
    orders: Producer<Order>,
    bids: Producer<Bid>,
    /// The latest orders, newest first. Resending one is the only way to ask for its status.
    sent: Mutex<VecDeque<(Hash, Order)>>,
}

fn needs_upgrade() -> Error {
    Refusal::Unsupported("this call, until an auctioneer is upgraded".into()).into()
}

fn unanswered() -> Error {
    Error::Unavailable("no auctioneer answered".into())
}

impl Fallback {
    pub(super) fn new(bound: &Bound, validator: Option<&Jwt>) -> Self {
        Self {
            orders: bound.producer(Item::Orders, validator),
            bids: bound.producer(Item::Bids, validator),
            sent: Mutex::default(),
        }
    }

    pub(super) fn is_online(&self) -> bool {
        self.orders.is_online()
    }

    pub(super) async fn answer(&self, bound: &Bound, call: Call) -> Result<Answer, Error> {
        Ok(Answer::Stage(match call {
            Call::Hello(_) => return Ok(Answer::Salt(None)),
            Call::Ask(_) => return Err(needs_upgrade()),
            Call::Bid(bid) => {
                self.bids.try_send(bid).map_err(|_| unanswered())?;
                Stage::Pending
            }
            Call::Publish(order) => {
                let hash = Signed::from_json(&order.signed)?.hash();
                let stage = self.send(bound, hash, (*order).clone(), 0).await?;
                if let Stage::Refused(why) = stage {
                    return Err(Error::Refused(why.into()));
                }
                let mut sent = self.sent.lock();
                sent.push_front((hash, *order));
                sent.truncate(MAX_ORDERS);
                stage
            }
            Call::Watch(_, hash, seen) => {
                let found = self.sent.lock().iter().find(|it| it.0 == hash).cloned();
                self.send(bound, hash, found.ok_or_else(needs_upgrade)?.1, seen)
                    .await?
            }
        }))
    }

    async fn send(
        &self,
        bound: &Bound,
        hash: Hash,
        order: Order,
        seen: u8,
    ) -> Result<Stage, Error> {
        let mut updates = bound.consumer::<Update>(Item::Updates, None, Criteria::default());
        let mut latest = None;
        let listen = async {
            updates.when().subscribed().await;
            self.orders.try_send(order).ok()?;
            while latest.as_ref().is_none_or(|it: &Stage| it.rank() <= seen) {
                let update = updates.next().await?;
                latest = Some(match update.status {
                    _ if update.intent != hash => continue,
                    Outcome::Unknown => continue,
                    Outcome::Pending => Stage::Pending,
                    Outcome::Matched { progress, .. } => Stage::Matched(progress),
                    Outcome::Refused(why) => Stage::Refused(Refusal::from(why).into()),
                });
            }
            Some(())
        };
        // However listening ends, `latest` has the result.
        let _ = tokio::time::timeout(WATCH_TIMEOUT, listen).await;
        latest.ok_or_else(unanswered)
    }
}
