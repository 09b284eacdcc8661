//! A user's program: opens collections with default settings and executes requests from its
//! standard input. [`Client`](super::client::Client) runs it as a child process.

use {
    super::world::{NETWORK, STORE},
    mosaik::{
        Network,
        collections::{
            Cell, CellReader, Claim, CollectionConfig, Error, Guard, Lock, Map, MapReader,
            PriorityQueue, When,
        },
        groups::GroupStatus,
        tickets::{ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder, KeySet, SigningKey},
    },
    serde::{Deserialize, Serialize},
    serde_json::{Value, json},
    std::{collections::BTreeMap, io, time::Duration},
    tokio_util::sync::CancellationToken,
    tracing_subscriber::EnvFilter,
};

/// Environment variable that holds the program's [`Kind`] and data directory, as JSON.
pub(super) const SETUP: &str = "MOSAIK_TEST_PROGRAM";
/// The prefix that distinguishes replies from the output of the test harness.
pub(super) const MARK: &str = "@@ ";
pub(super) const CLAIM_LEASE: Duration = Duration::from_secs(10);

pub(super) type Content = BTreeMap<String, u64>;

/// The collection that the program opens, and the program's role in it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Kind {
    Writer,
    WriterWithoutVote,
    Reader,
    /// A writer of a ticket-protected map. It issues its own ticket.
    Issuer,
    /// A writer without a ticket, on a map that requires tickets signed with the given key.
    Ticketless(String),
    CellWriter,
    CellReader,
    Lock,
    Queue,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Online,
    Status,
    /// Replies with the public key of a [`Kind::Issuer`].
    Key,
    /// Reads the whole collection from the local replica.
    Read,
    /// A strong read of a whole map.
    ReadStrong,
    Insert(String, u64),
    /// A transaction that sets all these keys if none of them exists.
    Reserve(Vec<String>, u64),
    /// Writes the value to the cell or adds it to the queue as a job, depending on the `Kind`.
    Put(u64),
    /// Acquires the lock or claims a job. Replies with the fencing token.
    Take,
    /// Releases the lock or finishes the job.
    Finish,
    /// Starts inserting `n0 = 0`, `n1 = 1` and so on in the background.
    StartCounting,
    /// Stops the inserts that `StartCounting` began, and replies with the acknowledged numbers.
    StopCounting,
    DropHandle,
    Close,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) node: String,
    pub(super) lineage: Option<String>,
    pub(super) voters: usize,
    pub(super) last: u64,
    pub(super) leads: bool,
    pub(super) stall: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Failure {
    pub(super) text: String,
    pub(super) is_certain: bool,
}

impl<T> From<Error<T>> for Failure {
    fn from(error: Error<T>) -> Self {
        Self {
            text: format!("{error:?}"),
            is_certain: error.is_surely_not_done(),
        }
    }
}

enum Handle {
    Writer(Map<String, Value>),
    Reader(MapReader<String, Value>),
    CellWriter(Cell<u64>),
    CellReader(CellReader<u64>),
    Lock(Lock, Option<Box<Guard>>),
    Queue(
        PriorityQueue<u64, u64, u64>,
        Option<Box<Claim<u64, u64, u64>>>,
    ),
}

impl Handle {
    fn open(kind: &Kind, network: &Network, key: EdDsaSigningKey) -> Self {
        let writer = |config| Self::Writer(Map::writer_with_config(network, STORE, config));
        let guarded = |jwk: &str| {
            let keys = KeySet::new("office", &format!("{{\"keys\":[{jwk}]}}")).expect("a key");
            writer(CollectionConfig::default().require_ticket(Jwt::with_jwks(keys)))
        };
        match kind {
            Kind::Writer => Self::Writer(Map::writer(network, STORE)),
            Kind::WriterWithoutVote => writer(CollectionConfig::default().without_vote()),
            Kind::Reader => Self::Reader(MapReader::reader(network, STORE)),
            Kind::Issuer => {
                let jwk = key.verifying_key().to_jwk("1");
                let ticket = JwtTicketBuilder::new(SigningKey::from(key).with_id("1"))
                    .expires_in(ChronoDuration::hours(1))
                    .build(&network.local().id());
                network.discovery().add_ticket(ticket);
                guarded(&jwk)
            }
            Kind::Ticketless(jwk) => guarded(jwk),
            Kind::CellWriter => Self::CellWriter(Cell::writer(network, STORE)),
            Kind::CellReader => Self::CellReader(CellReader::reader(network, STORE)),
            Kind::Lock => {
                let config = CollectionConfig::default().with_voters(1, 5);
                Self::Lock(Lock::new_with_config(network, STORE, config), None)
            }
            Kind::Queue => Self::Queue(PriorityQueue::writer(network, STORE), None),
        }
    }

    fn group(&self) -> (GroupStatus, &When) {
        match self {
            Self::Writer(map) => (map.status(), map.when()),
            Self::Reader(map) => (map.status(), map.when()),
            Self::CellWriter(cell) => (cell.status(), cell.when()),
            Self::CellReader(cell) => (cell.status(), cell.when()),
            Self::Lock(lock, _) => (lock.status(), lock.when()),
            Self::Queue(queue, _) => (queue.status(), queue.when()),
        }
    }

