//! Runs the state sync session that catches up with a snapshot.

use {
    super::{
        super::{
            config::Durability,
            context::ApplyContext,
            cursor::Cursor,
            driver::Action,
            error::Halted,
            event::Event,
            index::Index,
            machine::StateMachine,
            status::peer_id,
            sync::{Message, Session, StateSync, StateSyncProvider, StateSyncSession, SyncContext},
        },
        Replica, guarded,
        parts::Kind,
    },
    core::{
        future::pending,
        task::{Context, Poll},
    },
    mosaik_peers::{
        primitives::Datum,
        transport::close::ProtocolViolation,
        util::{PeerId, warn_while_slow},
    },
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{Member, Position, SnapshotMeta},
    tokio::runtime::Handle,
    tokio_util::task::AbortOnDropHandle,
};

/// A running sync session and the position that it must reach.
pub(super) struct CatchingUp<M: StateMachine> {
    session: Session<M::StateSync>,
    /// The log position of the snapshot that the consensus core asked this session to fetch.
    /// `None` if the session replaces a lost state.
    position: Option<Position>,
    target: Cursor,
    /// Warns while the session is slow. It has no time limit, because the state can be of any size.
    _warnings: Option<AbortOnDropHandle<()>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CaughtUp {
    pub(crate) position: Position,
    pub(crate) installed: bool,
}

impl<M: StateMachine> Replica<M> {
    /// Starts catching up with a snapshot, or reports that this is impossible.
    ///
    /// Changes that an earlier sync session made to the state are kept. They cannot come from a
    /// different history of the group, because `change_lineage` resets such a state.
    pub(crate) fn synchronise(
        &mut self,
        meta: &SnapshotMeta,
        source: Member,
    ) -> Result<(), Halted> {
        let position = meta.last;
        if self.durability == Durability::Disk && !self.initial.can_save() {
            // A durable member must write a received snapshot to disk, but this state machine does
            // not support saving.
            return Err(Halted::CannotSave);
        }
        // `touched` means that a sync session has modified the state. Clear it, unless the previous
        // session is unfinished and its partial changes are therefore still in the state.
        self.parts.touched &= self.catching_up.is_some();
        self.parts.source = peer_id(&source).unwrap_or(self.parts.outlet.local);
        let target = Cursor::new(position.term.into(), meta.commands.into());
        self.begin_session(Some(position), target)
    }

    /// Fetches another member's state in place of one that the machine has lost. The entries that
    /// are committed meanwhile wait, and those that the new state includes are then skipped.
    fn replace_lost_state(&mut self) -> Result<(), Halted> {
        let (target, parts) = (self.committed(), &mut self.parts);
        guarded("command store", || parts.log.reset_to(Cursor::zero()))?;
        parts.applying.reset_to(Cursor::zero());
        parts.touched = true;
        self.begin_session(None, target)
    }

    fn begin_session(&mut self, position: Option<Position>, target: Cursor) -> Result<(), Halted> {
        let (sync, parts) = (&self.sync, &mut self.parts);
        let session = guarded("state synchronisation", || {
            sync.create_session(parts, target, target.index(), Vec::new())
        })?;
        self.is_partial = true;
        let warnings = Handle::try_current().ok().map(|runtime| {
            let warnings = warn_while_slow("a group's state synchronisation", pending());
            AbortOnDropHandle::new(runtime.spawn(warnings))
        });
        self.catching_up = Some(CatchingUp {
            session,
            position,
            target,
            _warnings: warnings,
        });
        Ok(())
    }

    /// Returns whether an unfinished session has left the state inconsistent.
    pub(crate) const fn is_torn(&self) -> bool {
        self.catching_up.is_some() && self.parts.touched
    }

    pub(crate) const fn is_catching_up(&self) -> bool {
        self.catching_up.is_some()
    }

    /// Cancels the sync session if its snapshot ends before command `upto` and the session has
    /// not modified the state yet.
    pub(crate) fn abandon_before(&mut self, upto: Index) -> Option<CaughtUp> {
        let overtaken = |catching_up: &CatchingUp<M>| catching_up.target.index() < upto;
        if self.is_torn() || !self.catching_up.as_ref().is_some_and(overtaken) {
            return None;
        }
        let position = self.catching_up.take()?.position;
        self.is_partial = false;
        position.map(|position| CaughtUp {
            position,
            installed: false,
        })
    }

