//! [`Parts`]: the parts of a replica that state sync uses to bring a lagging member up to date.

use {
    super::super::{
        bond::Bonds,
        context::{ApplyContext, Applying},
        cursor::Cursor,
        driver::{Command, Inbox, Propose, Reply, Slot},
        log_store::Storage,
        machine::StateMachine,
        sync::{Message, Sealed, SyncContext, SyncProviderContext, SyncSessionContext},
    },
    crate::driver::setup::Shared,
    bytes::{BufMut, BytesMut},
    mosaik_peers::{
        primitives::{Datum, encoding::EncodeError},
        util::{GroupId, NetworkId, PeerId},
    },
    mosaik_primitives::{Digest, UniqueId, datum::Audience},
    std::sync::Arc,
};

/// The replica's connections to the rest of the group.
pub(crate) struct Outlet {
    pub(crate) slot: Slot,
    pub(crate) local: PeerId,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) shared: Arc<Shared>,
}

/// The parts of a replica that sync providers and sessions can access.
pub(super) struct Parts<M: StateMachine> {
    pub(super) machine: M,
    pub(super) log: Box<dyn Storage<M::Command>>,
    pub(super) applying: Applying,
    /// The member that offered the current snapshot.
    pub(super) source: PeerId,
    /// Whether the machine or log was borrowed mutably since this flag was cleared.
    pub(super) touched: bool,
    /// The lineage that this replica last switched to, or `None` if it has not switched since
    /// the node started.
    pub(super) lineage: Option<Digest>,
    /// The reason why catching up from another member failed permanently, if it did.
    pub(super) failed: Option<String>,
    pub(super) outlet: Outlet,
}

/// The first byte of a message between replicas. The driver itself handles kind 2, a command shape.
/// Unknown kinds are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    /// A state sync message.
    Program = 0,
    Digest = 1,
}

impl Kind {
    pub(super) fn of(message: &[u8]) -> Option<(Self, &[u8])> {
        match message.split_first()? {
            (0, payload) => Some((Self::Program, payload)),
            (1, payload) => Some((Self::Digest, payload)),
            _ => None,
        }
    }
}

impl<M: StateMachine> Parts<M> {
    pub(super) fn send(&self, peer: PeerId, kind: Kind, payload: &[u8]) {
        let mut message = BytesMut::with_capacity(1 + payload.len());
        message.put_u8(kind as u8);
        message.put_slice(payload);
        self.outlet.inbox.notify(Command::Sync {
            slot: self.outlet.slot,
            peer,
            message: message.freeze(),
        });
    }
}

impl<M: StateMachine> Sealed for Parts<M> {}

impl<M: StateMachine> SyncContext<M::StateSync> for Parts<M> {
    fn state_machine(&self) -> &M {
        &self.machine
    }

    fn state_machine_mut(&mut self) -> &mut M {
        self.touched = true;
        &mut self.machine
    }

    fn log(&self) -> &dyn Storage<M::Command> {
        &*self.log
    }

    fn log_mut(&mut self) -> &mut dyn Storage<M::Command> {
        self.touched = true;
        &mut *self.log
    }

    fn committed(&self) -> Cursor {
        self.applying.committed()
    }

    fn lineage(&self) -> Option<UniqueId> {
        // `self.lineage` is unset after a restart from disk, so fall back to the group's status.
        self.lineage
            .or_else(|| self.outlet.shared.status.lock().lineage)
    }

    fn local_id(&self) -> PeerId {
        self.outlet.local
    }

    fn group_id(&self) -> GroupId {
        *self.applying.group_id()
    }

    fn network_id(&self) -> NetworkId {
        *self.applying.network_id()
    }

    fn send_to(&mut self, peer: PeerId, message: Message<M::StateSync>) -> Result<(), EncodeError> {
        self.send(
            peer,
            Kind::Program,
            &message.encoded_for(Audience::SameType)?,
        );
        Ok(())
    }

    fn broadcast(&mut self, message: Message<M::StateSync>) -> Result<Vec<PeerId>, EncodeError> {
        let peers = self.bonds().all_peers();
        for peer in &peers {
            self.send_to(*peer, message.clone())?;
        }
        Ok(peers)
    }

    fn bonds(&self) -> Bonds<M> {
        self.outlet.shared.bonds.bonds()
    }
}

impl<M: StateMachine> SyncProviderContext<M::StateSync> for Parts<M> {
    fn leader(&self) -> Option<PeerId> {
        self.outlet.shared.leader()
    }

    fn feed_command(&mut self, command: M::Command) -> Result<(), M::Command> {
        let mut encoded = BytesMut::new();
        if command
            .encode_for(Audience::SameType, &mut encoded)
            .is_err()
        {
            return Err(command);
        }
        let propose = Propose {
            slot: self.outlet.slot,
            commands: vec![encoded.freeze()],
            reply: Reply::Discard,
        };
        let bytes = propose.commands[0].len();
        let asked = self.outlet.inbox.ask(Command::Propose(propose), bytes);
        asked.map_err(|_| command)
    }
}

impl<M: StateMachine> SyncSessionContext<M::StateSync> for Parts<M> {
    fn leader(&self) -> PeerId {
        SyncProviderContext::<M::StateSync>::leader(self).unwrap_or(self.source)
    }

    fn set_committed(&mut self, position: Cursor) {
        self.touched = true;
        self.applying.reset_to(position);
    }

    fn fail(&mut self, why: String) {
        self.failed = Some(why);
    }
}
