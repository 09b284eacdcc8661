//! [`Tally`]: tracks whether a producer's items were delivered.

use {
    super::fanout::SubscriptionId,
    core::fmt,
    std::{collections::HashMap, error::Error},
};

/// Maximum number of disconnected consumers that are remembered in case they resume. Any
/// further subscriptions that disconnect are counted as having ended for good.
const ABSENT_MAX: usize = 4_096;

/// A successful delivery: every consumer that stayed subscribed received all its items.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivered {
    /// How many consumers have confirmed everything.
    pub consumers: usize,
    /// How many consumers ended their subscription themselves, before the producer ended.
    pub left: usize,
}

/// A failed delivery: some consumers did not receive all their items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Undelivered {
    /// The number of consumers that are missing items.
    pub consumers: usize,
    /// The total number of items that these consumers missed or did not confirm. More may be
    /// lost: neither gaps of unknown size are included, nor the items sent after the producer gave
    /// up on a consumer that never came back.
    pub items: u64,
    /// The consumers that are not missing any items.
    pub delivered: Delivered,
}

impl fmt::Display for Undelivered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let consumers = match self.consumers {
            1 => "1 consumer".to_owned(),
            count => format!("{count} consumers"),
        };
        match self.items {
            0 => write!(f, "{consumers} may not have got everything"),
            1 => write!(f, "{consumers} did not get at least 1 item"),
            items => write!(f, "{consumers} did not get at least {items} items"),
        }
    }
}

impl Error for Undelivered {}

/// The items that one consumer is missing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Loss {
    pub(super) items: u64,
    /// Whether an unknown number of items was lost in addition to those counted in `items`.
    pub(super) uncounted: bool,
}

impl Loss {
    pub(super) const fn and(self, items: u64) -> Self {
        Self {
            items: self.items + items,
            ..self
        }
    }

    pub(super) const fn is_nothing(self) -> bool {
        self.items == 0 && !self.uncounted
    }
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    delivered: Delivered,
    lacking: usize,
    items: u64,
    /// Subscriptions that may resume, each with its known loss and its count of unconfirmed items.
    absent: HashMap<SubscriptionId, (Loss, u64)>,
}

impl Tally {
    pub(super) const fn left(&mut self) {
        self.delivered.left += 1;
    }

    /// Returns whether any consumer has stayed until the end of the stream.
    pub(super) const fn has_delivered(&self) -> bool {
        self.delivered.consumers > 0
    }

    /// Records a subscription that ended and cannot be resumed.
    pub(super) const fn ended(&mut self, loss: Loss) {
        if loss.is_nothing() {
            self.delivered.consumers += 1;
        } else {
            self.lacking += 1;
            self.items += loss.items;
        }
    }

    /// Records a subscription that ended but may be resumed.
    pub(super) fn absent(&mut self, id: SubscriptionId, announced: Loss, items: u64) {
        if self.absent.len() < ABSENT_MAX {
            self.absent.insert(id, (announced, items));
        } else {
            self.ended(announced.and(items));
        }
    }

    /// Stops tracking a subscription that has resumed, and returns the loss that was already known.
    /// Its unconfirmed items are left out, because the resumed subscription now tracks them.
    pub(super) fn returned(&mut self, id: SubscriptionId) -> Option<Loss> {
        self.absent.remove(&id).map(|(announced, _)| announced)
    }

    /// Returns the outcome, assuming that no consumer reconnects.
    pub(super) fn outcome(&self) -> Result<Delivered, Undelivered> {
        let mut all = Self {
            absent: HashMap::new(),
            ..*self
        };
        for (announced, items) in self.absent.values() {
            all.ended(announced.and(*items));
        }
        if all.lacking == 0 {
            return Ok(all.delivered);
        }
        Err(Undelivered {
            consumers: all.lacking,
            items: all.items,
            delivered: all.delivered,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tally_counts_returning_consumers_once_and_absent_ones_as_loss() {
        let loss = |items| Loss {
            items,
            uncounted: false,
        };
        let mut tally = Tally::default();
        tally.absent(1, loss(1), 10);
        tally.absent(2, loss(0), 0);
        tally.absent(3, loss(3), 4);
        assert_eq!(tally.returned(1), Some(loss(1)));
        tally.ended(loss(0));
        tally.left();
        let delivered = Delivered {
            consumers: 2,
            left: 1,
        };
        let lacking = tally.outcome().unwrap_err();
        assert_eq!((lacking.consumers, lacking.items), (1, 7));
        assert_eq!(lacking.delivered, delivered);
        assert_eq!(
            lacking.to_string(),
            "1 consumer did not get at least 7 items"
        );
        tally.returned(3);
        assert_eq!(tally.outcome(), Ok(delivered));
    }
}
