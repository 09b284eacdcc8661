//! [`Digests`]: members compare state digests to detect a non-deterministic machine.
//!
//! A mismatch is only reported, because there is no way to know which member is right.

use {
    super::{
        super::{
            error::Halted, event::Event, index::Index, machine::StateMachine, sync::SyncContext,
        },
        Replica, guarded,
        parts::{Kind, Parts},
    },
    crate::{primitives::encoding::deserialize, util::PeerId},
    core::num::NonZero,
    mosaik_primitives::{Digest, codec},
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// Number of local digests retained for comparison with lagging members.
const MAX_DIGESTS: usize = 64;

/// A hash of a member's state after it applied a particular command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Statement {
    lineage: Digest,
    index: Index,
    digest: Digest,
}

#[derive(Debug)]
pub(super) struct Digests {
    every: NonZero<u64>,
    lineage: Option<Digest>,
    own: BTreeMap<Index, Statement>,
    /// The latest digest from each peer that has applied more commands than this node. It is
    /// compared once this node has applied the same commands.
    ahead: BTreeMap<PeerId, Statement>,
}

impl Digests {
    pub(super) const fn new(every: NonZero<u64>) -> Self {
        Self {
            every,
            lineage: None,
            own: BTreeMap::new(),
            ahead: BTreeMap::new(),
        }
    }

    /// Returns the number of commands until the next comparison.
    pub(super) fn until_next(&self, applied: Index) -> usize {
        let left = self.every.get() - applied.as_u64() % self.every;
        usize::try_from(left).unwrap_or(usize::MAX)
    }

    /// Discards all digests after a reset.
    pub(super) fn start_over(&mut self, lineage: Option<Digest>) {
        self.lineage = lineage.or(self.lineage);
        self.own.clear();
        self.ahead.clear();
    }
}

impl<M: StateMachine> Replica<M> {
    /// At fixed command intervals, broadcasts a hash of the state and compares it with the peers'.
    pub(super) fn broadcast_digest(&mut self) -> Result<(), Halted> {
        let index = self.committed().index();
        let Self { parts, digests, .. } = self;
        let Some(digests) = digests else {
            return Ok(());
        };
        if index.is_zero() || digests.until_next(index) as u64 != digests.every.get() {
            return Ok(());
        }
        let shown = parts.outlet.shared.status.lock().lineage;
        let machine = &parts.machine;
        let digest = guarded("state machine", || machine.digest())?;
        let (Some(lineage), Some(digest)) = (digests.lineage.or(shown), digest) else {
            return Ok(());
        };
        let statement = Statement {
            lineage,
            index,
            digest,
        };
        digests.own.insert(index, statement);
        if digests.own.len() > MAX_DIGESTS {
            digests.own.pop_first();
        }
        let payload = codec::try_serialize(&statement).expect("a statement always encodes");
        for peer in parts.bonds().all_peers() {
            parts.send(peer, Kind::Digest, &payload);
        }
        let reached = digests
            .ahead
            .extract_if(.., |_, payload| payload.index <= index);
        for (peer, payload) in reached.collect::<Vec<_>>() {
            compare(parts, digests, peer, &payload);
        }
        Ok(())
    }

    /// Handles a peer's digest. Returns `false` if it is malformed.
    pub(super) fn on_digest(&mut self, peer: PeerId, payload: &[u8]) -> bool {
        let Ok(payload) = deserialize::<Statement>(payload) else {
            return false;
        };
        let applied = self.committed().index();
        let Self { parts, digests, .. } = self;
        // Ignore the digest if comparison is disabled or the peer is not a writer.
        let Some(digests) = digests.as_mut().filter(|_| parts.bonds().is_writer(&peer)) else {
            return true;
        };
        if payload.index > applied {
            let bonds = parts.bonds();
            digests.ahead.retain(|peer, _| bonds.contains_peer(peer));
            digests.ahead.insert(peer, payload);
        } else {
            compare(parts, digests, peer, &payload);
        }
        true
    }
}

/// Reports a peer whose digest differs from ours.
fn compare<M: StateMachine>(
    parts: &Parts<M>,
    digests: &Digests,
    peer: PeerId,
    payload: &Statement,
) {
    let Some(own) = digests.own.get(&payload.index) else {
        return;
    };
    if own.lineage != payload.lineage || own.digest == payload.digest {
        return;
    }
    let shared = &parts.outlet.shared;
    tracing::error!(
        peer = %peer.fmt_short(), index = %payload.index,
        "the states of two members differ: the state machine is not deterministic",
    );
    shared.metrics.divergences.increment(1);
    shared.notify(Event::Diverged {
        peer,
        index: payload.index,
    });
}
