//! [`LogReplaySync`]: its settings, and how it creates its provider and sessions.

use {
    super::{
        LogReplayProvider, LogReplaySession, LogReplaySyncMessage,
        fetch::{LeftoverParts, Timeouts},
    },
    crate::{
        cursor::Cursor,
        index::{Index, Term},
        machine::StateMachine,
        sync::{StateSync, SyncContext, SyncSessionContext},
    },
    core::{any::TypeId, marker::PhantomData, num::NonZero, time::Duration},
    mosaik_peers::util::impl_debug,
    mosaik_primitives::UniqueId,
    std::sync::Arc,
};

/// Catches up by replaying commands that other members still have. If they have compacted their
/// logs, it starts from a state that one of them saves. Suitable for most state machines.
///
/// # Memory and disk use
/// If the state machine implements [`StateMachine::save`] and [`StateMachine::restore`], members
/// compact their logs now and then ([`StateSync`] says when). A member that needs earlier entries
/// gets the state instead: another member saves it in memory and sends it in parts of 256 KiB. In
/// the meantime, both members hold one more copy of the state than usual. The sender applies no
/// commands while it saves the state, unless the machine [can be copied](StateMachine::freeze). If
/// it can be copied and nothing is being committed, up to four members share the work of sending. A
/// state may be at most 16 GiB.
///
/// **If the state machine cannot save its state, members keep the whole log**, in memory or on
/// disk, for as long as the group lives, and each new member replays all of it. A warning is logged
/// once when the log has grown to 64 MiB.
///
/// Every member must be able to restore what any other member saves. To add the two methods to a
/// program that is already running, restart all members with them, or change the state machine's
/// signature.
///
/// # Settings
/// Each member has its own settings. Members with different settings can work together.
pub struct LogReplaySync<M: StateMachine> {
    pub(super) batch_size: NonZero<u64>,
    pub(super) fetch_timeout: Duration,
    /// How long to wait for a member to save a snapshot. If `None`, `fetch_timeout` applies.
    state_timeout: Option<Duration>,
    state_kept: Duration,
    on_session: Option<Arc<dyn Fn() + Send + Sync>>,
    pub(super) leftovers: Arc<LeftoverParts>,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> LogReplaySync<M> {
    pub(crate) fn is_used_by_machine() -> bool {
        TypeId::of::<M::StateSync>() == TypeId::of::<Self>()
    }

    /// Sets the maximum number of commands per request. Members send fewer if the commands are
    /// large. Default: 2,000.
    #[must_use]
    pub const fn with_batch_size(mut self, batch_size: NonZero<u64>) -> Self {
        self.batch_size = batch_size;
        self
    }

    /// Sets how long to wait for a reply before asking another member. If the member that was asked
    /// disconnects, another is asked immediately. Default: 25 s.
    #[must_use]
    pub const fn with_fetch_timeout(mut self, fetch_timeout: Duration) -> Self {
        self.fetch_timeout = fetch_timeout;
        self
    }

    /// Sets how long to wait for a member to save a snapshot before asking another one. Defaults to
    /// the [fetch timeout](LogReplaySync::with_fetch_timeout).
    #[must_use]
    pub const fn with_state_timeout(mut self, state_timeout: Duration) -> Self {
        self.state_timeout = Some(state_timeout);
        self
    }

    /// Sets how long a snapshot stays in memory after a part of it was last fetched. Default: 30 s.
    #[must_use]
    pub const fn with_state_kept(mut self, state_kept: Duration) -> Self {
        self.state_kept = state_kept;
        self
    }

    #[must_use]
    #[doc(hidden)]
    pub fn on_session(mut self, call: impl Fn() + Send + Sync + 'static) -> Self {
        self.on_session = Some(Arc::new(call));
        self
    }

    pub(super) fn timeouts(&self) -> Timeouts {
        Timeouts {
            state: self.state_timeout.unwrap_or(self.fetch_timeout),
            part: self.fetch_timeout,
        }
    }
}

impl<M: StateMachine> Default for LogReplaySync<M> {
    fn default() -> Self {
        Self {
            batch_size: NonZero::new(2_000).expect("2,000 is not zero"),
            fetch_timeout: Duration::from_secs(25),
            state_timeout: None,
            state_kept: Duration::from_secs(30),
            on_session: None,
            leftovers: Arc::default(),
            machine: PhantomData,
        }
    }
}

impl_debug! { [M: StateMachine] LogReplaySync<M> { batch_size, fetch_timeout, .. } }

impl<M: StateMachine> StateSync for LogReplaySync<M> {
    type Machine = M;
    type Message = LogReplaySyncMessage<M::Command>;
    type Provider = LogReplayProvider<M>;
    type Session = LogReplaySession<M>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("mosaik_groups_log_replay_sync")
    }

    fn create_provider(&self, _: &dyn SyncContext<Self>) -> LogReplayProvider<M> {
        LogReplayProvider::new(Arc::clone(&self.leftovers), self.state_kept)
    }

    fn create_session(
        &self,
        cx: &mut dyn SyncSessionContext<Self>,
        position: Cursor,
        leader_commit: Index,
        entries: Vec<(M::Command, Term)>,
    ) -> LogReplaySession<M> {
        if let Some(call) = &self.on_session {
            call();
        }
        LogReplaySession::new(self, cx, position, leader_commit, entries)
    }
}
