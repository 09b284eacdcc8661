//! What providers and sessions can see and do in their group.

use {
    super::traits::{Machine, StateSync},
    crate::{
        groups::{bond::Bonds, cursor::Cursor, log_store::Storage, machine::StateMachine},
        primitives::encoding::EncodeError,
        util::{GroupId, NetworkId, PeerId},
    },
    mosaik_primitives::UniqueId,
};

/// Contexts are the group's alone to implement.
pub trait Sealed {}

/// The group, as both providers and sessions see it.
pub trait SyncContext<S: StateSync>: Sealed {
    /// The state machine.
    fn state_machine(&self) -> &S::Machine;

    /// The state machine, to bring it up to date.
    fn state_machine_mut(&mut self) -> &mut S::Machine;

    /// The committed commands that this member keeps.
    fn log(&self) -> &dyn Storage<<Machine<S> as StateMachine>::Command>;

    /// The committed commands that this member keeps, to bring them up to date.
    fn log_mut(&mut self) -> &mut dyn Storage<<Machine<S> as StateMachine>::Command>;

    /// The last command that the state machine's state includes.
    fn committed(&self) -> Cursor;

    /// The lineage whose log this member follows, if it follows one yet. If a group has formed
    /// twice, each side has its own lineage until they merge, and commands or states of one are of
    /// no use to the other.
    fn lineage(&self) -> Option<UniqueId>;

    /// This node's id.
    fn local_id(&self) -> PeerId;

    /// The group's id.
    fn group_id(&self) -> GroupId;

    /// The network's id.
    fn network_id(&self) -> NetworkId;

    /// Sends a message to the sessions and providers of another member. It may be lost, and always
    /// is if this node has no bond with that member. It is never delivered twice.
    fn send_to(&mut self, peer: PeerId, message: S::Message) -> Result<(), EncodeError>;

    /// Sends a message to every member that this node has a bond with, and returns their ids.
    fn broadcast(&mut self, message: S::Message) -> Result<Vec<PeerId>, EncodeError>;

    /// This node's bonds at the moment.
    fn bonds(&self) -> Bonds<S::Machine>;
}

/// The group, as a session sees it.
pub trait SyncSessionContext<S: StateSync>: SyncContext<S> {
    /// The leader that this member follows.
    fn leader(&self) -> PeerId;

    /// Declares that the state machine's state now includes all commands up to `position`. The log
    /// must not hold any command beyond that.
    fn set_committed(&mut self, position: Cursor);

    /// Declares that this member cannot be brought up to date, whichever member it asks. This ends
    /// the group on this node, and its status shows the reason.
    fn fail(&mut self, why: String);
}

/// The group, as a provider sees it.
pub trait SyncProviderContext<S: StateSync>: SyncContext<S> {
    /// The leader that this member follows, or this node if it leads.
    fn leader(&self) -> Option<PeerId>;

    /// Whether this member leads.
    fn is_leader(&self) -> bool {
        self.leader() == Some(self.local_id())
    }

    /// Proposes a command, as the program could. Returns the command if too many are waiting
    /// already. Otherwise there is no way to learn the outcome.
    fn feed_command(
        &mut self,
        command: <Machine<S> as StateMachine>::Command,
    ) -> Result<(), <Machine<S> as StateMachine>::Command>;
}
