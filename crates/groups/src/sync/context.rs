//! The interface that a group offers to sync providers and sessions.

use {
    super::traits::{Machine, StateSync},
    crate::{bond::Bonds, cursor::Cursor, log_store::Storage, machine::StateMachine},
    mosaik_peers::{
        primitives::encoding::EncodeError,
        util::{GroupId, NetworkId, PeerId},
    },
    mosaik_primitives::UniqueId,
};

/// Prevents other crates from implementing the context traits.
pub trait Sealed {}

/// The access to the group that both state sync providers and sessions have.
pub trait SyncContext<S: StateSync>: Sealed {
    /// Returns the state machine.
    fn state_machine(&self) -> &S::Machine;

    /// Returns the state machine for modification.
    fn state_machine_mut(&mut self) -> &mut S::Machine;

    /// Returns the committed commands that this member keeps.
    fn log(&self) -> &dyn Storage<<Machine<S> as StateMachine>::Command>;

    /// Returns the command store for modification.
    fn log_mut(&mut self) -> &mut dyn Storage<<Machine<S> as StateMachine>::Command>;

    /// Returns the last command that the state machine's state includes.
    fn committed(&self) -> Cursor;

    /// Returns this member's lineage, if it has one yet. Each fork of a group has its own lineage,
    /// and cannot use the commands or snapshots of another.
    fn lineage(&self) -> Option<UniqueId>;

    /// Returns this node's id.
    fn local_id(&self) -> PeerId;

    /// Returns the group's id.
    fn group_id(&self) -> GroupId;

    /// Returns the network's id.
    fn network_id(&self) -> NetworkId;

    /// Sends a message to the sessions and providers of another member, with at-most-once delivery.
    /// The message is dropped if this node has no bond with that member.
    fn send_to(&mut self, peer: PeerId, message: S::Message) -> Result<(), EncodeError>;

    /// Sends a message to every group member connected to this node, and returns their ids.
    fn broadcast(&mut self, message: S::Message) -> Result<Vec<PeerId>, EncodeError>;

    /// Returns this node's bonds: its authenticated connections to other members of the group.
    fn bonds(&self) -> Bonds<S::Machine>;
}

/// The access to the group that a state sync session has while it catches up.
pub trait SyncSessionContext<S: StateSync>: SyncContext<S> {
    /// Returns the leader that this member follows.
    fn leader(&self) -> PeerId;

    /// Declares that the state machine's state now includes all commands up to `position`. The log
    /// must not hold any command beyond that.
    fn set_committed(&mut self, position: Cursor);

    /// Declares that this member cannot be brought up to date, whichever member it asks. This ends
    /// the group on this node, and its status shows the reason.
    fn fail(&mut self, why: String);
}

/// The access to the group that a state sync provider has while it serves other members.
pub trait SyncProviderContext<S: StateSync>: SyncContext<S> {
    /// Returns the leader that this member follows, or this node if it leads.
    fn leader(&self) -> Option<PeerId>;

    /// Returns whether this member leads.
    fn is_leader(&self) -> bool {
        self.leader() == Some(self.local_id())
    }

    /// Proposes a command without reporting its outcome. Returns the command if it cannot be
    /// encoded or queued.
    fn feed_command(
        &mut self,
        command: <Machine<S> as StateMachine>::Command,
    ) -> Result<(), <Machine<S> as StateMachine>::Command>;
}
