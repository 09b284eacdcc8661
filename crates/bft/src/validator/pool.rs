//! [`Pool`]: the envelopes that a validator has admitted, until the sequencer accepts them.

use {
    crate::{
        envelope::{Envelope, Key},
        limits::{MEMORY, Millis, OWN_WEIGHT, POOL_WEIGHT, SENDER_WEIGHT, WAITING_WEIGHT},
        net::Class,
        planted::{Plant, planted},
    },
    bytes::Bytes,
    core::ops::RangeBounds,
    mosaik::{Digest, PeerId},
    std::collections::{BTreeMap, HashMap, HashSet},
};

#[derive(Debug, Default)]
pub(super) struct Pool {
    /// Each envelope with the time of its admission, oldest first.
    queue: BTreeMap<u64, (Envelope, Millis)>,
    positions: BTreeMap<Key, u64>,
    admitted: u64,
    weight: usize,
    timed_weight: usize,
    /// The weight of each sender's envelopes, and of the timed ones among them.
    sender_weights: HashMap<PeerId, (usize, usize)>,
}

/// The weights of the ordered envelopes that wait for their time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiting {
    /// Those that this validator has proposed.
    pub(super) proposed: usize,
    /// Those of one sender, whoever has proposed them.
    pub(super) of_sender: usize,
    /// How many validators have a budget for them.
    pub(super) validators: usize,
}

/// The content of a block.
pub(super) struct Selection {
    pub(super) envelopes: Vec<Bytes>,
    pub(super) stamp: Millis,
    /// Whether an envelope did not fit.
    pub(super) is_full: bool,
}

impl Pool {
    /// Returns the class of an envelope that a validator has signed. The preference is small, or a
    /// faulty validator could take the room of the ticket holders.
    pub(super) fn class_of_own(&self, envelope: &Envelope, otherwise: Class) -> Class {
        let weight = self.weights_of(&envelope.head.sender).0 + envelope.weight();
        if weight <= OWN_WEIGHT && !envelope.is_timed() {
            Class::Preferred
        } else {
            otherwise
        }
    }

    fn weights_of(&self, sender: &PeerId) -> (usize, usize) {
        self.sender_weights.get(sender).copied().unwrap_or_default()
    }

    /// Adds an authentic envelope, and returns `false` if there is no room.
    ///
    /// A timed envelope must fit the rest of this validator's budget, or the validator would promise
    /// to order what it cannot. One sender gets half of all validators' budgets.
    pub(super) fn admit(
        &mut self,
        envelope: Envelope,
        class: Class,
        waiting: Waiting,
        now: Millis,
    ) -> bool {
        if self.positions.contains_key(&envelope.key()) {
            return true;
        }
        let (sender, weight) = (envelope.head.sender, envelope.weight());
        let timed = if envelope.is_timed() { weight } else { 0 };
        let (own, own_timed) = self.weights_of(&sender);
        let budget = class.part_of(WAITING_WEIGHT);
        // The sender may have given every pool as many other envelopes.
        let claimed = waiting.of_sender + waiting.validators * (own_timed + timed);
        let is_greedy =
            claimed > waiting.validators * budget / 2 && !planted(Plant::LetsOneSenderWait);
        if self.weight + weight > class.part_of(POOL_WEIGHT)
            || own + weight > SENDER_WEIGHT
            || timed > 0 && (is_greedy || waiting.proposed + self.timed_weight + timed > budget)
        {
            return false;
        }
        self.weight += weight;
        self.timed_weight += timed;
        (self.sender_weights).insert(sender, (own + weight, own_timed + timed));
        self.admitted += 1;
        self.positions.insert(envelope.key(), self.admitted);
        self.queue.insert(self.admitted, (envelope, now));
        true
    }

    /// Removes the envelopes that can no longer be ordered.
    pub(super) fn retain(&mut self, is_eligible: impl Fn(&Key) -> bool) {
        self.remove(.., |key| !is_eligible(key));
    }

    /// Removes the envelopes whose clients have long given up. An envelope that is too large for the
    /// links holds back the group's clock, so it would never expire by that clock.
    pub(super) fn forget_abandoned(&mut self, now: Millis) {
        self.remove(..(now.saturating_sub(MEMORY), Digest::zero()), |_| true);
    }

    fn remove(&mut self, keys: impl RangeBounds<Key>, is_chosen: impl Fn(&Key) -> bool) {
        for (_, position) in self.positions.extract_if(keys, |key, _| is_chosen(key)) {
            let (envelope, _) = self.queue.remove(&position).expect("both maps agree");
            let (sender, weight) = (envelope.head.sender, envelope.weight());
            self.weight -= weight;
            let timed = if envelope.is_timed() { weight } else { 0 };
            self.timed_weight -= timed;
            let (own, own_timed) = self.sender_weights[&sender];
            match own - weight {
                0 => self.sender_weights.remove(&sender),
                rest => (self.sender_weights).insert(sender, (rest, own_timed - timed)),
            };
        }
    }

