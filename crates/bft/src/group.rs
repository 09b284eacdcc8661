//! [`Group`]: this node's replica, as a validator or an observer.

use {
    crate::{
        ballot_box,
        charter::Charter,
        corrupt, directory, health, keys,
        machine::{self, Machine},
        net::{
            Inbox, Lane, Out, Wire,
            links::{Links, Role},
            reserve::Reserve,
        },
        node::{self, Parts, Seat},
        roster::{Roster, Validators},
        status::{Audit, Halt, Problem, Status},
        validator::{ballot::VoteError, disk},
    },
    commonware_cryptography::ed25519::PrivateKey,
    commonware_runtime::{Runner as _, tokio as runtime},
    core::{any::Any, fmt},
    futures::FutureExt,
    mosaik::{GroupId, Network, PeerId, tickets::TicketValidator},
    parking_lot::RwLock,
    std::{
        path::{Path, PathBuf},
        sync::Arc,
        thread,
    },
    tokio::{
        sync::{oneshot, watch},
        task::{JoinHandle, JoinSet},
    },
    tokio_util::sync::{CancellationToken, DropGuard},
};

/// This node's replica of a Byzantine group. Dropping the handle stops the replica.
///
/// To send commands, use a [`Client`](crate::Client), on this node or any other.
pub struct Group<M: Machine> {
    charter: Charter,
    live: Arc<RwLock<M>>,
    status: watch::Receiver<Status>,
    reserve: Reserve,
    own: PeerId,
    inbox: Inbox,
    _inspected: Arc<dyn Any + Send + Sync>,
    stop: DropGuard,
    supervisor: JoinHandle<()>,
}

/// Why a node could not join a group.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The charter is for another state machine.
    #[error("the state machine's signature differs from the one in the charter")]
    Signature,
    /// The node is a validator, and its network has no data directory.
    #[error("a validator needs a data directory (`with_data_dir`, or MOSAIK_DATA_DIR)")]
    NoDataDir,
    /// The data directory holds a group of this name with another charter. Joining would start
    /// with empty state, so nothing was changed.
    #[error("{} holds group {stored}, but the charter is that of {given}: its founders or its state machine's signature differ. Use the old charter and vote for other validators, or use another name for a new group", directory.display())]
    #[non_exhaustive]
    OtherCharter {
        /// Where the stored group is.
        directory: PathBuf,
        /// The stored group's id.
        stored: GroupId,
        /// The id of the given charter.
        given: GroupId,
    },
    /// The node has a data directory, and a replica of this group already.
    #[error("this node has already joined the group")]
    AlreadyJoined,
    /// The program was built with `panic = "abort"`, so a command that panics would end it, on
    /// every replica and again after each restart.
    #[error(
        "this program aborts on a panic, so one command could stop the group. Build it with `panic = \"unwind\"`"
    )]
    PanicAborts,
    /// The replica could not start.
    #[error(transparent)]
    Halted(#[from] Halt),
}

/// Starts this node's replica of a group, and returns once its stored state has been read.
///
/// The node is a **validator** while the group's current list has its id, and otherwise an
/// **observer**, which applies only what the group has certified. The replica is stored in the
/// network's data directory; an observer needs none. `machine` must be in its initial state.
pub async fn join<M: Machine>(
    network: &Network,
    charter: &Charter,
    machine: M,
) -> Result<Group<M>, JoinError> {
    start(network, charter, machine, false).await
}

/// Like [`join`], for the demo's validator that equivocates and censors.
pub async fn join_corrupt<M: Machine>(
    network: &Network,
    charter: &Charter,
    machine: M,
) -> Result<Group<M>, JoinError> {
    start(network, charter, machine, true).await
}

/// A replica skips a command that panics, which needs unwinding.
fn check_panic_strategy(unwinds: bool) -> Result<(), JoinError> {
    unwinds.ok_or(JoinError::PanicAborts)
}

