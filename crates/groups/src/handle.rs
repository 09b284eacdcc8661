//! [`Group`]: a program's handle to a group that its node has joined.

use {
    super::{
        applier::{Answer, Applier, PendingQuery},
        bond::Bonds,
        builder::View,
        config::GroupConfig,
        cursor::Cursor,
        driver::{
            Action, Command, ErasedQuery, Inbox, InboxError, Propose, Reply, Settled, Slot,
            proposing::results::{Filled, ResultSlot},
            setup::Shared,
        },
        error::{CommandError, QueryError},
        event::Event,
        index::{Index, IndexRange},
        machine::StateMachine,
        query::{Consistency, QueryResultAt},
        replica::panic_text,
        status::GroupStatus,
        when::When,
    },
    bytes::{Bytes, BytesMut},
    core::{fmt, future::Future, panic::AssertUnwindSafe},
    mosaik_peers::{
        primitives::Datum,
        util::{GroupId, PeerId, impl_debug, inspection::report::GroupReport},
    },
    mosaik_primitives::{ShortFmtExt, datum::Audience},
    mosaik_protocol::consensus::{NotDone, Outcome, limits},
    std::{panic::catch_unwind, sync::Arc},
    tokio::sync::{broadcast, oneshot},
};

/// Maximum total size of the commands in one proposal.
const MAX_PROPOSAL_BYTES: usize = 16 << 20;

/// State shared by a group's handles. Dropping it leaves the group.
pub(super) struct Inner<M: StateMachine> {
    pub(super) slot: Slot,
    pub(super) local: PeerId,
    pub(super) discovery: mosaik_peers::discovery::Discovery,
    pub(super) config: Arc<GroupConfig>,
    pub(super) shared: Arc<Shared>,
    pub(super) applier: Arc<Applier<M>>,
    pub(super) inbox: Arc<Inbox>,
    pub(super) when: When,
    /// State that a collection's machine shares with its handles.
    pub(super) view: Option<View>,
    /// Whether the node has a warden.
    pub(super) is_guarded: bool,
}

impl<M: StateMachine> Drop for Inner<M> {
    fn drop(&mut self) {
        self.inbox
            .act(self.slot, Action::Leave { permanently: false });
    }
}

/// A group that this node has joined. Cheap to clone. When the last clone is dropped, the node
/// leaves the group in the background: if it leads, it hands leadership over, and the other members
/// continue without it.
///
/// # Cancel safety
/// `query` and `ended` are cancel safe. `execute`, `feed` and their variants are not: dropping the
/// future does not withdraw the commands, so a new call submits them again. Once polled, `leave`
/// and `remove_member` may also take effect although they are cancelled.
pub struct Group<M: StateMachine>(pub(super) Arc<Inner<M>>);

impl<M: StateMachine> Clone for Group<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M: StateMachine> fmt::Display for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.id().short())
    }
}

impl_debug! {
    [M: StateMachine] Group<M> {
        id: .id(),
        leader: .leader(),
        committed: .committed(),
        ..
    }
}

impl<M: StateMachine> Group<M> {
    /// Returns the group's id.
    pub fn id(&self) -> &GroupId {
        self.0.config.group_id()
    }

    /// Returns whether this node leads the group, as far as it knows.
    pub fn is_leader(&self) -> bool {
        // Compare bytes, because the constant-time comparison of ids is slower, and servers call
        // this for each request.
        let leader = self.leader();
        leader.is_some_and(|leader| leader.as_bytes() == self.0.local.as_bytes())
    }

    /// Returns the leader, if this node knows one.
    pub fn leader(&self) -> Option<PeerId> {
        self.0.shared.leader()
    }

    /// Returns this node's bonds: its authenticated sessions with other members of the group.
    pub fn bonds(&self) -> Bonds<M> {
        self.0.shared.bonds.bonds()
    }

    /// Returns the group's configuration.
    pub fn config(&self) -> &GroupConfig {
        &self.0.config
    }

    /// Returns futures that wait for a condition, such as a leader being elected.
    pub fn when(&self) -> &When {
        &self.0.when
    }

    /// Returns the index of the last command that is committed and applied on this node.
    pub fn committed(&self) -> Index {
        self.0.shared.progress.borrow().committed
    }

    /// Returns the end of this member's log, including entries that are not committed yet.
    pub fn log_position(&self) -> Cursor {
        self.0.shared.progress.borrow().log
    }