    /// Returns the oldest envelopes that fit `room`.
    ///
    /// The envelopes in `ancestors` are left out, except for timed ones: the sequencer skips those
    /// if their proposer has spent its budget.
    pub(super) fn select(
        &self,
        ancestors: &HashSet<Digest>,
        mut room: usize,
        now: Millis,
    ) -> Selection {
        let mut selection = Selection {
            envelopes: Vec::new(),
            stamp: now,
            is_full: false,
        };
        for (envelope, admitted_at) in self.queue.values() {
            if ancestors.contains(&envelope.id) && !envelope.is_timed() {
                continue;
            }
            let Some(rest) = room.checked_sub(envelope.weight()) else {
                selection.is_full = true;
                if !planted(Plant::StampsDespiteBacklog) {
                    selection.stamp = now.min(*admitted_at);
                }
                break;
            };
            room = rest;
            selection.envelopes.push(envelope.bytes.clone());
        }
        selection
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            envelope::{Head, Sealing},
            keys,
        },
        mosaik::SecretKey,
    };

    /// Admits envelopes of 64 KiB from `senders` until each is refused, and returns their weight.
    /// Without a class, the senders are validators.
    fn fill(
        pool: &mut Pool,
        class: Option<Class>,
        sealing: Sealing,
        senders: core::ops::Range<u8>,
    ) -> usize {
        fill_beside(pool, class, sealing, senders, 0)
    }

    /// Like `fill`, for senders with envelopes of this weight that wait already.
    fn fill_beside(
        pool: &mut Pool,
        class: Option<Class>,
        sealing: Sealing,
        senders: core::ops::Range<u8>,
        of_sender: usize,
    ) -> usize {
        let waiting = Waiting {
            proposed: 0,
            of_sender,
            validators: 4,
        };
        let before = pool.weight;
        for key in senders.map(|byte| SecretKey::from_bytes(&[byte; 32])) {
            let (group, sender, signer) = (Digest::zero(), key.public(), keys::signer(&key));
            let heads = (0..).map(|at| Head {
                group,
                sender,
                nonce: [at; 16],
                expiry: 100,
                sealing,
            });
            let mut envelopes = heads.map(|head| head.sign(&vec![0; 65_382], &signer).unwrap());
            assert!(envelopes.any(|envelope| {
                let class = class.unwrap_or_else(|| pool.class_of_own(&envelope, Class::Anonymous));
                !pool.admit(envelope, class, waiting, 0)
            }));
        }
        pool.weight - before
    }

    #[test]
    fn one_sender_gets_half_of_the_timed_envelopes_even_if_it_gives_each_pool_others() {
        for class in [Class::Preferred, Class::Anonymous] {
            let share = class.part_of(4 * WAITING_WEIGHT) / 2;
            for waiting in [0, share / 2, share] {
                let timed = Sealing::UntilExpiry;
                let admitted = fill_beside(&mut Pool::default(), Some(class), timed, 0..1, waiting);
                assert_eq!(waiting + 4 * admitted, share);
            }
        }
    }

    #[test]
    fn an_envelope_is_forgotten_only_long_after_its_expiry() {
        let mut pool = Pool::default();
        let weight = fill(&mut pool, Some(Class::Preferred), Sealing::Plain, 0..1);
        pool.forget_abandoned(100 + MEMORY);
        assert_eq!(pool.weight, weight);
        pool.forget_abandoned(101 + MEMORY);
        assert_eq!((pool.weight, pool.sender_weights.len()), (0, 0));
    }

    #[test]
    fn validators_get_past_a_flood_but_leave_room_for_ticket_holders() {
        for (sealing, room) in [(Sealing::Plain, POOL_WEIGHT / 4), (Sealing::UntilExpiry, 0)] {
            let mut pool = Pool::default();
            fill(&mut pool, Some(Class::Anonymous), sealing, 0..8);
            assert_eq!(fill(&mut pool, None, sealing, 8..24), room);
        }
    }

    #[test]
    fn anonymous_senders_leave_half_of_the_pool_however_many_keys_they_have() {
        for (sealing, capacity) in [
            (Sealing::Plain, POOL_WEIGHT),
            (Sealing::UntilExpiry, WAITING_WEIGHT),
        ] {
            let mut pool = Pool::default();
            assert_eq!(
                fill(&mut pool, Some(Class::Anonymous), sealing, 0..8),
                capacity / 2
            );
            assert_eq!(
                fill(&mut pool, Some(Class::Preferred), sealing, 8..9),
                SENDER_WEIGHT
            );
            assert_eq!(
                fill(&mut pool, Some(Class::Preferred), sealing, 9..16),
                capacity / 2 - SENDER_WEIGHT
            );
            pool.retain(|_| false);
            assert_eq!(
                (pool.weight, pool.timed_weight, pool.sender_weights.len()),
                (0, 0, 0)
            );
        }
    }
}
