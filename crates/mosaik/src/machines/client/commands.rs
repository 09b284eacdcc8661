//! Sends a handle's commands in batches. One batch is in flight at a time, which keeps their order.

use {
    super::{
        connection::{Connection, other_version, timeouts},
        routing::{Key, Shards},
    },
    crate::machines::{
        Error, MAX_COMMAND_BYTES, Types,
        wire::{self, Answer, MAX_BATCH, Refusal, Request, Response},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_machines::{Encoded, Order},
    mosaik_node::cluster::client::{
        self, Route,
        queue::{self, CAPACITY, Queued},
    },
    mosaik_peers::util::PeerId,
    mosaik_state::{
        request::{Repeat, Session},
        topics::Turn,
    },
    std::{collections::VecDeque, sync::Arc},
    tokio::{
        sync::mpsc::{self, error::TrySendError},
        time::{Instant, timeout_at},
    },
};

/// The task yields so that the callers of the last batch can join the next one. It stops after this
/// many consecutive yields without a new command.
const MAX_IDLE_YIELDS: usize = 8;
/// The maximum difference between the deadlines of a batch's commands. The batch is retried until
/// the latest of them.
const DEADLINE_SPREAD: Duration = Duration::from_millis(250);

/// Encodes a command for a version, which may change while the command waits.
pub(super) type Encode = Box<dyn FnMut(&Types) -> Result<Bytes, Error> + Send>;
/// An encoded outcome, and its version.
pub(super) type Outcome = Result<(Types, Bytes), Error>;

pub(super) struct Command {
    pub(super) encode: Encode,
    pub(super) key: Key,
    id: Option<u128>,
    deadline: Instant,
}

pub(super) type Waiting = Queued<Command, Outcome>;

/// The queue of a handle and its clones, whose commands all have one timeout.
#[derive(Clone)]
pub(super) struct Queue(mpsc::Sender<Waiting>);

impl Queue {
    /// Starts the task. With `shards`, the task passes commands on if the machine has several.
    pub(super) fn new(connection: &Arc<Connection>, shards: Option<Arc<Shards>>) -> Self {
        let (queue, queued) = mpsc::channel(CAPACITY);
        let task = run(Arc::clone(connection), shards, queued);
        connection.discovery.tasks().spawn(task);
        Self(queue)
    }

    /// Queues a command at once, so that commands keep the order of the calls.
    pub(super) fn submit(
        &self,
        encode: Encode,
        key: Key,
        id: Result<Option<u128>, Error>,
        timeout: Duration,
    ) -> impl Future<Output = Outcome> + use<> {
        let command = id.map(|id| Command {
            encode,
            key,
            id,
            deadline: Instant::now() + timeout,
        });
        queue::submit(&self.0, command, Error::Overloaded, Error::Closed)
    }

    /// Queues a command that has waited in another queue.
    pub(super) fn forward(&self, command: Waiting) {
        match self.0.try_send(command) {
            Ok(()) => {}
            Err(TrySendError::Full(command)) => command.answer(Err(Error::Overloaded)),
            Err(TrySendError::Closed(command)) => command.answer(Err(Error::Closed)),
        }
    }
}

#[mosaik_macros::precompiled]
async fn run(
    connection: Arc<Connection>,
    shards: Option<Arc<Shards>>,
    mut queued: mpsc::Receiver<Waiting>,
) {
    let mut session = client::new_session();
    let mut waiting = VecDeque::<Waiting>::new();
    let (mut expected, mut cause) = (0, String::from("earlier commands have used up the time"));
    loop {
        if waiting.is_empty() {
            let Some(first) = queued.recv().await else {
                return;
            };
            waiting.push_back(first);
        }
        let mut idle_yields = 0;
        while idle_yields < MAX_IDLE_YIELDS && waiting.len() + queued.len() < expected {
            let before = queued.len();
            tokio::task::yield_now().await;
            idle_yields = if queued.len() > before {
                0
            } else {
                idle_yields + 1
            };
        }
        while waiting.len() < MAX_BATCH
            && let Ok(next) = queued.try_recv()
        {
            waiting.push_back(next);
        }
        let now = Instant::now();
        while let Some(late) = waiting.pop_front_if(|first| first.0.deadline <= now) {
            late.answer(Err(Error::Unavailable(cause.clone())));
        }
        let Some(latest) = waiting
            .front()
            .map(|first| first.0.deadline + DEADLINE_SPREAD)
        else {
            continue;
        };
        let due = waiting
            .iter()
            .take_while(|next| next.0.deadline <= latest)
            .count();
        let deadline = waiting[due - 1].0.deadline;
        let total = deadline.saturating_duration_since(now);
        if let Some(shards) = &shards {
            match shards.forward(&mut waiting, total).await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(why) => {
                    cause = why.to_string();
                    for command in waiting.drain(..due) {
                        command.answer(Err(why.clone()));
                    }
                    continue;
                }
            }
        }
        let total = deadline.saturating_duration_since(Instant::now());
        let mut route = BatchRoute {
            connection: &connection,
            session: &mut session,
            waiting: &mut waiting.make_contiguous()[..due],
            count: None,
            resets: None,
            rest: None,
        };
        let outcomes = client::request(&mut route, timeouts(total, Duration::ZERO)).await;
        let count = route.count.unwrap_or(due);
        let mut outcomes = outcomes.unwrap_or_else(|refusal| {
            cause = Error::from(refusal.clone().uncertain(false)).to_string();
            vec![Err(refusal.into()); count]
        });
        if let Some(rest) = route.rest {
            Box::pin(rest.fetch(&connection, deadline, &mut outcomes)).await;
        }
        expected = MAX_BATCH.min(waiting.len() + queued.len());
        // The commands without an outcome have not run, and begin the next batch.
        for (command, outcome) in waiting.drain(..outcomes.len()).zip(outcomes) {
            command.answer(outcome);
        }
    }
}