    /// Returns this member's current view of the group.
    pub fn status(&self) -> GroupStatus {
        self.0.shared.status.lock().clone()
    }

    /// Subscribes to the group's future events on this node. A receiver that lags is told how many
    /// events it missed.
    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.0.shared.events()
    }

    /// Executes a command. Resolves with the command's index once it is committed and applied on
    /// this node.
    ///
    /// The command is submitted when this function returns, not when the future is polled: commands
    /// are submitted in the order of the calls, and dropping the future does not cancel them. The
    /// future resolves within `forward_timeout`, unless transferring or applying the command takes
    /// longer.
    ///
    /// ```
    #[doc = mosaik_peers::util::example!(group)]
    /// let first = group.execute(2).await?;
    /// let second = group.execute(3).await?;
    /// assert!(first < second);
    /// # Ok(()) }
    /// ```
    pub fn execute(
        &self,
        command: M::Command,
    ) -> impl Future<Output = Result<Index, CommandError<M>>> + Send + Sync + 'static + use<M> {
        let indices = self.propose(vec![command], WaitFor::Applied);
        async move { indices.await.map(|indices| *indices.start()) }
    }

    /// Like [`Group::execute`], but resolves with what [`StateMachine::apply_with_result`] returned
    /// for the command on this node.
    ///
    /// The result is `None` if the machine returned none, or if the command panicked and was
    /// [skipped](super::PanicPolicy::Skip). If this member had fallen behind and received the
    /// command's effect through state synchronisation, the error is [`CommandError::NoResult`].
    pub fn execute_with_result(
        &self,
        command: M::Command,
    ) -> impl Future<Output = Result<Option<M::QueryResult>, CommandError<M>>>
    + Send
    + Sync
    + 'static
    + use<M> {
        let slot = ResultSlot::default();
        let indices = self.propose(vec![command], WaitFor::Result(slot.clone()));
        async move {
            let index = *indices.await?.start();
            match slot.take() {
                Filled::Applied(result) => Ok(result),
                Filled::Missed => Err(CommandError::NoResult(index)),
            }
        }
    }

    /// Executes several commands at consecutive indices, all of them or none. See
    /// [`Group::execute`].
    pub fn execute_many<I: IntoIterator<Item = M::Command>>(
        &self,
        commands: I,
    ) -> impl Future<Output = Result<IndexRange, CommandError<M>>> + Send + Sync + 'static + use<M, I>
    {
        self.propose(commands.into_iter().collect(), WaitFor::Applied)
    }

    /// Sends a command to the leader without waiting for the commit. Resolves with the command's
    /// index once it is in the leader's log. The index is final only if the same leader commits it.
    pub fn feed(
        &self,
        command: M::Command,
    ) -> impl Future<Output = Result<Index, CommandError<M>>> + Send + Sync + 'static + use<M> {
        let indices = self.propose(vec![command], WaitFor::Accepted);
        async move { indices.await.map(|indices| *indices.start()) }
    }

    /// Sends several commands to the leader, to be logged consecutively. See [`Group::feed`].
    pub fn feed_many<I: IntoIterator<Item = M::Command>>(
        &self,
        commands: I,
    ) -> impl Future<Output = Result<IndexRange, CommandError<M>>> + Send + Sync + 'static + use<M, I>
    {
        self.propose(commands.into_iter().collect(), WaitFor::Accepted)
    }

    /// Queries the state machine.
    ///
    /// A weak query reads what this member has applied. A strong query reflects every command that
    /// was committed on any member when this function was called. It resolves within
    /// `query_timeout`, unless applying those commands takes longer.
    ///
    /// ```
    #[doc = mosaik_peers::util::example!(group)]
    /// group.execute_many([2, 3]).await?;
    /// let sum: u64 = group.query((), mosaik::Strong).await?.into();
    /// assert_eq!(sum, 5);
    /// # Ok(()) }
    /// ```
    pub fn query(
        &self,
        query: M::Query,
        consistency: Consistency,
    ) -> impl Future<Output = Result<QueryResultAt<M>, QueryError<M>>> + Send + Sync + 'static + use<M>
    {
        let answer = self.ask(query, consistency);
        let shared = Arc::clone(&self.0.shared);
        async move {
            match answer.await.unwrap_or(Err(QueryError::GroupTerminated)) {
                Err(QueryError::Offline(query)) if shared.is_refused() => {
                    Err(QueryError::NotAllowed(query))
                }
                answer => answer,
            }
        }
    }

    /// Hands leadership over to `peer`, or to the most suitable member. Does nothing if this node
    /// does not lead. [`When::leader_changed`] tells when there is a new leader.
    ///
    /// After a call on a server, even one that does not lead, the servers no
    /// longer move this group's leader to spread their load. That lasts until this node closes the
    /// group.
    pub fn transfer_leadership(&self, peer: Option<PeerId>) {
        // A topic calls this only to escape a bad disk.
        if self.0.shared.topics.get().is_none() {
            self.0
                .shared
                .with_leading(|leading| leading.is_pinned = true);
        }
        self.send_action(Action::Transfer(peer));
    }

    /// Sets whether this member hands the leadership over, as one with a full disk does.
    #[doc(hidden)]
    pub fn set_unfit(&self, is_unfit: bool) {
        let was_unfit = &self.0.shared.is_unfit;
        if was_unfit.swap(is_unfit, core::sync::atomic::Ordering::Relaxed) != is_unfit {
            self.send_action(Action::ReviewFitness);
        }
    }

    /// Continues the group from this member alone, after a majority of the voters has been lost for
    /// good.
    ///
    /// **Dangerous**: commands that only the lost voters had stored are lost. If those voters come
    /// back, the group exists twice until the two sides merge. Use this only as a last resort.
    ///
    /// In a trust zone this only logs a warning, because recovery is up to the zone's owner.
    pub fn recover(&self) {
        if self.0.is_guarded {
            return warn!(group = %self, "{}", super::ManageError::OwnerOnly);
        }
        warn!(group = %self, "recovering without the majority");
        self.send_action(Action::Recover);
    }

    /// Leaves the group for good: a member that keeps its log on disk does not resume its
    /// membership at its next start. Resolves once the node has left.
    ///
    /// A keeper only stops running the group, and keeps its vote and its
    /// data.
    pub async fn leave(&self) {
        let permanently = !self.is_keeper();
        self.send_action(Action::Leave { permanently });
        self.ended().await;
    }

    /// Resolves when the group has ended on this node because the node left it, the network closed,
    /// or the group could not continue. [`Group::status`] gives the reason.
    pub fn ended(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<M> {
        let mut ended = self.0.shared.ended.subscribe();
        async move {
            // An error means that the driver has stopped, which also ends the group.
            let _ = ended.wait_for(|ended| *ended).await;
        }
    }

    pub(super) fn send_action(&self, action: Action) {
        self.0.inbox.act(self.0.slot, action);
    }

    fn is_refused(&self) -> bool {
        !self.0.config.auth().is_empty() && self.0.shared.is_refused()
            || self.0.discovery.has_lapsed_ticket()
    }

    fn ask(&self, query: M::Query, consistency: Consistency) -> oneshot::Receiver<Answer<M>> {
        let (reply, answer) = oneshot::channel();
        let asked = PendingQuery { query, reply };
        match consistency {
            Consistency::Weak => self.0.applier.query(asked),
            Consistency::Strong if self.is_refused() => asked.fail(QueryError::NotAllowed),
            Consistency::Strong => {
                let question: ErasedQuery = Box::new(asked);
                let slot = self.0.slot;
                let command = Command::Read { slot, question };
                if let Err((refusal, command)) = self.0.inbox.ask(command, 0) {
                    Self::fail_query(refusal, *command);
                }
            }
        }
        answer
    }

    fn fail_query(refusal: InboxError, command: Command) {
        let Command::Read { question, .. } = command else {
            return;
        };
        let Ok(asked) = question.downcast::<PendingQuery<M>>() else {
            return;
        };
        asked.fail(|query| match refusal {
            InboxError::Overloaded => QueryError::Overloaded(query),
            InboxError::Closed => QueryError::GroupTerminated,
        });
    }

    fn propose(
        &self,
        commands: Vec<M::Command>,
        wait_for: WaitFor,
    ) -> impl Future<Output = Result<IndexRange, CommandError<M>>> + Send + Sync + 'static + use<M>
    {
        let count = commands.len() as u64;
        let sent = match encode::<M>(&commands) {
            Ok(_) if self.is_refused() => Err(NotSent::NotAllowed),
            Ok((encoded, bytes)) => {
                let (to, settled) = oneshot::channel();
                let applied = |to, result| Reply::Applied {
                    to,
                    accepted: None,
                    result,
                };
                let reply = match wait_for {
                    WaitFor::Applied => applied(to, None),
                    WaitFor::Result(slot) => applied(to, Some(slot)),
                    WaitFor::Accepted => Reply::Accepted(to),
                };
                let propose = Propose {
                    slot: self.0.slot,
                    commands: encoded,
                    reply,
                };
                let sent = self.0.inbox.ask(Command::Propose(propose), bytes);
                sent.map(|()| settled)
                    .map_err(|(refusal, _)| match refusal {
                        InboxError::Overloaded => NotSent::Overloaded,
                        InboxError::Closed => NotSent::Closed,
                    })
            }
            Err(not_sent) => Err(not_sent),
        };
        let shared = Arc::clone(&self.0.shared);
        async move {
            let settled = match sent {
                Ok(settled) => settled.await.ok(),
                Err(not_sent) => return Err(counted(not_sent.error(commands), &shared)),
            };
            match settled {
                Some(Settled {
                    outcome: Outcome::Accepted { first, .. } | Outcome::Committed { first },
                    ..
                }) => {
                    shared.writes.succeeded();
                    let first = Index::from(first);
                    Ok(first..=Index::from(u64::from(first) + count - 1))
                }
                Some(settled) => Err(counted(not_done(settled, commands, &shared), &shared)),
                None => Err(CommandError::GroupTerminated),
            }
        }
    }
}

