//! [`Digests`]: members compare hashes of their states to detect that they have diverged.
//!
//! A collection is hashed when its [`Audit`] says so, and any machine at its `digest_interval`. A
//! difference is reported, but not repaired. A member that the majority contradicts stops serving.

use {
    super::{
        super::{
            carrier::Carrier, config::GroupConfig, context::Committed, error::Halted, event::Event,
            index::Index, machine::StateMachine, sync::SyncContext,
        },
        Replica,
        audit::Audit,
        divergence::Divergence,
        guarded,
        parts::Kind,
    },
    core::{num::NonZero, task::Context, time::Duration},
    mosaik_peers::{
        primitives::encoding::deserialize,
        util::{PeerId, push_bounded},
    },
    mosaik_primitives::{Digest, codec},
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, VecDeque},
        sync::Arc,
    },
    tokio::time::{Interval, interval},
};

/// Number of digests that are retained of each member, for comparison with members that lag.
const MAX_DIGESTS: usize = 64;

const REVIEW_INTERVAL: Duration = Duration::from_secs(5);

/// Identifies the command after which a state was hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// The lineage. An audit mixes in the command's term and time, so that it does not mistake a
    /// conflicting log for a wrong state. Consensus reports and replaces such a log.
    history: Digest,
    pub(super) index: Index,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Statement {
    pub(super) at: Checkpoint,
    pub(super) digest: Digest,
}

#[derive(Default)]
struct Recent(VecDeque<Statement>);

impl Recent {
    fn add(&mut self, statement: Statement) {
        push_bounded(&mut self.0, statement, MAX_DIGESTS);
    }

    fn find(&self, at: Checkpoint) -> Option<Statement> {
        self.0.iter().rfind(|statement| statement.at == at).copied()
    }
}

pub(super) struct Digests {
    every: Option<NonZero<u64>>,
    audit: Option<Audit>,
    own: Recent,
    /// The peers' digests that wait for this member's.
    ahead: BTreeMap<PeerId, Recent>,
    divergence: Divergence,
    /// Runs while a peer differs, so that an idle group notices when that peer is gone.
    review: Option<Interval>,
}

impl Digests {
    pub(super) fn new(config: &GroupConfig) -> Self {
        Self {
            every: config.consensus().digest_interval,
            audit: None,
            review: None,
            own: Recent::default(),
            ahead: BTreeMap::new(),
            divergence: Divergence::new(config.subject()),
        }
    }
}

impl<M: StateMachine> Replica<M> {
    /// Compares the state in the background, if it is a collection's.
    pub(crate) fn with_audit(mut self, carrier: Option<Arc<dyn Carrier>>) -> Self {
        self.digests.audit = carrier.map(Audit::new);
        self
    }

    /// Applies commands, and hashes the state at the checkpoints among them.
    pub(super) fn run_and_compare(
        &mut self,
        mut commands: Vec<Committed<M::Command>>,
    ) -> Result<(), Halted> {
        if let Some(audit) = &mut self.digests.audit
            && let Some(position) = audit.next(&commands, || self.parts.bonds().len())
        {
            let rest = commands.split_off(position + 1);
            let Committed { term, time, .. } = commands[position];
            self.run_in_intervals(core::mem::replace(&mut commands, rest))?;
            if let Some(mut at) = self.checkpoint()
                && !self.parts.bonds().is_empty()
                && let Some(audit) = &mut self.digests.audit
            {
                let command = [term.as_u64(), time.0].map(u64::to_le_bytes);
                at.history = at.history.derive(command.as_flattened());
                audit.start(at);
            }
            self.review_peers();
        }
        self.run_in_intervals(commands)
    }