struct BatchRoute<'a> {
    connection: &'a Connection,
    session: &'a mut Session,
    waiting: &'a mut [Waiting],
    /// The number of waiting commands that are in the batch. Fixed by the first attempt, because a
    /// repeat must have the same commands.
    count: Option<usize>,
    /// How often the machine's data had been replaced when the commands were last sent. `None`
    /// until they are sent.
    resets: Option<u64>,
    /// Set if more commands have run than the answer had outcomes.
    rest: Option<Sent>,
}

impl BatchRoute<'_> {
    fn encode(&mut self, types: &Types) -> Vec<Result<Order, Error>> {
        let (mut orders, mut bytes) = (Vec::new(), 0);
        for Queued(command, _) in self
            .waiting
            .iter_mut()
            .take(self.count.unwrap_or(MAX_BATCH))
        {
            if self.count.is_none() && bytes >= MAX_COMMAND_BYTES {
                break;
            }
            let (id, encoded) = (command.id, (command.encode)(types));
            bytes += encoded.as_ref().map_or(0, Bytes::len);
            orders.push(encoded.map(|command| Order { id, command }));
        }
        self.count = Some(orders.len());
        orders
    }
}

impl Route for BatchRoute<'_> {
    type Answer = Vec<Outcome>;
    type Error = Error;

    async fn connect(&mut self, attempt_timeout: Duration) -> Result<(PeerId, Repeat), Refusal> {
        let member = self.connection.member(attempt_timeout).await?;
        Ok((member, Repeat::Idempotently))
    }

    async fn send(&mut self, member: PeerId, is_repeat: bool) -> Result<Vec<Outcome>, Refusal> {
        let (connection, types) = (self.connection, self.connection.active()?);
        // An earlier attempt that timed out while confirming the version sent no command, so this
        // one is not a repeat.
        let is_repeat = is_repeat && self.resets.is_some();
        let orders = self.encode(&types);
        if !is_repeat && orders.iter().all(Result::is_err) {
            connection.confirm(member, &types).await?;
            return Ok(orders
                .into_iter()
                .filter_map(Result::err)
                .map(Err)
                .collect());
        }
        let (index, resets) = connection.progress();
        // Do not repeat a batch after a restore. An index from before it cannot show whether the
        // session has been forgotten since.
        if self.resets.replace(resets) != Some(resets) && is_repeat {
            return Err(Refusal::rejected("the machine has been restored", ""));
        }
        let turn = self.session.attempt(index, is_repeat);
        let request = Request::Execute(
            turn,
            orders.iter().map(|order| order.clone().ok()).collect(),
        );
        let response = connection.ask(member, Some(&types), request).await?;
        match response.answer {
            Answer::OtherVersion => return Err(other_version()),
            Answer::Forgotten => {
                let forgotten = Refusal::offline("the machine has forgotten this client's session");
                return Err(forgotten.final_if(is_repeat));
            }
            _ => {}
        }
        let mut sent = Sent {
            member,
            turn,
            types,
            orders,
        };
        let outcomes = sent.read(response)?;
        self.rest = Some(sent).filter(|sent| !sent.orders.is_empty());
        Ok(outcomes)
    }

    fn disconnect(&mut self, member: PeerId) {
        self.connection.disconnect(member);
    }
}