async fn start<M: Machine>(
    network: &Network,
    charter: &Charter,
    mut machine: M,
    is_corrupt: bool,
) -> Result<Group<M>, JoinError> {
    check_panic_strategy(cfg!(panic = "unwind"))?;
    if machine.signature() != charter.signature() {
        return Err(JoinError::Signature);
    }
    // A missing `restore` would otherwise show only at the first restart.
    let mut initial = Vec::new();
    machine::save(&machine, &mut initial)?;
    machine::restore(&mut machine, &initial)?;

    let live = Arc::new(RwLock::new(machine));
    let (own, audit) = (network.local().id(), Audit::new(charter));
    let ((inbox, mail), mut tasks) = (Inbox::new::<M>(&audit), JoinSet::new());
    let signer = keys::signer(network.local().secret_key());
    let (reserve, is_listed) = (Reserve::new(network), charter.validators().contains(&own));
    let (role, root, listeners) = match network.data_dir() {
        Some(data_dir) => (
            Role::Server,
            Some(directory::prepare_for::<M>(data_dir, charter)?),
            Links::listen(network, charter).or(Err(JoinError::AlreadyJoined))?,
        ),
        None if is_listed => return Err(JoinError::NoDataDir),
        None => (Role::Observer, None, Vec::new()),
    };
    let answers = inbox.clone();
    let deliver = Arc::new(move |from, bytes| {
        let inbox = answers.clone();
        async move { inbox.of_validator(from, Lane::Data, bytes).await }.boxed()
    });
    let links = Links::new(network, charter, role, deliver);
    for listener in listeners {
        tasks.spawn(Arc::clone(&links).serve(listener, inbox.clone(), reserve.clone()));
    }
    tasks.extend((root.clone()).map(|root| ballot_box::serve(root, inbox.clone(), own)));
    let mut wire: Arc<dyn Wire> = links;
    if is_corrupt {
        let tamper = corrupt::equivocate_and_censor(charter, own);
        wire = corrupt::wrap(wire, charter, &signer, tamper);
    }
    let (publish, status) = watch::channel(Status::new(charter, is_listed));
    let parts = Parts {
        charter: charter.clone(),
        network: *network.network_id(),
        own,
        live: Arc::clone(&live),
        audit,
        out: Out::new(wire, own),
        mail,
        status: publish.clone(),
        seat: None,
        skew: Arc::default(),
    };
    let ((opened, open), (ended, end)) = (oneshot::channel(), oneshot::channel());
    let (stop, closed) = (CancellationToken::new(), network.closed());
    let (stopped, guard) = (stop.clone(), stop.clone().drop_guard());
    // commonware starts a runtime of its own, and the node blocks on its disk and its machine.
    let spawned = thread::Builder::new()
        .name("mosaik-bft".into())
        .spawn(move || {
            let seat = root.map(|root| (signer, root));
            let halt = machine::contained(|| run(parts, seat, opened, &stopped));
            // The supervisor is gone only if its runtime has shut down.
            let _ = ended.send(halt.unwrap_or_else(Halt::Engine));
        });
    spawned.map_err(|error| Halt::Engine(format!("cannot start a thread: {error}")))?;
    tasks.spawn(async move {
        closed.await;
        stop.cancel();
    });
    // Ends with the status, after it has exported the halt.
    tokio::spawn(health::export_metrics(charter.clone(), status.clone()));
    let name = charter.name().to_owned();
    let supervisor = tokio::spawn(async move {
        let halt = end.await.unwrap_or(Halt::Closed);
        if halt != Halt::Closed {
            tracing::error!(group = ?name, "the replica has halted: {halt}");
        }
        // Closing the channels shows the others that this validator is gone.
        tasks.shutdown().await;
        publish.send_modify(|status| status.problems = vec![Problem::Halted(halt)]);
    });
    let group = Group {
        charter: charter.clone(),
        live,
        _inspected: health::add_to_reports(network, charter, status.clone()),
        status,
        reserve,
        own,
        inbox,
        stop: guard,
        supervisor,
    };
    match open.await {
        Ok(()) => Ok(group),
        Err(_) => Err(group.halted().await.into()),
    }
}

/// Runs the node on this thread.
fn run<M: Machine>(
    mut parts: Parts<M>,
    seat: Option<(PrivateKey, PathBuf)>,
    opened: oneshot::Sender<()>,
    stop: &CancellationToken,
) -> Halt {
    let mut config = runtime::Config::new()
        .with_worker_threads(1)
        .with_catch_panics(false);
    // The runtime wants a directory even if nothing is stored.
    let mut scratch = None;
    if let Some((signer, root)) = seat {
        match open_seat(signer, &root) {
            Ok(seat) => parts.seat = Some(seat),
            Err(halt) => return halt,
        }
        config = config.with_storage_directory(root.join("engine"));
    } else {
        match tempfile::tempdir() {
            Ok(directory) => {
                config = config.with_storage_directory(scratch.insert(directory).path());
            }
            Err(error) => {
                return Halt::Storage(format!("cannot create a temporary directory: {error}"));
            }
        }
    }
    runtime::Runner::new(config).start(|context| async {
        let running = Box::pin(node::run(context, parts, || {
            // `join` no longer waits if it was cancelled, which also stops the node.
            let _ = opened.send(());
        }));
        match stop.run_until_cancelled(running).await {
            Some(Err(halt)) => halt,
            None => Halt::Closed,
        }
    })
}

fn open_seat(signer: PrivateKey, root: &Path) -> Result<Seat, Halt> {
    let seat = Seat {
        signer,
        disk: Box::new(disk::File::open(&root.join("store.redb"))?),
        secrets: Box::new(disk::SmallFile::open(&root.join("secrets"))?),
        partition: "votes".to_owned(),
    };
    directory::sync(root).map_err(|error| Halt::storage(root, error))?;
    Ok(seat)
}

