//! [`Term`]: what a leader's task can do, in a network or in a simulation.

use {
    crate::{
        Error, Machine, Types,
        codec::Codec,
        entry::{Batch, Encoded, Entry, Order, Origin, Reply},
    },
    bytes::Bytes,
    core::{fmt, marker::PhantomData, pin::Pin, time::Duration},
    std::sync::Arc,
};

/// A future that is compiled once.
pub type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The member on which a leader's task runs.
pub trait Leader: Send + Sync {
    /// Returns the active version, or why the member cannot serve.
    fn types(&self) -> Result<Types, Error>;

    /// Proposes an entry at once, and resolves when this member has applied it.
    fn propose(&self, entry: &Entry) -> Boxed<Result<Reply, Error>>;

    /// Queries this member's replica. Resolves to `None` if the query is in another version.
    fn query(&self, query: Encoded) -> Boxed<Result<Option<Bytes>, Error>>;

    /// Resolves after `duration`.
    fn sleep(&self, duration: Duration) -> Boxed<()>;
}

/// The period in which one member leads a machine, and has applied all earlier commands. The
/// leader's task gets one, and is cancelled when the term ends. Cheap to clone.
///
/// A leader that is cut off does not notice at once, so two tasks can run for a moment. But a
/// term's command takes effect before every command of a later term, or never.
///
/// # Cancel safety
/// `sleep` and `query` are cancel safe. A cancelled `execute` may still take effect.
pub struct Term<M> {
    leader: Arc<dyn Leader>,
    era: u64,
    machine: PhantomData<fn() -> M>,
}

impl<M> Clone for Term<M> {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.leader), self.era)
    }
}

impl<M> fmt::Debug for Term<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Term").finish_non_exhaustive()
    }
}

impl<M> Term<M> {
    #[doc(hidden)]
    pub const fn new(leader: Arc<dyn Leader>, era: u64) -> Self {
        Self {
            leader,
            era,
            machine: PhantomData,
        }
    }

    /// Waits for `duration`. Use this instead of the runtime's timers, so that the task also runs
    /// in a simulation.
    pub async fn sleep(&self, duration: Duration) {
        self.leader.sleep(duration).await;
    }
}

impl<M: Machine> Term<M> {
    /// Executes a command in this term, and returns its outcome. The command is not repeated.
    ///
    /// # Errors
    /// Fails with [`Error::TermEnded`] if another term began first, and with [`Error::Unknown`] if
    /// the command was not committed in time.
    pub async fn execute(&self, command: M::Command) -> Result<M::Outcome, Error> {
        loop {
            let types = self.leader.types()?;
            let command = Codec::new(types.command()).encode_request(&command, types.version())?;
            let entry = Entry::Execute(Batch {
                types: types.id(),
                origin: Origin::Leader { era: self.era },
                orders: vec![Some(Order { id: None, command })],
            });
            match self.leader.propose(&entry).await? {
                Reply::Executed(mut outcomes, _) if outcomes.len() == 1 => {
                    let outcome = Codec::new(types.outcome()).decode(&outcomes.remove(0)?.bytes);
                    return outcome.map_err(Error::Unreadable);
                }
                // A version has just been activated.
                Reply::OtherVersion => {}
                Reply::Withheld => {
                    let why = "the member has not been serving";
                    return Err(Error::Unknown(why.to_owned()));
                }
                _ => return Err(Error::TermEnded),
            }
        }
    }

    /// Queries this member's state, which reflects all earlier terms, and this term's commands that
    /// have returned. A later leader may have changed the machine since.
    pub async fn query(&self, query: M::Query) -> Result<M::Answer, Error> {
        loop {
            let types = self.leader.types()?;
            let query = Encoded {
                types: types.id(),
                bytes: Codec::new(types.query()).encode_request(&query, types.version())?,
            };
            if let Some(answer) = self.leader.query(query).await? {
                let answer = Codec::new(types.answer()).decode(&answer);
                return answer.map_err(Error::Unreadable);
            }
        }
    }
}
