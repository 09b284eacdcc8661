//! [`Host`]: a member's group for one shard, as its service and its tasks use it.

use {
    super::{
        adapter::{Adapter, Local, ReplicaAnswer, ReplicaQuery},
        files::Files,
        load::{Call, Load},
        penalty::Penalty,
    },
    crate::machines::{Error, Types, raw::Raw},
    bytes::Bytes,
    core::sync::atomic::AtomicU64,
    futures::FutureExt,
    mosaik_groups::{CommandError, Consistency, Group, QueryError},
    mosaik_machines::{Boxed, Encoded, Entry, Page, Reply, Retention, Shard, Status},
    mosaik_peers::util::{
        inspection::{node, report::Problem},
        report, spawn_detached,
    },
    mosaik_primitives::Digest,
    std::sync::Arc,
    tokio::sync::{Semaphore, watch},
};

/// Limits the queries that run on frozen copies, so that slow ones leave threads for saving states.
static QUERY_THREADS: Semaphore = Semaphore::const_new(32);

#[derive(Clone)]
pub(super) struct Host {
    pub(super) group: Group<Adapter>,
    pub(super) shard: Shard,
    pub(super) status: watch::Receiver<Status>,
    /// The number of entries that the replica has applied.
    pub(super) index: Arc<AtomicU64>,
    /// The prefix of every entry.
    pub(super) marker: &'static [u8],
    pub(super) is_on_server: bool,
    /// Whether the program has given this member a task for the leader.
    pub(super) has_tasks: watch::Sender<bool>,
    pub(super) penalty: Penalty,
    pub(super) load: Arc<Load>,
    pub(super) files: Arc<Files>,
    /// The shard's part of what the settings keep.
    pub(super) history: Retention,
}

impl Host {
    /// Returns why the group cannot serve, or the text of `error` if no reason is known.
    fn why_unavailable(&self, error: &dyn core::fmt::Display) -> String {
        let obstacle = self.group.status().obstacle();
        obstacle.unwrap_or_else(|| error.to_string())
    }

    fn unavailable(&self, error: &dyn core::fmt::Display) -> Error {
        Error::Unavailable(self.why_unavailable(error))
    }

    /// Returns the term in which this member leads, if it does.
    pub(super) fn leads(&self) -> Option<u64> {
        let leadership = *self.group.shared().leadership.borrow();
        (leadership.leader == Some(self.group.local_id())).then(|| leadership.term.as_u64())
    }

    pub(super) fn lineage(&self) -> Option<Digest> {
        self.group.shared().status.lock().lineage
    }

    /// Returns the lineage on a server, where only a restore or a recovery changes it.
    pub(super) fn restorable_lineage(&self) -> Option<Digest> {
        self.is_on_server
            .then(|| self.lineage().unwrap_or(Digest::zero()))
    }

    /// Returns how much history this member keeps. That needs files, and a group that never merges.
    pub(super) fn retention(&self) -> Option<Retention> {
        (self.is_on_server && self.files.folder().is_some()).then_some(self.history)
    }

    pub(super) fn voters(&self) -> Vec<Digest> {
        let status = self.group.status();
        status.voters().map(|voter| node(&voter.peer)).collect()
    }

    /// Returns the active version, if this member can execute commands.
    pub(super) fn online(&self) -> Result<Types, Error> {
        let shared = self.group.shared();
        if shared.is_dormant() {
            return Err(Error::Unavailable(
                "other servers hold the machine's state".to_owned(),
            ));
        }
        let types = self.types()?;
        if shared
            .peer_policy()
            .is_some_and(|policy| policy.is_suspended)
        {
            let why = "the server's copy is from before a recovery, its cluster is disputed, or its registry has no leader";
            return Err(self.unavailable(&why));
        }
        if shared.is_stuck() {
            return Err(self.unavailable(&"a call of the machine has not returned"));
        }
        if !shared.is_online() {
            return Err(self.unavailable(&"the member has no leader"));
        }
        Ok(types)
    }

    /// Fails while the tables' new rows cannot be written, so that they do not fill the memory.
    pub(super) fn check_room(&self) -> Result<(), Error> {
        match &self.status.borrow().write_failure {
            Some((true, why)) => Err(Error::Unavailable(format!(
                "the machine's tables cannot be written: {why}"
            ))),
            _ => Ok(()),
        }
    }

    /// Waits until the status meets `condition`. Returns `false` if the status will never change
    /// again.
    pub(super) async fn wait_for(&self, condition: impl FnMut(&Status) -> bool) -> bool {
        let mut status = self.status.clone();
        status.wait_for(condition).await.is_ok()
    }