#[doc(hidden)]
impl<M: StateMachine> Group<M> {
    /// Returns whether a zone or keepers make sure that the group is founded only once.
    pub fn is_founded_once(&self) -> bool {
        self.0.is_guarded || self.0.shared.kept.is_some()
    }

    pub fn is_keeper(&self) -> bool {
        self.0.shared.is_keeper()
    }

    /// Returns a function that tells why the keepers or this node refuse to create the group, as of
    /// the time of its call.
    pub fn refusal(&self) -> impl FnOnce() -> Option<String> + use<M> {
        let shared = Arc::clone(&self.0.shared);
        move || {
            let blocked = shared.blocked.borrow();
            blocked.not_kept.clone().or_else(|| blocked.namesake())
        }
    }

    pub fn local_id(&self) -> PeerId {
        self.0.local
    }

    pub fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.0.shared)
    }

    /// Returns the value passed to `GroupBuilder::with_view` when this node first joined.
    pub fn view<V: Send + Sync + 'static>(&self) -> Option<Arc<V>> {
        let view: Arc<dyn core::any::Any + Send + Sync> = self.0.view.clone()?;
        view.downcast().ok()
    }

    /// Arranges for the group's stored data to be erased when the group stops, provided that this
    /// node was always the only member and `can_discard(last command's index)` returns `true`. A
    /// guarded group may have had other members, because they erase their copies when they leave.
    pub fn dispose_if(&self, can_discard: impl Fn(Index) -> bool + Send + Sync + 'static) {
        self.0
            .shared
            .can_discard
            .get_or_init(|| Box::new(can_discard));
    }

    /// Reports the state machine as stuck if the returned guard lives too long. For a call of a
    /// frozen copy, which the group's own task does not see.
    #[doc(hidden)]
    pub fn watch_copy(&self) -> impl Send + use<M> {
        self.0.applier.watch_copy()
    }

    /// Lets `describe` add to the group's part of this node's reports.
    pub fn describe_with(&self, describe: impl Fn(&mut GroupReport) + Send + Sync + 'static) {
        self.0.shared.describe.get_or_init(|| Box::new(describe));
    }

    /// Counts a write that was refused before it reached the group.
    pub fn count_failed_write(&self, why: &'static str) {
        self.0.shared.writes.failed(why);
    }

    /// If a peer has the same group key but a different state machine, returns the name of the
    /// peer's state machine.
    pub fn other_machine(&self) -> Option<String> {
        self.0.shared.other_machine.lock().clone()
    }
}

