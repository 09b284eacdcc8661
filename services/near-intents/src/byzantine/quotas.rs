//! [`Quotas`]: what each sender may cost the auctioneers, counted by the group's clock.
//!
//! A corrupt leader can order anything, so only the state machine can enforce these. Node ids cost
//! nothing, so all senders without a ticket share one set of quotas.

use {
    crate::quota::Exceeded,
    mosaik::PeerId,
    near_intents_core::{Hash, auction::Needs},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, VecDeque},
};

/// The auctioneers vouch for a ticket's holder once in each period, for that period and the next.
pub(super) const PERIOD_MS: u64 = 60_000;

const BURST: u64 = 2 * Needs::MAX_CALLS as u64;
/// At this rate, senders without a ticket cannot fill the auction's room for requests or intents
/// with those that stay for ten minutes.
const SHARED_MESSAGES_PER_SECOND: u64 = 40;
const MESSAGES_PER_SECOND: u64 = 400;
const CALLS_PER_SECOND: u64 = 200;
/// Senders without a ticket are refused while the state is larger, and all senders at twice this
/// size. The group would halt at four times this size.
const SHARED_STATE_BYTES: u64 = 64 << 20;

/// The sealed quotes that requests without a ticket may cause: a rate per second, and a burst. In a
/// window of 3 s, they take less than a third of a validator's pool.
const SHARED_QUOTES: (u64, u64, u64) = (32, 1000, 64);
/// A request counts as one quote for each known solver, up to this many.
const MAX_SOLVERS: usize = 16;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Quotas {
    /// Until when each holder's ticket counts, and what the holder has used.
    holders: BTreeMap<PeerId, (u64, Used)>,
    shared: Used,
    /// The state's size when it was last measured, plus an estimate of its growth since.
    pub(super) state_bytes: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Used {
    messages: Meter,
    calls: Meter,
    tgas: Meter,
}

/// The time, in nanoseconds, at which a quota is full again.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Meter(u128);

impl Meter {
    /// Takes `amount` from a quota of `burst`, which refills by `rate` in each `per_ms`.
    fn take(&mut self, amount: u64, (rate, per_ms, burst): (u64, u64, u64), now_ms: u64) -> bool {
        let time =
            |amount: u64| u128::from(amount) * u128::from(per_ms * 1_000_000) / u128::from(rate);
        let now = u128::from(now_ms) * 1_000_000;
        let full_at = self.0.max(now) + time(amount);
        let is_allowed = full_at - now <= time(burst);
        if is_allowed {
            self.0 = full_at;
        }
        is_allowed
    }
}

impl Quotas {
    pub(super) fn vouch(&mut self, holder: PeerId, period: u64) {
        let until_ms = &mut self.holders.entry(holder).or_default().0;
        *until_ms = period
            .saturating_add(2)
            .saturating_mul(PERIOD_MS)
            .max(*until_ms);
    }

    /// Returns until when the sender's ticket counts, or 0.
    pub(super) fn vouched_until_ms(&self, sender: &PeerId) -> u64 {
        self.holders
            .get(sender)
            .map_or(0, |(until_ms, _)| *until_ms)
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        self.holders.retain(|_, (until_ms, _)| *until_ms > now_ms);
    }

    fn of(&mut self, sender: &PeerId) -> (&mut Used, bool) {
        match self.holders.get_mut(sender) {
            Some((_, used)) => (used, true),
            None => (&mut self.shared, false),
        }
    }

    /// Charges for a command with this many messages and encoded bytes.
    pub(super) fn take_messages(
        &mut self,
        sender: &PeerId,
        (count, bytes): (usize, usize),
        now_ms: u64,
    ) -> Result<(), Exceeded> {
        let state_bytes = self.state_bytes;
        let (used, is_holder) = self.of(sender);
        let (rate, max_bytes) = if is_holder {
            (MESSAGES_PER_SECOND, 2 * SHARED_STATE_BYTES)
        } else {
            (SHARED_MESSAGES_PER_SECOND, SHARED_STATE_BYTES)
        };
        if state_bytes > max_bytes {
            return Err(Exceeded::Full);
        }
        if !used
            .messages
            .take(count as u64, (rate, 1000, BURST), now_ms)
        {
            return Err(Exceeded::Messages);
        }
        // A message is stored several times, and a reading is larger than its request.
        self.state_bytes += 4 * bytes as u64;
        Ok(())
    }

    pub(super) fn take_calls(
        &mut self,
        sender: &PeerId,
        calls: usize,
        now_ms: u64,
    ) -> Result<(), Exceeded> {
        let meter = &mut self.of(sender).0.calls;
        let is_allowed = meter.take(calls as u64, (CALLS_PER_SECOND, 1000, BURST), now_ms);
        is_allowed.then_some(()).ok_or(Exceeded::Readings)
    }

    pub(super) fn take_gas(
        &mut self,
        sender: &PeerId,
        (tgas, per_hour): (u64, u64),
        now_ms: u64,
    ) -> Result<(), Exceeded> {
        let meter = &mut self.of(sender).0.tgas;
        let is_allowed = meter.take(tgas, (per_hour, 3_600_000, per_hour), now_ms);
        is_allowed.then_some(()).ok_or(Exceeded::Gas)
    }
}

/// Decides which requests without a ticket this node's solvers hear of.
///
/// A request costs its sender little, but each solver answers with a sealed quote, at the expense of its
/// own ticket. This is not part of the group's state.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    quotes: Meter,
    /// The latest requests that were not announced.
    withheld: VecDeque<Hash>,
}

impl Announcements {
    pub(super) fn admit(&mut self, request: Hash, solvers: impl Iterator, now_ms: u64) -> bool {
        let quotes = solvers.take(MAX_SOLVERS).count().max(1);
        let is_admitted = self.quotes.take(quotes as u64, SHARED_QUOTES, now_ms);
        if !is_admitted {
            self.withheld.truncate(BURST as usize);
            self.withheld.push_front(request);
        }
        is_admitted
    }

    pub(super) fn has_withheld(&self, request: &Hash) -> bool {
        self.withheld.contains(request)
    }
}

#[cfg(test)]
mod tests {
    use {super::*, mosaik::SecretKey};

    #[test]
    fn no_sender_grows_the_state_to_the_size_at_which_the_group_halts() {
        let [stranger, holder] = [1, 2].map(|byte| SecretKey::from_bytes(&[byte; 32]).public());
        let mut quotas = Quotas::default();
        quotas.vouch(holder, 0);
        for (sender, mebibytes) in [(stranger, 64), (holder, 128)] {
            let refusal =
                (0..10_000).find_map(|_| quotas.take_messages(&sender, (0, 64 << 10), 0).err());
            assert_eq!(
                (refusal, quotas.state_bytes >> 20),
                (Some(Exceeded::Full), mebibytes)
            );
        }
    }
}
