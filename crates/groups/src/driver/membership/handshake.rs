//! The three-way [`Hello`] exchange by which two nodes confirm that both hold a group's
//! key.
//!
//! Performs no I/O. The caller checks key proofs and tickets, and sends the messages.

use crate::lanes::Hello;

/// The values from the peer's accepted hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Theirs {
    slot: u32,
    nonce: u64,
}

/// One side's view of the handshake with one peer for one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Handshake {
    /// Our nonce for this handshake attempt, or 0 if we have not sent a hello yet.
    nonce: u64,
    theirs: Option<Theirs>,
    /// Whether the peer has accepted our hello.
    heard: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HelloActions {
    /// The peer has restarted the handshake of an established bond.
    pub(crate) renewed: bool,
    pub(crate) reply: bool,
}

impl Handshake {
    /// Returns whether both sides have accepted each other's hello.
    pub(crate) const fn is_up(&self) -> bool {
        self.heard && self.theirs.is_some()
    }

    pub(crate) const fn has_sent_hello(&self) -> bool {
        self.nonce != 0
    }

    pub(crate) const fn nonce(&self) -> u64 {
        self.nonce
    }

    pub(crate) fn their_slot(&self) -> Option<u32> {
        self.theirs.map(|theirs| theirs.slot)
    }

    /// Resets the handshake after it has failed or the streams to the peer have been replaced.
    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }

    /// Returns our nonce and the peer's nonce (0 if unknown) to put in the next hello. If this is
    /// the first hello of an attempt, `fresh` becomes our nonce.
    pub(crate) fn next_hello(&mut self, fresh: u64) -> (u64, u64) {
        if self.nonce == 0 {
            self.nonce = fresh.max(1);
        }
        (self.nonce, self.theirs.map_or(0, |theirs| theirs.nonce))
    }

    pub(crate) fn receive_hello(&mut self, hello: &Hello) -> HelloActions {
        let theirs = Theirs {
            slot: hello.slot,
            nonce: hello.nonce,
        };
        let is_changed = self.theirs != Some(theirs);
        let renewed = is_changed && self.is_up();
        let knows_us = self.nonce != 0 && hello.heard == self.nonce;
        self.heard = knows_us || self.heard && !is_changed;
        self.theirs = Some(theirs);
        HelloActions {
            renewed,
            reply: is_changed || !knows_us,
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, mosaik_primitives::Digest, proptest::prelude::*, std::collections::VecDeque};

    #[derive(Default)]
    struct Side {
        handshake: Handshake,
        arriving: VecDeque<Hello>,
        attempts: u64,
    }

    fn next_hello(sides: &mut [Side; 2], from: usize) {
        sides[from].attempts += 1;
        let fresh = sides[from].attempts * 10 + from as u64;
        let (nonce, heard) = sides[from].handshake.next_hello(fresh);
        sides[1 - from].arriving.push_back(Hello {
            side: None,
            value_type: 0,
            group: Digest::zero(),
            slot: from as u32,
            nonce,
            heard,
            proof: Digest::zero(),
        });
    }

    fn deliver(sides: &mut [Side; 2], to: usize) -> bool {
        let Some(hello) = sides[to].arriving.pop_front() else {
            return false;
        };
        if sides[to].handshake.receive_hello(&hello).reply {
            next_hello(sides, to);
        }
        true
    }

    fn settle(sides: &mut [Side; 2]) {
        let mut steps = 0;
        while deliver(sides, 0) || deliver(sides, 1) {
            steps += 1;
            assert!(steps < 100, "the handshake does not terminate");
        }
    }

    #[test]
    fn either_side_can_start_the_handshake() {
        let mut sides = <[Side; 2]>::default();
        next_hello(&mut sides, 0);
        settle(&mut sides);
        assert!(sides.iter().all(|side| side.handshake.is_up()));
        assert_eq!(sides[0].handshake.their_slot(), Some(1));
    }

    #[test]
    fn restarted_side_renews_the_peers_bond() {
        let mut sides = <[Side; 2]>::default();
        next_hello(&mut sides, 0);
        settle(&mut sides);
        sides[0].handshake.reset();
        next_hello(&mut sides, 0);
        let hello = sides[1].arriving.pop_front().expect("a hello was sent");
        let heard = sides[1].handshake.receive_hello(&hello);
        assert!(heard.renewed && heard.reply && !sides[1].handshake.is_up());
        next_hello(&mut sides, 1);
        settle(&mut sides);
        assert!(sides.iter().all(|side| side.handshake.is_up()));
    }

    proptest! {
        /// Under any order of starts and restarts, both sides end up bonded and in agreement.
        #[test]
        fn handshake_completes_in_any_message_order(steps in proptest::collection::vec(0u8..6, 0..40)) {
            let mut sides = <[Side; 2]>::default();
            for step in steps {
                let side = usize::from(step % 2);
                match step / 2 {
                    0 => next_hello(&mut sides, side),
                    1 => drop(deliver(&mut sides, side)),
                    _ => sides[side].handshake.reset(),
                }
            }
            settle(&mut sides);
            // Simulate the handshake timeout.
            for side in 0..2 {
                if !sides[side].handshake.is_up() {
                    sides[side].handshake.reset();
                    next_hello(&mut sides, side);
                    settle(&mut sides);
                }
            }
            let [one, two] = &sides;
            prop_assert!(one.handshake.is_up() && two.handshake.is_up());
            prop_assert_eq!(one.handshake.theirs.unwrap().nonce, two.handshake.nonce());
            prop_assert_eq!(two.handshake.theirs.unwrap().nonce, one.handshake.nonce());
        }
    }
}