enum WaitFor {
    Applied,
    Result(ResultSlot),
    Accepted,
}

enum NotSent {
    Nothing,
    TooMany,
    TooLarge(usize),
    Encoding(mosaik_peers::primitives::encoding::EncodeError),
    Unreadable(String),
    Overloaded,
    NotAllowed,
    Closed,
}

impl NotSent {
    fn error<M: StateMachine>(self, commands: Vec<M::Command>) -> CommandError<M> {
        match self {
            Self::Nothing => CommandError::NoCommands,
            Self::TooMany => CommandError::TooMany {
                commands,
                max: limits::ENTRY_COMMANDS,
            },
            Self::TooLarge(bytes) => CommandError::TooLarge {
                commands,
                bytes,
                max: MAX_PROPOSAL_BYTES,
            },
            Self::Encoding(error) => CommandError::Encoding(commands, error),
            Self::Unreadable(why) => CommandError::Unreadable(commands, why.into()),
            Self::Overloaded => CommandError::Overloaded(commands),
            Self::NotAllowed => CommandError::NotAllowed(commands),
            Self::Closed => CommandError::GroupTerminated,
        }
    }
}

/// Encodes the commands into one allocation. Also returns their size, with per-command overhead.
///
/// Checks that each command decodes. An undecodable command would halt every member for as long as
/// it stays in the log.
fn encode<M: StateMachine>(commands: &[M::Command]) -> Result<(Vec<Bytes>, usize), NotSent> {
    /// Overhead in bytes that the consensus core counts per command when checking size limits.
    const OVERHEAD: usize = 8;
    if commands.is_empty() {
        return Err(NotSent::Nothing);
    }
    if commands.len() > limits::ENTRY_COMMANDS {
        return Err(NotSent::TooMany);
    }
    let mut buffer = BytesMut::new();
    let mut ends = Vec::with_capacity(commands.len());
    for command in commands {
        command
            .encode_for(Audience::SameType, &mut buffer)
            .map_err(|error| {
                warn!(why = %command.why_refused(), "a command cannot be encoded");
                NotSent::Encoding(error)
            })?;
        ends.push(buffer.len());
    }
    let bytes = buffer.len() + OVERHEAD * commands.len();
    if bytes > MAX_PROPOSAL_BYTES {
        return Err(NotSent::TooLarge(bytes));
    }
    let all = buffer.freeze();
    let mut start = 0;
    let encoded = ends
        .into_iter()
        .map(|end| {
            let command = all.slice(start..end);
            start = end;
            let read = || {
                mosaik_primitives::sharing::from_buffer(&command, || {
                    M::Command::reads_back(&command)
                })
            };
            // `AssertUnwindSafe` is fine here, because nothing is reused if user code panics.
            match catch_unwind(AssertUnwindSafe(read)) {
                Ok(Ok(())) => Ok(command),
                Ok(Err(error)) => Err(NotSent::Unreadable(error.to_string())),
                Err(panic) => Err(NotSent::Unreadable(panic_text(&*panic))),
            }
        })
        .collect::<Result<_, _>>()?;
    Ok((encoded, bytes))
}