    fn status(&self, network: &Network) -> Status {
        let (status, _) = self.group();
        Status {
            node: network.local().id().to_string(),
            lineage: status.lineage.map(|lineage| lineage.to_string()),
            voters: status.voters().count(),
            last: status.last.into(),
            leads: status.leader == Some(network.local().id()),
            stall: status.stall.map(|stall| stall.to_string()),
        }
    }

    /// Repeats a request after `Error::Displaced`. The cases read what a merge has lost from the log.
    async fn execute(&mut self, request: Request, network: &Network) -> Result<Value, Failure> {
        match self.attempt(request.clone(), network).await {
            Err(failure) if failure.text.starts_with("Displaced") => {
                self.attempt(request, network).await
            }
            outcome => outcome,
        }
    }

    async fn attempt(&mut self, request: Request, network: &Network) -> Result<Value, Failure> {
        Ok(match (request, self) {
            (Request::Online, any) => {
                any.group().1.online().await;
                Value::Null
            }
            (Request::Status, any) => json!(any.status(network)),
            (Request::Read, Self::Writer(map)) => map.iter().collect(),
            (Request::Read, Self::Reader(map)) => map.iter().collect(),
            (Request::Read, Self::CellReader(cell)) => json!(cell.read()),
            (Request::Read, Self::Queue(queue, _)) => queue.iter_asc().map(|job| job.1).collect(),
            (Request::ReadStrong, Self::Writer(map)) => {
                map.refreshed().await?;
                map.iter().collect()
            }
            (Request::ReadStrong, Self::Reader(map)) => {
                map.refreshed().await?;
                map.iter().collect()
            }
            (Request::Insert(key, value), Self::Writer(map)) => {
                map.insert(key, value.into()).await?.applied().into()
            }
            (Request::Reserve(keys, value), Self::Writer(map)) => {
                let mut transaction = map.transaction();
                for key in keys {
                    transaction = transaction
                        .expect(key.clone(), None)
                        .insert(key, value.into());
                }
                transaction.commit().await?.applied().into()
            }
            (Request::Put(value), Self::CellWriter(cell)) => {
                cell.write(value).await?.applied().into()
            }
            (Request::Put(job), Self::Queue(queue, _)) => {
                queue.insert(job, job, job).await?.applied().into()
            }
            (Request::Take, Self::Lock(lock, held)) => {
                let guard = Box::new(lock.acquire().await?);
                held.insert(guard).token().number().into()
            }
            (Request::Take, Self::Queue(queue, held)) => {
                let claim = Box::new(queue.claim_next(CLAIM_LEASE).await?);
                held.insert(claim).token().number().into()
            }
            (Request::Finish, Self::Lock(_, held)) => {
                held.take().expect("a guard").release().await?;
                true.into()
            }
            (Request::Finish, Self::Queue(_, held)) => {
                held.take().expect("a claim").done().await?.applied().into()
            }
            (request, _) => panic!("{request:?} does not apply to this collection"),
        })
    }
}

async fn count(map: Map<String, Value>, stop: CancellationToken) -> Vec<u64> {
    let mut acknowledged = Vec::new();
    for number in (0..u64::MAX).take_while(|_| !stop.is_cancelled()) {
        if map
            .insert(format!("n{number}"), number.into())
            .await
            .is_ok()
        {
            acknowledged.push(number);
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    acknowledged
}

/// The entry point of the child process. At the end of its input it returns without `close()`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn main() {
    let Ok(setup) = std::env::var(SETUP) else {
        return;
    };
    let (kind, directory): (Kind, Option<String>) = serde_json::from_str(&setup).expect("a setup");
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::from_default_env())
        .with_writer(io::stderr)
        .with_ansi(false)
        .init();
    let mut builder = Network::builder(NETWORK);
    if let Some(directory) = directory {
        builder = builder.with_data_dir(directory);
    }
    let network = Box::pin(builder.build()).await.expect("a network");
    let key = EdDsaSigningKey::random();
    let jwk = key.verifying_key().to_jwk("1");
    let mut handle = Some(Handle::open(&kind, &network, key));
    let stop = CancellationToken::new();
    let mut counting = None;
    // Blocking is harmless here: the node's tasks run on the worker threads.
    for line in io::stdin().lines() {
        let reply = match serde_json::from_str(&line.expect("a line")).expect("a request") {
            Request::Close => return network.close().await,
            Request::Key => Ok(json!(jwk)),
            Request::DropHandle => Ok(json!(handle.take().is_some())),
            Request::StartCounting => {
                let Some(Handle::Writer(map)) = &handle else {
                    panic!("only the writer of a map can count")
                };
                counting = Some(tokio::spawn(count(map.clone(), stop.clone())));
                Ok(Value::Null)
            }
            Request::StopCounting => {
                stop.cancel();
                Ok(json!(
                    counting.take().expect("a task").await.expect("no panic")
                ))
            }
            request => {
                let handle = handle.as_mut().expect("an open collection");
                Box::pin(handle.execute(request, &network)).await
            }
        };
        println!("{MARK}{}", json!(reply));
    }
}
