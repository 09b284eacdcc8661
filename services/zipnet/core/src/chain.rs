//! [`Chain`]: a reader's position in the history.

use {
    crate::{Head, Params, Record, Refusal},
    core::ops::RangeInclusive,
};

/// Accepts records once each, in order, and only if the committee signed them.
#[derive(Clone, Debug, Default)]
pub struct Chain {
    /// The first round that has not been read, or `None` until a server has named the present.
    next_round: Option<u64>,
    head: Option<Head>,
    /// The latest round that is known to have a record.
    published: u64,
}

impl Chain {
    /// Starts at the first record from `round` on. The default starts at the present.
    pub fn from_round(round: u64) -> Self {
        Self {
            next_round: Some(round.max(1)),
            head: None,
            published: 0,
        }
    }

    /// Returns the round from which to request records.
    pub const fn next_round(&self) -> Option<u64> {
        self.next_round
    }

    /// Returns the latest accepted record.
    pub const fn head(&self) -> Option<Head> {
        self.head
    }

    /// Sets the position of a chain that starts at the present.
    pub fn start(&mut self, round: u64) {
        if self.next_round.is_none() {
            (self.next_round, self.published) = (Some(round.max(1)), round.saturating_sub(1));
        }
    }

    /// Returns whether a history that ends with `end` lacks a record that this chain knows of.
    pub fn is_missing_from(&self, end: Head) -> bool {
        let is_replaced = |ours: Head| ours.round == end.round && ours != end;
        end.round < self.published || self.head.is_some_and(is_replaced)
    }

    /// Returns whether the record after `previous` is the next that this chain would accept.
    pub(crate) fn ends_with(&self, previous: Head) -> bool {
        #[cfg(test)]
        if crate::adversary::Fault::StartInTheFuture.is_planted() {
            return self.unread(previous.round).is_none();
        }
        self.next_round == Some(previous.round.saturating_add(1))
            && self.head.is_none_or(|ours| ours == previous)
    }

    /// Returns the rounds up to `round` that have not been read.
    pub fn unread(&self, round: u64) -> Option<RangeInclusive<u64>> {
        let next = self.next_round?;
        (next <= round).then_some(next..=round)
    }

    /// Checks the next record. Returns the rounds before it that were missed, if any of them has a
    /// record.
    pub fn accept(
        &mut self,
        params: &Params,
        record: &Record,
    ) -> Result<Option<RangeInclusive<u64>>, Refusal> {
        let head = record.verify(params)?;
        Refusal::Replay.unless(self.next_round.is_none_or(|next| next <= head.round))?;
        let previous = record.body.previous;
        let gap = self.unread(previous.round);
        Refusal::Fork.unless(gap.is_some() || self.head.is_none_or(|ours| ours == previous))?;
        self.next_round = Some(head.round.saturating_add(1));
        (self.head, self.published) = (Some(head), head.round);
        Ok(gap)
    }
}
