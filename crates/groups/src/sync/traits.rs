//! [`StateSync`], its provider and its session.

use {
    super::context::{SyncContext, SyncProviderContext, SyncSessionContext},
    crate::{
        cursor::Cursor,
        index::{Index, Term},
        machine::StateMachine,
    },
    core::task::{Context, Poll},
    mosaik_peers::util::PeerId,
    mosaik_primitives::UniqueId,
    serde::{Serialize, de::DeserializeOwned},
};

/// Bounds on the messages that sessions and providers exchange.
pub trait StateSyncMessage: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {}

impl<T> StateSyncMessage for T where T: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {}

/// The state machine that a [`StateSync`] synchronises.
pub type Machine<S> = <S as StateSync>::Machine;
/// The messages of a [`StateSync`].
pub type Message<S> = <S as StateSync>::Message;
/// The session type of a [`StateSync`], with which a lagging member fetches the state.
pub type Session<S> = <S as StateSync>::Session;
/// The provider type of a [`StateSync`], which serves the state to lagging members.
pub type Provider<S> = <S as StateSync>::Provider;

/// How group members that have fallen behind catch up.
///
/// A member that is only a little behind gets the missing entries from the logs of the
/// others. A `StateSync` takes over if those logs no longer reach back far enough, because
/// they have been compacted. Each member compacts its log up to the index that its provider
/// returns from [`StateSyncProvider::safe_to_prune_prefix`], and a member that needs
/// earlier entries starts a session. If the provider always returns `None`, the group keeps
/// its whole log. The provider of [`LogReplaySync`](super::LogReplaySync) allows compaction
/// if the state machine can be saved.
///
/// # When logs are compacted
/// Each member compacts its own log. It asks its provider once 8,192 entries or 4 MiB of
/// them have been committed since it last asked. A member that keeps its log on disk also
/// waits until the new entries are as large as the state was when it was last saved, and
/// until they have reached either four times that size or 64 MiB. The latest 1,024 entries
/// or 256 KiB, whichever is less, stay in the log for members that are a little behind.
/// While another member may be running a session, the leader does not compact its log
/// until 262,144 entries or 64 MiB have accumulated. The program's
/// [`Storage`](crate::Storage) is pruned up to the same command as the log.
///
/// A member that keeps its log on disk saves the state first, see [`StateMachine::save`].
pub trait StateSync: Sized + Send + 'static {
    /// The state machine that is synchronised.
    type Machine: StateMachine;
    /// The messages that sessions and providers exchange.
    type Message: StateSyncMessage;
    /// Serves lagging members.
    type Provider: StateSyncProvider<Owner = Self>;
    /// Runs on a lagging member and fetches the state from the other members' providers.
    type Session: StateSyncSession<Owner = Self>;

    /// Identifies the protocol and everything that members must agree on to use it. Part of the
    /// group's id.
    fn signature(&self) -> UniqueId;

    /// Creates the provider. Called once, when the member joins.
    fn create_provider(&self, cx: &dyn SyncContext<Self>) -> Self::Provider;

    /// Creates a session. Called when the member has to catch up.
    ///
    /// The session has to bring the state to `position` in the group's log; the group itself
    /// supplies the commands after it. `leader_commit` is the last command that was committed
    /// when the session was created. `entries` is for commands that follow `position`, but
    /// mosaik always passes an empty list and replicates those commands itself.
    ///
    /// The state machine may be empty, may hold the commands that this member applied before,
    /// or may hold the partial changes of an earlier session. The last case arises because the
    /// group replaces a running session when a later position becomes available.
    fn create_session(
        &self,
        cx: &mut dyn SyncSessionContext<Self>,
        position: Cursor,
        leader_commit: Index,
        entries: Vec<(<Machine<Self> as StateMachine>::Command, Term)>,
    ) -> Self::Session;
}

/// Answers the requests of members that are catching up. Lives as long as the local member.
pub trait StateSyncProvider: Send + 'static {
    /// The [`StateSync`] that this provider belongs to.
    type Owner: StateSync;

    /// Does pending work. Called after each call of another method, and when the task is woken.
    /// Return `Ready` if there is no work left for now. Not called once a session on this
    /// member has begun to change the state machine, until that session is done.
    fn poll(
        &mut self,
        _: &mut Context<'_>,
        _: &mut dyn SyncProviderContext<Self::Owner>,
    ) -> Poll<()> {
        Poll::Ready(())
    }

    /// Handles a message from another member, or returns it if it is not meant for a provider. Not
    /// called once a session on this member has begun to change the state machine, until that
    /// session is done: others cannot use a half-changed state.
    fn receive(
        &mut self,
        message: Message<Self::Owner>,
        sender: PeerId,
        cx: &mut dyn SyncProviderContext<Self::Owner>,
    ) -> Result<(), Message<Self::Owner>>;

    /// Returns the last command that lagging members no longer need, up to which the log may be
    /// compacted. `None` keeps the whole log. See [`StateSync`] for when this is called.
    ///
    /// A lagging member may ask any member for the state, so every provider must still be able to
    /// supply it after compacting this far. If a provider's own member has not yet reached the
    /// requested position, it can be expected to do so shortly.
    fn safe_to_prune_prefix(&self, _: &mut dyn SyncProviderContext<Self::Owner>) -> Option<Index> {
        None
    }

    /// Called when this member has committed and applied all commands up to the given position.
    fn committed(&mut self, _: Cursor, _: &mut dyn SyncProviderContext<Self::Owner>) {}
}

/// Catches up by asking other members. Exists until it is done or no longer needed.
///
/// The state counts as half-changed as soon as the session first calls
/// [`state_machine_mut`](SyncContext::state_machine_mut), [`log_mut`](SyncContext::log_mut) or
/// [`set_committed`](SyncSessionContext::set_committed). From then until the session is done, the
/// member applies no commands, refuses weak queries and delays strong ones. To keep that time
/// short, a session can collect everything first and change the state at the end. Until it changes
/// the state, the group may drop it if the log turns out to reach back far enough after all.
/// Afterwards it must continue until it succeeds, asking whichever members are available.
pub trait StateSyncSession: Send + 'static {
    /// The [`StateSync`] that this session belongs to.
    type Owner: StateSync;

    /// Does pending work. Called after each call of another method, and when the task is woken.
    ///
    /// Return `Ready` with the position reached once the member is in the same state as if it had
    /// applied the group's log up to there. That position may be later than the one the session was
    /// created for; the group then skips the commands that the state already includes. An earlier
    /// position counts as a failure, and the group starts another session after a while.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        driver: &mut dyn SyncSessionContext<Self::Owner>,
    ) -> Poll<Cursor>;

    /// Handles a message from another member.
    fn receive(
        &mut self,
        message: Message<Self::Owner>,
        sender: PeerId,
        cx: &mut dyn SyncSessionContext<Self::Owner>,
    );

    /// Hands the session the commands after `position` that were replicated while it was running.
    fn buffer(
        &mut self,
        position: Cursor,
        entries: Vec<(<Machine<Self::Owner> as StateMachine>::Command, Term)>,
        cx: &mut dyn SyncSessionContext<Self::Owner>,
    );
}