/// A batch that a member has answered.
struct Sent {
    member: PeerId,
    turn: Turn,
    types: Types,
    /// The commands whose outcomes are still to come.
    orders: Vec<Result<Order, Error>>,
}

impl Sent {
    /// Returns the outcomes in `response`, and keeps only the commands whose outcomes are unsent.
    fn read(&mut self, response: Response) -> Result<Vec<Outcome>, Refusal> {
        let Answer::Executed { outcomes, unsent } = response.answer else {
            return Err(wire::unexpected());
        };
        let count = outcomes.len();
        if count == 0 || count.saturating_add(unsent) > self.orders.len() {
            return Err(wire::unexpected());
        }
        self.orders.truncate(count + unsent);
        let decodable = |Encoded { types: id, bytes }| {
            let mut known = response.versions.iter().chain([&self.types]);
            let types = known.find(|types| types.id() == id).cloned();
            let unknown = || Error::Unreadable("the outcome's version is unknown".to_owned());
            Ok((types.ok_or_else(unknown)?, bytes))
        };
        let pairs = outcomes.into_iter().zip(self.orders.drain(..count));
        let outcomes = pairs.map(|pair| match pair {
            (Ok(outcome), _) => decodable(outcome),
            (Err(_), Err(why)) | (Err(why), Ok(_)) => Err(why),
        });
        Ok(outcomes.collect())
    }

    /// Fetches the unsent outcomes and appends them to `outcomes`. Only the member that answered
    /// the batch has them.
    async fn fetch(
        mut self,
        connection: &Connection,
        deadline: Instant,
        outcomes: &mut Vec<Outcome>,
    ) {
        let fetching = async {
            while !self.orders.is_empty() {
                let request = Request::Unsent(self.turn, self.orders.len());
                let response = connection
                    .ask(self.member, Some(&self.types), request)
                    .await?;
                outcomes.extend(self.read(response)?);
            }
            Ok::<_, Refusal>(())
        };
        let cause = match timeout_at(deadline, fetching).await {
            Ok(Ok(())) => return,
            Ok(Err(refusal)) => Error::from(refusal.uncertain(false)).to_string(),
            Err(_) => "the time is up".to_owned(),
        };
        // The member may have refused a command, so it is not even certain that the command has
        // run.
        let lost = Error::from(Refusal::unconfirmed(format!(
            "the outcome did not arrive: {cause}"
        )));
        outcomes.extend(
            self.orders
                .into_iter()
                .map(|order| order.and(Err(lost.clone()))),
        );
    }
}
