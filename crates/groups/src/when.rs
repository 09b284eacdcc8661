//! [`When`]: futures that wait for a condition of a group.
//!
//! Leadership, stalls and refusals change rarely, while the log advances constantly, so they use
//! separate watch channels.

use {
    super::{
        cursor::Cursor,
        driver::blocked::Blocked,
        index::{Index, Term},
        stall::Stall,
        watcher::{CursorWatcher, Place, wait_until},
    },
    core::future::Future,
    mosaik_peers::util::PeerId,
    tokio::sync::watch,
};

/// Who leads the group, as this member sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    pub leader: Option<PeerId>,
    pub term: Term,
    /// Whether this member can execute commands. This requires a leader, that the member has
    /// reached the first commit index that it learned of, and that the group has decided
    /// whether the member is a voter.
    pub online: bool,
    /// How many more voters can fail without the group losing its majority, as the leader sees it.
    pub(crate) can_lose: Option<u32>,
}

/// This member's progress through the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The end of the log, whether committed or not.
    pub(crate) log: Cursor,
    /// The last command that is committed and applied here.
    pub committed: Index,
}

impl Place for Cursor {
    fn of(progress: &Progress) -> Self {
        progress.log
    }
}

impl Place for Index {
    fn of(progress: &Progress) -> Self {
        progress.committed
    }
}

/// Futures that resolve when a condition of the group holds.
///
/// A condition that already holds resolves at once. Futures that wait for a change compare with the
/// situation at the time of the call. All of them see only the latest situation, so a condition
/// that holds for a moment may be missed. Once the group has ended on this node, [`When::offline`]
/// resolves, and futures whose condition does not hold stay pending.
///
/// # Cancel safety
/// These futures are cancel safe, except that a new call of `leader_changed` misses earlier
/// changes.
#[derive(Clone, Debug)]
pub struct When {
    local: PeerId,
    leadership: watch::Receiver<Leadership>,
    progress: watch::Receiver<Progress>,
    blocked: watch::Receiver<Blocked>,
}

impl When {
    pub(crate) const fn new(
        local: PeerId,
        leadership: watch::Receiver<Leadership>,
        progress: watch::Receiver<Progress>,
        blocked: watch::Receiver<Blocked>,
    ) -> Self {
        Self {
            local,
            leadership,
            progress,
            blocked,
        }
    }