impl<M: Machine> Group<M> {
    /// Returns the charter with the group's key and its current validators, as far as this node
    /// knows them. With that charter, a new node finds the group even if the founders are gone.
    pub fn charter(&self) -> Charter {
        let status = self.status.borrow();
        let (epoch, validators) = (status.epoch, Validators::new(status.validators.clone()));
        match status.key.zip(validators.ok()) {
            Some((key, validators)) => self.charter.updated(&key, &Roster { epoch, validators }),
            None => self.charter.clone(),
        }
    }

    /// Votes for `next` to replace the validators, and returns once the vote is in a final block.
    ///
    /// When n − f validators have voted for the same list, they deal the group's key to it, and it
    /// takes over. That needs n − f of the new validators to have [joined](join), each with a data
    /// directory. The key stays the same. A vote for the current list renews all shares.
    ///
    /// A vote stands until this validator casts another, or any list is elected.
    pub async fn vote_for_validators(
        &self,
        next: impl IntoIterator<Item = PeerId>,
    ) -> Result<(), VoteError> {
        let next = Validators::new(next)?;
        // A replica that lags would not know the current ballot.
        self.reached(0).await?;
        ballot_box::cast(&self.inbox, self.own, next).await
    }

    /// Returns the replica's state and problems.
    pub fn status(&self) -> Status {
        health::current(&self.status)
    }

    /// Reserves half of this validator's pool and connections for the clients and observers whose
    /// nodes hold a ticket that `validator` accepts. All others share the rest. Keys cost nothing,
    /// so without this, anybody can fill the pool. Call it on every validator.
    pub fn reserve_for(&self, validator: impl TicketValidator) {
        self.reserve.set(Arc::new(validator));
    }

    /// Returns the problem that keeps the replica from being current, if there is one.
    fn lag(&self) -> Option<Problem> {
        self.status().problems.into_iter().find(health::is_lag)
    }

    /// Waits until the replica is current, and has applied the block at `height`. With a
    /// [receipt's height](crate::Receipt::height), later queries see that envelope's effect. With 0,
    /// this only waits until [`Group::query`] answers.
    pub async fn reached(&self, height: u64) -> Result<(), Halt> {
        let mut status = self.status.clone();
        loop {
            let reached = status.borrow_and_update().height;
            match self.lag() {
                None if reached >= height => return Ok(()),
                Some(Problem::Halted(halt)) => return Err(halt),
                _ => status.changed().await.or(Err(Halt::Closed))?,
            }
        }
    }

    /// Answers a query from this node's replica, without asking anybody. The answer may lag behind
    /// the group by up to 10 s; beyond that, this returns the problem instead.
    /// [`Client::query`](crate::Client::query) never lags.
    pub fn query(&self, query: M::Query) -> Result<M::QueryResult, Problem> {
        self.read(|machine| machine.query(query))
    }

    /// Like [`Group::query`], for questions that clients must not put to the group, for example
    /// because they take long. The replica applies no command meanwhile.
    pub fn read<R>(&self, read: impl FnOnce(&M) -> R) -> Result<R, Problem> {
        match self.lag() {
            Some(problem) => Err(problem),
            None => Ok(read(&self.live.read())),
        }
    }

    /// Like [`Group::read`], even if the replica lags or has halted. This is for saving the state of
    /// a group that cannot go on, so that a new group can start with it.
    pub fn read_stale<R>(&self, read: impl FnOnce(&M) -> R) -> R {
        read(&self.live.read())
    }

    /// Waits until the replica has stopped, and returns why.
    pub async fn halted(&self) -> Halt {
        let halt = |status: &Status| match status.problems.first() {
            Some(Problem::Halted(halt)) => Some(halt.clone()),
            _ => None,
        };
        let mut status = self.status.clone();
        let halted = status.wait_for(|status| halt(status).is_some()).await;
        halted.ok().and_then(|it| halt(&it)).unwrap_or(Halt::Closed)
    }

    /// Stops the replica, and returns once its files and channels are closed.
    pub async fn close(self) {
        drop(self.stop);
        // The supervisor fails only if its runtime shuts down.
        let _ = self.supervisor.await;
    }
}

impl<M: Machine> fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut group = f.debug_struct("Group");
        group.field("name", &self.charter.name());
        group
            .field("status", &self.status())
            .finish_non_exhaustive()
    }
}

#[test]
fn a_build_that_aborts_on_a_panic_is_refused() {
    assert!(matches!(
        [true, false].map(check_panic_strategy),
        [Ok(()), Err(JoinError::PanicAborts)]
    ));
}
