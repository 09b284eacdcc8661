//! Backs up a spread cluster as one cut, although no server has every group (ADR 72).
//!
//! The server that makes the backup is its *coordinator*, and each server in service is a `source`.
//! The sources hold their groups still at one moment, and freeze their stores. The coordinator
//! makes its `choice` among the copies, and `writing` turns those into an ordinary backup.
//! Verifying that is left to the caller.

mod choice;
mod source;
mod wire;
mod writing;

use {
    super::Keeper,
    crate::cluster::positional::{self, Caller, ask},
    bytes::Bytes,
    choice::{Choice, Chosen},
    core::{
        convert::Infallible,
        sync::atomic::{AtomicU64, Ordering},
        time::Duration,
    },
    futures::future::join_all,
    mosaik_groups::{MAX_HOLD, naming::BACKUPS},
    mosaik_peers::util::{PeerId, inspection::node},
    mosaik_primitives::Digest,
    mosaik_storage::BackUp,
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet},
        io,
        path::Path,
    },
    tokio::{
        sync::mpsc,
        time::{Instant, sleep, timeout},
    },
    wire::{Reply, Request, Step},
};

/// The most attempts at a backup whose sources fail while they send their copies.
const MAX_ATTEMPTS: usize = 3;
/// The most attempts to hold the sources while a group is outside the cut. The pauses between them
/// add up to more than an election takes.
const MAX_HOLDS: usize = 6;
const HOLD_PAUSE: Duration = Duration::from_secs(1);
/// How long the sources may take to hold still. The rest of a hold is for the release to arrive.
const HOLD_TIMEOUT: Duration = MAX_HOLD.saturating_sub(Duration::from_millis(300));
/// The timeout of the steps that do not use the disk.
const QUICK_TIMEOUT: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a backup waits for another one, and then for a source to prepare.
const WAIT_TIMEOUT: Duration =
    source::REMOVE_DELETED_TIMEOUT.saturating_add(Duration::from_secs(30));
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RENEW_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
pub(crate) enum CutError {
    #[error("this server is a spare; back up a server that is in service")]
    Spare,
    #[error("no server has offered the keepers' registry; see the log")]
    NoRegistry,
    #[error("another backup of the cluster is running")]
    Busy,
    #[error("server {}: {why}", server.fmt_short())]
    Source { server: PeerId, why: String },
    #[error(transparent)]
    Writing(io::Error),
}

impl CutError {
    fn unexpected(server: PeerId) -> Self {
        let why = "its answer does not fit the request".to_owned();
        Self::Source { server, why }
    }
}

struct Coordinator<'a> {
    keeper: &'a Keeper,
    caller: &'a Caller<Request, Reply>,
    backup: Digest,
    turn: AtomicU64,
    /// The servers that this backup has reserved.
    sources: Mutex<BTreeSet<PeerId>>,
}

impl Keeper {
    /// Writes all groups of the cluster into a new directory, with the `copied` files of this
    /// server's. Also returns a line for each group outside the cut. Dropping the future cancels
    /// the backup.
    pub(crate) async fn back_up_cluster(
        &self,
        to: &Path,
        copied: &'static [&'static str],
    ) -> Result<(BackUp, String), CutError> {
        if !self.state.borrow().is_in_service(&self.id) {
            return Err(CutError::Spare);
        }
        let caller = positional::caller(&self.node.functions, BACKUPS).include_local(true);
        let caller = caller.with_call_timeout(CALL_TIMEOUT).build();
        let mut attempt = 1;
        loop {
            let coordinator = Coordinator {
                keeper: self,
                caller: &caller,
                backup: Digest::random(),
                turn: AtomicU64::new(1),
                sources: Mutex::default(),
            };
            let outcome = tokio::select! {
                outcome = coordinator.run(to, copied) => outcome,
                never = coordinator.renew() => match never {},
            };
            let sources = coordinator.sources().into_iter();
            join_all(sources.map(|server| coordinator.dismiss(server))).await;
            match outcome {
                Err(error @ CutError::Source { .. }) if attempt < MAX_ATTEMPTS => {
                    warn!("the backup begins again: {error}");
                    attempt += 1;
                }
                outcome => return outcome,
            }
        }
    }
}

