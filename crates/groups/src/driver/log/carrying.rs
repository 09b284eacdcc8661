//! Rewrites a collection's commands when two forks of a group merge, so that they describe
//! the effect that they had on the losing fork (ADR 13).
//!
//! The consensus core sends the losing side's commands in batches, and resends each batch
//! until the winning side has it. The driver drops the first message and starts to rewrite
//! the batch on another thread. A later resend then carries the rewritten commands.
//! Operation ids stay the same, so the winning side still applies each write only once.

use {
    crate::{
        carrier::{Carrier, Handover},
        driver::{io::Io, member::Member},
        store::{self, Store},
    },
    bytes::Bytes,
    mosaik_protocol::consensus::{Body, Lineage, Message, OpRun, limits, message::Resubmit},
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
}

/// Tracks the commands being rewritten for a merge.
#[derive(Default)]
pub(crate) struct Carrying {
    current: Option<(Batch, Rewritten)>,
}

impl Member {
    /// Rewrites a collection's outgoing message if a merge requires it. Returns whether to send it.
    pub(crate) fn rewrite_for_merge(&mut self, message: &mut Message, io: &Io) -> bool {
        match &mut message.body {
            Body::Resubmit(batch) if !batch.commands.is_empty() => {
                let carrier = self.machine.carrier();
                carrier.is_none_or(|carrier| self.rewrite(carrier, message.lineage, batch, io))
            }
            _ => true,
        }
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
        let rewritten = self.start_rewrite(carrier, resubmit, io);
        self.log.carrying.current = Some((batch, rewritten));
        false
    }

    fn start_rewrite(&self, carrier: Arc<dyn Carrier>, resubmit: &Resubmit, io: &Io) -> Rewritten {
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
        };
        // Read all uncommitted entries at once. `limits::BACKLOG_BYTES` bounds their total size.
        let tail = (status.commit.next(), status.last.index);
        let mut stored = None;
        match (&self.log.store, &io.disk) {
            _ if resubmit.upto <= status.committed => {}
            (Store::Memory(log), _) => handover.uncommitted = log.read(tail.0, tail.1, usize::MAX),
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
                        warn!(?group, %error, "cannot read the log for a merge; retrying");
                    }
                }
            }
            result.get_or_init(|| carrier.rewrite(&handover));
        });
        rewritten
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
        if let Some(carrier) = self.machine.carrier() {
            // An observer resubmits nothing. Its writes depend on its side's voters, which may die
            // before they resubmit them.
            let depends_on_others = self.membership.observes() && self.requests.has_written;
            carrier.note_lost_merge(dropped > 0 || depends_on_others);
        }
        let group = self.config.group_id();
        if dropped == 0 && self.machine.carrier().is_some() {
            // Conflicts cannot be counted yet: they appear when the winning side's log is applied.
            warn!(
                ?group, %from, %into, commands, resubmitted,
                "merged into the other side of the group; any conflicts are logged separately",
            );
        } else {
            warn!(
                ?group, %from, %into, commands, resubmitted, dropped,
                "merged into the other side of the group",
            );
        }
    }
}