/// Counts `error` among the failed writes that reports show.
fn counted<M: StateMachine>(error: CommandError<M>, shared: &Shared) -> CommandError<M> {
    shared.writes.failed(match &error {
        CommandError::Offline(_) => "no leader accepted it",
        CommandError::Unknown { .. } => "it was not confirmed in time",
        CommandError::Overloaded(_) => "too many writes were waiting",
        CommandError::NotAllowed(_) => "this node has no valid ticket",
        CommandError::Halted(..) => "the group has stopped on this node",
        CommandError::TooLarge { .. } | CommandError::TooMany { .. } => "it was too large",
        CommandError::Encoding(..) | CommandError::Unreadable(..) => "it could not be encoded",
        CommandError::NoCommands | CommandError::GroupTerminated | CommandError::NoResult(_) => {
            return error;
        }
    });
    error
}

/// Builds the error to return when commands failed or their outcome is unknown.
fn not_done<M: StateMachine>(
    settled: Settled,
    commands: Vec<M::Command>,
    shared: &Shared,
) -> CommandError<M> {
    match settled.outcome {
        Outcome::NotDone(NotDone::Offline) if shared.is_refused() => {
            CommandError::NotAllowed(commands)
        }
        Outcome::NotDone(NotDone::Offline) => CommandError::Offline(commands),
        Outcome::NotDone(NotDone::Overloaded) => CommandError::Overloaded(commands),
        Outcome::NotDone(NotDone::Size) => CommandError::TooLarge {
            commands,
            bytes: MAX_PROPOSAL_BYTES + 1,
            max: MAX_PROPOSAL_BYTES,
        },
        Outcome::NotDone(_) => match shared.status.lock().halted.clone() {
            Some(why) => CommandError::Halted(commands, why),
            None if shared.has_diverged() => {
                CommandError::Halted(commands, super::Halted::Diverged)
            }
            None => CommandError::GroupTerminated,
        },
        _ => CommandError::Unknown {
            commands,
            accepted: settled
                .accepted
                .map(|(term, index)| Cursor::new(term.into(), index.into())),
        },
    }
}
