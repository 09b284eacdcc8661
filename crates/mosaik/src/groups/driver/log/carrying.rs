//! Rewrites a collection's commands when two forks of a group merge, so that they describe
//! the effect that they had on the losing fork (ADR 13).
//!
//! The consensus core sends the losing side's commands in batches, and resends each batch
//! until the winning side has it. The driver drops the first message and starts to rewrite
//! the batch on another thread. A later resend then carries the rewritten commands.
//! Operation ids stay the same, so the winning side still applies each write only once.

use {
    crate::{
        groups::{
            driver::{io::Io, member::Member},
            lanes::REVISION,
            replica::carrier::{Carrier, Handover},
            store::{self, Store},
        },
        util::PeerId,
    },
    bytes::Bytes,
    mosaik_protocol::consensus::{
        Body, Entry, EntryBody, Lineage, Message, OpRun, PeerKey, limits, message::Resubmit,
    },
    std::sync::{Arc, OnceLock},
};

/// Maximum size of a batch that a leader accepts.
const BATCH_BYTES: usize = limits::ENTRY_BYTES / 2;
/// Bytes added to each command's length when computing a batch's size.
const COMMAND_OVERHEAD: usize = 8;

/// Set when a rewrite ends: the new commands, or `None` if the rewrite must be retried.
type Rewritten = Arc<OnceLock<Option<Vec<Bytes>>>>;

/// Identifies the commands being rewritten for a merge, so that the result replaces only those.
#[derive(PartialEq, Eq)]
struct Batch {
    lineage: Lineage,
    runs: Vec<OpRun>,
    has_legacy_peer: bool,
}

/// Tracks the commands being rewritten for a merge, and the peers that run `e3556a92` or earlier.
#[derive(Default)]
pub(crate) struct Carrying {
    current: Option<(Batch, Rewritten)>,
    /// The losing lineage of the last merge in which a warning about an outdated peer was
    /// logged. Used to log that warning only once per merge.
    warned_of: Option<Lineage>,
    /// Peers from which entries are withheld, because their mosaik version is too old to apply
    /// those entries. Disconnected peers are removed from this list whenever a peer is added.
    withheld: Vec<PeerKey>,
}

impl Member {
    /// Rewrites a collection's outgoing message if a merge requires it. Returns whether to send it.
    pub(crate) fn prepare(&mut self, message: &mut Message, io: &Io) -> bool {
        match &mut message.body {
            Body::Resubmit(batch) if !batch.commands.is_empty() => {
                let carrier = self.machine.carrier();
                carrier.is_none_or(|carrier| self.rewrite(carrier, message.lineage, batch, io))
            }
            Body::ResubmitAnswer { lineage, .. } => {
                if self.runs_legacy(&message.to.peer) && self.machine.carrier().is_some() {
                    self.warn_of_legacy(*lineage);
                }
                true
            }
            Body::Append { entries, .. } | Body::Copy { entries, .. } => {
                self.may_replicate(message.to.peer, entries)
            }
            // A leader of `bc0eff1` would commit commands that it does not apply itself.
            Body::Forward(batch) => {
                self.older(&message.to.peer)
                    .is_none_or(|(revision, carrier)| {
                        revision >= carrier.revision()
                            && batch
                                .commands
                                .iter()
                                .all(|it| carrier.is_portable(it, revision))
                    })
            }
            Body::Snapshot(_) | Body::CopySnapshot(_) if self.is_left_behind(&message.to.peer) => {
                self.withhold(message.to.peer);
                false
            }
            _ => true,
        }
    }

    /// Returns whether `peer` is too old for the collection's state, and must not catch up.
    pub(crate) fn is_left_behind(&self, peer: &PeerKey) -> bool {
        self.older(peer)
            .is_some_and(|(revision, carrier)| revision < carrier.revision())
    }

    /// If this is a collection and `peer` reads an older protocol revision, returns that revision.
    fn older(&self, peer: &PeerKey) -> Option<(u8, Arc<dyn Carrier>)> {
        let revision = self.revision_of(peer).filter(|it| *it < REVISION)?;
        Some((revision, self.machine.carrier()?))
    }

    fn revision_of(&self, peer: &PeerKey) -> Option<u8> {
        Some(self.membership.up(peer)?.state.revision())
    }

    fn runs_legacy(&self, peer: &PeerKey) -> bool {
        self.revision_of(peer) == Some(0)
    }

    /// Rewrites a batch's commands for the winning side of a merge. The work runs in the
    /// background, and this returns `false` until it is done.
    fn rewrite(
        &mut self,
        carrier: Arc<dyn Carrier>,
        lineage: Lineage,
        resubmit: &mut Resubmit,
        io: &Io,
    ) -> bool {
        let batch = Batch {
            lineage,
            runs: resubmit.runs.clone(),
            has_legacy_peer: self.membership.peers().any(|peer| self.runs_legacy(peer)),
        };
        if let Some((current, rewritten)) = &self.log.carrying.current {
            match rewritten.get() {
                None => return false,
                Some(Some(commands)) if *current == batch => {
                    resubmit.commands.clone_from(commands);
                    return true;
                }
                Some(_) => {}
            }
        }
        if batch.has_legacy_peer {
            self.warn_of_legacy(lineage);
        }
        let rewritten = self.start_rewrite(carrier, resubmit, batch.has_legacy_peer, io);
        self.log.carrying.current = Some((batch, rewritten));
        false
    }

