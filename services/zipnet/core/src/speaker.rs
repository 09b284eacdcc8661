//! [`Speaker`]: decides what a client writes under its pads.
//!
//! Nothing else in a client depends on its messages. Keys and signatures are left to
//! [`Client`](crate::Client), which passes on only records that it has verified.

use {
    crate::{
        Hash, Header, Outcome, Params, RecordBody, Settled,
        vector::{self, Reservation},
    },
    bytes::Bytes,
    core::ops::RangeInclusive,
    std::collections::VecDeque,
};

/// A queue of messages. It writes one reservation in every round, and at most one slot.
#[derive(Default)]
pub(crate) struct Speaker {
    pub(crate) max_attempts: u32,
    /// Whether a message is sent again only if nobody can have read it.
    pub(crate) has_safe_resends: bool,
    pub(crate) queue: VecDeque<(u64, Bytes)>,
    pub(crate) settled: VecDeque<Settled>,
    /// The latest reservation, and the hash of its round's header.
    pub(crate) reservation: Option<(Hash, Reservation)>,
    /// The slot that the latest record grants.
    slot: Option<u32>,
    /// The latest attempt to send the first message.
    attempt: Option<Attempt>,
}

#[derive(Clone, Copy)]
struct Attempt {
    number: u32,
    round: u64,
    slot: u32,
    is_included: bool,
    /// Whether all servers of the round have signed that the slot stayed closed.
    is_unread: bool,
    /// Whether a signed record has shown that the message was not published.
    has_failed: bool,
}

impl Speaker {
    pub(crate) fn new(max_attempts: u32) -> Self {
        Self {
            max_attempts,
            ..Self::default()
        }
    }

    /// Gives up the slot, since servers do not count a new registration as a possible sender.
    pub(crate) const fn registered(&mut self) {
        (self.reservation, self.slot) = (None, None);
    }

    /// Returns the plain vector for a header that continues the latest record.
    ///
    /// Silent clients reserve too. Otherwise, leaving one envelope out and finding a reserved slot
    /// empty would show that its client has a message.
    pub(crate) fn write(
        &mut self,
        params: &Params,
        (header, hash): (&Header, Hash),
        reservation: Reservation,
    ) -> Vec<u8> {
        #[cfg(test)]
        if crate::adversary::Fault::HeaderEndsAttempt.is_planted() {
            self.conclude(Outcome::Dropped);
        }
        let mut vector = vec![0; params.vector_bytes()];
        reservation.write(&mut vector);
        self.reservation = Some((hash, reservation));
        // The record that granted the slot has also concluded any earlier attempt.
        if let Some(slot) = self.slot.take()
            && header.has_slots()
            && let Some((_, datum)) = self.queue.front()
        {
            vector::write_message(params, header.round, slot, datum, &mut vector);
            self.attempt = Some(Attempt {
                number: self.attempt.map_or(1, |last| last.number + 1),
                round: header.round,
                slot,
                is_included: false,
                is_unread: false,
                has_failed: false,
            });
        }
        vector
    }

    /// Receipts are not signed, so they decide only what a failure is called.
    pub(crate) fn receipt(&mut self, round: u64, is_included: bool) {
        if let Some(attempt) = self.attempt.as_mut().filter(|it| it.round == round) {
            attempt.is_included = is_included;
        }
    }

    /// Notes that nobody can read what this client wrote to a slot of `round`.
    pub(crate) fn stayed_closed(&mut self, round: u64) {
        if let Some(attempt) = self.attempt.as_mut().filter(|it| it.round == round) {
            attempt.is_unread = true;
        }
    }

    /// Reads the next record, which follows the unread rounds `gap`.
    pub(crate) fn record(
        &mut self,
        params: &Params,
        body: &RecordBody,
        gap: Option<&RangeInclusive<u64>>,
    ) {
        let ours = self.reservation.filter(|(hash, _)| *hash == body.header);
        self.slot = ours.and_then(|(_, ours)| ours.slot(params, &body.schedule));
        let Some(attempt) = self.attempt else { return };
        let sent = (attempt.slot, self.queue[0].1.clone());
        self.conclude(if gap.is_some() {
            // Also after a failure: beyond a gap may lie a fork that contains the message.
            Outcome::Unknown
        } else if attempt.round != body.round {
            Outcome::Dropped
        } else if body.messages.contains(&sent) {
            Outcome::Landed
        } else if attempt.is_included && body.garbled > 0 {
            Outcome::Collided
        } else {
            Outcome::Dropped
        });
    }

    /// Ends the latest attempt. Its message stays in the queue if it certainly was not published,
    /// may be sent again, and has attempts left.
    pub(crate) fn conclude(&mut self, mut outcome: Outcome) {
        let is_open = |it: &&mut Attempt| !it.has_failed || outcome == Outcome::Unknown;
        let Some(attempt) = self.attempt.as_mut().filter(is_open) else {
            return;
        };
        attempt.has_failed = matches!(outcome, Outcome::Dropped | Outcome::Collided);
        if attempt.has_failed && self.has_safe_resends && !attempt.is_unread {
            (outcome, attempt.has_failed) = (Outcome::Lost, false);
        }
        if !attempt.has_failed || attempt.number >= self.max_attempts {
            let (id, _) = self.queue.pop_front().expect("an attempt has a message");
            self.settled.push_back(Settled {
                id,
                round: attempt.round,
                slot: attempt.slot,
                outcome,
            });
            self.attempt = None;
        }
    }
}