    fn run_in_intervals(&mut self, mut commands: Vec<Committed<M::Command>>) -> Result<(), Halted> {
        while let Some(every) = self.digests.every {
            let until_next = every.get() - self.committed().index().as_u64() % every;
            if (commands.len() as u64) < until_next {
                break;
            }
            let rest = commands.split_off(until_next as usize);
            self.run_all(core::mem::replace(&mut commands, rest))?;
            let digest = guarded("state machine", || self.parts.machine.digest())?;
            if let (Some(at), Some(digest)) = (self.checkpoint(), digest) {
                self.broadcast(Statement { at, digest });
                self.review_peers();
            }
        }
        self.run_all(commands)
    }

    fn checkpoint(&self) -> Option<Checkpoint> {
        Some(Checkpoint {
            history: self.parts.lineage()?,
            index: self.committed().index(),
        })
    }

    pub(super) fn poll_audit(&mut self, cx: &mut Context<'_>) {
        if let Some(own) = self.digests.audit.as_mut().and_then(|audit| audit.poll(cx)) {
            self.broadcast(own);
        }
        while self.digests.divergence.any_differs() {
            let review = self
                .digests
                .review
                .get_or_insert_with(|| interval(REVIEW_INTERVAL));
            if review.poll_tick(cx).is_pending() {
                return;
            }
            self.review_peers();
        }
        self.digests.review = None;
    }

    /// Sends this member's digest to the peers, and compares it with those that they have sent.
    fn broadcast(&mut self, own: Statement) {
        self.digests.own.add(own);
        let payload = codec::try_serialize(&own).expect("a statement always encodes");
        for peer in self.parts.bonds().all_peers() {
            self.parts.send(peer, Kind::Digest, &payload);
            if let Some(ahead) = self.digests.ahead.get_mut(&peer)
                && let Some(theirs) = ahead.find(own.at)
            {
                ahead
                    .0
                    .retain(|statement| statement.at.index > own.at.index);
                self.compare(peer, own, theirs);
            }
        }
        self.digests.divergence.report(&self.parts.outlet);
    }

    /// Handles a peer's digest. Returns `false` if it is malformed.
    pub(super) fn on_digest(&mut self, peer: PeerId, payload: &[u8]) -> bool {
        let Ok(theirs) = deserialize::<Statement>(payload) else {
            return false;
        };
        // A peer without a writer's ticket must not be able to raise an alarm on other nodes.
        if !self.parts.bonds().is_writer(&peer) {
            return true;
        }
        if !self.digests.ahead.contains_key(&peer) {
            // This bounds the memory while peers come and go without any commit.
            self.review_peers();
        }
        let ahead = self.digests.ahead.entry(peer).or_default();
        if let Some(own) = self.digests.own.find(theirs.at) {
            self.compare(peer, own, theirs);
            self.digests.divergence.report(&self.parts.outlet);
        } else {
            ahead.add(theirs);
        }
        true
    }

    fn compare(&mut self, peer: PeerId, own: Statement, theirs: Statement) {
        let differs = own.digest != theirs.digest;
        let (divergence, outlet) = (&mut self.digests.divergence, &self.parts.outlet);
        divergence.note(peer, theirs, differs);
        if differs {
            // The status must show the difference before the event does.
            divergence.report(outlet);
            outlet.shared.metrics.divergences.increment(1);
            outlet.shared.notify(Event::Diverged {
                peer,
                index: own.at.index,
            });
        }
    }

    /// Forgets the peers that are no longer connected.
    fn review_peers(&mut self) {
        let (bonds, digests) = (self.parts.bonds(), &mut self.digests);
        digests.ahead.retain(|peer, _| bonds.contains_peer(peer));
        digests.divergence.retain(|peer| bonds.contains_peer(peer));
        digests.divergence.report(&self.parts.outlet);
    }

    /// Forgets what is known about a state that is being discarded.
    pub(super) fn forget_digests(&mut self) {
        if let Some(audit) = &mut self.digests.audit {
            audit.cancel();
        }
        self.digests.own = Recent::default();
        self.digests.ahead.clear();
        self.digests.divergence.clear(&self.parts.outlet);
    }
}

mosaik_peers::util::pinned::shapes!("digest statements": Statement);