    fn start_rewrite(
        &self,
        carrier: Arc<dyn Carrier>,
        resubmit: &Resubmit,
        has_legacy_peer: bool,
        io: &Io,
    ) -> Rewritten {
        let status = self.core.status();
        let commands = resubmit.commands.clone();
        let bytes = commands
            .iter()
            .map(|one| one.len() + COMMAND_OVERHEAD)
            .sum();
        let mut handover = Handover {
            first: resubmit.upto.0 + 1 - commands.len() as u64,
            commands,
            committed: status.committed.0,
            uncommitted: Vec::new(),
            spare: BATCH_BYTES.saturating_sub(bytes),
            has_legacy_peer,
        };
        // Read all uncommitted entries at once. `limits::BACKLOG_BYTES` bounds their total size.
        let tail = (status.commit.next(), status.last.index);
        let mut stored = None;
        match (&self.log.store, &io.disk) {
            _ if resubmit.upto <= status.committed => {}
            (Store::Memory(log), _) => handover.uncommitted = log.fetch(tail.0, tail.1, usize::MAX),
            (Store::Disk(log), Some(disk)) => stored = Some((disk.reader(), log.group())),
            (Store::Disk(_), None) => unreachable!("a durable member requires a disk store"),
        }
        let rewritten = Rewritten::default();
        let result = Arc::clone(&rewritten);
        io.spawn_blocking(move || {
            if let Some((mut reader, group)) = stored {
                match store::fetch(&mut reader, group, tail, usize::MAX) {
                    Ok(entries) => handover.uncommitted = entries,
                    Err(error) => {
                        tracing::warn!(?group, %error, "cannot read the log for a merge; retrying");
                    }
                }
            }
            result.get_or_init(|| carrier.rewrite(&handover));
        });
        rewritten
    }

    fn warn_of_legacy(&mut self, loser: Lineage) {
        if self.log.carrying.warned_of.replace(loser) != Some(loser) {
            tracing::warn!(
                group = ?self.config.group_id(), %loser,
                "a node with an older version of mosaik takes part in this merge: conflicting \
                 writes may replace each other without being reported",
            );
        }
    }

    /// Returns whether the peer would apply `entries` identically. If not, they are withheld, so
    /// that the peer falls behind instead of diverging.
    fn may_replicate(&mut self, peer: PeerKey, entries: &[Entry]) -> bool {
        let Some((revision, carrier)) = self.older(&peer) else {
            return true;
        };
        let is_portable = entries.iter().all(|entry| {
            revision >= carrier.revision()
                && (revision > 0 || carrier.is_portable_term(entry.term))
                && match entry.decode() {
                    Ok(EntryBody::Commands(all)) => {
                        all.iter().all(|one| carrier.is_portable(&one, revision))
                    }
                    _ => true,
                }
        });
        if !is_portable {
            self.withhold(peer);
        }
        is_portable
    }

    fn withhold(&mut self, peer: PeerKey) {
        if self.shared.is_keeper()
            && self
                .older(&peer)
                .is_some_and(|(revision, carrier)| carrier.downgrade_for(revision))
        {
            return;
        }
        let withheld = &mut self.log.carrying.withheld;
        if !withheld.contains(&peer) {
            withheld.retain(|peer| self.membership.peers().any(|known| known == peer));
            withheld.push(peer);
            tracing::error!(
                group = ?self.config.group_id(), ?peer,
                "a member runs an older version of mosaik that cannot follow this collection's \
                 merge, recovery or upgrade: it receives no further writes until it is upgraded",
            );
            self.shared.status.lock().outdated = self.outdated();
        }
    }

    /// Returns the connected members whose mosaik version is too old to be sent some entries.
    pub(crate) fn outdated(&self) -> Vec<PeerId> {
        let peers = self
            .log
            .carrying
            .withheld
            .iter()
            .filter(|peer| self.runs_legacy(peer) || self.is_left_behind(peer));
        peers
            .filter_map(|peer| PeerId::from_bytes(&peer.0).ok())
            .collect()
    }

    /// Logs that this node has resubmitted its commands after losing a merge, and frees the state
    /// used to rewrite them.
    pub(crate) fn finish_handover(
        &mut self,
        (from, into): (Lineage, Lineage),
        commands: u64,
        resubmitted: u64,
        dropped: u64,
    ) {
        self.log.carrying.current = None;
        let group = self.config.group_id();
        if dropped == 0 && self.machine.carrier().is_some() {
            // Conflicts cannot be counted yet: they appear when the winning side's log is applied.
            tracing::warn!(
                ?group, %from, %into, commands, resubmitted,
                "merged into the other side of the group; any conflicts are logged separately",
            );
        } else {
            tracing::warn!(
                ?group, %from, %into, commands, resubmitted, dropped,
                "merged into the other side of the group",
            );
        }
    }
}