    /// Resolves with the leader as soon as there is one.
    pub fn leader_elected(&self) -> impl Future<Output = PeerId> + Send + Sync + 'static + use<> {
        self.leader(|_| true)
    }

    /// Resolves with the new leader once it differs from the leader at the time of the call.
    pub fn leader_changed(&self) -> impl Future<Output = PeerId> + Send + Sync + 'static + use<> {
        let before = self.leadership.borrow().leader;
        self.leader(move |leader| Some(leader) != before)
    }

    /// Resolves when `expected` leads.
    pub fn leader_is(
        &self,
        expected: PeerId,
    ) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        self.until(move |state| state.leader == Some(expected))
    }

    /// Resolves when this node leads.
    pub fn is_leader(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        self.leader_is(self.local)
    }

    /// Resolves when this member's term is later than `term`.
    #[doc(hidden)]
    pub fn term_exceeds(
        &self,
        term: Term,
    ) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        self.until(move |state| state.term > term)
    }

    /// Resolves when another node leads.
    pub fn is_follower(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let local = self.local;
        self.until(move |state| state.leader.is_some_and(|leader| leader != local))
    }

    /// Resolves when this member can execute commands: there is a leader, and the member has
    /// caught up.
    ///
    /// A new member also waits until the group has decided whether it votes. If a voter is
    /// unresponsive, that decision waits until the voter responds, is replaced, or has missed
    /// `max_missed_heartbeats`. You can therefore replace nodes one by one without losing the
    /// majority, if you stop each old node only once its replacement is online. See also
    /// [`When::resilient`].
    pub fn online(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        self.until(|state| state.online)
    }

    /// Resolves when this member is online and the group would survive the failure of any `losses`
    /// more of its voters. Three responsive voters survive one failure, five survive two.
    ///
    /// This is the leader's view, and the leader needs a few heartbeats to notice that a voter is
    /// gone.
    pub fn resilient(
        &self,
        losses: u32,
    ) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        self.until(move |state| state.online && state.can_lose >= Some(losses))
    }

    /// Resolves when this member cannot execute commands: there is no leader, the member is
    /// catching up, or the group has ended on this node.
    pub fn offline(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let mut leadership = self.leadership.clone();
        async move {
            // An error means that the driver is gone, which also counts as offline.
            let _ = leadership.wait_for(|state| !state.online).await;
        }
    }

    /// Resolves when the group cannot continue because too many voters are missing, or this node's
    /// disk is full. The [`Stall`] names the cause and the remedy. An ordinary election is not a
    /// stall.
    pub fn stalled(&self) -> impl Future<Output = Stall> + Send + Sync + 'static + use<> {
        self.blocked(|blocked| blocked.stall.clone())
    }

    /// Resolves when the group refuses this node's tickets, with the id of a member that refused
    /// them. See [`GroupStatus::refused_by`](super::GroupStatus::refused_by).
    pub fn refused(&self) -> impl Future<Output = PeerId> + Send + Sync + 'static + use<> {
        self.blocked(Blocked::refuser)
    }

    /// Resolves once `find` returns `Some`. It is given the group's stall and refusal status.
    #[doc(hidden)]
    pub fn blocked<T, F>(
        &self,
        find: F,
    ) -> impl Future<Output = T> + Send + Sync + 'static + use<T, F>
    where
        T: Send + Sync + 'static,
        F: Fn(&Blocked) -> Option<T> + Send + Sync + 'static,
    {
        wait_until(self.blocked.clone(), find)
    }

    /// Watches the end of this member's log. Entries there may be replaced until they are
    /// committed.
    pub fn log(&self) -> CursorWatcher<Cursor> {
        CursorWatcher::new(self.progress.clone())
    }

    /// Watches the last command that is committed and applied on this node.
    pub fn committed(&self) -> CursorWatcher<Index> {
        CursorWatcher::new(self.progress.clone())
    }

    fn leader<F>(&self, holds: F) -> impl Future<Output = PeerId> + Send + Sync + 'static + use<F>
    where
        F: Fn(PeerId) -> bool + Send + Sync + 'static,
    {
        wait_until(self.leadership.clone(), move |state| {
            state.leader.filter(|leader| holds(*leader))
        })
    }

    fn until<F>(&self, holds: F) -> impl Future<Output = ()> + Send + Sync + 'static + use<F>
    where
        F: Fn(&Leadership) -> bool + Send + Sync + 'static,
    {
        wait_until(self.leadership.clone(), move |state| {
            holds(state).then_some(())
        })
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        futures::{FutureExt, poll},
        iroh::SecretKey,
        std::task::Poll,
    };

    struct Fed {
        local: PeerId,
        leadership: watch::Sender<Leadership>,
        progress: watch::Sender<Progress>,
        when: When,
    }

    fn fed() -> Fed {
        let local = SecretKey::generate().public();
        let leadership = watch::Sender::new(Leadership::default());
        let progress = watch::Sender::new(Progress::default());
        let when = When::new(
            local,
            leadership.subscribe(),
            progress.subscribe(),
            watch::channel(Blocked::default()).1,
        );
        Fed {
            local,
            leadership,
            progress,
            when,
        }
    }

    impl Fed {
        fn lead(&self, leader: Option<PeerId>) {
            self.leadership.send_modify(|state| {
                state.leader = leader;
                state.online = leader.is_some();
            });
        }

        fn commit(&self, index: u64) {
            self.progress
                .send_modify(|progress| progress.committed = index.into());
        }
    }

    #[tokio::test]
    async fn state_conditions_resolve_at_once_and_change_conditions_wait() {
        let fed = fed();
        let other = SecretKey::generate().public();
        assert!(fed.when.leader_elected().now_or_never().is_none());
        assert!(fed.when.offline().now_or_never().is_some());
        fed.lead(Some(other));
        assert_eq!(fed.when.leader_elected().now_or_never(), Some(other));
        assert!(fed.when.online().now_or_never().is_some());
        assert!(fed.when.is_follower().now_or_never().is_some());
        assert!(fed.when.is_leader().now_or_never().is_none());
        let mut changed = Box::pin(fed.when.leader_changed());
        assert!(poll!(&mut changed).is_pending());
        fed.lead(None);
        assert!(poll!(&mut changed).is_pending());
        fed.lead(Some(fed.local));
        assert!(fed.when.resilient(0).now_or_never().is_none(), "not known");
        fed.leadership.send_modify(|state| state.can_lose = Some(1));
        assert!(fed.when.resilient(1).now_or_never().is_some());
        assert!(fed.when.resilient(2).now_or_never().is_none());
        assert_eq!(poll!(&mut changed), Poll::Ready(fed.local));
        assert!(fed.when.is_leader().now_or_never().is_some());
        assert!(fed.when.is_follower().now_or_never().is_none());
    }

    #[tokio::test]
    async fn position_conditions_track_advances_and_rollbacks() {
        let fed = fed();
        let committed = fed.when.committed();
        let mut reaches = Box::pin(committed.reaches(3u64));
        let mut range = Box::pin(committed.reaches(Index::from(2)..=Index::from(4)));
        assert!(poll!(&mut reaches).is_pending() && poll!(&mut range).is_pending());
        fed.commit(3);
        assert_eq!(poll!(&mut reaches), Poll::Ready(Index::from(3)));
        assert!(poll!(&mut range).is_pending());
        let mut advanced = Box::pin(committed.advanced());
        let mut reverted = Box::pin(committed.reverted());
        let mut changed = Box::pin(committed.changed());
        assert!(poll!(&mut advanced).is_pending());
        fed.commit(1);
        assert!(poll!(&mut advanced).is_pending());
        assert_eq!(poll!(&mut reverted), Poll::Ready(Index::one()));
        assert_eq!(poll!(&mut changed), Poll::Ready(Index::one()));
        fed.commit(4);
        assert_eq!(poll!(&mut advanced), Poll::Ready(Index::from(4)));
        assert_eq!(poll!(&mut range), Poll::Ready(Index::from(4)));
    }

    #[tokio::test]
    async fn ended_group_is_offline_and_never_advances() {
        let fed = fed();
        fed.lead(Some(fed.local));
        let Fed {
            leadership,
            progress,
            when,
            ..
        } = fed;
        drop((leadership, progress));
        assert!(when.offline().now_or_never().is_some());
        assert!(when.committed().advanced().now_or_never().is_none());
    }
}
