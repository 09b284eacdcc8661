//! [`Pool`]: the envelopes that a validator has admitted, until the sequencer accepts them.

use {
    crate::{
        envelope::{Envelope, Key},
        limits::{BLOCK_WEIGHT, Millis, OWN_WEIGHT, POOL_WEIGHT, SENDER_WEIGHT, WAITING_WEIGHT},
        net::Class,
        planted::{Plant, planted},
    },
    bytes::Bytes,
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
    sender_weights: HashMap<PeerId, usize>,
}

impl Pool {
    /// Returns the class of an envelope that a validator has signed. The preference is small, or a
    /// faulty validator could take the room of the ticket holders.
    pub(super) fn class_of_own(&self, envelope: &Envelope, otherwise: Class) -> Class {
        let weight =
            self.sender_weights.get(&envelope.head.sender).unwrap_or(&0) + envelope.weight();
        if weight <= OWN_WEIGHT && !envelope.is_timed() {
            Class::Preferred
        } else {
            otherwise
        }
    }

    /// Adds an authentic envelope, and returns `false` if there is no room.
    ///
    /// `waiting` is the spent part of this validator's budget for timed envelopes. The pool takes
    /// only what fits the rest, or the validator would promise to order what it cannot.
    pub(super) fn admit(
        &mut self,
        envelope: Envelope,
        class: Class,
        waiting: usize,
        now: Millis,
    ) -> bool {
        if self.positions.contains_key(&envelope.key()) {
            return true;
        }
        let (sender, weight) = (envelope.head.sender, envelope.weight());
        let timed = if envelope.is_timed() { weight } else { 0 };
        if self.weight + weight > class.part_of(POOL_WEIGHT)
            || self.sender_weights.get(&sender).unwrap_or(&0) + weight > SENDER_WEIGHT
            || timed > 0 && waiting + self.timed_weight + timed > class.part_of(WAITING_WEIGHT)
        {
            return false;
        }
        self.weight += weight;
        self.timed_weight += timed;
        *self.sender_weights.entry(sender).or_default() += weight;
        self.admitted += 1;
        self.positions.insert(envelope.key(), self.admitted);
        self.queue.insert(self.admitted, (envelope, now));
        true
    }

    /// Removes the envelopes that can no longer be ordered.
    pub(super) fn retain(&mut self, is_eligible: impl Fn(&Key) -> bool) {
        for (_, position) in self.positions.extract_if(.., |key, _| !is_eligible(key)) {
            let (envelope, _) = self.queue.remove(&position).expect("both maps agree");
            let (sender, weight) = (envelope.head.sender, envelope.weight());
            self.weight -= weight;
            self.timed_weight -= if envelope.is_timed() { weight } else { 0 };
            match self.sender_weights[&sender] - weight {
                0 => self.sender_weights.remove(&sender),
                rest => self.sender_weights.insert(sender, rest),
            };
        }
    }

    /// Returns the oldest envelopes that fit a block, and the block's stamp.
    ///
    /// The envelopes in `ancestors` are left out, except for timed ones: the sequencer skips those
    /// if their proposer has spent its budget.
    pub(super) fn select(&self, ancestors: &HashSet<Digest>, now: Millis) -> (Vec<Bytes>, Millis) {
        let (mut selected, mut room) = (Vec::new(), BLOCK_WEIGHT);
        for (envelope, admitted_at) in self.queue.values() {
            if ancestors.contains(&envelope.id) && !envelope.is_timed() {
                continue;
            }
            let Some(rest) = room.checked_sub(envelope.weight()) else {
                let lies = planted(Plant::StampsDespiteBacklog);
                return (selected, if lies { now } else { now.min(*admitted_at) });
            };
            room = rest;
            selected.push(envelope.bytes.clone());
        }
        (selected, now)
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
                !pool.admit(envelope, class, 0, 0)
            }));
        }
        pool.weight - before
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