    /// Moves to a new lineage that continues the current history, so the state is kept. Cancels any
    /// sync session, because the snapshot that it fetches belongs to the old lineage.
    pub(crate) fn continue_lineage(&mut self, lineage: Digest) -> Result<(), Halted> {
        self.parts.lineage = Some(lineage);
        if self.is_torn() {
            let why = "the group continued from this member's log while it was installing a \
                       snapshot";
            return Err(Halted::until_restart(why));
        }
        self.catching_up = None;
        self.is_partial = false;
        Ok(())
    }

    /// Switches lineage, and resets the state if a sync session left it partially updated.
    pub(crate) fn change_lineage(&mut self, lineage: Digest) -> Result<(), Halted> {
        self.parts.lineage = Some(lineage);
        if self.is_partial {
            self.start_over()
        } else {
            Ok(())
        }
    }

    pub(crate) fn receive(&mut self, peer: PeerId, message: &[u8]) -> Result<(), Halted> {
        let message = match Kind::of(message) {
            // A panic while decoding the peer's bytes also counts as a protocol violation.
            Some((Kind::Program, payload)) => {
                let decode = || Message::<M::StateSync>::decode(payload).ok();
                guarded("decoding a message", decode).ok().flatten()
            }
            Some((Kind::Digest, payload)) if self.on_digest(peer, payload) => return Ok(()),
            Some((Kind::Digest, _)) => None,
            None if message.is_empty() => {
                self.report_violation(peer, "empty state sync message");
                return Ok(());
            }
            // A later release may add kinds.
            None => return Ok(()),
        };
        let Some(message) = message else {
            self.report_violation(peer, "malformed state sync message");
            return Ok(());
        };
        let is_torn = self.is_torn();
        let (provider, parts) = (&mut self.provider, &mut self.parts);
        guarded("state synchronisation", || {
            // Never serve a partially updated or wrong state.
            let answer = if is_torn || parts.outlet.shared.has_diverged() {
                Err(message)
            } else {
                provider.receive(message, peer, parts)
            };
            if let (Err(message), Some(catching_up)) = (answer, &mut self.catching_up)
                && SyncContext::<M::StateSync>::bonds(parts).is_writer(&peer)
            {
                catching_up.session.receive(message, peer, parts);
            }
        })
    }

    /// Polls the state sync and returns the result of a finished session.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Result<Option<CaughtUp>, Halted> {
        self.poll_audit(cx);
        if self.catching_up.is_none() && self.parts.machine.has_lost_state() {
            self.replace_lost_state()?;
        }
        let is_torn = self.is_torn();
        let (provider, parts) = (&mut self.provider, &mut self.parts);
        let reached = guarded("state synchronisation", || {
            if !is_torn {
                // Ignore the result. `Ready` only means that the provider has no work at the
                // moment.
                let _: Poll<()> = provider.poll(cx, parts);
            }
            match &mut self.catching_up {
                Some(catching_up) => catching_up.session.poll(cx, parts),
                None => Poll::Pending,
            }
        })?;
        guarded("state machine", || self.parts.machine.review())??;
        if let Some(why) = self.parts.failed.take() {
            return Err(Halted::Other(why.into()));
        }
        let Poll::Ready(reached) = reached else {
            if self.catching_up.is_none() && self.parts.machine.has_lost_state() {
                // `review` has found the loss.
                cx.waker().wake_by_ref();
            }
            return Ok(None);
        };
        let Some(CatchingUp {
            position, target, ..
        }) = self.catching_up.take()
        else {
            return Ok(None);
        };
        self.parts.touched = false;
        let installed = reached.index() >= target.index();
        if installed {
            self.is_partial = false;
            if self.parts.applying.committed().index() < target.index() {
                let parts: &mut dyn super::super::sync::SyncSessionContext<M::StateSync> =
                    &mut self.parts;
                parts.set_committed(reached);
            }
            self.notify_provider()?;
        }
        Ok(position.map(|position| CaughtUp {
            position,
            installed,
        }))
    }

    fn report_violation(&self, peer: PeerId, what: &str) {
        let outlet = &self.parts.outlet;
        let what = what.to_owned();
        warn!(peer = %peer.fmt_short(), what, "peer violated the protocol");
        outlet.shared.metrics.violations.increment(1);
        outlet.shared.notify(Event::Violation { peer, what });
        let code = ProtocolViolation::REASON.code;
        outlet
            .inbox
            .act(outlet.slot, Action::CloseBond { peer, code });
    }
}