    pub(super) fn ask(
        &self,
        question: ReplicaQuery,
        consistency: Consistency,
    ) -> Boxed<Result<ReplicaAnswer, Error>> {
        let (asked, host) = (self.group.query(Local(question), consistency), self.clone());
        Box::pin(asked.map(move |asked| match asked {
            Ok(at) => at.result.0,
            // A panic's message may quote other clients' data, so only the log gets the message.
            Err(QueryError::Panicked(message)) => {
                tracing::error!(panic = &*message, "a machine's query has panicked");
                Err(Error::Invalid("the query has panicked".to_owned()))
            }
            Err(QueryError::Halted(_, why)) => Err(host.unavailable(&why.summary())),
            Err(error) => Err(host.unavailable(&error)),
        }))
    }

    /// Proposes a command of the group at once.
    pub(super) fn execute(&self, command: Bytes) -> Boxed<Result<Reply, Error>> {
        let (executed, host) = (self.group.execute_with_result(Raw(command)), self.clone());
        Box::pin(executed.map(move |executed| match executed {
            Ok(Some(Local(Ok(ReplicaAnswer::Reply(Reply::Withheld))))) => {
                Err(Error::Unknown(match host.types() {
                    Err(Error::Unavailable(why)) => why,
                    _ => "the member has not been serving".to_owned(),
                }))
            }
            Ok(Some(Local(Ok(ReplicaAnswer::Reply(reply))))) => Ok(reply),
            Ok(_) | Err(CommandError::NoResult(_)) => Err(Error::Unknown(
                host.why_unavailable(&"the member has not applied the command itself"),
            )),
            Err(error) if error.is_surely_not_done() => Err(host.unavailable(&error)),
            Err(error) => Err(Error::Unknown(host.why_unavailable(&error))),
        }))
    }

    pub(super) fn raise(&self, kind: &str, is_error: bool, detail: String, remedy: &str) {
        self.group.shared().raise(report!(Problem {
            is_error,
            kind: kind.to_owned(),
            subject: self.group.config().subject(),
            detail,
            remedy: remedy.to_owned(),
        }));
    }

    pub(super) async fn answer(
        self,
        query: Encoded,
        sender: Option<String>,
        consistency: Consistency,
    ) -> Result<Option<Bytes>, Error> {
        let (question, bytes) = (
            ReplicaQuery::Query(query.clone(), sender.clone()),
            query.bytes,
        );
        let copy = match self.ask(question, consistency).await? {
            ReplicaAnswer::Answer(answer) => return Ok(answer),
            ReplicaAnswer::Frozen(copy) => copy,
            _ => unreachable!("a query gets an answer"),
        };
        let permit = QUERY_THREADS.acquire().await;
        let guards = (
            permit,
            self.group.watch_copy(),
            self.load.measure(Call::Query),
        );
        let answered = spawn_detached(move || {
            let _guards = guards;
            copy.query(&bytes, sender.as_deref())
        });
        answered.await.map_err(|_| Error::Closed)?.map(Some)
    }

    /// Lets timers and tasks run after a restore. Returns whether any were waiting.
    pub(super) async fn resume(&self) -> Result<bool, Error> {
        self.ask(ReplicaQuery::Nothing, Consistency::Strong).await?;
        let (lineage, status) = (self.restorable_lineage(), self.status.borrow().clone());
        let Some(lineage) = lineage.filter(|_| status.is_held(lineage)) else {
            return Ok(false);
        };
        let entry = Entry::Resume {
            era: status.era,
            lineage,
            has_tasks: status.has_tasks,
        };
        match self.propose(&entry).await? {
            Reply::Done => Ok(true),
            _ => Err(Error::Unavailable("the leader has changed".to_owned())),
        }
    }

    /// Returns the outputs after the first `count`.
    pub(super) async fn page(&self, count: u64, consistency: Consistency) -> Result<Page, Error> {
        match self.ask(ReplicaQuery::Outputs(count), consistency).await? {
            ReplicaAnswer::Page(page) => Ok(page),
            _ => unreachable!("outputs come in a page"),
        }
    }

    /// Returns the active version, or why the member cannot serve.
    pub(super) fn types(&self) -> Result<Types, Error> {
        let types = self.status.borrow().serving().cloned();
        match types {
            Ok(types) if !self.group.shared().has_ended() => Ok(types),
            Ok(_) => Err(self.unavailable(&"the member has left")),
            Err(Error::Unavailable(why)) => Err(self.unavailable(&why)),
            Err(error) => Err(error),
        }
    }

    pub(super) fn propose(&self, entry: &Entry) -> Boxed<Result<Reply, Error>> {
        self.execute(match self.marker {
            [] => entry.encode(),
            marker => [marker, &entry.encode()].concat().into(),
        })
    }
}