impl Coordinator<'_> {
    fn sources(&self) -> BTreeSet<PeerId> {
        self.sources.lock().clone()
    }

    async fn ask(&self, server: PeerId, step: Step, limit: Duration) -> Result<Reply, CutError> {
        let request = Request {
            backup: self.backup,
            turn: self.turn.fetch_add(1, Ordering::Relaxed),
            step,
        };
        let call = Box::pin(ask(self.caller, &server, request));
        let why = match timeout(limit, call).await {
            Ok(Ok(reply)) => return Ok(reply),
            Ok(Err(refusal)) => refusal.to_string(),
            Err(_) => format!("no answer within {limit:?}"),
        };
        Err(CutError::Source { server, why })
    }

    /// Repeats a step while the server answers `Wait`. Returns whether the step was done in time.
    async fn repeat_until_done(&self, server: PeerId, step: Step) -> Result<bool, CutError> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while Instant::now() < deadline {
            match self.ask(server, step.clone(), QUICK_TIMEOUT).await? {
                Reply::Done => return Ok(true),
                Reply::Wait => sleep(POLL_INTERVAL).await,
                _ => return Err(CutError::unexpected(server)),
            }
        }
        Ok(false)
    }

    async fn renew(&self) -> Infallible {
        loop {
            sleep(RENEW_INTERVAL).await;
            let sources = self.sources().into_iter();
            // A source that has lost its reservation fails its next step.
            join_all(sources.map(|server| self.ask(server, Step::Renew, QUICK_TIMEOUT))).await;
        }
    }

    async fn dismiss(&self, server: PeerId) {
        self.sources.lock().remove(&server);
        if let Err(error) = self.ask(server, Step::End, QUICK_TIMEOUT).await {
            debug!(%error, "a reservation for a backup is left to expire");
        }
    }

    async fn give_up(&self, server: PeerId, error: &CutError) {
        warn!("the backup goes on without {error}");
        self.dismiss(server).await;
    }

    /// Reserves the servers in the order of their ids, so that two backups never wait for each
    /// other.
    async fn reserve(&self) -> Result<(), CutError> {
        let keeper = self.keeper;
        let epoch = keeper.identity().ok_or(CutError::NoRegistry)?.epoch.id;
        let mut servers = BTreeSet::from_iter(keeper.connected());
        servers.insert(keeper.registry.local_id());
        servers.retain(|server| keeper.state.borrow().is_in_service(&node(server)));
        let mut candidates = self.caller.candidates();
        let found =
            candidates.wait_for(|found| servers.iter().all(|server| found.contains_key(server)));
        // A server that is not found fails its first step.
        drop(timeout(QUICK_TIMEOUT, found).await);
        for server in servers {
            match self.repeat_until_done(server, Step::Reserve(epoch)).await {
                Ok(true) => drop(self.sources.lock().insert(server)),
                Ok(false) => return Err(CutError::Busy),
                Err(error) => warn!("the backup goes on without {error}"),
            }
        }
        Ok(())
    }

    async fn await_ready(&self, server: PeerId) {
        let error = match self.repeat_until_done(server, Step::Renew).await {
            Ok(true) => return,
            Ok(false) => {
                let why = format!("not ready within {WAIT_TIMEOUT:?}");
                CutError::Source { server, why }
            }
            Err(error) => error,
        };
        self.give_up(server, &error).await;
    }

    /// Holds all sources at once. Releases are sent only after every source has answered its hold
    /// or timed out. So there is one moment at which all the sources that count were held.
    async fn hold(&self) -> Choice {
        let holds = self.sources().into_iter().map(|server| async move {
            let reply = self.ask(server, Step::Hold, HOLD_TIMEOUT).await;
            (server, matches!(reply, Ok(Reply::Done)))
        });
        let holds = join_all(holds).await.into_iter();
        let offers = holds.map(|(server, is_in_time)| async move {
            let error = match self.ask(server, Step::Release, CALL_TIMEOUT).await {
                Ok(Reply::Offer(mut offer)) => {
                    for copy in &mut offer.copies {
                        copy.is_led &= is_in_time;
                    }
                    return Some((server, offer));
                }
                Ok(_) => CutError::unexpected(server),
                Err(error) => error,
            };
            self.give_up(server, &error).await;
            None
        });
        let offers: BTreeMap<_, _> = join_all(offers).await.into_iter().flatten().collect();
        Choice::new(offers, &self.keeper.state.borrow())
    }

    /// Holds the sources until the cut covers every group, apart from those that come or go
    /// meanwhile.
    async fn cut(&self) -> Choice {
        let state = &self.keeper.state;
        let mut lasting: Vec<_> = state.borrow().origins.keys().copied().collect();
        for _ in 1..MAX_HOLDS {
            let choice = self.hold().await;
            lasting.retain(|id| state.borrow().origins.contains_key(id));
            let mut wanted = lasting.iter().chain([self.keeper.registry.id()]);
            if wanted.all(|id| choice.groups.get(id).is_some_and(Chosen::is_cut)) {
                return choice;
            }
            sleep(HOLD_PAUSE).await;
        }
        self.hold().await
    }

    /// Passes the chosen copies to the writer, one source after the other. Ends early if the writer
    /// has failed.
    async fn fetch(
        &self,
        choice: &Choice,
        pages: mpsc::Sender<Option<Bytes>>,
    ) -> Result<(), CutError> {
        for (server, selection) in choice.selections() {
            let export = Step::Export(selection);
            let Reply::Done = self.ask(server, export, CALL_TIMEOUT).await? else {
                return Err(CutError::unexpected(server));
            };
            loop {
                let Reply::Page(page) = self.ask(server, Step::Page, CALL_TIMEOUT).await? else {
                    return Err(CutError::unexpected(server));
                };
                if page.is_empty() {
                    break;
                }
                if pages.send(Some(page)).await.is_err() {
                    return Ok(());
                }
            }
            self.dismiss(server).await;
        }
        // A writer that has ended reports its own failure.
        let _ = pages.send(None).await;
        Ok(())
    }

    async fn run(
        &self,
        to: &Path,
        copied: &'static [&'static str],
    ) -> Result<(BackUp, String), CutError> {
        self.reserve().await?;
        let sources = self.sources().into_iter();
        join_all(sources.map(|server| self.await_ready(server))).await;
        let choice = self.cut().await;
        if !choice.groups.contains_key(self.keeper.registry.id()) {
            return Err(CutError::NoRegistry);
        }
        let (pages, queue) = mpsc::channel(1);
        let (fetched, written) = tokio::join!(
            self.fetch(&choice, pages),
            self.keeper.assemble(&choice, queue, to.to_owned(), copied)
        );
        fetched?;
        Ok((written.map_err(CutError::Writing)?, choice.outside()))
    }
}
