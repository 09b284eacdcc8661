//! [`Pace`]: how much a leader puts in its next block.
//!
//! A block that does not reach a quorum within its view is lost, and the next leader would fail with
//! the same envelopes. So each leader learns from its own blocks what its uplink can carry. Others'
//! failures say nothing about that: a dead validator fails every turn.

use {
    crate::{
        block::Block,
        envelope::Envelope,
        limits::{BLOCK_WEIGHT, ENVELOPE_BYTES},
        planted::{Plant, planted},
    },
    mosaik::Digest,
};

/// Any one envelope must fit.
const MIN_ROOM: usize = ENVELOPE_BYTES;

#[derive(Debug)]
pub(super) struct Pace {
    room: usize,
    /// This leader's last block, until a quorum has voted for it.
    proposed: Option<Proposed>,
}

#[derive(Debug)]
struct Proposed {
    digest: Digest,
    weight: usize,
    is_full: bool,
}

impl Pace {
    pub(super) const fn new() -> Self {
        Self {
            room: BLOCK_WEIGHT,
            proposed: None,
        }
    }

    /// Starts this leader's turn, and returns the weight that its block may have.
    pub(super) fn room(&mut self) -> usize {
        if let Some(lost) = self.proposed.take()
            && lost.weight > MIN_ROOM
            && !planted(Plant::FillsBlocks)
        {
            self.room = MIN_ROOM.max(lost.weight / 4);
        }
        self.room
    }

    /// `is_full` says whether an envelope was left out for lack of room.
    pub(super) fn proposed(&mut self, block: &Block, is_full: bool) {
        self.proposed = Some(Proposed {
            digest: block.digest,
            weight: block.envelopes.iter().map(Envelope::weight).sum(),
            is_full,
        });
    }

    /// Takes any block that a quorum has voted for.
    pub(super) fn arrived(&mut self, digest: &Digest) {
        let own = self.proposed.take_if(|it| it.digest == *digest);
        if own.is_some_and(|it| it.is_full) {
            self.room = BLOCK_WEIGHT.min(self.room + self.room / 4);
        }
    }
}
